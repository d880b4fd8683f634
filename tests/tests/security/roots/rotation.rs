//! Work continues throughout a rotation, whichever server fails or is added.

use gabion_client::CreateOptions;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::{Load, connect, put};
use gabion_tests::{Cluster, DEADLINE, MIB, content, long, until};

use super::{
    CONFLICT, NEW, OLD, assert_content, configure, create_next_root, give_new_key, give_roots, prepare_retirement,
    restart, status, try_to_retire, upload,
};
use crate::security::{DENIED, operate};

#[test]
fn no_operation_fails_although_the_leader_is_killed_at_every_step() {
    let mut cluster = Cluster::plan().chunkservers(4).start();
    let disturb = |cluster: &mut Cluster, load: &Load| {
        load.await_progress(10, DEADLINE);
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        load.await_progress(10, DEADLINE);
        cluster.start(&leader);
        cluster.wait_ready();
    };
    // By default, each step is disturbed at only one of its servers.
    let disturb_at = |server: &str, cluster: &mut Cluster, load: &Load| {
        if long() || ["m2", "c2"].contains(&server) {
            disturb(cluster, load);
        } else {
            load.await_progress(10, DEADLINE);
        }
    };
    let with_old_key = Load::start(&cluster, 3);
    create_next_root(&cluster);
    for master in cluster.masters() {
        give_roots(&mut cluster, &master, &[NEW, OLD]);
        disturb_at(&master, &mut cluster, &with_old_key);
    }
    for chunkserver in cluster.chunkservers() {
        give_new_key(&mut cluster, &chunkserver);
        disturb_at(&chunkserver, &mut cluster, &with_old_key);
    }
    with_old_key.stop().assert_unnoticed(&cluster);
    operate(&cluster, "mv /load /before");

    cluster.reissue_keys();
    let with_new_key = Load::start(&cluster, 3);
    disturb(&mut cluster, &with_new_key);
    // Whether or not the leader logs the first attempt before it is killed, the second one succeeds.
    let leader = cluster.wait_leader();
    let retire = cluster.operator().args("admin root retire --force --apply".split(' '));
    let interrupted = retire.start();
    restart(&mut cluster, &leader);
    interrupted.wait();
    until("the old root key is retired", DEADLINE, || {
        (try_to_retire(&cluster).code() == 0).then_some(())
    });
    for master in cluster.masters() {
        disturb_at(&master, &mut cluster, &with_new_key);
        give_roots(&mut cluster, &master, &[NEW]);
    }
    with_new_key.stop().assert_unnoticed(&cluster);
    assert_eq!(status(&cluster)["oldest"], 2);
    cluster.assert_undamaged();
}

#[test]
fn a_client_recovers_when_all_its_tokens_and_tickets_are_for_replaced_keys() {
    let mut cluster = Cluster::plan()
        .masters(1)
        .chunkservers(2)
        .master_tables("[cluster]\nreplicas = 2")
        .start();
    create_next_root(&cluster);
    give_roots(&mut cluster, "m1", &[NEW, OLD]);
    let (large, small) = (content::bytes(1, 2 * MIB), content::bytes(2, 100));
    upload(&cluster, "/large", &large);
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let write = |cluster: &Cluster, round: u32| {
        // Small files and appends use chunks that were granted in advance.
        cluster.runtime().block_on(async {
            for number in 0..20 {
                let path = format!("/{round}-{number}");
                put(&client, &path, &small, CreateOptions::default()).await.unwrap();
            }
            let log = client.open_file(&fs_path("/0-0")).await.unwrap();
            log.append(small.clone()).await.unwrap();
        });
    };
    write(&cluster, 0);
    let reader = cluster.runtime().block_on(client.open(&fs_path("/large"))).unwrap();
    for chunkserver in cluster.chunkservers() {
        give_new_key(&mut cluster, &chunkserver);
    }
    let read = cluster.runtime().block_on(reader.read_at(0, MIB)).unwrap();
    assert!(read == large[..MIB as usize]);
    write(&cluster, 1);
    assert_content(&cluster, "/0-0", &small.repeat(3));
    cluster.assert_undamaged();

    // A chunkserver may also go back to its old key.
    std::fs::remove_file(cluster.path().join("c1.key")).unwrap();
    let issue = format!("keys issue --root {OLD} --role chunkserver --id c1 --out c1.key");
    super::master_tool(&cluster, &issue).run().ok();
    restart(&mut cluster, "c1");
    assert_eq!(status(&cluster)["old_servers"], serde_json::json!(["c1"]));
    write(&cluster, 2);
    cluster.assert_undamaged();
}

