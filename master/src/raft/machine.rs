//! Connects Raft to the state machine: applies committed entries in batches, and makes and installs snapshots.
//!
//! A batch of entries becomes one atomic write of rows, together with the log id up to which the log is applied. A command
//! sees the rows as the entries before it left them, also within the batch.
//!
//! Invariants: entries are applied once each, in order, without gaps; a view contains all that was answered before it was
//! requested; an error of the store below stops Raft on this master, because a skipped entry would make its state differ from
//! the others'.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};

use futures_util::{Stream, StreamExt};
use gabion_protocol::MasterId;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::codec::AppliedState;
use super::snapshots::{SnapshotDir, Snapshots};
use super::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::blocking::blocking;
use crate::space::Space;
use crate::state::rows::{Batch, Rows, RowsError};
use crate::state::{LogAt, Outcome, Reply};
use crate::store::StoreError;
use crate::store::hash::state_hash;
use crate::store::staged_write::StagedWrite;
use crate::store::state_db::View;
use crate::store::states::States;

/// Most entries that are applied in one write.
const BATCH_ENTRIES: usize = 1024;
/// Number of state hashes that are remembered.
const HASHES_MAX: usize = 16;
/// Most state hashes that wait to be computed; each keeps a view open.
const HASHES_WAITING_MAX: usize = 2;

/// A deterministic state machine.
pub trait Machine: Send + Sync + 'static {
    /// Applies one command and returns its reply, for the proposer. A bad command must not be an error but a reply that says
    /// so, and the result must depend on nothing but the arguments.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read; this master then stops.
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError>;

    /// Checks whether this program can continue with `rows`, which another version of it may have written.
    ///
    /// # Errors
    /// [`RowsError::Newer`] if only a newer version can; this master then stops.
    fn check(&self, rows: &dyn Rows) -> Result<(), RowsError> {
        let _ = rows;
        Ok(())
    }

    /// Is called before `write`, which has the changes of entries up to log index `index`, is stored. It is meant for data about
    /// the rows that is kept in memory; if the write then fails, the process ends.
    ///
    /// # Errors
    /// As for [`Self::apply`].
    fn before_write(&self, write: &StagedWrite<'_>, index: u64) -> Result<(), RowsError> {
        let _ = (write, index);
        Ok(())
    }

    /// Is called after a snapshot has replaced all rows.
    fn snapshot_installed(&self) {}
}

type Item = (Entry, Option<ApplyResponder<TypeConfig>>);

/// The last few state hashes by log index; a background thread computes them.
#[derive(Debug, Default)]
pub(crate) struct StateHashes(Mutex<BTreeMap<u64, String>>);

impl StateHashes {
    pub(crate) fn all(&self) -> BTreeMap<u64, String> {
        self.0.lock().clone()
    }

    fn insert(&self, index: u64, hash: String) {
        let mut hashes = self.0.lock();
        hashes.insert(index, hash);
        while hashes.len() > HASHES_MAX {
            hashes.pop_first();
        }
    }
}

/// Numbers of batches of entries since the start.
#[derive(Default)]
struct Writes {
    /// Those that may have been answered.
    answered: u64,
    /// Those whose rows are written.
    stored: u64,
}

/// State machine, rows and snapshots of one master, which all clones of [`StateMachine`] share.
pub(crate) struct Inner {
    machine: Arc<dyn Machine>,
    pub(crate) states: States,
    pub(crate) snapshots: Snapshots,
    /// Never held during work: tasks ask for it on threads that must not wait.
    applied: Mutex<AppliedState>,
    /// What is answered is in a majority's logs, so that only readers have to wait for its rows. This is no lock, because the
    /// writer must not wait for readers whose threads are busy.
    writes: watch::Sender<Writes>,
    /// Whether an entry must directly follow the one before; only openraft's own storage tests leave gaps.
    gapless: bool,
    pub(crate) hashes: Arc<StateHashes>,
    to_hash: SyncSender<(u64, View)>,
    /// Frees the disk's reserve when the disk is full.
    space: Option<Arc<Space>>,
}

impl Inner {
    /// Returns a view of the rows that contains everything answered before this call. If that cannot be written, it never
    /// returns, and the master stops.
    pub(crate) async fn view(&self) -> View {
        let Writes { answered, stored } = *self.writes.borrow();
        if stored < answered {
            // It cannot fail while the sender exists.
            let _ = self
                .writes
                .subscribe()
                .wait_for(|writes| writes.stored >= answered)
                .await;
        }
        self.states.current().view()
    }

