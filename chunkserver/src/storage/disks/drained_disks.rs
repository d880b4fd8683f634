//! Drains disks, so that an operator can remove them from the server once they are empty.
//!
//! A disk that is drained and empty when the server stops is taken off the list of the server's disks
//! ([`crate::storage::start::disk_set`]): if the next start finds it, it is back on the list; if not, nothing is missing.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::identity::DiskIdentity;
use crate::storage::error::DiskError;
use crate::storage::store::Store;

impl Store {
    /// Starts draining the disk with the id `disk`, or ends that, as an operator has decided. An unknown disk and one
    /// out of service are ignored.
    ///
    /// # Errors
    /// [`DiskError`] if the disk cannot store the decision.
    pub(crate) async fn set_draining(&self, disk: [u8; 16], drain: bool) -> Result<(), DiskError> {
        let Some(disk) = self.serving().find(|one| one.id().0 == disk).cloned() else {
            return Ok(());
        };
        let (obeying, store) = (Arc::clone(&disk), self.clone());
        let obeyed = async move { disk.writes.run(move || obeying.set_draining(drain)).await };
        store.run_detached(obeyed).await
    }

    /// Takes the disks that are drained and empty off the lists that the other disks store. Call it only when no
    /// operation is in progress and none will begin: a chunk that came to such a disk later would look absent when the
    /// disk is away.
    pub(in crate::storage) async fn forget_drained(&self) {
        let mut drained = BTreeSet::new();
        for disk in self.serving().filter(|disk| disk.is_draining()) {
            // Not by the count, which lacks what a failed commit may have left in the log.
            if let Ok(None) = disk.last_chunk().await {
                drained.insert(disk.id());
            }
        }
        if drained.is_empty() {
            return;
        }
        for disk in self.serving() {
            // A disk always stays on its own list.
            let (own, gone) = (disk.id(), drained.clone());
            let forget =
                move |identity: &mut DiskIdentity| identity.disks.retain(|id| *id == own || !gone.contains(id));
            if let Err(error) = Arc::clone(disk).change_identity(forget).await {
                tracing::warn!(
                    dir = %disk.dir.display(), %error,
                    "cannot remove drained disks from this chunkserver's saved list of disks; they will be reported as \
                     missing if you unmount them"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::storage::testing::{new, open, packet};

    #[tokio::test]
    async fn a_disk_that_was_drained_and_empty_is_not_missed_and_no_other_is_forgotten() {
        let base = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| base.path().join(name));
        for (drains, holds, is_missed) in [(false, false, true), (true, true, true), (true, false, false)] {
            let store = open(&[&b]);
            let replica = new(1, 1);
            if holds {
                store.put_small(replica, packet(1, 100)).await.unwrap();
            } else {
                store.drop_replicas(&[(replica.chunk, replica.replica)]).await;
            }
            store.close().await;
            drop(store);
            let store = open(&[&a, &b]);
            let disk = store.disks()[1].id().0;
            store.set_draining(disk, drains).await.unwrap();
            assert!(store.stock().complete);
            store.close().await;
            drop(store);

            let store = open(&[&a]);
            assert_eq!(
                store.stock().complete,
                !is_missed,
                "drained: {drains}, with a replica: {holds}"
            );
            store.close().await;
            drop(store);
            let store = open(&[&a, &c]);
            assert_eq!(
                store.disks().len(),
                if is_missed { 1 } else { 2 },
                "a new directory needs no word"
            );
            store.close().await;
        }
        // It comes back, and counts again.
        open(&[&a, &b, &c]).close().await;
        let store = open(&[&a, &c]);
        assert!(store.stock().complete, "it is still drained and empty");
        store.close().await;
        drop(store);
        let store = open(&[&a, &b, &c]);
        let disk = store.disks()[1].id().0;
        store.set_draining(disk, false).await.unwrap();
        store.close().await;
        drop(store);
        assert!(!open(&[&a, &c]).stock().complete);
    }
}
