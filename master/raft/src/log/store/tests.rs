use std::io::Write;
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _};
use openraft::EntryPayload;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder as _, RaftStateMachine as _};
use openraft::testing::log::{StoreBuilder, Suite};
use rocksdb::DB;
use tempfile::TempDir;

use super::*;
use crate::log::scan::ReadOnlyLog;
use crate::machine::replay::replay_committed;
use crate::machine::{Machine, StateMachine};
use crate::snapshots::Snapshots;
use crate::store::memory::{Memory, MemoryLimits};
use crate::store::states::States;
use crate::types::{LoggedCommand, log_id};
use gabion_state::rows::{Batch, RowsError};
use gabion_state::{LogAt, Outcome, Reply};

struct NoCommands;

impl Machine for NoCommands {
    fn apply(&self, _: &mut Batch<'_>, _: LogAt, _: &[u8]) -> Result<Reply, RowsError> {
        Ok(Reply(Ok(Outcome::Done)))
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), openraft::StorageError<TypeConfig>> {
        let dir = TempDir::new().unwrap();
        let memory = Memory::new(MemoryLimits::default());
        // The writer ends when its store is dropped.
        let (log, _writer) = LogStore::open(&dir.path().join("raft"), &options(), 0, 4096, None).unwrap();
        let states = States::open(&dir.path().join("state"), &memory).unwrap();
        let snapshots = Snapshots::open(&dir.path().join("snapshots"), &memory).unwrap();
        let machine = StateMachine::new(Arc::new(NoCommands), states, snapshots, false, None).unwrap();
        Ok((dir, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openraft_storage_suite() {
    Suite::test_all(Builder).await.unwrap();
}

fn options() -> Options {
    Memory::new(MemoryLimits::default()).log_options()
}

/// Opens the log in `dir` with a cache so small that it holds a few entries only, and most reads go to the database.
fn open(dir: &TempDir) -> Result<(LogStore, Writer), LogError> {
    LogStore::open(dir.path(), &options(), 0, 4096, None)
}

fn command(term: u64, index: u64) -> Entry {
    let text = format!("command {index} of term {term}").repeat(20);
    Entry {
        log_id: log_id(term, 1, index),
        payload: EntryPayload::Normal(LoggedCommand(text.into())),
    }
}

async fn read(log: &mut LogStore, range: Range<u64>) -> Vec<Entry> {
    log.get_log_reader().await.try_get_log_entries(range).await.unwrap()
}

#[tokio::test]
async fn a_replay_applies_what_is_committed_and_leaves_gaps_to_openraft() {
    let (_dir, mut log, mut machine) = Builder.build().await.unwrap();
    // More than one page.
    log.blocking_append((0..9000).map(|index| command(1, index)).collect::<Vec<_>>())
        .await
        .unwrap();
    let mut replay = async |log: &mut LogStore, committed| {
        log.save_committed(Some(log_id(1, 1, committed))).await.unwrap();
        replay_committed(log.clone(), machine.clone()).await.unwrap();
        machine.applied_state().await.unwrap().0.map(|id| id.index)
    };
    assert_eq!(replay(&mut log, 8000).await, Some(8000));
    assert_eq!(replay(&mut log, 8000).await, Some(8000));
    log.purge(log_id(1, 1, 8001)).await.unwrap();
    assert_eq!(replay(&mut log, 8900).await, Some(8000));
}

/// The leader of term 4 has committed entries of term 2, which replace this master's entry of term 3. This master has crashed
/// after it installed a snapshot of them, and before it purged its log.
#[tokio::test]
async fn a_start_discards_a_shorter_log_even_if_its_term_is_later_than_the_snapshots() {
    let (_dir, mut log, mut machine) = Builder.build().await.unwrap();
    log.save_vote(&Vote::new_committed(4, 1)).await.unwrap();
    log.blocking_append([command(2, 0), command(3, 1)]).await.unwrap();
    let committed = (0..=5).map(|index| Ok((command(2, index), None)));
    machine.apply(futures_util::stream::iter(committed)).await.unwrap();
    machine.build_snapshot().await.unwrap();

    replay_committed(log.clone(), machine.clone()).await.unwrap();
    openraft::StorageHelper::new(&mut log, &mut machine)
        .get_initial_state()
        .await
        .unwrap();
    assert_eq!(log.last(), Some(log_id(2, 1, 5)));
    log.blocking_append([command(4, 6)]).await.unwrap();
    assert_eq!(read(&mut log, 0..9).await, [command(4, 6)]);
}

#[tokio::test]
async fn a_stream_has_no_gap_if_the_log_is_purged_while_it_is_read() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open(&dir).unwrap();
    // More than one page.
    log.blocking_append((0..9000).map(|index| command(1, index)))
        .await
        .unwrap();
    let mut reader = log.reader();
    let mut stream = Box::pin(reader.entries_stream(0..9000).await);
    stream.next().await.unwrap().unwrap();
    log.purge(log_id(1, 1, 8990)).await.unwrap();
    let rest: Vec<_> = stream.map(|entry| entry.unwrap().log_id.index).collect().await;
    assert!(rest.into_iter().eq(1..9000));
}

#[tokio::test]
async fn operations_that_share_a_sync_take_effect_in_order_and_are_answered_after_it() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open(&dir).unwrap();
    let stats = Arc::clone(log.stats());
    let stalled_disk = stats.gate.lock().await;
    log.append((0..9).map(|index| command(1, index)), IOFlushed::noop())
        .await
        .unwrap();
    assert!(log.save_vote(&Vote::new(2, 1)).now_or_never().is_none());
    assert!(log.truncate_after(Some(log_id(1, 1, 3))).now_or_never().is_none());
    assert!(log.blocking_append([command(2, 4)]).now_or_never().is_none());
    log.purge(log_id(1, 1, 2)).await.unwrap();
    drop(stalled_disk);
    log.blocking_append([command(2, 5)]).await.unwrap();

    let copy = crashed(&dir);
    let (mut reopened, _writer) = open(&copy).unwrap();
    assert_eq!(reopened.vote(), Some(Vote::new(2, 1)));
    assert_eq!(
        read(&mut reopened, 0..99).await,
        [command(1, 3), command(2, 4), command(2, 5)]
    );
}

#[tokio::test]
async fn a_reopened_log_holds_what_was_acknowledged() {
    let dir = TempDir::new().unwrap();
    let expected: Vec<Entry> = (0..300).map(|index| command(1, index)).collect();
    {
        let (mut log, writer) = open(&dir).unwrap();
        for part in expected.chunks(7) {
            log.blocking_append(part.to_vec()).await.unwrap();
        }
        log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
        log.save_committed(Some(log_id(1, 1, 290))).await.unwrap();
        assert_eq!(read(&mut log, 0..1000).await, expected);
        drop(log);
        writer.join();
    }
    let (mut log, writer) = open(&dir).unwrap();
    assert_eq!(read(&mut log, 0..1000).await, expected);
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1, 1, 290)));
    assert_eq!(
        log.get_log_reader().await.read_vote().await.unwrap(),
        Some(Vote::new_committed(1, 1))
    );
    // Truncate, rewrite and purge across the border of the cache, and again after a restart.
    log.truncate_after(Some(log_id(1, 1, 99))).await.unwrap();
    log.blocking_append((100..150).map(|index| command(2, index)))
        .await
        .unwrap();
    log.purge(log_id(1, 1, 49)).await.unwrap();
    let expected: Vec<Entry> = (50..100)
        .map(|index| command(1, index))
        .chain((100..150).map(|index| command(2, index)))
        .collect();
    assert_eq!(read(&mut log, 0..1000).await, expected);
    drop(log);
    writer.join();
    let (mut log, _writer) = open(&dir).unwrap();
    assert_eq!(read(&mut log, 0..1000).await, expected);
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 1, 49)));
    assert_eq!(state.last_log_id, Some(log_id(2, 1, 149)));
}