    /// Returns how far the log is applied. The rows of the last entries may not be written yet.
    pub(crate) fn applied(&self) -> AppliedState {
        self.applied.lock().clone()
    }

    /// Applies all items. A write ends early after an entry whose state is to be hashed.
    fn apply_all(&self, mut items: VecDeque<Item>) -> io::Result<()> {
        while !items.is_empty() {
            self.apply_one_write(&mut items)?;
        }
        Ok(())
    }

    /// Applies items up to the next state hash that is due, or all of them, and writes their changes at once.
    fn apply_one_write(&self, items: &mut VecDeque<Item>) -> io::Result<()> {
        let db = self.states.current();
        let mut applied = self.applied();
        let mut write = StagedWrite::begin(&db);
        let mut replies = Vec::with_capacity(items.len());
        let mut mark = None;
        while let Some((entry, responder)) = items.pop_front() {
            let id = entry.log_id;
            if let Some(last) = applied.last {
                let follows = id.index == last.index + 1 || (!self.gapless && id.index > last.index);
                assert!(
                    follows && id.leader_id >= last.leader_id,
                    "entry {id} is applied after {last}"
                );
            }
            // An entry without a command is done when its turn has come.
            let mut reply = Reply(Ok(Outcome::Done));
            match &entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    applied.seen.extend(membership.nodes().map(|(id, _)| *id));
                    applied.membership = StoredMembership::new(Some(id), membership.clone());
                }
                EntryPayload::Normal(command) => {
                    let at = LogAt {
                        index: id.index,
                        term: id.leader_id.term,
                        leader: MasterId(id.leader_id.node_id),
                    };
                    let mut batch = Batch::new(&write);
                    reply = self
                        .machine
                        .apply(&mut batch, at, &command.0)
                        .map_err(|error| io::Error::other(format!("cannot apply entry {id}: {error}")))?;
                    write.stage(batch.into_changes());
                    mark = reply.marks_hash().then_some(id.index);
                }
            }
            applied.last = Some(id);
            if let Some(responder) = responder {
                replies.push((responder, reply));
            }
            if mark.is_some() {
                break;
            }
        }
        let index = applied.last.map_or(0, |id| id.index);
        self.applied.lock().clone_from(&applied);
        self.writes.send_modify(|writes| writes.answered += 1);
        // A batch waits for its first reply. That one comes last, so that its task is woken once.
        for (responder, reply) in replies.into_iter().rev() {
            responder.send(reply);
        }
        let watched = self.machine.before_write(&write, index);
        watched.map_err(|error| io::Error::other(format!("cannot keep account of rows: {error}")))?;
        self.with_relief(|| write.store(&applied))?;
        self.writes.send_modify(|writes| writes.stored += 1);
        if let Some(index) = mark {
            self.hash_in_background(index, db.view());
        }
        Ok(())
    }

    /// Runs `write`, and repeats it while the disk is full and its reserve may help.
    fn with_relief<T>(&self, write: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let mut write = write;
        match &self.space {
            Some(space) => space.retry_when_full(write),
            None => write(),
        }
    }

    /// Lets a thread compute the hash of the state at `index`. Skips it if earlier ones are still being computed.
    fn hash_in_background(&self, index: u64, view: View) {
        match self.to_hash.try_send((index, view)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                tracing::warn!(index, "state hash skipped, earlier ones are still being computed");
            }
            Err(TrySendError::Disconnected(_)) => {
                tracing::error!(index, "state hash skipped, its thread has ended")
            }
        }
    }
}

/// Entries to apply, and the channel on which the apply thread reports the result.
struct Job {
    inner: Arc<Inner>,
    items: VecDeque<Item>,
    done: oneshot::Sender<io::Result<()>>,
}

/// The state machine as openraft sees it; clones share one.
#[derive(Clone)]
pub(crate) struct StateMachine {
    pub(crate) inner: Arc<Inner>,
    /// To the one thread that applies entries. It is always the same thread, because a batch reuses memory that the batch
    /// before has freed and that is still in the CPU's cache; a thread pool would alternate between threads.
    to_apply: SyncSender<Job>,
}

