//! Replicas whose order waits to be executed, or whose result waits for a heartbeat.
//!
//! Nothing here is durable, and what finds no space is omitted: the masters repeat an order until they have the result.

use std::collections::BTreeSet;

use gabion_protocol::ReplicaId;
use parking_lot::Mutex;

/// A set of replicas of limited size.
#[derive(Debug)]
pub(super) struct PendingReplicas {
    replicas: Mutex<BTreeSet<ReplicaId>>,
    limit: usize,
}

impl PendingReplicas {
    pub(super) fn new(limit: usize) -> Self {
        let replicas = Mutex::default();
        Self { replicas, limit }
    }

    /// Adds those of `more` that find space, and returns whether any of them is new.
    pub(super) fn add(&self, more: &[ReplicaId]) -> bool {
        let mut replicas = self.replicas.lock();
        let before = replicas.len();
        for replica in more {
            if replicas.len() < self.limit {
                replicas.insert(*replica);
            }
        }
        replicas.len() > before
    }

    /// Returns the replicas, in order.
    pub(super) fn list(&self) -> Vec<ReplicaId> {
        self.replicas.lock().iter().copied().collect()
    }

    /// Removes the replicas in `done`.
    pub(super) fn remove(&self, done: &[ReplicaId]) {
        self.replicas.lock().retain(|replica| !done.contains(replica));
    }
}
