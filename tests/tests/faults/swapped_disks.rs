//! A chunkserver is started with a directory that is not the one it had: empty, another server's, another cluster's. It costs no
//! replica that is needed, and the operator is told ("nothing deleted on doubt"). The suite `inventory` tests an
//! older copy of its own directory, and `disks` a disk that is not mounted.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::Path;

use gabion_protocol::messages::master::ReplicaState;
use gabion_tests::cluster::{Cluster, in_state};
use gabion_tests::files::Files;
use gabion_tests::{DEADLINE, Detect, damage, scaled, until};

use crate::common::with_all_chunkservers_lost;

fn swap(one: &Path, other: &Path) {
    let aside = one.with_extension("aside");
    std::fs::rename(one, &aside).unwrap();
    std::fs::rename(other, one).unwrap();
    std::fs::rename(aside, other).unwrap();
}

/// A server that is started with an empty directory is a new one under the old name: what it held is made anew, also on
/// itself, and its old number counts no more.
#[test]
fn an_emptied_server_is_filled_again() {
    // The name is free only once its former holder is suspect.
    let plan = Cluster::plan().short_timeouts(Detect::Chunkservers);
    let mut cluster = plan.short_tokens().start();
    let files = Files::upload(&cluster, scaled(2, 40), 12);
    let chunks = files.chunks(&cluster);
    let old = cluster.number_of("c1");
    cluster.kill("c1");
    std::fs::remove_dir_all(&cluster.node("c1").dir).unwrap();
    cluster.start("c1");
    cluster.wait_ready();
    let new = cluster.number_of("c1");
    assert!(new > old, "it has nothing of what the old one had");
    files.assert_right(&cluster);
    until("all of it has three replicas again", DEADLINE, || {
        let whole = |id| {
            let live = in_state(&cluster.chunk_row(id), ReplicaState::Live);
            live.iter().filter(|server| **server != old).count() == 3
        };
        chunks.iter().all(|id| whole(*id)).then_some(())
    });
    let outcome = cluster
        .operator()
        .args(["admin", "server", "remove", &old.to_string(), "--apply"])
        .run();
    outcome.ok();
    until("its old number is gone", DEADLINE, || {
        let servers = cluster.status().servers;
        servers.iter().all(|one| one.server != old).then_some(())
    });
    files.assert_right(&cluster);
    cluster.assert_clean();
}

/// Two servers' disks are put into each other's place: neither starts, both say why, and nothing of either is touched. Put
/// back, all is as it was.
#[test]
fn disks_of_two_servers_in_each_others_place_are_refused() {
    let mut cluster = Cluster::plan().masters(1).start();
    let files = Files::upload(&cluster, 2, 8);
    let (one, other) = (cluster.node("c1").dir.clone(), cluster.node("c2").dir.clone());
    // The masters ask a server to retry, and do not refuse it, until the holder of its name is suspect.
    with_all_chunkservers_lost(&mut cluster, |cluster| {
        let held = [damage::chunk_files(&one), damage::chunk_files(&other)].concat().len();
        assert!(held > 0);
        swap(&one, &other);
        for name in ["c1", "c2"] {
            cluster.start(name);
            let (ended_well, said) = cluster.wait_ended(name, DEADLINE);
            assert!(!ended_well, "{name} serves another's disk: {said}");
            assert!(said.contains("another"), "{name} says why: {said}");
            let now = [damage::chunk_files(&one), damage::chunk_files(&other)].concat().len();
            assert_eq!(now, held, "nothing is removed on doubt");
        }
        swap(&one, &other);
    });
    cluster.start_all();
    cluster.wait_ready();
    files.assert_right(&cluster);
    cluster.await_exact(&files.chunks(&cluster), 3);
    cluster.assert_clean();
}

/// A disk of another cluster is refused before anything is read from it, and nothing on it changes.
#[test]
fn a_disk_of_another_cluster_is_refused() {
    let mut ours = Cluster::plan().masters(1).start();
    let mut theirs = Cluster::plan().masters(1).start();
    let files = [Files::upload(&ours, 2, 4), Files::upload(&theirs, 2, 4)];
    ours.stop("c1");
    theirs.stop("c1");
    let (our_dir, their_dir) = (ours.node("c1").dir.clone(), theirs.node("c1").dir.clone());
    let held = [&our_dir, &their_dir].map(|dir| damage::chunk_files(dir));
    assert!(held.iter().all(|files| !files.is_empty()));
    let keep = our_dir.with_extension("kept");
    std::fs::rename(&our_dir, &keep).unwrap();
    std::fs::rename(&their_dir, &our_dir).unwrap();
    ours.start("c1");
    let (ended_well, said) = ours.wait_ended("c1", DEADLINE);
    assert!(!ended_well && said.contains("belongs to cluster"), "{said}");
    std::fs::rename(&our_dir, &their_dir).unwrap();
    std::fs::rename(&keep, &our_dir).unwrap();
    assert_eq!([&our_dir, &their_dir].map(|dir| damage::chunk_files(dir)), held);
    ours.start("c1");
    theirs.start("c1");
    for (cluster, files) in [&mut ours, &mut theirs].into_iter().zip(&files) {
        cluster.wait_ready();
        files.assert_right(cluster);
        cluster.assert_clean();
    }
}