/// Returns a copy of a log that is open, which is what `kill -9` would leave.
fn crashed(dir: &TempDir) -> TempDir {
    let copy = TempDir::new().unwrap();
    crate::store::durable::clone_database(dir.path(), copy.path()).unwrap();
    copy
}

#[tokio::test]
async fn a_log_holds_what_was_acknowledged_after_a_crash() {
    let (dir, mut random) = (TempDir::new().unwrap(), fastrand::Rng::with_seed(1));
    let (mut log, _writer) = open(&dir).unwrap();
    let (mut model, mut term) = (vec![command(1, 0)], 1);
    log.blocking_append(model.clone()).await.unwrap();
    for round in 0..24 {
        match round % 4 {
            1 if model.len() > 9 => {
                model.truncate(model.len() - random.usize(1..9));
                log.truncate_after(model.last().map(|last| last.log_id)).await.unwrap();
                term += 1;
            }
            2 if model.len() > 1 => {
                let purged = model.drain(..random.usize(1..model.len())).next_back();
                log.purge(purged.unwrap().log_id).await.unwrap();
            }
            _ => {}
        }
        let committed = model.first().map(|first| first.log_id);
        log.save_committed(committed).await.unwrap();
        for _ in 0..[1, 9, 20][random.usize(..3)] {
            let (next, count) = (log.last_index() + 1, random.u64(1..4));
            let entries = Vec::from_iter((next..next + count).map(|index| command(term, index)));
            log.blocking_append(entries.clone()).await.unwrap();
            model.extend(entries);
        }
        assert_eq!(read(&mut log, 0..u64::MAX).await, model);

        let copy = crashed(&dir);
        let mut scanned = Vec::new();
        let mut collect = |entry: &Entry| scanned.push(entry.clone());
        let tail = ReadOnlyLog::open(copy.path()).unwrap().scan(0, &mut collect).unwrap();
        assert!(scanned == model && tail.committed == committed, "round {round}");
        let (mut reopened, writer) = open(&copy).unwrap();
        assert_eq!(read(&mut reopened, 0..u64::MAX).await, model);
        assert_eq!(reopened.read_committed().await.unwrap(), committed);
        drop(reopened);
        writer.join();
    }
}

