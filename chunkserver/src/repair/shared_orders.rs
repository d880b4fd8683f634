//! The orders of all kinds, to replicate, compact and encode chunks: heartbeats bring them and report the results, and
//! the worker executes them.

use std::sync::Arc;

use gabion_protocol::messages::master::{CompactOrder, OrderResult, ReplicateOrder};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::orders::{Key, OrderQueue, StripeOrder};

/// Most replicas in progress at one time, by weight: eight large ones, or as many small ones as make a piece of a few KiB each.
/// This keeps a disk busy beside its foreground work, and memory small.
const RUNNING_WEIGHT: usize = 64;

/// The orders to create replicas, and their results. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct RepairOrders(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    replications: Mutex<OrderQueue<ReplicateOrder>>,
    /// They are started only while no replication waits or is in progress, because chunks that lack replicas come
    /// first.
    compactions: Mutex<OrderQueue<CompactOrder>>,
    /// They wait for replications too.
    stripes: Mutex<OrderQueue<StripeOrder>>,
    ordered: Notify,
    idle: Notify,
}

impl RepairOrders {
    /// Replaces the orders that wait by those of a leader: they are all that it has for this server, or the first of them.
    pub(crate) fn replace(
        &self,
        replications: Vec<ReplicateOrder>,
        compactions: Vec<CompactOrder>,
        stripes: Vec<StripeOrder>,
    ) {
        let has_replications = self.0.replications.lock().replace_orders(replications);
        let has_compactions = self.0.compactions.lock().replace_orders(compactions);
        let has_stripes = self.0.stripes.lock().replace_orders(stripes);
        if has_replications || has_compactions || has_stripes {
            self.0.ordered.notify_one();
        }
    }

    /// Returns the results to report with the next heartbeat.
    pub(crate) fn reports(&self) -> Vec<OrderResult> {
        let mut reports = self.0.replications.lock().reports();
        reports.extend(self.0.compactions.lock().reports());
        reports.extend(self.0.stripes.lock().reports());
        reports
    }

    /// Removes the results in `taken`, which a leader has accepted.
    pub(crate) fn confirmed(&self, taken: &[OrderResult]) {
        self.0.replications.lock().confirmed(taken);
        self.0.compactions.lock().confirmed(taken);
        self.0.stripes.lock().confirmed(taken);
    }

    /// Waits until all orders are executed; each time that happens ends one wait.
    pub(crate) async fn wait_idle(&self) {
        self.0.idle.notified().await;
    }

    /// Waits until a leader has sent orders.
    pub(super) async fn wait_ordered(&self) {
        self.0.ordered.notified().await;
    }

    /// Returns the next replication to start, if not too much is in progress.
    pub(super) fn next_replication(&self) -> Option<(Key, watch::Receiver<ReplicateOrder>)> {
        self.0.replications.lock().start(RUNNING_WEIGHT)
    }

    /// Returns the next compaction to start, if no replication waits or is in progress.
    pub(super) fn next_compaction(&self) -> Option<(Key, watch::Receiver<CompactOrder>)> {
        if !self.0.replications.lock().is_idle() {
            return None;
        }
        self.0.compactions.lock().start(RUNNING_WEIGHT)
    }

    /// Returns the next order for a stripe to start, if no replication waits or is in progress.
    pub(super) fn next_stripe(&self) -> Option<(Key, watch::Receiver<StripeOrder>)> {
        if !self.0.replications.lock().is_idle() {
            return None;
        }
        self.0.stripes.lock().start(RUNNING_WEIGHT)
    }

    /// Ends the order for the replica `key`, of any kind, and keeps its result, if there is one to report.
    pub(super) fn end(&self, key: Key, result: Option<OrderResult>) {
        self.0.replications.lock().end(key, result.clone());
        self.0.compactions.lock().end(key, result.clone());
        self.0.stripes.lock().end(key, result);
        if self.0.replications.lock().is_idle()
            && self.0.compactions.lock().is_idle()
            && self.0.stripes.lock().is_idle()
        {
            self.0.idle.notify_one();
        }
    }

    /// Keeps another result for the next heartbeats.
    pub(super) fn report(&self, result: Option<OrderResult>) {
        self.0.replications.lock().add(result);
    }
}
