//! Runs the programs that compare the state machine with a model on RocksDB, where they must give the same results as
//! in memory.
//!
//! A program's log is applied as Raft applies it: some commands at a time, each time in one write. Between two writes
//! the database may be flushed or opened again, lose its cached rows, or go back to an earlier state, after which the
//! rest of the log is applied again. In all cases each reply is the same as in memory, and so is each row after every
//! write.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use gabion_protocol::ids::MasterId;
use proptest::prelude::*;

use super::*;
use crate::store::staged_write::StagedWrite;
use gabion_state::check::check;
use gabion_state::rows::{Batch, MemoryRows};
use gabion_state::{Command, LogAt, Reply, apply_bytes};
use gabion_state_tests::model::Program;
use gabion_state_tests::scaled;

/// What happens to the database after a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Then {
    GoOn,
    Flush,
    /// So many other rows are used that some or all cached rows are dropped.
    Crowd {
        rows: u8,
    },
    Reopen,
    /// A checkpoint is made, as for Raft's snapshots.
    Keep,
    /// The database is replaced by the last checkpoint, or by an empty one: a master was killed, or installs another's
    /// snapshot.
    GoBack,
}

fn any_then() -> impl Strategy<Value = Then> {
    prop_oneof![
        14 => Just(Then::GoOn),
        2 => Just(Then::Flush),
        2 => (2u8..4).prop_map(|rows| Then::Crowd { rows }),
        1 => Just(Then::Reopen),
        1 => Just(Then::Keep),
        1 => Just(Then::GoBack),
    ]
}

fn at(index: u64) -> LogAt {
    LogAt {
        index,
        term: 1,
        leader: MasterId(1),
    }
}

/// Returns the rows in memory before the log and after each of its commands, which are applied one by one.
fn history(log: &[(Command, Reply)]) -> Vec<MemoryRows> {
    let mut rows = MemoryRows::default();
    let mut history = vec![rows.clone()];
    for (index, (command, reply)) in (1..).zip(log) {
        let mut batch = Batch::new(&rows);
        assert_eq!(gabion_state::apply(&mut batch, at(index), command).unwrap(), *reply);
        let changes = batch.into_changes();
        rows.store(changes);
        history.push(rows.clone());
    }
    history
}

/// Returns how many commands of the log are applied to the rows.
fn done(db: &StateDb) -> usize {
    db.applied().unwrap().last.map_or(0, |id| id.index as usize)
}

/// Applies the next `count` commands of the log in one write.
fn write(db: &StateDb, log: &[(Command, Reply)], count: usize) {
    let done = done(db);
    let next = &log[done..log.len().min(done + count)];
    let mut write = StagedWrite::begin(db);
    let mut index = done as u64;
    for (command, expected) in next {
        index += 1;
        let mut batch = Batch::new(&write);
        let reply = apply_bytes(&mut batch, at(index), &command.encode()).unwrap();
        assert_eq!(&reply, expected, "{index}: {command:?}");
        write.stage(batch.into_changes());
    }
    if !next.is_empty() {
        write.store(&applied(index).encode_for(db).unwrap()).unwrap();
    }
}

/// Checks that a scan of the database finds the same rows as in memory.
fn compare_walk(db: &Arc<StateDb>, history: &[MemoryRows]) {
    let (done, mut walked) = (done(db), BTreeMap::new());
    let each = |key: &[u8], value: &[u8]| {
        walked.insert(key.to_vec(), value.to_vec());
        Ok(())
    };
    db.view().for_each(each).unwrap();
    let expected = &history[done].0;
    let mut keys = walked.keys().chain(expected.keys());
    let differs = keys.find(|key| walked.get(*key) != expected.get(*key));
    assert_eq!(differs, None, "this row differs after {done} commands");
}

/// Checks that each row that exists, existed or will exist reads as it does in memory; many of them are cached.
fn compare_reads(db: &StateDb, history: &[MemoryRows]) {
    let done = done(db);
    let keys: BTreeSet<_> = history.iter().flat_map(|rows| rows.0.keys()).collect();
    let rows = StagedWrite::begin(db);
    for key in keys {
        let read = rows.get(key).unwrap();
        assert_eq!(
            read.as_ref(),
            history[done].0.get(key),
            "{key:02x?} after {done} commands"
        );
    }
}

/// Removes rows that do not exist. They are cached, too, and two of their keys fill a generation.
fn crowd(db: &StateDb, rows: u8) {
    for number in 0..rows {
        let key = RowKey::new(&vec![u8::MAX - number; 1 << 20]);
        db.store([(key, None)].into(), &db.applied().unwrap()).unwrap();
    }
}

/// Applies a log in writes of the given numbers of commands, and the rest in one write.
fn replay(log: &[(Command, Reply)], writes: &[(usize, Then)]) {
    let (root, memory) = (tempfile::tempdir().unwrap(), memory());
    let open = |path: &Path| Arc::new(StateDb::open(path, &memory).unwrap());
    let history = history(log);
    let (mut db, mut kept) = (open(&root.path().join("first")), None);
    for (number, (count, then)) in writes.iter().enumerate() {
        write(&db, log, *count);
        compare_walk(&db, &history);
        match then {
            Then::GoOn => {}
            Then::Flush => db.flush().unwrap(),
            Then::Crowd { rows } => crowd(&db, *rows),
            Then::Reopen => {
                compare_reads(&db, &history);
                let path = db.path().to_owned();
                drop(db);
                db = open(&path);
            }
            Then::Keep => {
                let copy = root.path().join(format!("copy-{number}"));
                db.checkpoint(&copy).unwrap();
                kept = Some(copy);
            }
            Then::GoBack => {
                compare_reads(&db, &history);
                let empty = || root.path().join(format!("empty-{number}"));
                db = open(&kept.take().unwrap_or_else(empty));
            }
        }
    }
    write(&db, log, log.len());
    assert_eq!(done(&db), log.len());
    compare_walk(&db, &history);
    compare_reads(&db, &history);
    assert_eq!(check(&db.view()).unwrap().findings, Vec::<String>::new());
}

/// The result does not depend on how the log is divided into writes, or on what happens to the database in between.
#[test]
fn programs_give_the_same_on_rocksdb_as_in_memory() {
    let config = ProptestConfig {
        cases: scaled(240),
        ..ProptestConfig::default()
    };
    let writes = proptest::collection::vec((1usize..10, any_then()), 0..40);
    let (commands, happened) = (RefCell::new(0), RefCell::new(BTreeMap::<Then, u32>::new()));
    proptest!(config, |(program in Program::any(), writes in writes)| {
        let machine = program.run();
        replay(&machine.log, &writes);
        *commands.borrow_mut() += machine.log.len();
        for (_, then) in writes {
            *happened.borrow_mut().entry(then).or_default() += 1;
        }
    });
    let happened = happened.into_inner();
    println!("{} commands, then {happened:?}", commands.into_inner());
    // Seven, because `Crowd` counts with both of its numbers of rows.
    assert_eq!(happened.len(), 7, "not everything happened: {happened:?}");
}