#[tokio::test]
async fn every_acknowledged_append_and_vote_is_synced() {
    let dir = TempDir::new().unwrap();
    let mut options = options();
    options.enable_statistics();
    let (mut log, _writer) = LogStore::open(dir.path(), &options, 0, 4096, None).unwrap();
    let syncs = || options.get_ticker_count(rocksdb::statistics::Ticker::WalFileSynced);
    let mut before = syncs();
    for index in 0..5 {
        log.blocking_append([command(1, index)]).await.unwrap();
        let after = syncs();
        assert!(after > before, "an append was acknowledged without a sync");
        log.save_vote(&Vote::new(1, index)).await.unwrap();
        assert!(syncs() > after, "a vote was acknowledged without a sync");
        before = syncs();
    }
    // Committed log ids are written with other changes and cause no sync of their own.
    log.save_committed(Some(log_id(1, 1, 3))).await.unwrap();
    assert_eq!(syncs(), before);
    log.truncate_after(Some(log_id(1, 1, 3))).await.unwrap();
    assert!(syncs() > before, "what was cut off could come back after a crash");
    let stored = |log: &LogStore| log.database().db.get(keys::COMMITTED).unwrap();
    assert_eq!(stored(&log), None, "nothing was written for it alone");
    log.blocking_append([command(1, 4)]).await.unwrap();
    let expected = codec::encode_log_id(Some(&log_id(1, 1, 3)));
    assert_eq!(stored(&log), Some(expected));
}

#[tokio::test]
async fn entries_are_readable_before_they_are_durable() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open(&dir).unwrap();
    for index in 0..3000 {
        log.append([command(1, index)], IOFlushed::noop()).await.unwrap();
        if index % 100 == 99 {
            let from = index - 99;
            assert_eq!(read(&mut log, from..index + 1).await.len(), 100);
        }
    }
    assert_eq!(read(&mut log, 0..3000).await.len(), 3000);
}

#[tokio::test]
async fn limited_reads_are_cut_by_bytes_and_never_empty() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open(&dir).unwrap();
    let big = |index| Entry {
        log_id: log_id(1, 1, index),
        payload: EntryPayload::Normal(LoggedCommand(vec![7; READ_BYTES_MAX + 1].into())),
    };
    log.blocking_append((0..4).map(big)).await.unwrap();
    let mut reader = log.get_log_reader().await;
    for start in 0..4 {
        let entries = reader.limited_get_log_entries(start, 4).await.unwrap();
        assert_eq!(entries.len(), 1);
        assert_eq!(entries[0].log_id.index, start);
    }
    let streamed: Vec<_> = reader.entries_stream(0..4).await.collect().await;
    assert_eq!(streamed.len(), 4);
}

