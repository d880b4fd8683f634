//! The sync of a master's log fails.

use gabion_tests::DEADLINE;
use gabion_tests::cluster::Cluster;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};

#[test]
fn a_change_is_not_acknowledged_unless_the_log_is_synced() {
    if let Some(why) = syscalls::missing() {
        return skip("a_change_is_not_acknowledged_unless_the_log_is_synced", &why);
    }
    // There is a single master, so that no other one can make up for it.
    let plan = Cluster::plan().masters(1).chunkservers(1);
    let mut cluster = plan.master_tables("[cluster]\nreplicas = 1").start();
    cluster.gabion().args(["mkdir", "/before"]).run().ok();
    let (process, calls) = (cluster.node("m1").process().id(), cluster.scratch("strace"));
    let failing = FailingCalls::begin_with("error=EIO", process, "raft-log", "fdatasync", "1+", &[], &calls);
    let outcome = cluster.gabion().args(["--wait", "2s", "mkdir", "/unsynced"]).run();
    // The outcome is unknown, unless an entry of the master's own has ended it before the command arrived.
    assert!([1, 5].contains(&outcome.code()), "{outcome}");
    let (has_succeeded, log) = cluster.wait_ended("m1", DEADLINE);
    assert!(!has_succeeded && log.contains("cannot write the raft log"), "{log}");
    failing.end();

    cluster.start("m1");
    cluster.wait_ready();
    cluster.stat("/before").unwrap();
}
