//! A volume that the new node service cannot resume holds up no update, and the update does not end it.

use std::process::Command;

use gabion_client::{KeyChange, Right};
use gabion_tests::cluster::fs_path;
use gabion_tests::mount::{Mount, has_kernel, is_possible};
use gabion_tests::process::Process;
use gabion_tests::{Cluster, DEADLINE, until};
use rustix::process::Signal;

use super::api::Api;
use super::driver::{Driver, READ_WRITE_MANY, client, delete, plan, says};
use super::mounts::{keeper, node, signal_mounts, stop};
use super::node::{Volume, at, await_ready, start_node};

fn cluster() -> Option<Cluster> {
    (is_possible(&[]) && has_kernel((6, 9))).then(|| plan().chunkservers(0).start())
}

/// Mounts a new volume with the key `ann`. Returns the staged mount and the pod's.
fn mount(cluster: &Cluster, driver: &Driver<'_>) -> [Mount; 2] {
    let api = Api::start();
    let mut volume = Volume::create(&Driver::controller(cluster, &api), &api, "a", &[READ_WRITE_MANY]);
    volume.key = std::fs::read_to_string(cluster.issue("client", "ann", "ann.key")).expect("a key");
    set_right(cluster, Some(Right::Write));
    let [staging, pod] = [(); 2].map(|()| Mount::prepare(cluster));
    driver.ok(&volume.stage(&staging));
    driver.ok(&volume.publish(&staging, &pod, false));
    [staging, pod]
}

fn set_right(cluster: &Cluster, right: Option<Right>) {
    let (names, path) = (vec!["ann".to_owned()], fs_path("/kubernetes/a/data"));
    let change = match right {
        Some(right) => KeyChange::Grant { names, path, right },
        None => KeyChange::Withdraw { names, path },
    };
    let operator = client(cluster, "operator.key").operator();
    cluster
        .runtime()
        .block_on(operator.change_keys(change, true))
        .expect("the grant changes");
}

/// Applies a sed script to the record of the staged volume.
fn edit_record(cluster: &Cluster, script: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("sed -i '{script}' n.state/*.json")]);
    assert!(shell.current_dir(cluster.path()).status().expect("sh runs").success());
}

fn await_standby(keeping: &Process) {
    until("the standby has the mount", DEADLINE, || {
        keeping.log().matches("keeping a mount").nth(1).map(drop)
    });
}

#[test]
fn a_broken_volume_holds_up_neither_an_update_nor_its_own_removal() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let (controller, _keeping, first) = (Driver::controller(&cluster, &api), keeper(&cluster), node(&cluster));
    let volume = Volume::create(&controller, &api, "a", &[READ_WRITE_MANY]);
    let [staging, pod] = [(); 2].map(|()| Mount::prepare(&cluster));
    first.ok(&volume.stage(&staging));
    first.ok(&volume.publish(&staging, &pod, false));
    controller.ok(&delete("a"));
    let second = node(&cluster);
    stop(first);
    second.ok(&at("Node/NodeUnpublishVolume", &pod));
    second.ok(&at("Node/NodeUnstageVolume", &staging));
}

#[test]
fn a_mount_without_a_process_survives_updates_that_replace_its_keeper() {
    let Some(cluster) = cluster() else { return };
    let (mut keeping, mut driver) = (keeper(&cluster), node(&cluster));
    let [_staging, pod] = mount(&cluster, &driver);
    let mut program = pod.program();
    program.run("f = open('file', O_CREAT | O_RDWR); ftruncate(f, 3); fsync(f)");
    set_right(&cluster, None);
    for _ in 0..2 {
        stop(std::mem::replace(&mut driver, node(&cluster)));
        await_standby(&keeping);
        drop(keeping);
        keeping = keeper(&cluster);
        says(&keeping, "keeping a mount");
    }
    program.begin("mkdir('meanwhile')");
    set_right(&cluster, Some(Right::Write));
    program.finish().unwrap();
    assert_eq!(program.run("len(read(f, 9))"), "3");
    assert!(!driver.process.log().contains("crashed"));
}

#[test]
fn programs_stop_waiting_for_a_volume_that_stays_broken() {
    let Some(cluster) = cluster() else { return };
    let (_keeping, first) = (keeper(&cluster), node(&cluster));
    let [_staging, pod] = mount(&cluster, &first);
    let mut program = pod.program();
    program.run("mkdir('a')");
    set_right(&cluster, None);
    stop(first);
    program.begin("mkdir('b')");
    let second = start_node(&cluster, "n", Some("--keep-for=1ms"));
    says(&second.process, "no process has resumed it in time");
    assert!(["ENOTCONN", "ECONNABORTED"].contains(&program.finish().unwrap_err().as_str()));
}

#[test]
fn a_standby_makes_way_for_the_replacement_of_an_incompatible_mount() {
    let Some(cluster) = cluster() else { return };
    let (keeping, first) = (keeper(&cluster), node(&cluster));
    let [staging, pod] = mount(&cluster, &first);
    let mut program = pod.program();
    program.run("mkdir('a')");
    stop(first);
    program.begin("mkdir('b')");
    // The new service starts a standby for a record that it cannot read.
    edit_record(&cluster, "s/mount_point/damaged/");
    let second = node(&cluster);
    await_standby(&keeping);
    edit_record(&cluster, "s/damaged/mount_point/; s/--memory=128MiB/--local-locks/");
    says(&second.process, "replacing the previous mount");
    assert!(["ENOTCONN", "ECONNABORTED"].contains(&program.finish().unwrap_err().as_str()));
    says(&second.process, "mounted /kubernetes/a/data");
    staging.run("rmdir a");
}

#[test]
fn the_only_volume_of_a_node_hangs_and_the_update_heals_it() {
    let Some(cluster) = cluster() else { return };
    let (_keeping, first) = (keeper(&cluster), node(&cluster));
    let [_staging, pod] = mount(&cluster, &first);
    signal_mounts(&first, Signal::STOP);
    let _second = start_node(&cluster, "n", Some("--takeover-wait=1ms"));
    await_ready(&cluster, "n");
    // Kubernetes does this at the end of the old pod's grace period.
    signal_mounts(&first, Signal::KILL);
    drop(first);
    pod.run("mkdir a");
}

#[test]
fn a_release_that_cannot_resume_mounts_leaves_them_with_its_predecessor() {
    for (option, refusal) in [
        ("--unknown", "unexpected argument"),
        ("--local-locks", "cannot take over"),
    ] {
        let Some(cluster) = cluster() else { return };
        let (_keeping, first) = (keeper(&cluster), node(&cluster));
        let [_staging, pod] = mount(&cluster, &first);
        edit_record(&cluster, &format!("s/--memory=128MiB/{option}/"));
        let second = start_node(&cluster, "n", Some("--takeover-wait=1ms"));
        until("the second attempt has failed", DEADLINE, || {
            second.process.log().matches(refusal).nth(1).map(drop)
        });
        assert!(!cluster.path().join("n.ready-file").exists());
        pod.run("mkdir a");
    }
}