/// A power cut may leave a last record that was never synced, of which only the beginning was written and the rest reads as
/// zeros.
#[tokio::test]
async fn a_log_that_ends_in_zeros_after_a_power_cut_opens_without_its_unsynced_end() {
    let dir = TempDir::new().unwrap();
    let big = |index| Entry {
        log_id: log_id(1, 1, index),
        payload: EntryPayload::Normal(LoggedCommand(vec![7; 200_000].into())),
    };
    {
        let (mut log, writer) = open(&dir).unwrap();
        for index in 0..3 {
            log.blocking_append([big(index)]).await.unwrap();
        }
        drop(log);
        writer.join();
    }
    let logs = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let newest = logs
        .filter(|path| path.extension().is_some_and(|e| e == "log"))
        .max()
        .unwrap();
    let file = std::fs::File::options().write(true).open(newest).unwrap();
    let length = file.metadata().unwrap().len();
    file.set_len(length - 100_000).unwrap();
    file.set_len(length + 500_000).unwrap();
    let (mut log, writer) = open(&dir).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 1, 1)));
    log.blocking_append([big(2)]).await.unwrap();
    drop(log);
    writer.join();
    let (mut log, _writer) = open(&dir).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 1, 2)));
}

#[tokio::test]
#[should_panic(expected = "is appended after")]
async fn an_append_that_leaves_a_hole_panics() {
    let dir = TempDir::new().unwrap();
    let (mut log, _writer) = open(&dir).unwrap();
    log.blocking_append([command(1, 0)]).await.unwrap();
    let _ = log.blocking_append([command(1, 2)]).await;
}

/// Writes ten entries, lets `harm` change the closed database, and opens the log again.
async fn open_after(harm: impl FnOnce(&DB)) -> Result<(), LogError> {
    let dir = TempDir::new().unwrap();
    {
        let (mut log, writer) = open(&dir).unwrap();
        log.blocking_append((0..10).map(|index| command(1, index)))
            .await
            .unwrap();
        log.save_vote(&Vote::new(1, 1)).await.unwrap();
        drop(log);
        writer.join();
    }
    let db = DB::open(&options(), dir.path()).unwrap();
    harm(&db);
    drop(db);
    open(&dir).map(|_| ())
}

#[tokio::test]
async fn damage_is_found_at_open() {
    assert!(open_after(|_| ()).await.is_ok());
    let flipped = open_after(|db| {
        let mut value = db.get(keys::entry(4)).unwrap().unwrap();
        value[40] ^= 1;
        db.put(keys::entry(4), value).unwrap();
    });
    assert!(matches!(flipped.await, Err(LogError::Damaged { place, .. }) if place == "entry 4"));
    let hole = open_after(|db| db.delete(keys::entry(4)).unwrap());
    assert!(matches!(hole.await, Err(LogError::Hole { .. })));
    let no_head = open_after(|db| db.delete(keys::entry(0)).unwrap());
    assert!(matches!(no_head.await, Err(LogError::Hole { .. })));
    let vote = open_after(|db| db.put(keys::VOTE, b"x").unwrap());
    assert!(matches!(vote.await, Err(LogError::Damaged { .. })));
    // An intact entry with the right index and term, but from before a truncation: only the chain of CRCs reveals it.
    let resurrected = open_after(|db| {
        let (bytes, _) = codec::encode_entry(
            &Entry {
                log_id: log_id(1, 1, 4),
                payload: EntryPayload::Normal(LoggedCommand("another history".into())),
            },
            77,
        )
        .unwrap();
        db.put(keys::entry(4), bytes).unwrap();
    });
    assert!(matches!(resurrected.await, Err(LogError::Hole { .. })));
}

#[tokio::test]
async fn a_damaged_write_ahead_log_is_an_error_not_a_shorter_log() {
    let dir = TempDir::new().unwrap();
    {
        let (mut log, writer) = open(&dir).unwrap();
        for index in 0..50 {
            log.blocking_append([command(1, index)]).await.unwrap();
        }
        drop(log);
        writer.join();
    }
    let wal = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|ext| ext == "log"))
        .unwrap();
    let mut bytes = std::fs::read(&wal).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::OpenOptions::new()
        .write(true)
        .open(&wal)
        .and_then(|mut file| file.write_all(&bytes))
        .unwrap();
    assert!(open(&dir).is_err());
}
