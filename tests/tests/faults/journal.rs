//! Writes to the journal of a master's log fail.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::DEADLINE;
use gabion_tests::cluster::Cluster;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};

/// Starts a single master, so that no other one can make up for it, and creates `/before`.
fn start() -> Cluster {
    let plan = Cluster::plan().masters(1).chunkservers(1);
    let cluster = plan.master_tables("[cluster]\nreplicas = 1").start();
    mkdir(&cluster, "/before");
    cluster
}

fn mkdir(cluster: &Cluster, path: &str) {
    cluster.gabion().args(["mkdir", path]).run().ok();
}

/// Makes every `call` on the journal fail with `error`.
fn fail(cluster: &Cluster, call: &str, error: &str) -> FailingCalls {
    let (node, log) = (cluster.node("m1"), cluster.scratch(&format!("strace-{call}")));
    let (fault, journal) = (format!("error={error}"), [node.dir.join("raft/journal")]);
    FailingCalls::begin_with(&fault, node.process().id(), "raft-log", call, "1+", &journal, &log)
}

#[test]
fn a_change_is_not_acknowledged_unless_the_journal_is_synced() {
    if let Some(why) = syscalls::missing() {
        return skip("a_change_is_not_acknowledged_unless_the_journal_is_synced", &why);
    }
    let mut cluster = start();
    let failing = fail(&cluster, "fdatasync", "EIO");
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

/// A file system with copy-on-write needs space even to overwrite the journal.
#[test]
fn a_journal_without_space_is_bypassed_and_loses_nothing() {
    if let Some(why) = syscalls::missing() {
        return skip("a_journal_without_space_is_bypassed_and_loses_nothing", &why);
    }
    let (mut cluster, mut made) = (start(), vec!["/before".to_owned()]);
    for call in ["pwrite64", "fdatasync"] {
        let mut make_some = |cluster: &Cluster| {
            for _ in 0..3 {
                made.push(format!("/{}", made.len()));
                mkdir(cluster, made.last().unwrap());
            }
        };
        let failing = fail(&cluster, call, "ENOSPC");
        make_some(&cluster);
        assert!(failing.failed_on().len() >= 3, "{call} has not failed");
        failing.end();
        make_some(&cluster);

        cluster.assert_all_run();
        cluster.kill("m1");
        cluster.start("m1");
        cluster.wait_ready();
        assert!(made.iter().all(|path| cluster.stat(path).is_some()), "{call}");
    }
}
