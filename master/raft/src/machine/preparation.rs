//! Works out the effect of a lone command while the masters are still syncing it.
//!
//! A client that sends one command at a time would otherwise wait for the sync, then for the apply thread to wake up, and then for the
//! command to run. If the effect is known by the time of the commit, Raft's own thread can stage it and reply.
//!
//! Invariant: an effect is neither staged nor answered before its entry is committed. It is used only for the same log id. That identifies
//! both the command and the entries before it, so the effect is the one that every master computes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::LogIdOptionExt as _;
use tokio::sync::watch;

use super::{BATCHES_AFTER_READ, Effect, Inner, Item, Work, Writes};
use crate::log::store::LogReader;
use crate::store::staged_write::StagedWrite;
use crate::types::Entry;

/// The number of commands after a client's read whose rows are written at once. The client is then probably creating files, and will read
/// again.
const COMMANDS_BETWEEN_READS: u16 = 3;
/// The number of later commands whose rows are written together, while the next one is being synced. They mostly change the same rows.
const COMMANDS_PER_WRITE: u64 = 8;

/// Prepares each entry that master `id` appends as the leader while all earlier ones are applied. `readable` announces new entries of `log`.
pub(crate) async fn prepare_lone_entries(
    id: u64,
    machine: Arc<Inner>,
    log: LogReader,
    mut readable: watch::Receiver<u64>,
) {
    while readable.changed().await.is_ok() {
        let next = machine.applied.lock().last.next_index();
        let is_lone = |entry: &Entry| entry.log_id.index == next && entry.log_id.leader_id.node_id == id;
        if let Some(entry) = log.last_cached().filter(is_lone) {
            // The entry goes to the followers first.
            tokio::task::yield_now().await;
            drop(machine.queue(Work::Prepare(entry)));
        }
    }
}

impl Inner {
    /// Works out the effect of `entry` if it is the next to be applied. Then writes the rows of earlier entries if those are due.
    pub(super) fn prepare(&self, entry: &Entry) -> io::Result<()> {
        let db = self.states.current();
        let write = StagedWrite::begin(&db);
        if self.applied.lock().last.next_index() == entry.log_id.index {
            // If it fails, it fails again once the entry is committed. A state that is to be hashed must be written first.
            let effect = self.effect_of(&write, entry).ok();
            let usable = |effect: &Effect| !effect.reply.marks_hash();
            *self.prepared.lock() = effect.filter(usable).map(|effect| (entry.log_id, effect));
        }
        let Writes { answered, stored } = *self.writes.borrow();
        let has_reader = self.prompt_batches.load(Ordering::Relaxed) > 0;
        self.finish(write, has_reader && answered - stored >= COMMANDS_PER_WRITE)
    }

    /// Applies `items` without waiting for anything, if that is one entry whose effect is known. Returns whether it has done so.
    pub(super) fn apply_prepared(&self, items: &mut VecDeque<Item>) -> io::Result<bool> {
        let db = self.states.current();
        let Some(mut write) = StagedWrite::try_begin(&db) else {
            return Ok(false);
        };
        let prepared = self.prepared.lock().as_ref().map(|(id, _)| *id);
        if items.len() != 1 || prepared != Some(items[0].0.log_id) || self.has_failed() {
            write.put_off();
            return Ok(false);
        }
        self.apply_batch(&mut write, items)?;
        let is_due = self.count_batch() > BATCHES_AFTER_READ - COMMANDS_BETWEEN_READS || !write.may_be_put_off();
        write.put_off();
        if is_due {
            self.request_write();
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::storage::RaftStateMachine as _;

    use super::super::{Machine, StateMachine};
    use super::*;
    use crate::snapshots::Snapshots;
    use crate::store::memory::{Memory, MemoryLimits};
    use crate::store::states::States;
    use crate::types::{LoggedCommand, log_id};
    use gabion_state::rows::{Batch, Rows as _, RowsError};
    use gabion_state::{LogAt, Outcome, Reply};

    /// Appends each command to one row.
    struct History;

    impl Machine for History {
        fn apply(&self, batch: &mut Batch<'_>, _: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
            let before = batch.get(&[1])?.unwrap_or_default();
            batch.put(vec![1], [&before, command].concat());
            Ok(Reply(Ok(Outcome::Done)))
        }
    }

    /// Leaders change, so a prepared entry may be replaced. Its preparation may also come too early or too late.
    #[tokio::test]
    async fn only_committed_entries_take_effect_whatever_was_prepared() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), Memory::new(MemoryLimits::default()));
        let states = States::open(&dir.path().join("state"), &memory).unwrap();
        let snapshots = Snapshots::open(&dir.path().join("snapshots"), &memory).unwrap();
        let mut machine = StateMachine::new(Arc::new(History), states, snapshots, true, None).unwrap();
        let (inner, mut random) = (Arc::clone(&machine.inner), fastrand::Rng::with_seed(1));
        let text = |term, index| format!("{term}.{index} ");
        let entry = |term, index| Entry {
            log_id: log_id(term, 1, index),
            payload: EntryPayload::Normal(LoggedCommand(text(term, index).into())),
        };
        let (mut term, mut next, mut expected) = (1, 0_u64, String::new());
        for _ in 0..3000 {
            match random.u8(..9) {
                0 => term += 1,
                1..=3 => {
                    let index = [next, next, next + 1, next.saturating_sub(1)][random.usize(..4)];
                    let prepared = inner.queue(Work::Prepare(entry(term, index)));
                    if random.bool() {
                        prepared.await.unwrap();
                    }
                }
                4..=6 => {
                    let indexes = next..next + [1, 1, 1, 2][random.usize(..4)];
                    next = indexes.end;
                    expected.extend(indexes.clone().map(|index| text(term, index)));
                    let items = indexes.map(|index| Ok((entry(term, index), None)));
                    machine.apply(futures_util::stream::iter(items)).await.unwrap();
                }
                7 => inner.expect_reads(),
                _ => assert_eq!(
                    inner.view().await.get(&[1]).unwrap().unwrap_or_default(),
                    expected.as_bytes()
                ),
            }
        }
    }
}
