//! The scrub's view of one disk: which chunk is to be re-read next ([`super::verify`]), and how far the scrub is.
//!
//! Small chunks are in the disk's log, which is read through the page cache: when a pass begins, the kernel is asked to drop log
//! and index from the cache, so that whatever is found there later was read from the disk since.

use std::sync::Arc;

use gabion_protocol::ChunkId;

use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::change::Change;
use crate::storage::index::record::{Record, State};

/// Most records examined in one job.
const LOOK_MAX: usize = 1000;

/// The next step of a scrub pass.
#[derive(Debug, Clone)]
pub(crate) enum Next {
    /// This chunk is to be re-read.
    Chunk(ChunkId, Arc<Record>),
    /// This replica was set aside before: it is not read, and reported to the masters again.
    SetAside(ChunkId, Arc<Record>),
    /// No chunk up to this one is sealed.
    Passed(ChunkId),
    /// There are no more chunks.
    End,
}

impl Disk {
    /// Returns the first chunk after `after`, up to `until`, that the scrub has to re-read or report.
    pub(crate) async fn next_to_scrub(
        self: &Arc<Self>,
        after: Option<ChunkId>,
        until: Option<ChunkId>,
    ) -> Result<Next, DiskError> {
        let look = move |index: &Index| {
            let (mut next, mut looked) = (Next::End, 0);
            index.records_after(after, |chunk, record| {
                if until.is_some_and(|until| chunk > until) {
                    return false;
                }
                looked += 1;
                next = match record.state {
                    State::Sealed => Next::Chunk(chunk, Arc::new(record)),
                    State::SetAside => Next::SetAside(chunk, Arc::new(record)),
                    State::Open => Next::Passed(chunk),
                };
                matches!(next, Next::Passed(_)) && looked < LOOK_MAX
            })?;
            Ok(next)
        };
        self.read_index(&self.scrubs, look).await
    }

    /// Returns the highest chunk id on this disk.
    pub(crate) async fn last_chunk(&self) -> Result<Option<ChunkId>, DiskError> {
        self.read_index(&self.scrubs, Index::last_chunk).await
    }

    /// Returns the encoded scrub cursor that was stored last.
    pub(crate) async fn scrub_mark(&self) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_index(&self.scrubs, Index::scrub).await
    }

    /// Stores the encoded scrub cursor durably.
    pub(crate) async fn set_scrub_mark(&self, mark: Vec<u8>) -> Result<(), DiskError> {
        self.commit(vec![Change::Scrub(mark)]).await
    }

    /// Drops the files of log and index from the page cache, so that they are read from the disk again.
    pub(crate) async fn forget_cached_index(&self) -> Result<(), DiskError> {
        let forget = |index: &Index| {
            index.forget_cached();
            Ok(())
        };
        self.read_index(&self.scrubs, forget).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gabion_protocol::ReplicaNumber;
    use gabion_protocol::messages::data::ReplicaCheck;

    use super::*;
    use crate::storage::Store;
    use crate::storage::testing::{abandon, chunk, new, open, packet, write};

    const LONG: Duration = Duration::from_secs(3600);

    async fn stored(dir: &std::path::Path) -> Store {
        let store = open(&[dir]);
        store.put_small(new(1, 1), packet(1, 5000)).await.unwrap();
        write(&store, new(2, 2), &packet(2, 1 << 20)).await;
        // Its writer never comes back.
        abandon(&store, new(3, 3)).await;
        store
    }

    #[tokio::test]
    async fn a_pass_meets_sealed_chunks_only_and_their_bytes_are_counted() {
        let dir = tempfile::tempdir().unwrap();
        let store = stored(dir.path()).await;
        let disk = Arc::clone(&store.disks()[0]);
        assert_eq!(disk.holdings.bytes(), 5000 + (1 << 20));
        assert_eq!(disk.last_chunk().await.unwrap(), Some(chunk(3)));
        let next = async |after: Option<u64>, until: Option<u64>| {
            let next = disk.next_to_scrub(after.map(chunk), until.map(chunk)).await.unwrap();
            match next {
                Next::Chunk(id, _) => format!("read {}", id.counter),
                Next::SetAside(id, _) => format!("reported {}", id.counter),
                Next::Passed(id) => format!("passed {}", id.counter),
                Next::End => "end".to_owned(),
            }
        };
        assert_eq!(next(None, None).await, "read 1");
        assert_eq!(next(Some(1), None).await, "read 2");
        assert_eq!(next(Some(1), Some(1)).await, "end");
        assert_eq!(next(Some(2), None).await, "passed 3");
        assert_eq!(next(Some(3), None).await, "end");
        store.set_aside(chunk(2), ReplicaNumber(2), "test").await;
        assert_eq!(next(Some(1), None).await, "reported 2");
        assert_eq!(disk.holdings.bytes(), 5000);
        store.drop_replicas(&[(chunk(1), ReplicaNumber(1))]).await;
        assert_eq!(disk.holdings.bytes(), 0);
        assert_eq!(disk.scrub_mark().await.unwrap(), None);
        disk.set_scrub_mark(vec![1, 2]).await.unwrap();
        assert_eq!(disk.scrub_mark().await.unwrap(), Some(vec![1, 2]));
    }

    #[tokio::test]
    async fn reading_waits_as_long_as_the_disk_works_for_others() {
        let dir = tempfile::tempdir().unwrap();
        let store = stored(dir.path()).await;
        let disk = Arc::clone(&store.disks()[0]);
        for counter in [1, 2] {
            let Next::Chunk(id, record) = disk.next_to_scrub(Some(chunk(counter - 1)), None).await.unwrap() else {
                panic!("chunk {counter} is there");
            };
            let (begin, begun) = std::sync::mpsc::channel::<()>();
            let begun = parking_lot::Mutex::new(begun);
            let working = Arc::clone(&disk);
            let reader = tokio::spawn(async move {
                let slow = move || {
                    let _ = begun.lock().recv();
                    Ok(())
                };
                working.reads.run(slow).await
            });
            while !disk.foreground.has_work() {
                tokio::task::yield_now().await;
            }
            let (scrubber, scrubbed) = (store.clone(), Arc::clone(&disk));
            let scrub = tokio::spawn(async move { scrubber.scrub(&scrubbed, id, &record, LONG).await });
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert!(!scrub.is_finished(), "a reader's job is under way");
            begin.send(()).unwrap();
            reader.await.unwrap().unwrap();
            let (verdict, waits) = scrub.await.unwrap().unwrap();
            assert!(matches!(verdict, ReplicaCheck::Good { .. }), "{verdict:?}");
            assert!(waits > 0);
        }
    }
}
