use gabion_protocol::keys::hex;
use openraft::EntryPayload;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use rocksdb::Options;
use tempfile::TempDir;

use super::*;
use crate::log::codec;
use crate::log::scan::ReadOnlyLog;
use crate::log::store::LogStore;
use crate::store::durable::clone_database;
use crate::store::memory::{Memory, MemoryLimits};
use crate::types::{Entry, LoggedCommand, log_id};

/// Encodes a record as release 0.2.0 did.
fn slot(number: u64, rows: &[Row]) -> Vec<u8> {
    let mut record = [0; 4000];
    postcard::to_slice(rows, &mut record).unwrap();
    let sector = |piece: &[u8]| {
        let checked = [&number.to_be_bytes()[..], piece].concat();
        [&checked[..], &crc32fast::hash(&checked).to_be_bytes()].concat()
    };
    record.chunks(500).flat_map(sector).collect()
}

/// Returns the file after `records` were written to a new journal. The first has the number 1.
fn file_with(records: &[Vec<Row>]) -> Vec<u8> {
    let mut file = slot(0, &[]).repeat(SLOTS as usize);
    for (number, rows) in (1..).zip(records) {
        file[offset(number)..][..SLOT_BYTES].copy_from_slice(&slot(number, rows));
    }
    file
}

fn entries(count: u64) -> Vec<Entry> {
    let entry = |index| Entry {
        log_id: log_id(1, 1, index),
        payload: EntryPayload::Normal(LoggedCommand(format!("command {index}").repeat(90).into())),
    };
    (0..count).map(entry).collect()
}

/// Returns a record for each of `entries(count)`. It also says that the entry before is committed.
fn records(count: u64) -> Vec<Vec<Row>> {
    let (mut crc, mut committed) = (0, None);
    let record = |entry: Entry| {
        let bytes;
        (bytes, crc) = codec::encode_entry(&entry, crc).unwrap();
        let committed = codec::encode_log_id(committed.replace(entry.log_id).as_ref());
        let key = keys::entry(entry.log_id.index);
        vec![(key.to_vec(), bytes), (keys::COMMITTED.to_vec(), committed)]
    };
    entries(count).into_iter().map(record).collect()
}

fn options() -> Options {
    Memory::new(MemoryLimits::default()).log_options()
}

/// Writes to `dir` what a crash of release 0.2.0 leaves: a journal with `records`, of which the database has the first `stored`.
fn write_as_released(dir: &Path, records: &[Vec<Row>], stored: usize) {
    let db = DB::open(&options(), dir).unwrap();
    assert_eq!(
        db.get(keys::JOURNAL).unwrap(),
        None,
        "0.2.0 would look for the old file"
    );
    std::fs::write(dir.join("journal"), file_with(records)).unwrap();
    for (key, value) in records[..stored].concat() {
        db.put(key, value).unwrap();
    }
    db.put([0x04], (stored as u64).to_be_bytes()).unwrap();
}

fn crashed(count: u64, stored: usize) -> TempDir {
    let dir = TempDir::new().unwrap();
    write_as_released(dir.path(), &records(count), stored);
    dir
}

/// Checks that tools and a start find exactly `entries(count)` in `dir`, and that only the start removes the journal.
async fn assert_holds(dir: &Path, count: u64) {
    let (expected, committed) = (entries(count), Some(log_id(1, 1, count - 2)));
    for has_file in [true, false] {
        let mut scanned = Vec::new();
        let mut collect = |entry: &Entry| scanned.push(entry.clone());
        let tail = ReadOnlyLog::open(dir).unwrap().scan(0, &mut collect).unwrap();
        assert_eq!((scanned.len() as u64, tail.committed), (count, committed));
        assert!(scanned == expected);
        assert_eq!(dir.join("journal").exists(), has_file);

        let (mut log, writer) = LogStore::open(dir, &options(), 0, 4096, None).unwrap();
        assert!(log.reader().try_get_log_entries(..).await.unwrap() == expected);
        assert_eq!(log.read_committed().await.unwrap(), committed);
        drop(log);
        writer.join();
    }
}

/// These are the golden bytes of release 0.2.0. They also show that the other tests write what it wrote.
#[test]
fn a_record_has_these_bytes() {
    let rows = vec![(vec![2], vec![7, 8]), (vec![3], vec![])];
    let sector = |piece: &str, crc| format!("0000000000000102{piece:0<1000}{crc}");
    let golden = slot(0x0102, &rows);
    assert_eq!(
        hex(&golden),
        sector("020102020708010300", "d0765bd1") + &sector("", "6d587c4e").repeat(7)
    );
    let mut file = file_with(&[]);
    file[8192..][..4096].copy_from_slice(&golden);
    assert_eq!((file.len(), decode(&file, 0x0101)), (1 << 20, Ok(rows)));
}

#[test]
fn a_flipped_bit_is_an_error_or_changes_nothing() {
    let (mut random, records) = (fastrand::Rng::with_seed(1), records(300));
    // In the second case, every slot is in use.
    for stored in [250, 44] {
        let (mut file, intact) = (file_with(&records), records[stored as usize..].concat());
        assert!(decode(&file, stored).unwrap() == intact);
        for number in [45, 46, 250, 251, 256, 257, 299, 300] {
            let (at, bit) = (offset(number) + random.usize(..SLOT_BYTES), 1 << random.u8(..8));
            file[at] ^= bit;
            match decode(&file, stored) {
                Ok(found) => assert!(number <= stored && found == intact, "{number}"),
                Err(why) => assert!(number > stored, "{number}: {why}"),
            }
            file[at] ^= bit;
        }
    }
}

