use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use gabion_protocol::ReplicaNumber;

use super::*;
use crate::storage::chunk_path;
use crate::storage::index::change::put;
use crate::storage::testing::{chunk, new, open, packet, write};

const LENGTH: usize = 1 << 20;

/// Adds large chunks with these `counters` to the disk in `dir`, as one more table. Returns the table's path.
async fn add_table(dir: &Path, counters: impl Iterator<Item = u64>) -> std::path::PathBuf {
    let store = open(&[dir]);
    if store.load().chunks == 0 {
        write(&store, new(0, 1), &packet(0, LENGTH)).await;
    }
    let found = store.find(chunk(0), ReplicaNumber(1)).await.unwrap().unwrap();
    let add = |counter| {
        fs::hard_link(chunk_path(dir, chunk(0)), chunk_path(dir, chunk(counter))).unwrap();
        put(chunk(counter), Arc::clone(&found.record))
    };
    found.disk.commit(counters.map(add).collect()).await.unwrap();
    store.close().await;
    let index = dir.join(DIR_NAME);
    index.join(database::tables_in(&index).unwrap().into_iter().max().unwrap())
}

/// Removes the log's entries, as garbage collection does in time.
fn empty_log(dir: &Path) {
    fs::remove_file(dir.join("log/00000001")).unwrap();
}

fn flip(path: &Path, offset: u64) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
}

#[tokio::test]
async fn a_damaged_block_costs_only_its_own_records() {
    let dir = tempfile::tempdir().unwrap();
    let table = add_table(dir.path(), 1..600).await;
    empty_log(dir.path());
    flip(&table, table.metadata().unwrap().len() / 3);
    let lost = 600 - open(&[dir.path()]).load().chunks;
    // A block of 4 KiB has about 33 of these records.
    assert!((1..=40).contains(&lost), "{lost} records are lost");
    assert!(!dir.path().join(WORK).exists());
}

/// The newer table spans all keys of the older one.
#[tokio::test]
async fn a_table_that_cannot_be_opened_hides_no_other() {
    let dir = tempfile::tempdir().unwrap();
    add_table(dir.path(), 2..100).await;
    let newer = add_table(dir.path(), [1, 100].into_iter()).await;
    empty_log(dir.path());
    flip(&newer, newer.metadata().unwrap().len() - 1);
    assert_eq!(open(&[dir.path()]).load().chunks, 99);
}

#[tokio::test]
async fn a_start_completes_or_discards_an_interrupted_rebuild() {
    for has_moved_index in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        add_table(dir.path(), 1..10).await;
        let work = dir.path().join(WORK);
        build(dir.path(), &work, &ProgressCounter::default()).unwrap();
        if has_moved_index {
            fs::rename(dir.path().join(DIR_NAME), work.join(REPLACED)).unwrap();
        }
        assert_eq!(open(&[dir.path()]).load().chunks, 10);
        assert!(!work.exists());
    }
}
