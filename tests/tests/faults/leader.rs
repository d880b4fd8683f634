//! The leader's process is killed or stopped while clients work, and no operation fails. The simulation covers hangs and
//! partitions.

use std::time::Instant;

use gabion_tests::cluster::Cluster;
use gabion_tests::load::Load;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};
use gabion_tests::{DEADLINE, Detect, scaled, until};

/// Clients of the background load.
const WORKERS: usize = 4;
/// Operations that must succeed between two faults, and during each.
const PROGRESS: u64 = 20;

/// Returns the leader and its term from one answer, so that an election cannot come between them.
fn leader_and_term(cluster: &Cluster) -> (String, u64) {
    let status = cluster.status();
    (format!("m{}", status.answered_by), status.term)
}

/// The leader is killed with SIGKILL while uploads, listings, reads, renames and removals run; each killed master
/// is restarted. No operation fails, every acknowledged file is whole, masters and replicas are clean. An ack before a
/// majority has synced, a retry that runs twice or a leader that serves stale reads would break it.
#[test]
fn a_killed_leader_is_not_noticed() {
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let load = Load::start(&cluster, WORKERS);
    for round in 0..scaled(3, 10) {
        load.await_progress(PROGRESS, DEADLINE);
        let (leader, term) = leader_and_term(&cluster);
        let killed = Instant::now();
        cluster.kill(&leader);
        let next = cluster.wait_leader_other_than(&leader);
        eprintln!(
            "round {round}: {leader} killed, {next} leads after {:?}",
            killed.elapsed()
        );
        assert!(cluster.status().term > term, "an election took place");
        // With one master down: this is the fault's duration.
        load.await_progress(PROGRESS, DEADLINE);
        cluster.start(&leader);
        cluster.wait_ready();
    }
    load.await_progress(PROGRESS, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// A graceful stop hands leadership over first: the stop of the leader costs less than an election's wait, and every
/// master can be stopped and started in turn under load.
#[test]
fn every_master_can_be_restarted_in_turn() {
    let mut cluster = Cluster::plan().start();
    let load = Load::start(&cluster, WORKERS);
    let mut names = cluster.masters();
    // The leader too, and first.
    let leader = cluster.wait_leader();
    names.sort_by_key(|name| *name != leader);
    for name in names {
        load.await_progress(PROGRESS, DEADLINE);
        cluster.stop(&name);
        load.await_progress(PROGRESS, DEADLINE);
        cluster.start(&name);
        cluster.wait_ready();
    }
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// Syncs of the leader's log are slow. Its own log says so, with what was measured and what helps.
#[test]
fn a_disk_too_slow_for_the_times_is_told_of() {
    if let Some(why) = syscalls::missing() {
        return skip("a_disk_too_slow_for_the_times_is_told_of", &why);
    }
    let cluster = Cluster::plan().short_timeouts(Detect::Leader).masters(1).start();
    let (process, calls) = (cluster.node("m1").process().id(), cluster.scratch("strace"));
    let late = FailingCalls::begin_with("delay_exit=300000", process, "raft-log", "fdatasync", "1+", &[], &calls);
    let warned = until("its log speaks of slow syncs", DEADLINE, || {
        // State time is logged every second, so that there is always something to sync.
        let log = cluster.node("m1").process().log();
        log.lines()
            .find(|line| line.contains("syncs are too slow"))
            .map(str::to_owned)
    });
    drop(late);
    for part in ["slowest=", "a faster disk"] {
        assert!(warned.contains(part), "{part:?} is not in {warned}");
    }
}
