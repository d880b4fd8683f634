use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, disk};
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use rocksdb::WriteBatch;
use tempfile::TempDir;

use super::*;
use crate::log::scan::{ReadOnlyLog, scan};
use crate::log::store::{LogStore, Writer};
use crate::log::{codec, keys};
use crate::store::durable::clone_database;
use crate::store::memory::{Memory, MemoryLimits};
use crate::types::{Entry, LoggedCommand, Vote, log_id};

const BUFFER_BYTES: usize = 256 << 10;

/// Release 0.3.0 passes these options to RocksDB unchanged.
fn options() -> Options {
    let limits = MemoryLimits {
        write_buffer_bytes: BUFFER_BYTES,
        ..MemoryLimits::default()
    };
    Memory::new(limits).log_options()
}

fn open_log(dir: &Path) -> Result<(LogStore, Writer), LogError> {
    LogStore::open(dir, &options(), 0, 4096, None)
}

/// Opens a log as a master with a hard disk does.
fn open_recycling(dir: &Path) -> (LogStore, Writer) {
    disk::set_sync_time(Duration::from_millis(10));
    stamp::enable_recycling(dir).unwrap();
    let (log, writer) = open_log(dir).unwrap();
    log.database().warm_up(BUFFER_BYTES);
    (log, writer)
}

fn entry(term: u64, index: u64, length: usize) -> Entry {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(index).fill(&mut bytes[..length / 2]);
    Entry {
        log_id: log_id(term, 1, index),
        payload: EntryPayload::Normal(LoggedCommand(bytes.into())),
    }
}

fn newest(dir: &Path) -> (u64, PathBuf) {
    files(dir).unwrap().pop().unwrap()
}

/// Returns what a crash leaves of the log in `dir`, after `change` was applied to its newest file.
fn crashed(dir: &Path, change: impl FnOnce(&mut Vec<u8>)) -> TempDir {
    let copy = TempDir::new().unwrap();
    clone_database(dir, copy.path()).unwrap();
    let (_, path) = newest(copy.path());
    let mut bytes = fs::read(&path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
    copy
}

/// Writes two entries and a vote. Returns where the vote's record ends, and where the stamp after it ends.
async fn write_and_vote(log: &mut LogStore, dir: &Path) -> (usize, usize) {
    for index in 0..2 {
        log.blocking_append([entry(1, index, 300)]).await.unwrap();
    }
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    let (stamp, bytes) = (Stamp::read(dir).unwrap().unwrap(), fs::read(newest(dir).1).unwrap());
    let last = (0..bytes.len()).max_by_key(|at| stamp.decode(&bytes[*at..])).unwrap();
    (last - 25, last + 28)
}

#[track_caller]
fn assert_damaged(dir: &Path) {
    // The start comes first, to show that it leaves the evidence in place.
    assert!(open_log(dir).is_err_and(|error| error.is_damage()));
    assert!(ReadOnlyLog::open(dir).is_err_and(|error| error.is_damage()));
}

#[test]
fn a_stamp_has_these_bytes() {
    let bytes = Stamp([7; 16]).encode(0x0102);
    assert_eq!(
        gabion_protocol::keys::hex(&bytes),
        "070707070707070707070707070707070000000000000102d0d50730"
    );
}

/// A sync takes a second flush if the file is new or has grown.
#[kernel::test]
async fn commits_overwrite_the_same_two_files_from_the_start() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_recycling(dir.path());
    let mut states = Vec::new();
    for index in 0..3000 {
        log.blocking_append([entry(1, index, 300)]).await.unwrap();
        let file = newest(dir.path()).1.metadata().unwrap();
        states.push((file.ino(), file.len()));
    }
    assert_eq!(states[0], states[300]);
    states.dedup();
    assert!((4..60).contains(&states.len()), "{states:?}");
}

#[kernel::test]
async fn the_loss_of_the_newest_file_is_noticed_although_an_older_one_has_stamps() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_recycling(dir.path());
    for index in 0..200 {
        log.blocking_append([entry(1, index, 4000)]).await.unwrap();
        assert!(!is_missing(dir.path()), "{index}");
    }
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    let path = newest(dir.path()).1;
    fs::write(&path, "\n").unwrap();
    assert!(is_missing(dir.path()));
    fs::remove_file(path).unwrap();
    assert!(!files(dir.path()).unwrap().is_empty() && is_missing(dir.path()));
}

#[kernel::test]
async fn damage_to_any_acknowledged_write_is_detected() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_recycling(dir.path());
    let (vote_end, end) = write_and_vote(&mut log, dir.path()).await;
    for at in (0..11).chain((11..vote_end).rev().step_by(7)) {
        assert_damaged(crashed(dir.path(), |bytes| bytes[at] ^= 1 << fastrand::u8(..8)).path());
    }
    assert_damaged(crashed(dir.path(), |bytes| bytes[..512].fill(0)).path());

    let copy = crashed(dir.path(), |bytes| bytes[vote_end..end + 100].fill(1));
    assert!(
        ReadOnlyLog::open(copy.path()).is_ok(),
        "nothing acknowledged is damaged"
    );
    fs::write(copy.path().join("stamp"), [1; 28]).unwrap();
    assert_damaged(copy.path());
    fs::remove_file(copy.path().join("stamp")).unwrap();
    assert_damaged(copy.path());
}

