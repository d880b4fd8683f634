//! A workload that writes and drops chunks of all kinds, so that the log is cleaned and recycled, and its check after a power cut.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_chunkserver::storage::{DiskError, Store};

use super::{FILE_LEN, chunk, content, data_file, new_chunk, options, put_small, read, write};

const WRITERS: usize = 3;
const DROP_BATCH: usize = 6;
/// One in this many chunks is never dropped, so the cleaner has to move it.
const KEPT_EVERY: u64 = 23;

/// The workload, with everything that the store has acknowledged.
#[derive(Default)]
pub(crate) struct Churn(RefCell<Ledger>);

#[derive(Default)]
struct Ledger {
    begun: u64,
    stored: BTreeSet<u64>,
    dropped: BTreeSet<u64>,
}

fn bytes(number: u64) -> Bytes {
    let lengths = [
        4096, 100_000, 300_000, 10, 20_000, 150_000, 4096, 200_000, 60_000, FILE_LEN,
    ];
    content(number, lengths[number as usize % lengths.len()])
}

impl Churn {
    /// Returns how many chunks were begun.
    pub(crate) fn begun(&self) -> u64 {
        self.0.borrow().begun
    }

    /// Runs until every writer has failed, and returns their errors.
    pub(crate) async fn run(&self, store: &Store) -> Vec<DiskError> {
        let writer = async |_| loop {
            if let Err(error) = self.write_next(store).await {
                return error;
            }
            self.drop_some(store).await;
        };
        join_all((0..WRITERS).map(writer)).await
    }

    async fn write_next(&self, store: &Store) -> Result<(), DiskError> {
        let number = self.begun();
        self.0.borrow_mut().begun += 1;
        let (new, bytes) = (new_chunk(number), bytes(number));
        if bytes.len() <= 128 << 10 {
            put_small(store, &new, &bytes).await?;
        } else {
            write(store, &new, &bytes).await?;
        }
        self.0.borrow_mut().stored.insert(number);
        Ok(())
    }

    async fn drop_some(&self, store: &Store) {
        let mut doomed = self.0.borrow().stored.clone();
        doomed.retain(|number| !number.is_multiple_of(KEPT_EVERY));
        if doomed.len() >= 2 * DROP_BATCH {
            self.drop_all(store, doomed.into_iter().take(DROP_BATCH).collect())
                .await;
        }
    }

    async fn drop_all(&self, store: &Store, numbers: Vec<u64>) {
        self.0.borrow_mut().stored.retain(|number| !numbers.contains(number));
        let orders = Vec::from_iter(
            numbers
                .into_iter()
                .map(|number| (chunk(number), new_chunk(number).replica)),
        );
        let done = store.drop_replicas(&orders).await;
        self.0
            .borrow_mut()
            .dropped
            .extend(done.iter().map(|(chunk, _)| chunk.counter));
    }

    /// Opens the disk in `dir`, and checks that every acknowledged write and drop has lasted. The other chunks must be whole or
    /// unreadable. They are then dropped, as the masters would have them.
    pub(crate) async fn recover(&self, dir: &Path) -> Store {
        let (store, recovered) = Store::open(&options(dir)).unwrap();
        assert_eq!(recovered[0].damaged, []);
        let mut uncertain = Vec::new();
        for number in 0..self.begun() {
            let is_readable = match read(&store, &new_chunk(number)).await {
                Ok(found) if found == bytes(number) => true,
                Err(DiskError::Missing { .. } | DiskError::Unsealed { .. }) => false,
                // A failed write quarantines its file.
                Err(DiskError::SetAside { .. }) if bytes(number).len() == FILE_LEN => false,
                other => panic!("chunk {number} is damaged: {:?}", other.err()),
            };
            let ledger = self.0.borrow();
            if ledger.stored.contains(&number) {
                assert!(is_readable, "chunk {number} is lost");
            } else if ledger.dropped.contains(&number) {
                assert!(
                    !is_readable && !data_file(dir, number).exists(),
                    "chunk {number} is back"
                );
            } else {
                uncertain.push(number);
            }
        }
        self.drop_all(&store, uncertain).await;
        assert_eq!(store.load().chunks, self.0.borrow().stored.len() as u64);
        assert_eq!(
            std::fs::read_dir(dir.join("data")).unwrap().count(),
            256,
            "a removal has left a file"
        );
        store
    }
}

/// Returns whether a segment of the log in `dir` has both its own entries and those from before it was recycled.
pub(crate) fn log_ends_in_recycled_segment(dir: &Path) -> bool {
    std::fs::read_dir(dir.join("log")).unwrap().any(|entry| {
        let segment = std::fs::read(entry.unwrap().path()).unwrap();
        let headers = segment.chunks(4096).filter(|block| block.starts_with(b"GbLg"));
        BTreeSet::from_iter(headers.filter_map(|header| header.get(24..28))).len() > 1
    })
}
