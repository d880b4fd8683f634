//! The node service mounts volumes, and keeps them working while it or its keeper is replaced.

use gabion_csi::Code;
use gabion_csi::messages::{
    NodeGetVolumeStatsResponse, NodePublishVolumeRequest, NodeStageVolumeRequest, VolumeAtPath,
};
use gabion_tests::mount::{Mount, is_possible};
use gabion_tests::process::{Process, send_signal};
use gabion_tests::{Cluster, DEADLINE, until};
use rustix::process::{Pid, Signal};

use super::api::Api;
use super::driver::{Call, Driver, capability, create, plan, start};

const SIZE: i64 = 1 << 20;

fn keeper(cluster: &Cluster) -> Process {
    let process = start(
        cluster,
        "gabion-mount",
        &["-f".to_owned(), format!("--keep={}/keeper", cluster.path().display())],
        None,
    );
    until("the keeper listens", DEADLINE, || {
        cluster.path().join("keeper").exists().then_some(())
    });
    process
}

/// Starts a node service, and waits until it has taken all mounts over.
fn node(cluster: &Cluster) -> Driver<'_> {
    let mut options = vec!["--node=n".to_owned()];
    options
        .extend(["state", "keeper", "ready-file"].map(|name| format!("--{name}={}/{name}", cluster.path().display())));
    let driver = Driver::start(cluster, "node", &options, None);
    until("the service is ready", DEADLINE, || {
        std::fs::remove_file(cluster.path().join("ready-file")).ok()
    });
    driver
}

fn stop(mut driver: Driver<'_>) {
    driver.process.signal(Signal::TERM);
    assert!(driver.process.wait(DEADLINE).success(), "{}", driver.process.log());
}

/// Kills the mount processes of `driver`, and waits until it can see that they have ended.
fn kill_mounts(driver: &Driver<'_>) {
    let parent = format!("\nPPid:\t{}\n", driver.process.id());
    let entries = std::fs::read_dir("/proc").expect("/proc exists").flatten();
    let is_child =
        |id: &i32| std::fs::read_to_string(format!("/proc/{id}/status")).is_ok_and(|status| status.contains(&parent));
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let children = Vec::from_iter(ids.filter(is_child).filter_map(Pid::from_raw));
    let killed = children.iter().filter(|pid| send_signal(**pid, Signal::KILL).is_ok());
    assert_ne!(killed.count(), 0);
    for pid in children {
        let file = format!("/proc/{}/stat", pid.as_raw_nonzero());
        until("the mount has ended", DEADLINE, || {
            let is_running = std::fs::read_to_string(&file).is_ok_and(|stat| !stat.contains(") Z "));
            (!is_running).then_some(())
        });
    }
}

fn text(mount: &Mount) -> String {
    mount.path().display().to_string()
}

fn stage(staging: &Mount, directory: &str, key: &str) -> Call {
    let request = NodeStageVolumeRequest {
        volume_id: "a".to_owned(),
        staging_target_path: text(staging),
        volume_capability: Some(capability("noatime,memory=128MiB")),
        secrets: [("key".to_owned(), key.to_owned())].into(),
        volume_context: [("path".to_owned(), directory.to_owned())].into(),
    };
    Call::new("Node/NodeStageVolume", &request)
}

fn publish(staging: &Mount, target: &Mount, readonly: bool) -> Call {
    let request = NodePublishVolumeRequest {
        volume_id: "a".to_owned(),
        staging_target_path: text(staging),
        target_path: text(target),
        volume_capability: Some(capability("")),
        readonly,
    };
    Call::new("Node/NodePublishVolume", &request)
}

fn at(method: &'static str, mount: &Mount) -> Call {
    Call::new(
        method,
        &VolumeAtPath {
            volume_id: "a".to_owned(),
            path: text(mount),
        },
    )
}

/// Returns a cluster with the volume `a`, and its key.
fn cluster_with_volume() -> (Cluster, String) {
    let (cluster, api) = (plan().start(), Api::start());
    Driver::controller(&cluster, &api).ok(&create("a", SIZE));
    (cluster, api.key("a").expect("a Secret"))
}

#[test]
fn an_open_file_survives_an_update_a_rollback_and_a_restart() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, key) = cluster_with_volume();
    let (keeping, first) = (keeper(&cluster), node(&cluster));
    let [staging, pod] = [(); 2].map(|()| Mount::prepare(&cluster));
    first.ok(&stage(&staging, "/kubernetes/a/data", &key));
    first.ok(&publish(&staging, &pod, false));
    let mut program = pod.program();
    program.run("f = open('file', O_CREAT | O_RDWR); write(f, b'a')");

    let second = node(&cluster);
    stop(first);
    program.run("write(f, b'b')");
    stop(node(&cluster));
    program.run("write(f, b'c')");
    drop(keeping);
    // Otherwise the next keeper would seem to listen before it has started.
    std::fs::remove_file(cluster.path().join("keeper")).unwrap();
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
    let (cluster, key) = cluster_with_volume();
    // There is no keeper, so a crash of the mount is final.
    let driver = node(&cluster);
    let [staging, pod, reader] = [(); 3].map(|()| Mount::prepare(&cluster));
    let root_key = std::fs::read_to_string(cluster.path().join("root.key")).unwrap();
    driver.fails(
        &publish(&staging, &pod, false),
        Code::FailedPrecondition,
        "no volume is staged",
    );
    driver.fails(&stage(&staging, "/", &root_key), Code::InvalidArgument, "root key");
    driver.fails(
        &stage(&staging, "/kubernetes/b/data", &key),
        Code::Unavailable,
        "WRONG_ROLE",
    );
    driver.ok(&stage(&staging, "/kubernetes/a/data", &key.replace('\n', "\r\n")));
    driver.ok(&publish(&staging, &pod, false));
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
    driver.ok(&publish(&staging, &reader, true));
    reader.run("test -s file && { touch new 2>&1 || true; } | grep -q Read-only");

    driver.ok(&at("Node/NodeUnpublishVolume", &pod));
    driver.ok(&at("Node/NodeUnpublishVolume", &reader));
    driver.ok(&at("Node/NodeUnstageVolume", &staging));
    assert!(!staging.is_mounted() && !pod.path().exists());
    assert_eq!(std::fs::read_dir(cluster.path().join("state")).unwrap().count(), 0);
}
