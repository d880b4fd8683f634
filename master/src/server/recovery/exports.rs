//! The copies of the state that backups are reading.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::backup::Manifest;
use gabion_protocol::error::WireError;
use parking_lot::Mutex;
use tokio::sync::watch;

use gabion_raft::store::durable;

/// The copies, by the number that the operator's tool has chosen.
pub(crate) type Exports = Mutex<BTreeMap<u64, Arc<Export>>>;

/// A copy of the state. Its directory is removed when it is dropped, which waits for the disk.
#[derive(Debug)]
pub(crate) struct Export {
    pub(crate) path: PathBuf,
    /// What the copy contains, or why it could not be made; `None` while it is being made.
    pub(crate) made: watch::Sender<Option<Result<Manifest, WireError>>>,
    /// When a request last asked for it, monotonic.
    pub(crate) used: Mutex<Duration>,
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Err(error) = durable::remove_dir(&self.path) {
            // The next start removes it.
            tracing::warn!(%error, "cannot remove the temporary copy of the metadata made for a backup");
        }
    }
}
