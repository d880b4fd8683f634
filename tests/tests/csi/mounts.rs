//! The node service mounts volumes, and keeps them working while it or its keeper is replaced.

use gabion_client::{AttributeFilter, Ino};
use gabion_csi::Code;
use gabion_csi::messages::NodeGetVolumeStatsResponse;
use gabion_tests::cluster::fs_path;
use gabion_tests::mount::{Mount, has_kernel, is_possible};
use gabion_tests::process::{Process, send_signal};
use gabion_tests::{Cluster, DEADLINE, until};
use rustix::process::{Pid, Signal};

use super::api::Api;
use super::driver::{
    Driver, READ_ONLY_MANY, READ_WRITE_MANY, READ_WRITE_ONCE, READ_WRITE_ONCE_POD, client, plan, says, start,
};
use super::node::{SIZE, Volume, at, named_node};

pub(super) fn keeper(cluster: &Cluster) -> Process {
    let process = start(
        cluster,
        "gabion-mount",
        &["-f".to_owned(), format!("--keep={}/n.keeper", cluster.path().display())],
        None,
    );
    says(&process, "keeping mounts");
    process
}

pub(super) fn node(cluster: &Cluster) -> Driver<'_> {
    named_node(cluster, "n")
}

pub(super) fn stop(mut driver: Driver<'_>) {
    driver.process.signal(Signal::TERM);
    assert!(driver.process.wait(DEADLINE).success(), "{}", driver.process.log());
}

/// Sends `signal` to the mount processes of `driver`, and returns them.
pub(super) fn signal_mounts(driver: &Driver<'_>, signal: Signal) -> Vec<Pid> {
    let parent = format!("\nPPid:\t{}\n", driver.process.id());
    let entries = std::fs::read_dir("/proc").expect("/proc exists").flatten();
    let is_child =
        |id: &i32| std::fs::read_to_string(format!("/proc/{id}/status")).is_ok_and(|status| status.contains(&parent));
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let children = Vec::from_iter(ids.filter(is_child).filter_map(Pid::from_raw));
    let reached = children.iter().filter(|pid| send_signal(**pid, signal).is_ok());
    assert_ne!(reached.count(), 0);
    children
}

/// Kills the mount processes of `driver`, and waits until it can see that they have ended.
fn kill_mounts(driver: &Driver<'_>) {
    for pid in signal_mounts(driver, Signal::KILL) {
        let file = format!("/proc/{}/stat", pid.as_raw_nonzero());
        until("the mount has ended", DEADLINE, || {
            let is_running = std::fs::read_to_string(&file).is_ok_and(|stat| !stat.contains(") Z "));
            (!is_running).then_some(())
        });
    }
}

fn cluster_with_volume() -> (Cluster, Volume) {
    let (cluster, api) = (plan().start(), Api::start());
    let volume = Volume::create(&Driver::controller(&cluster, &api), &api, "a", &[READ_WRITE_MANY]);
    (cluster, volume)
}

#[test]
fn an_open_file_survives_an_update_a_rollback_and_a_restart() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, volume) = cluster_with_volume();
    let (keeping, first) = (keeper(&cluster), node(&cluster));
    let [staging, pod] = [(); 2].map(|()| Mount::prepare(&cluster));
    first.ok(&volume.stage(&staging));
    first.ok(&volume.publish(&staging, &pod, false));
    let mut program = pod.program();
    program.run("f = open('file', O_CREAT | O_RDWR); write(f, b'a')");

    let second = node(&cluster);
    stop(first);
    program.run("write(f, b'b')");
    stop(node(&cluster));
    program.run("write(f, b'c')");
    drop(keeping);
    let _keeping = keeper(&cluster);
    stop(second);
    program.begin("write(f, b'd')");
    let last = node(&cluster);
    assert_eq!(program.finish(), Ok("1".to_owned()));
    program.run("close(f)");

    program.run("f = open('file', O_RDONLY)");
    kill_mounts(&last);
    assert_eq!(program.run("read(f, 9), listdir('.')"), "(b'abcd', ['file'])");
}

#[test]
fn a_volume_reports_its_usage_and_its_failure_and_leaves_nothing_behind() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, volume) = cluster_with_volume();
    // There is no keeper, so a crash of the mount is final.
    let driver = node(&cluster);
    let [staging, pod, reader] = [(); 3].map(|()| Mount::prepare(&cluster));
    let stage = |directory: &str, key: &str| {
        let mut other = volume.clone();
        other.context.insert("path".to_owned(), directory.to_owned());
        key.clone_into(&mut other.key);
        other.stage(&staging)
    };
    let root_key = std::fs::read_to_string(cluster.path().join("root.key")).unwrap();
    driver.fails(
        &volume.publish(&staging, &pod, false),
        Code::FailedPrecondition,
        "no volume is staged",
    );
    driver.fails(&stage("/", &root_key), Code::InvalidArgument, "root key");
    driver.fails(
        &stage("/kubernetes/b/data", &volume.key),
        Code::Unavailable,
        "WRONG_ROLE",
    );
    driver.ok(&stage("/kubernetes/a/data", &volume.key.replace('\n', "\r\n")));
    driver.ok(&volume.publish(&staging, &pod, false));
    pod.run("head -c 262144 /dev/zero >file");
    let stats = || driver.ask::<NodeGetVolumeStatsResponse>(&at("Node/NodeGetVolumeStats", &pod));
    until("the usage is exact", DEADLINE, || {
        (stats().usage[0].used == SIZE / 4).then_some(())
    });
    assert_eq!(
        (stats().usage[0].total, stats().volume_condition.unwrap().abnormal),
        (SIZE, false)
    );

    kill_mounts(&driver);
    until("the volume is abnormal", DEADLINE, || {
        stats().volume_condition?.abnormal.then_some(())
    });
    driver.ok(&volume.publish(&staging, &reader, true));
    reader.run("test -s file && { touch new 2>&1 || true; } | grep -q Read-only");

    driver.ok(&at("Node/NodeUnpublishVolume", &pod));
    driver.ok(&at("Node/NodeUnpublishVolume", &reader));
    driver.ok(&at("Node/NodeUnstageVolume", &staging));
    assert!(!staging.is_mounted() && !pod.path().exists());
    assert_eq!(std::fs::read_dir(cluster.path().join("n.state")).unwrap().count(), 0);
}