#[test]
fn a_master_that_missed_the_rotation_follows_but_does_not_lead() {
    let mut cluster = Cluster::plan().start();
    create_next_root(&cluster);
    give_roots(&mut cluster, "m1", &[NEW, OLD]);
    give_roots(&mut cluster, "m2", &[NEW, OLD]);
    cluster.kill("m3");
    for chunkserver in cluster.chunkservers() {
        give_new_key(&mut cluster, &chunkserver);
    }
    try_to_retire(&cluster).fails(CONFLICT, &["m3 did not report"]);

    cluster.start("m3");
    cluster.wait_ready();
    try_to_retire(&cluster).fails(CONFLICT, &["m3 does not have root key 2"]);
    let has_handed_over = |cluster: &Cluster| cluster.node("m3").process().log().contains("lacks a root key");
    until("m3 is elected and hands over", DEADLINE, || {
        let transfer = cluster.operator().args("admin raft transfer-leader --to 3".split(' '));
        // The command may fail, because m3 does not keep the leadership.
        let _ = transfer.run();
        has_handed_over(&cluster).then_some(())
    });
    // The majority depends on m3, and it is the first master that c1 asks.
    cluster.kill("m1");
    let config = cluster.node("c1").config.clone();
    let mut table: toml::Table = std::fs::read_to_string(&config).unwrap().parse().unwrap();
    table["masters"].as_array_mut().unwrap().reverse();
    std::fs::write(&config, table.to_string()).unwrap();
    restart(&mut cluster, "c1");
    upload(&cluster, "/file", b"text");

    cluster.start("m1");
    give_roots(&mut cluster, "m3", &[NEW, OLD]);
    cluster.reissue_keys();
    try_to_retire(&cluster).ok();
    assert_content(&cluster, "/file", b"text");
}

#[test]
fn a_leader_without_the_new_root_key_hands_over_before_its_first_use() {
    let mut cluster = Cluster::plan().start();
    create_next_root(&cluster);
    cluster.make_leader("m3");
    give_roots(&mut cluster, "m1", &[NEW, OLD]);
    give_new_key(&mut cluster, "c1");
    assert_eq!(cluster.wait_leader(), "m1");
    assert_eq!(status(&cluster)["old_servers"], serde_json::json!(["c2", "c3"]));
}

#[test]
fn a_master_that_is_added_midway_needs_both_root_keys() {
    let mut cluster = Cluster::plan().masters(1).start();
    prepare_retirement(&mut cluster);
    let joining = cluster.prepare_joining_master();
    let add = |cluster: &Cluster| {
        let node = cluster.node(&joining);
        until("the new master listens", DEADLINE, || cluster.status_of(&joining));
        let (raft, client) = (node.raft_address.as_ref().unwrap(), &node.address);
        let line = format!("admin raft add 2 --raft {raft} --client {client} --apply");
        cluster.operator().args(line.split(' ')).run()
    };
    cluster.start(&joining);
    add(&cluster).fails(DENIED, &["does not have root key 1"]);
    cluster.kill(&joining);
    configure(&cluster, &joining, &[NEW, OLD]);
    cluster.start(&joining);
    add(&cluster).ok();
    cluster.make_leader(&joining);
    let issue = format!("keys issue --root {OLD} --role client --id ann --out ann.key");
    super::master_tool(&cluster, &issue).run().ok();
    let with_old_key = cluster.gabion().env("GABION_KEY_FILE", cluster.path().join("ann.key"));
    with_old_key.args(["upload", "-", "/file"]).run_with(b"text").ok();
    try_to_retire(&cluster).ok();
    assert_content(&cluster, "/file", b"text");
}