#[kernel::test]
async fn stale_bytes_that_look_like_a_record_are_not_replayed() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_recycling(dir.path());
    let (_, end) = write_and_vote(&mut log, dir.path()).await;
    let mut batch = WriteBatch::default();
    batch.put(keys::VOTE, codec::encode_vote(&Vote::new(1, 9)));
    let record = [&1000_u64.to_le_bytes()[..], &batch.data()[8..]].concat();
    let recyclable = [&[5][..], &(newest(dir.path()).0 as u32).to_le_bytes()].concat();
    for kind in [vec![1], recyclable] {
        let checked = [kind, record.clone()].concat();
        let stale = [
            &record_files::checksum(&checked)[..],
            &(record.len() as u16).to_le_bytes(),
            &checked,
        ]
        .concat();
        let copy = crashed(dir.path(), |bytes| bytes[end..][..stale.len()].copy_from_slice(&stale));
        let unchecked = DB::open_for_read_only(&Options::default(), copy.path(), false).unwrap();
        assert_eq!(
            scan(&unchecked, &[], 0, &mut |_| ()).unwrap().vote,
            Some(Vote::new(1, 9))
        );
        drop(unchecked);

        assert!(ReadOnlyLog::open(copy.path()).is_err());
        let (reopened, writer) = open_log(copy.path()).unwrap();
        assert_eq!((reopened.vote(), reopened.last()), (log.vote(), log.last()));
        drop(reopened);
        writer.join();
    }
}

#[kernel::test]
async fn a_log_from_before_the_upgrade_is_still_read_strictly() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_log(dir.path()).unwrap();
    stamp::enable_recycling(dir.path()).unwrap();
    log.blocking_append([entry(1, 0, 300)]).await.unwrap();
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    assert_damaged(crashed(dir.path(), |bytes| bytes[100] ^= 1).path());
    let copy = crashed(dir.path(), |bytes| assert!(!records::is_recyclable(bytes)));
    let (upgraded, _writer) = open_recycling(copy.path());
    assert_eq!((upgraded.vote(), upgraded.last()), (log.vote(), log.last()));
}

#[kernel::test]
async fn power_cuts_lose_nothing_acknowledged_and_bring_nothing_back() {
    let top = TempDir::new().unwrap();
    let dir = |round: u64| top.path().join(round.to_string());
    fs::create_dir(dir(1)).unwrap();
    disk::mount(&dir(1), 1 << 30);
    let length = || fastrand::usize(1..[300, 9000, 30_000, 150_000][fastrand::usize(..4)]);
    let (mut log, mut writer) = open_recycling(&dir(1));
    let (mut model, mut lost) = (Vec::<Entry>::new(), 0);
    for term in 1..100 {
        log.save_vote(&Vote::new(term, 1)).await.unwrap();
        for _ in 0..fastrand::u8(..50) {
            if fastrand::u8(..12) == 0 {
                model.truncate(fastrand::usize(..=model.len()));
                log.truncate_after(model.last().map(|last| last.log_id)).await.unwrap();
            }
            model.push(entry(term, model.len() as u64, length()));
            log.blocking_append(model.last().cloned()).await.unwrap();
        }
        let in_flight = entry(term, model.len() as u64, length());
        log.append([in_flight.clone()], IOFlushed::noop()).await.unwrap();
        tokio::time::sleep(Duration::from_millis(fastrand::u64(1..25))).await;
        let next = dir(term + 1);
        disk::move_to_copy(&dir(term), &next, fastrand::u8(..8) > 0);
        drop(log);
        writer.join();
        fs::remove_dir_all(dir(term)).unwrap();

        let seen_by_tools = ReadOnlyLog::open(&next).unwrap().scan(0, &mut |_| ()).unwrap().last;
        (log, writer) = open_recycling(&next);
        match log.last() == Some(in_flight.log_id) {
            true => model.push(in_flight),
            false => lost += 1,
        }
        assert!(
            log.reader().try_get_log_entries(..).await.unwrap() == model,
            "term {term}"
        );
        assert_eq!((log.vote(), log.last()), (Some(Vote::new(term, 1)), seen_by_tools));
    }
    assert!(lost >= 10, "only {lost} writes were interrupted");
}

#[kernel::test]
async fn an_older_release_opens_a_recycled_log() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open_recycling(dir.path());
    for index in 0..80 {
        log.blocking_append([entry(1, index, fastrand::usize(..30_000))])
            .await
            .unwrap();
        let older = DB::open_for_read_only(&options(), dir.path(), false).unwrap();
        assert_eq!(scan(&older, &[], index, &mut |_| ()).unwrap().last, log.last());
    }
}