impl StateMachine {
    /// Connects `machine` with the given rows and snapshots, and starts the threads that apply entries and hash the state.
    /// Without `gapless`, indexes may be missing between entries.
    pub(crate) fn new(
        machine: Arc<dyn Machine>,
        states: States,
        snapshots: Snapshots,
        gapless: bool,
        space: Option<Arc<Space>>,
    ) -> io::Result<Self> {
        let applied = states.current().applied()?;
        let hashes = Arc::new(StateHashes::default());
        let (to_hash, waiting) = sync_channel::<(u64, View)>(HASHES_WAITING_MAX);
        let results = Arc::clone(&hashes);
        std::thread::Builder::new()
            .name("state-hash".to_owned())
            .spawn(move || {
                for (index, view) in waiting {
                    match state_hash(&view) {
                        Ok(hash) => results.insert(index, hash),
                        Err(error) => tracing::error!(index, %error, "cannot hash the state"),
                    }
                }
            })?;
        // A queue of one is enough: openraft waits for each batch before it sends another.
        let (to_apply, jobs) = sync_channel::<Job>(1);
        std::thread::Builder::new().name("apply".to_owned()).spawn(move || {
            for Job { inner, items, done } in jobs {
                let applied = inner.apply_all(items);
                // The directory of the rows may be used by others once Raft has ended, so nothing may keep it open after the
                // answer.
                drop(inner);
                let _ = done.send(applied);
            }
        })?;
        let inner = Arc::new(Inner {
            machine,
            states,
            snapshots,
            applied: Mutex::new(applied),
            writes: watch::Sender::default(),
            gapless,
            hashes,
            to_hash,
            space,
        });
        Ok(Self { inner, to_apply })
    }
}

/// Runs disk work off the Raft runtime, whose threads must never wait for a disk.
async fn disk_work<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    blocking(work).await.map_err(io::Error::other)?
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Arc<SnapshotDir>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.inner.applied();
        Ok((applied.last, applied.membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(BATCH_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            let items = chunk.into_iter().collect::<Result<VecDeque<Item>, io::Error>>()?;
            let (done, applied) = oneshot::channel();
            let inner = Arc::clone(&self.inner);
            let ended = |_| io::Error::other("the thread that applies entries has ended");
            // The queue is never full, see where it is made.
            self.to_apply.try_send(Job { inner, items, done }).map_err(ended)?;
            applied.await.map_err(io::Error::other)??;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Arc<SnapshotDir>) -> Result<(), io::Error> {
        if snapshot.meta() != *meta {
            return Err(io::Error::other(format!(
                "the snapshot in {} covers {:?}, announced was {:?}",
                snapshot.path().display(),
                snapshot.applied().last,
                meta.last_log_id
            )));
        }
        let inner = Arc::clone(&self.inner);
        disk_work(move || {
            // Checked before anything is replaced: a newer program must be able to continue from the old rows.
            let checked = inner.machine.check(&inner.snapshots.rows(&snapshot)?);
            checked.map_err(|error| io::Error::other(format!("cannot install a snapshot: {error}")))?;
            // The snapshot first: after a crash in between, rows behind a snapshot are replaced by it at the start,
            // but rows ahead of the newest snapshot, with the log purged between, would leave a gap for followers.
            inner.snapshots.keep(&snapshot)?;
            inner.states.install(snapshot.path(), snapshot.applied())?;
            *inner.applied.lock() = snapshot.applied().clone();
            inner.machine.snapshot_installed();
            Ok(())
        })
        .await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Arc<SnapshotDir>>>, io::Error> {
        Ok(self.inner.snapshots.current().map(as_openraft))
    }
}

fn as_openraft(snapshot: Arc<SnapshotDir>) -> Snapshot<Arc<SnapshotDir>> {
    Snapshot {
        meta: snapshot.meta(),
        snapshot,
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Arc<SnapshotDir>;

    async fn build_snapshot(&mut self) -> Result<Snapshot<Arc<SnapshotDir>>, io::Error> {
        let inner = Arc::clone(&self.inner);
        let snapshot = disk_work(move || {
            let build = || inner.snapshots.build(&inner.states.current());
            Ok(inner.with_relief(build)?)
        })
        .await?;
        Ok(as_openraft(snapshot))
    }
}
