//! With `--upgrade`, the cluster begins at the previous feature level, and an operator finishes the upgrade during the faults.
//!
//! Invariant: the level rises once all servers respond, and stays there. The other workloads notice if that loses anything.

use std::sync::atomic::{AtomicBool, Ordering};

use gabion_state::LEVEL_KNOWN;

use crate::cluster::{self, Shape};
use crate::run::{self, Phase};
use crate::workload::{pause, unless_outage};

static IS_PENDING: AtomicBool = AtomicBool::new(false);

/// Makes a cluster of this `shape` begin at the previous level.
pub(crate) fn prepare(shape: &mut Shape) {
    shape.begins_at_previous_level = true;
    IS_PENDING.store(true, Ordering::Relaxed);
}

/// Returns whether the cluster may still refuse the features of the newest level.
pub(crate) fn is_pending() -> bool {
    IS_PENDING.load(Ordering::Relaxed)
}

pub(super) async fn finish() {
    let operator = cluster::admin().operator();
    run::reach(Phase::Faults).await;
    pause(4000).await;
    while let Err(error) = operator.finish_upgrade(LEVEL_KNOWN).await {
        tracing::info!(%error, "the upgrade cannot be finished yet");
        pause(1000).await;
    }
    IS_PENDING.store(false, Ordering::Relaxed);
    tracing::info!("operators: the upgrade was finished");
    run::reach(Phase::Checks).await;
    let status = loop {
        if let Some(status) = unless_outage(operator.upgrade_status().await) {
            break status;
        }
    };
    assert_eq!(status.level, LEVEL_KNOWN, "the feature level has fallen");
}
