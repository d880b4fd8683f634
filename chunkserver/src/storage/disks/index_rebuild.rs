//! Brings a disk back into service after damage was found in its index while the server runs.
//!
//! A disk gets one such rebuild in each run of the server. If its new index is damaged too, the hardware is probably at fault.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{oneshot, watch};

use super::disk::Disk;
use super::presence::Presence;
use crate::storage::error::DiskError;
use crate::storage::index::rebuild::rebuild;
use crate::storage::start::parallel::ProgressCounter;
use crate::storage::start::recover::{Recovered, open_index};

/// Time between two checks of whether the last operation has released the damaged index.
const RELEASE_POLL: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    NotNeeded,
    Needed,
    Ended,
}

/// The progress of one disk's rebuild.
#[derive(Debug, Default)]
pub(crate) struct IndexRebuild(watch::Sender<Phase>);

impl IndexRebuild {
    pub(super) fn request(&self) {
        self.0.send_modify(|phase| {
            if *phase == Phase::NotNeeded {
                *phase = Phase::Needed;
            }
        });
    }

    /// Returns whether the disk may still return to service.
    pub(crate) fn is_pending(&self) -> bool {
        *self.0.borrow() == Phase::Needed
    }

    pub(in crate::storage) fn has_begun(&self) -> bool {
        *self.0.borrow() != Phase::NotNeeded
    }
}

impl Disk {
    /// Waits until the index is found damaged, and rebuilds it. The disk stays out of service until [`Self::end_rebuild`].
    pub(in crate::storage) async fn rebuild_when_damaged(self: &Arc<Self>) -> Result<Recovered, DiskError> {
        // It cannot fail while the sender exists.
        let _ = self
            .rebuild
            .0
            .subscribe()
            .wait_for(|phase| *phase == Phase::Needed)
            .await;
        let (disk, (done, result)) = (Arc::clone(self), oneshot::channel());
        // On the disk's own threads, such a long job would count as a hang.
        let thread = std::thread::Builder::new().name("index-rebuild".to_owned());
        let rebuilding = move || {
            let rebuilt = disk.replace_index();
            drop(disk);
            drop(done.send(rebuilt));
        };
        thread
            .spawn(rebuilding)
            .map_err(|e| DiskError::io("start a thread for", &self.dir, e))?;
        result.await.map_err(|_| DiskError::Stopping)?
    }

    /// Ends the rebuild, and puts the disk back into service if it `has_succeeded`.
    pub(in crate::storage) fn end_rebuild(&self, has_succeeded: bool) {
        if has_succeeded {
            *self.failed.lock() = None;
        }
        self.rebuild.0.send_replace(Phase::Ended);
    }

    fn replace_index(&self) -> Result<Recovered, DiskError> {
        let mut damaged = self.index.lock().take().ok_or(DiskError::Stopping)?;
        while let Err(in_use) = Arc::try_unwrap(damaged) {
            damaged = in_use;
            std::thread::sleep(RELEASE_POLL);
        }
        if let Some(why) = self.presence.lock().loss() {
            return Err(self.refusal(&why));
        }
        let pulse = ProgressCounter::default();
        rebuild(&self.dir, &pulse)?;
        let (index, holdings, recovered) = open_index(&self.dir, false, &self.kept, &self.scheduler, &pulse)?;
        *self.presence.lock() = Presence::open(&self.dir)?;
        *self.holdings.0.lock() = holdings.0.into_inner();
        self.chunks.store(recovered.chunks, Ordering::Relaxed);
        self.has_unchecked_files
            .store(recovered.has_unchecked_files, Ordering::Release);
        *self.index.lock() = Some(Arc::new(index));
        Ok(recovered)
    }
}
