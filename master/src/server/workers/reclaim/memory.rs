//! Uploads that wait for free space on chunkservers, and space that is about to be freed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Time from a command that frees space until its effect is known: replicas are dropped with the next tick, the order goes out
/// with the answer to a heartbeat, and a later heartbeat brings the new free space.
const EFFECT: Duration = Duration::from_millis(2500);

/// Uploads that wait for free space, and when something was last done about it.
#[derive(Debug, Default)]
pub(crate) struct Reclaims {
    /// The chunk size of each upload that waits, or has waited.
    uploads: Mutex<Vec<Weak<u64>>>,
    /// The monotonic time of the last command that frees space.
    pub(crate) ordered: Mutex<Option<Duration>>,
    /// The totals of a trash that has turned out to hold nothing that would free space.
    pub(crate) useless_trash: Mutex<Option<gabion_state::key::TrashTotal>>,
    pub(crate) changed: Notify,
}

impl Reclaims {
    /// Returns whether space is being freed that heartbeats may not show yet.
    pub(crate) fn has_effect_to_come(&self) -> bool {
        self.ordered.lock().is_some_and(|at| monotonic() < at + EFFECT)
    }

    /// Starts a round for an upload that lacks space for a chunk of `chunk_bytes`. The upload counts as waiting until the result is
    /// dropped.
    pub(crate) fn wait(&self, chunk_bytes: u64) -> Arc<u64> {
        let (upload, mut uploads) = (Arc::new(chunk_bytes), self.uploads.lock());
        uploads.retain(|other| other.strong_count() > 0);
        uploads.push(Arc::downgrade(&upload));
        self.changed.notify_one();
        upload
    }

    /// Returns the size of the largest chunk that an upload is waiting to place.
    pub(crate) fn largest_awaited_chunk(&self) -> Option<u64> {
        self.uploads.lock().iter().filter_map(|of| Some(*of.upgrade()?)).max()
    }
}