#[test]
fn a_lost_write_is_not_taken_for_the_end() {
    let mut file = file_with(&records(9));
    file[offset(5)..][..SLOT_BYTES].copy_from_slice(&slot(0, &[]));
    assert_eq!(
        decode(&file, 2).unwrap_err(),
        "record 5 is missing, although record 6 exists"
    );
    assert!(decode(&file, 5).is_ok());
    let overwritten = decode(&file_with(&records(300)), 20);
    assert!(overwritten.is_err(), "the database has lost a write");
}

#[tokio::test]
async fn entries_that_only_the_journal_has_are_kept() {
    // The journal is empty, partly filled, and full after it has wrapped around.
    for (count, stored) in [(5, 5), (5, 0), (300, 44)] {
        assert_holds(crashed(count, stored).path(), count).await;
    }
}

#[tokio::test]
async fn a_torn_last_record_is_dropped_and_the_others_are_kept() {
    for (count, lost_sectors) in [(5, 0x01), (5, 0xfe), (260, 0x80), (260, 0x5a)] {
        let dir = crashed(count + 1, count as usize - 3);
        let (before, mut file) = (file_with(&records(count)), file_with(&records(count + 1)));
        for sector in (0..8).filter(|sector| lost_sectors >> sector & 1 == 1) {
            let at = offset(count + 1) + sector * SECTOR_BYTES;
            file[at..][..SECTOR_BYTES].copy_from_slice(&before[at..][..SECTOR_BYTES]);
        }
        std::fs::write(dir.path().join("journal"), file).unwrap();
        assert_holds(dir.path(), count).await;
    }
}

/// A crash leaves none, some or all of the import's write in RocksDB's write-ahead log, and the journal's file.
#[tokio::test]
async fn a_crash_during_the_import_loses_nothing() {
    let (dir, mut options) = (crashed(60, 10), options());
    options.enable_statistics();
    let db = DB::open(&options, dir.path()).unwrap();
    let syncs = || options.get_ticker_count(rocksdb::statistics::Ticker::WalFileSynced);
    let before = syncs();
    import(&db, None, None).unwrap();
    assert_eq!(syncs(), before + 1);
    for quarters in 0..=4 {
        let copy = TempDir::new().unwrap();
        clone_database(dir.path(), copy.path()).unwrap();
        std::fs::write(copy.path().join("journal"), file_with(&records(60))).unwrap();
        let files = std::fs::read_dir(copy.path()).unwrap().map(|file| file.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
        let wal = std::fs::File::options().write(true).open(logs.max().unwrap()).unwrap();
        wal.set_len(wal.metadata().unwrap().len() * quarters / 4).unwrap();
        assert_holds(copy.path(), 60).await;
    }
}

#[tokio::test]
async fn a_file_that_outlives_the_import_does_not_bring_entries_back() {
    let dir = crashed(9, 2);
    let (mut log, writer) = LogStore::open(dir.path(), &options(), 0, 4096, None).unwrap();
    log.truncate_after(Some(log_id(1, 1, 3))).await.unwrap();
    log.save_committed(Some(log_id(1, 1, 3))).await.unwrap();
    log.blocking_append(entries(5).split_off(4)).await.unwrap();
    drop(log);
    writer.join();
    std::fs::write(dir.path().join("journal"), file_with(&records(9))).unwrap();
    assert_holds(dir.path(), 5).await;
}

/// After a rollback, release 0.2.0 finds no key and starts a new journal, whose records are numbered from 1 again.
#[tokio::test]
async fn an_upgrade_after_a_rollback_imports_the_new_journal() {
    let dir = crashed(9, 2);
    assert_holds(dir.path(), 9).await;
    write_as_released(dir.path(), &records(12)[9..], 0);
    assert_holds(dir.path(), 12).await;
}

#[test]
fn a_log_does_not_open_without_the_entries_in_its_journal() {
    let harms: [fn(&Path, Vec<u8>); 4] = [
        |path, _| std::fs::remove_file(path).unwrap(),
        |path, bytes| std::fs::write(path, &bytes[..8192]).unwrap(),
        |path, bytes| std::fs::write(path, vec![0; bytes.len()]).unwrap(),
        |path, mut bytes| {
            bytes[8192 + 40] ^= 1;
            std::fs::write(path, bytes).unwrap();
        },
    ];
    for harm in harms {
        let dir = crashed(3, 1);
        let path = dir.path().join("journal");
        harm(&path, std::fs::read(&path).unwrap());
        // The start comes first, to show that a refused import changes nothing.
        let start = LogStore::open(dir.path(), &options(), 0, 4096, None);
        for refused in [start.err(), ReadOnlyLog::open(dir.path()).err()] {
            assert!(
                matches!(&refused, Some(error @ LogError::Journal { .. }) if error.is_damage()),
                "{refused:?}"
            );
        }
    }
}
