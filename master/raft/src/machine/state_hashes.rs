//! Hashes of the state at marked log entries, which masters compare. A thread computes them while applying goes on.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};

use parking_lot::Mutex;

use crate::store::hash::state_hash;
use crate::store::state_db::View;

/// Number of state hashes that are remembered.
const HASHES_MAX: usize = 16;
/// Most state hashes that wait to be computed; each keeps a view open.
const HASHES_WAITING_MAX: usize = 2;

/// The last few state hashes by log index.
#[derive(Debug)]
pub(crate) struct StateHashes {
    hashes: Arc<Mutex<BTreeMap<u64, String>>>,
    to_hash: SyncSender<(u64, View)>,
}

impl StateHashes {
    /// Starts the thread, which ends when the returned value is dropped. Fails if no thread can be started.
    pub(crate) fn start() -> io::Result<Self> {
        let hashes = Arc::new(Mutex::new(BTreeMap::new()));
        let (to_hash, waiting) = sync_channel::<(u64, View)>(HASHES_WAITING_MAX);
        let results = Arc::clone(&hashes);
        let compute = move || {
            for (index, view) in waiting {
                match state_hash(&view) {
                    Ok(hash) => {
                        let mut hashes = results.lock();
                        hashes.insert(index, hash);
                        if hashes.len() > HASHES_MAX {
                            hashes.pop_first();
                        }
                    }
                    Err(error) => tracing::error!(index, %error, "cannot compute the state hash of the metadata"),
                }
            }
        };
        std::thread::Builder::new()
            .name("state-hash".to_owned())
            .spawn(compute)?;
        Ok(Self { hashes, to_hash })
    }

    /// Returns the hashes that are computed.
    pub(crate) fn all(&self) -> BTreeMap<u64, String> {
        self.hashes.lock().clone()
    }

    /// Has the hash of `view`, the state at `index`, computed. Skips it if earlier ones are still being computed.
    pub(crate) fn request(&self, index: u64, view: View) {
        match self.to_hash.try_send((index, view)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                tracing::warn!(
                    index,
                    "skipped computing a state hash of the metadata because earlier hashes are still in progress"
                );
            }
            Err(TrySendError::Disconnected(_)) => {
                tracing::error!(
                    index,
                    "skipped computing a state hash of the metadata because the hashing thread has \
                     stopped"
                )
            }
        }
    }
}
