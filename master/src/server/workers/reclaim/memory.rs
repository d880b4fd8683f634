//! Uploads that wait for free space on chunkservers, and space that is about to be freed.

use std::collections::BTreeMap;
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
    pub(crate) state: Mutex<State>,
    pub(crate) changed: Notify,
}

/// The uploads that wait, and the last command that frees space.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The number of uploads that wait for space, by the size in bytes of the chunk that they need.
    pub(crate) uploads: BTreeMap<u64, usize>,
    /// Monotonic time of the last command that frees space.
    pub(crate) ordered: Option<Duration>,
}

impl State {
    /// Returns whether space that was ordered to be freed may not show in heartbeats yet.
    pub(crate) fn has_effect_to_come(&self) -> bool {
        self.ordered.is_some_and(|at| monotonic().saturating_sub(at) < EFFECT)
    }
}

/// An upload that waits for free space. It counts until this is dropped.
#[derive(Debug)]
pub(crate) struct WaitingUpload<'a> {
    reclaims: &'a Reclaims,
    chunk_bytes: u64,
}

impl Drop for WaitingUpload<'_> {
    fn drop(&mut self) {
        let mut state = self.reclaims.state.lock();
        if let Some(count) = state.uploads.get_mut(&self.chunk_bytes) {
            *count -= 1;
            if *count == 0 {
                state.uploads.remove(&self.chunk_bytes);
            }
        }
    }
}

impl Reclaims {
    /// Counts an upload that waits for space for a chunk of `chunk_bytes`, and has the leader check at once.
    pub(crate) fn wait(&self, chunk_bytes: u64) -> WaitingUpload<'_> {
        *self.state.lock().uploads.entry(chunk_bytes).or_default() += 1;
        self.changed.notify_one();
        WaitingUpload {
            reclaims: self,
            chunk_bytes,
        }
    }
}
