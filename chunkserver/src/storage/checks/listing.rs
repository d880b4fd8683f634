//! Lists the records of all replicas on a server, page by page, for salvage. It reads the indexes and no chunk.

use gabion_protocol::limits::{BATCH_ROWS_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::data::{ReplicaPage, ReplicaRecord, Stored};
use gabion_protocol::{ChunkId, Ino};

use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::{Record, State};
use crate::storage::store::Store;

/// Most records that one page reads from a disk, including those that it skips: readers of the disk wait meanwhile.
const READ_MAX: usize = 20_000;
/// Upper bound for the encoded bytes of a record without its hint.
const RECORD_BYTES: usize = 80;

impl Store {
    /// Lists about `limit` replicas of the chunks after `after`, except those for inodes above `owner_max`.
    ///
    /// # Errors
    /// [`DiskError`] if a disk in service cannot list its replicas: they must not look missing.
    pub(crate) async fn list_replicas(
        &self,
        after: Option<ChunkId>,
        owner_max: Ino,
        limit: usize,
    ) -> Result<ReplicaPage, DiskError> {
        let limit = limit.clamp(1, BATCH_ROWS_MAX);
        let (mut records, mut next) = (Vec::new(), None::<ChunkId>);
        let _listing = self.0.listing.read().await;
        let had_all_disks = self.stock().complete;
        for disk in self.serving() {
            let list = move |index: &Index| list(index, after, owner_max, limit);
            let (listed, stopped_at) = disk.read_index(&disk.reads, list).await?;
            records.extend(listed);
            next = next.into_iter().chain(stopped_at).min();
        }
        let mut page = page_of(records, next, limit);
        // A replica that is moving between disks is on both.
        page.records.dedup();
        page.has_all_disks = had_all_disks && self.stock().complete;
        Ok(page)
    }
}

/// Lists records of one disk. Returns them with the last chunk that was read, unless the index has no more.
fn list(
    index: &Index,
    after: Option<ChunkId>,
    owner_max: Ino,
    limit: usize,
) -> Result<(Vec<ReplicaRecord>, Option<ChunkId>), DiskError> {
    let (mut records, mut stopped_at, mut read) = (Vec::new(), None, 0);
    index.records_after(after, |chunk, record| {
        if record.owner <= owner_max {
            records.push(described(chunk, record));
        }
        read += 1;
        stopped_at = (records.len() == limit || read == READ_MAX).then_some(chunk);
        stopped_at.is_none()
    })?;
    Ok((records, stopped_at))
}

/// Makes one page of the records of all disks, which are complete up to the chunk `next`. The page fits a message, and never
/// has only some of a chunk's records.
fn page_of(mut records: Vec<ReplicaRecord>, mut next: Option<ChunkId>, limit: usize) -> ReplicaPage {
    records.sort_by_key(|record| record.chunk);
    let mut bytes = 0;
    for (count, record) in (1..).zip(&records) {
        bytes += RECORD_BYTES + record.hint.0.len();
        if count >= limit || bytes > MESSAGE_BYTES_MAX / 2 {
            next = Some(next.map_or(record.chunk, |next| next.min(record.chunk)));
            break;
        }
    }
    records.retain(|record| next.is_none_or(|next| record.chunk <= next));
    ReplicaPage {
        records,
        next,
        has_all_disks: true,
    }
}

/// Returns the record of a replica as it is sent to other processes.
pub(in crate::storage) fn described(chunk: ChunkId, record: Record) -> ReplicaRecord {
    ReplicaRecord {
        chunk,
        replica: record.replica,
        state: match record.state {
            State::Sealed => Stored::Sealed,
            State::Open => Stored::Unsealed,
            State::SetAside => Stored::Damaged,
        },
        generation: record.generation,
        owner: record.owner,
        file_offset: record.file_offset,
        length: record.length,
        crc: record.crc,
        hint: record.hint,
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::hint::Hint;
    use gabion_protocol::limits::HINT_BYTES_MAX;
    use gabion_protocol::messages::encode;
    use gabion_protocol::{Generation, ReplicaNumber};

    use super::*;
    use crate::storage::testing::chunk;

    fn records(counters: impl IntoIterator<Item = u64>, hint_bytes: usize) -> Vec<ReplicaRecord> {
        let record = |counter| ReplicaRecord {
            chunk: chunk(counter),
            replica: ReplicaNumber(u64::MAX),
            state: Stored::Sealed,
            generation: Generation(u32::MAX),
            owner: Ino(u64::MAX),
            file_offset: u64::MAX,
            length: 1 << 28,
            crc: u32::MAX,
            hint: Hint(vec![1; hint_bytes]),
        };
        counters.into_iter().map(record).collect()
    }

    fn counters(page: &ReplicaPage) -> (Vec<u64>, Option<u64>) {
        let listed = page.records.iter().map(|record| record.chunk.counter);
        (listed.collect(), page.next.map(|next| next.counter))
    }

    #[test]
    fn a_page_ends_where_the_first_disk_has_stopped() {
        let page = page_of(records([1, 4, 2, 9], 0), Some(chunk(4)), 10);
        assert_eq!(counters(&page), (vec![1, 2, 4], Some(4)));
        assert_eq!(counters(&page_of(records([4, 1], 0), None, 10)), (vec![1, 4], None));
    }

    #[test]
    fn the_records_of_a_chunk_stay_together() {
        let page = page_of(records([1, 2, 3, 2], 0), None, 2);
        assert_eq!(counters(&page), (vec![1, 2, 2], Some(2)));
    }

    #[test]
    fn a_page_fits_a_message() {
        for hint_bytes in [0, 100, HINT_BYTES_MAX] {
            let page = page_of(records(1..5000, hint_bytes), None, BATCH_ROWS_MAX);
            assert!(encode(&page).len() < MESSAGE_BYTES_MAX * 3 / 4);
            assert_eq!(page.next, page.records.last().map(|record| record.chunk));
        }
    }
}
