//! Invariants: each master's rows are consistent with each other, and all masters have the same rows at the same log index.
//! Once the faults have ended, every master catches up.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_simulated_kernel::Host;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::run::{self, Check};
use crate::workload::{pause, unless_outage};
use crate::{cluster, trace};

const CATCH_UP_MAX: Duration = Duration::from_secs(30);

/// The first hash that was seen for each log index, and its master. A master that replays its log must repeat its own hashes.
static HASHES: Mutex<BTreeMap<u64, (Host, String)>> = Mutex::new(BTreeMap::new());

pub(super) fn start() -> Check {
    tokio::spawn(async {
        while !run::is_over() {
            unless_outage(cluster::admin().operator().mark_hash().await);
            pause(8000).await;
            compare_hashes();
            // A faulty master may never answer.
            let master = fastrand::choice(cluster::masters()).expect("there are masters");
            let _ = timeout(Duration::from_secs(1), check_rows(master)).await;
        }
    });
    Box::pin(check())
}

/// Checks all masters, which must be running.
pub(crate) async fn check() {
    // A master that catches up by a snapshot skips the marked entry, so each attempt marks another.
    run::until("all masters have applied the log", CATCH_UP_MAX, async || {
        let index = cluster::admin()
            .operator()
            .mark_hash()
            .await
            .expect("the masters have a leader");
        tokio::time::sleep(Duration::from_millis(500)).await;
        let has_hash = |master| cluster::raft(master).is_some_and(|raft| raft.state_hashes().contains_key(&index));
        cluster::masters().into_iter().all(has_hash)
    })
    .await;
    compare_hashes();
    check_rows(cluster::masters()[0]).await.expect("the rows can be read");
}

pub(crate) fn compare_hashes() {
    for master in cluster::masters() {
        for (index, hash) in cluster::raft(master)
            .map(|raft| raft.state_hashes())
            .unwrap_or_default()
        {
            let (first, expected) = HASHES
                .lock()
                .entry(index)
                .or_insert_with(|| (master, hash.clone()))
                .clone();
            assert_eq!(
                hash, expected,
                "{master} and {first} have different rows at log index {index}"
            );
        }
    }
}

/// Returns `None` if the rows cannot be read.
async fn check_rows(master: Host) -> Option<()> {
    let view = cluster::raft(master)?.stale_view().await;
    // The disk may hang, and the thread that would end that fault must not wait for it.
    let report = tokio::task::spawn_blocking(move || gabion_state::check::check(&view))
        .await
        .ok()?
        .ok()?;
    assert!(
        report.findings.is_empty(),
        "the rows of {master} are inconsistent: {:#?}",
        report.findings
    );
    trace::count("masters: the rows were checked");
    Some(())
}