#[test]
fn publishing_obeys_the_access_modes_and_refuses_a_repetition_with_other_arguments() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let (controller, driver) = (Driver::controller(&cluster, &api), node(&cluster));
    for (id, modes) in [
        ("reader", &[READ_ONLY_MANY][..]),
        ("both", &[READ_ONLY_MANY, READ_WRITE_MANY]),
        ("node", &[READ_WRITE_ONCE]),
        ("pod", &[READ_WRITE_ONCE_POD]),
    ] {
        let volume = Volume::create(&controller, &api, id, modes);
        let [staging, first, second] = [(); 3].map(|()| Mount::prepare(&cluster));
        driver.ok(&volume.stage(&staging));
        driver.ok(&volume.publish(&staging, &first, false));
        driver.fails(
            &volume.publish(&staging, &first, true),
            Code::AlreadyExists,
            "other options",
        );
        driver.fails(
            &volume.with("noexec").publish(&staging, &first, false),
            Code::AlreadyExists,
            "other options",
        );
        first.run(if id == "reader" {
            "fails Read-only mkdir a"
        } else {
            "mkdir a"
        });
        if id == "pod" {
            driver.fails(
                &volume.publish(&staging, &second, true),
                Code::FailedPrecondition,
                "only one pod",
            );
            driver.ok(&at("Node/NodeUnpublishVolume", &first));
        }
        driver.ok(&volume.publish(&staging, &second, true));
        driver.fails(
            &volume.publish(&staging, &second, false),
            Code::AlreadyExists,
            "other options",
        );
        second.run("fails Read-only mkdir b");
    }
}

#[test]
fn a_volume_can_be_mapped_into_a_user_namespace_and_has_stable_records() {
    if !is_possible(&["unshare"]) || !has_kernel((6, 12)) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let mut volume =
        Volume::create(&Driver::controller(&cluster, &api), &api, "a", &[READ_WRITE_ONCE]).with("allow_idmap");
    // Unlike the volume's own key, this one has a fixed name.
    volume.key = std::fs::read_to_string(cluster.issue("client", "ann", "ann.key")).unwrap();
    let driver = node(&cluster);
    let [staging, pod] = [(); 2].map(|()| Mount::prepare(&cluster));
    driver.ok(&volume.stage(&staging));
    driver.ok(&volume.publish(&staging, &pod, false));
    let mut program = pod.program();
    program.run("import ctypes, struct, subprocess; call = ctypes.CDLL(None).syscall");
    program.run("child = subprocess.Popen(['unshare', '-r', 'sh', '-c', 'echo; read x'], stdin=-1, stdout=-1); child.stdout.readline()");
    program.run("mapping = struct.pack('4Q', 0x100000, 0, 0, open(f'/proc/{child.pid}/ns/user', O_RDONLY)); child.communicate()");
    // These calls are `open_tree` and `mount_setattr`, as a container runtime makes them.
    assert_eq!(
        program.run("call(442, call(428, -100, b'.', 1), b'', 0x1000, mapping, ctypes.c_size_t(32))"),
        "0"
    );

    let records = pod.run(&format!(
        "cat {}/n.state/*.{{json,published}}",
        cluster.path().display()
    ));
    let expected = concat!(
        r#"{"mount_point":"S","directory":"/kubernetes/a/data","options":["--allow-idmap"],"#,
        r#""reservation":"b950955ce5de17c876e409f6dff1c3a3"}"#,
        r#"{"staging":"S","access":{"mode":7,"options":["--allow-idmap"],"exclusive":false},"read_only":false}"#,
    );
    assert_eq!(records.replace(staging.path().to_str().unwrap(), "S"), expected);
    let name = "\0hidden:csi.b950955ce5de17c876e409f6dff1c3a3.owner";
    let (root, path) = (
        client(&cluster, "operator.key").at(Ino::ROOT),
        fs_path("/kubernetes/a/data"),
    );
    let found = cluster
        .runtime()
        .block_on(root.stat(&path, AttributeFilter::Named(vec![name.to_owned()])));
    assert!(
        found
            .unwrap()
            .attribute(name)
            .unwrap()
            .starts_with(br#"{"node":"n","boot":""#)
    );
}
