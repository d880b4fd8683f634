use gabion_protocol::checksum::block_crcs;
use gabion_protocol::{Generation, Ino, ReplicaNumber};

use super::*;
use crate::storage::DISK_TIMEOUT;
use crate::storage::index::Index;
use crate::storage::index::record::{Record, State};
use crate::storage::testing::chunk;

fn open(dir: &Path, make: bool) -> Index {
    let (kept, scheduler) = (ReserveFile::new(dir, 0), Arc::new(Scheduler::new(false, DISK_TIMEOUT)));
    Index::open(dir, make, &kept, &scheduler, &ProgressCounter::default()).unwrap()
}

fn bytes(counter: u64) -> Vec<u8> {
    vec![counter as u8; 30_000]
}

fn record(counter: u64) -> Record {
    let crcs = block_crcs(&bytes(counter));
    Record {
        state: State::Sealed,
        place: Place::Blob,
        generation: Generation(1),
        replica: ReplicaNumber(counter),
        owner: Ino(9),
        file_offset: 0,
        length: bytes(counter).len() as u64,
        crc: crcs[0],
        crcs,
        hint: Default::default(),
    }
}

/// The cleaner finds out what is wanted and has it moved later: what happened in between counts.
#[tokio::test]
async fn bytes_are_moved_only_from_where_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let index = open(dir.path(), true);
    let (id, blob) = (chunk(1), Bytes::from(bytes(1)));
    let move_from = async |from: BlobLocation| {
        let (chunk, blob) = (id, blob.clone());
        index.commit(vec![Change::Move { chunk, from, blob }]).await.unwrap();
        index.spot(id)
    };
    let put = Change::Put {
        chunk: id,
        record: Arc::new(record(1)),
        blob: Some(blob.clone()),
    };
    index.commit(vec![put]).await.unwrap();
    let first = index.spot(id).unwrap();
    let second = move_from(first).await.unwrap();
    assert_ne!(second, first);
    assert_eq!(move_from(first).await, Some(second), "they are not there any more");
    assert_eq!(index.blob(id).unwrap(), blob);
    let place = Place::Blob;
    index.commit(vec![Change::Delete { chunk: id, place }]).await.unwrap();
    assert_eq!(move_from(second).await, None, "nobody wants them");
}

/// Masters give chunks out in order, and writers bring them in any.
#[tokio::test]
async fn a_chunk_that_is_there_is_never_taken_for_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let (mut index, order) = (open(dir.path(), true), [6, 2, 9, 7]);
    let is_new = |index: &Index, n| matches!(index.record_in_memory(chunk(n)), Some(None));
    for (at, n) in order.into_iter().enumerate() {
        assert!(is_new(&index, n));
        let put = Change::Put {
            chunk: chunk(n),
            record: Arc::new(record(n)),
            blob: Some(bytes(n).into()),
        };
        index.commit(vec![put]).await.unwrap();
        assert!(order[..=at].iter().all(|n| !is_new(&index, *n)));
    }
    for is_killed in [true, false] {
        if !is_killed {
            index.close().unwrap();
        }
        drop(index);
        index = open(dir.path(), false);
        assert!(order.iter().all(|n| !is_new(&index, *n)));
        assert!(is_new(&index, 3) && is_new(&index, 10));
    }
}
