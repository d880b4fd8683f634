//! Connects Raft to the state machine: applies committed entries in batches, and makes and installs snapshots.
//!
//! A command sees the rows as the entries before it left them. Its changes are *staged* in memory, and written to RocksDB together
//! with those of many others, in one atomic write that includes the log id up to which the log is applied. While no client reads,
//! that write is put off: most rows of a busy master are soon changed again or removed. This is safe, because the log
//! already makes each entry durable.
//!
//! Invariants: entries are applied once each, in order, without gaps; a view contains every command that was answered
//! before the view was requested; an error of the store stops Raft on this master, because a skipped entry would make its state
//! differ from the others'.

pub(crate) mod applied;
pub(crate) mod replay;
pub(crate) mod state_hashes;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Weak, mpsc};

use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::blocking::blocking;
use crate::failure::Failure;
use crate::log::codec::AppliedState;
use crate::machine::state_hashes::StateHashes;
use crate::snapshots::{SnapshotDir, Snapshots};
use crate::space::Space;
use crate::store::StoreError;
use crate::store::staged_write::StagedWrite;
use crate::store::state_db::View;
use crate::store::states::States;
use crate::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, log_at};
use gabion_state::rows::{Batch, Changes, Rows, RowsError};
use gabion_state::{LogAt, Outcome, Reply};

/// Most entries that are applied before they are answered.
const BATCH_ENTRIES: usize = 1024;
/// The number of batches after a client's read whose rows are written immediately. A busy leader applies them in about a second. A
/// client that reads less often may wait a few milliseconds for the staged rows.
const BATCHES_AFTER_READ: u16 = 256;

/// A deterministic state machine.
pub trait Machine: Send + Sync + 'static {
    /// Applies one command and returns its reply, for the proposer. A bad command must not be an error but a reply that says
    /// so, and the result must depend on nothing but the arguments.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read; this master then stops.
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError>;

    /// Is called with the `changes` of the committed command at log index `index`, before it is answered. Later commands wait
    /// for it, so it must be quick.
    fn observe(&self, changes: &Changes, index: u64) {
        let _ = (changes, index);
    }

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

/// Numbers of batches of entries since the start.
#[derive(Default)]
struct Writes {
    /// The batches that may have been answered.
    answered: u64,
    /// The batches whose rows are written.
    stored: u64,
}

/// State machine, rows and snapshots of one master, which all clones of [`StateMachine`] share.
pub(crate) struct Inner {
    machine: Arc<dyn Machine>,
    pub(crate) states: States,
    pub(crate) snapshots: Snapshots,
    /// Locked only briefly, because async tasks read it.
    applied: Mutex<AppliedState>,
    /// Readers wait here until the rows of all answered batches are written. A lock would make the apply thread wait for
    /// readers whose threads are busy.
    writes: watch::Sender<Writes>,
    /// Whether an entry must directly follow the one before; only openraft's own storage tests leave gaps.
    gapless: bool,
    pub(crate) hashes: StateHashes,
    /// The queue of the thread that applies entries. It is always the same thread, because a batch reuses memory that the batch
    /// before has freed and that is still in the CPU's cache; a thread pool would alternate between threads. The queue is short:
    /// Raft waits for each of its jobs, and readers share one.
    jobs: mpsc::Sender<Job>,
    /// Why a job of that thread, or the check of a snapshot, has failed.
    failure: watch::Sender<Option<Failure>>,
    /// Whether a job that readers have queued is still to begin.
    is_write_requested: AtomicBool,
    /// Number of batches that are still to be written at once.
    prompt_batches: AtomicU16,
    /// Frees the disk's reserve when the disk is full.
    space: Option<Arc<Space>>,
}

impl Inner {
    /// Returns a view of the rows that contains everything answered before this call. If that cannot be written, it never
    /// returns, and the master stops.
    pub(crate) async fn view(&self) -> View {
        let Writes { answered, stored } = *self.writes.borrow();
        if stored < answered {
            if !self.is_write_requested.swap(true, Ordering::SeqCst) {
                drop(self.queue(Work::Write));
            }
            // It cannot fail while the sender exists.
            let _ = self
                .writes
                .subscribe()
                .wait_for(|writes| writes.stored >= answered)
                .await;
        }
        self.states.current().view()
    }

    /// Makes the apply thread write the next batches immediately, because a client is likely to read again.
    pub(crate) fn expect_reads(&self) {
        self.prompt_batches.store(BATCHES_AFTER_READ, Ordering::Relaxed);
    }

    /// Writes the staged rows. Fails if they cannot be written, or if applying has failed before.
    pub(crate) async fn write_staged(&self) -> Result<(), Failure> {
        self.queue(Work::Write).await
    }

    /// Waits until the state machine has failed. If a write for a reader fails, Raft learns of that only with its next entry, and a
    /// master without a leader gets none.
    pub(crate) async fn failed(&self) {
        let mut failure = self.failure.subscribe();
        tokio::select! {
            _ = failure.wait_for(Option::is_some) => {}
            () = self.states.alarm.raised() => {}
        }
    }

    /// Returns why the state machine has failed, if it has.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let damage = self.states.alarm.message().map(Failure::Damaged);
        damage.or_else(|| self.failure.borrow().clone())
    }

    /// Records `failure`, after which no job is carried out.
    fn fail(&self, failure: &Failure) {
        self.failure.send_replace(Some(failure.clone()));
    }

    /// Ends the apply thread, and blocks until it has let go of the rows. Those that are staged are lost.
    pub(crate) fn end(&self) {
        let (work, (done, ended)) = (Work::End, oneshot::channel());
        let _ = self.jobs.send(Job { work, done });
        let _ = ended.blocking_recv();
    }

    /// Hands `work` to the apply thread, and returns a future for the result that need not be polled.
    fn queue(&self, work: Work) -> impl Future<Output = Result<(), Failure>> + use<> {
        let (done, result) = oneshot::channel();
        // A job that cannot be sent is dropped, which the future reports.
        let _ = self.jobs.send(Job { work, done });
        let ended = |_| Failure::Other("the thread that applies log entries has stopped".to_owned());
        async move { result.await.map_err(ended)? }
    }

    /// Returns how far the log is applied. The rows of the last entries may not be written yet.
    pub(crate) fn applied(&self) -> AppliedState {
        self.applied.lock().clone()
    }

    /// Writes the staged rows.
    fn write_now(&self) -> Result<(), Failure> {
        self.is_write_requested.store(false, Ordering::SeqCst);
        self.store(&mut StagedWrite::begin(&self.states.current()))
    }

    /// Applies all items, and writes their rows or puts that off.
    fn apply_all(&self, mut items: VecDeque<Item>) -> Result<(), Failure> {
        let db = self.states.current();
        let mut write = StagedWrite::begin(&db);
        while !items.is_empty() {
            if let Some(index) = self.apply_batch(&mut write, &mut items)? {
                self.store(&mut write)?;
                self.hashes.request(index, db.view());
            }
        }
        let count_down = |left: u16| left.checked_sub(1);
        let prompt = &self.prompt_batches;
        let is_read_expected = prompt
            .try_update(Ordering::Relaxed, Ordering::Relaxed, count_down)
            .is_ok();
        if is_read_expected || !write.may_be_put_off() {
            return self.store(&mut write);
        }
        write.put_off();
        Ok(())
    }

    /// Applies and answers items up to the next one whose state is to be hashed, and returns its index; or all of them.
    fn apply_batch(&self, write: &mut StagedWrite<'_>, items: &mut VecDeque<Item>) -> Result<Option<u64>, Failure> {
        let mut applied = self.applied();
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
            if let EntryPayload::Membership(membership) = &entry.payload {
                applied.seen.extend(membership.nodes().map(|(id, _)| *id));
                applied.membership = StoredMembership::new(Some(id), membership.clone());
            }
            let reply = self.apply_entry(write, &entry)?;
            mark = reply.marks_hash().then_some(id.index);
            applied.last = Some(id);
            if let Some(responder) = responder {
                replies.push((responder, reply));
            }
            if mark.is_some() {
                break;
            }
        }
        *self.applied.lock() = applied;
        self.writes.send_modify(|writes| writes.answered += 1);
        // A batch waits for its first reply. That one comes last, so that its task is woken once.
        for (responder, reply) in replies.into_iter().rev() {
            responder.send(reply);
        }
        Ok(mark)
    }

    /// Stages the changes of `entry` in `write`, and returns its reply.
    fn apply_entry(&self, write: &mut StagedWrite<'_>, entry: &Entry) -> Result<Reply, Failure> {
        let EntryPayload::Normal(command) = &entry.payload else {
            return Ok(Reply(Ok(Outcome::Done)));
        };
        let (id, mut batch) = (entry.log_id, Batch::new(write));
        let reply = self.machine.apply(&mut batch, log_at(id), &command.0);
        let reply = reply.map_err(|error| Failure::of_rows(format_args!("apply entry {id}"), &error))?;
        let changes = batch.into_changes();
        self.machine.observe(&changes, id.index);
        write.stage(changes);
        Ok(reply)
    }

    /// Writes the rows that are staged in `write`, unless all that was answered is written.
    fn store(&self, write: &mut StagedWrite<'_>) -> Result<(), Failure> {
        let Writes { answered, stored } = *self.writes.borrow();
        if stored == answered {
            return Ok(());
        }
        let applied = self.applied();
        let watched = self.machine.before_write(write, applied.last.map_or(0, |id| id.index));
        watched.map_err(|error| Failure::of_rows("update the replica digests", &error))?;
        let position = applied.encode_for(&self.states.current())?;
        self.with_relief(|| write.store(&position))?;
        self.writes.send_modify(|writes| writes.stored = answered);
        Ok(())
    }

    /// Runs `write`, and repeats it while the disk is full and its reserve may help.
    fn with_relief<T>(&self, mut write: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
        match &self.space {
            Some(space) => space.retry_when_full(write),
            None => write(),
        }
    }
}

/// What the apply thread is to do.
enum Work {
    Apply(VecDeque<Item>),
    /// Write the staged rows.
    Write,
    End,
}

/// Work for the apply thread, and the channel on which it reports the result.
struct Job {
    work: Work,
    done: oneshot::Sender<Result<(), Failure>>,
}

/// Carries out jobs until it is told to end, or `inner` is gone. After a failure, all later jobs fail too, because
/// the rows of answered commands are missing.
fn run_jobs(inner: &Weak<Inner>, jobs: mpsc::Receiver<Job>) {
    for Job { work, done } in jobs {
        let Some(inner) = inner.upgrade() else { return };
        let result = match (work, inner.failure()) {
            (Work::End, _) => return,
            (_, Some(failure)) => Err(failure),
            (Work::Apply(items), None) => inner.apply_all(items),
            (Work::Write, None) => inner.write_now(),
        };
        if let Err(failure) = &result {
            inner.fail(failure);
        }
        // The directory of the rows may be used by others once Raft has ended, so nothing may keep it open after the answer.
        drop(inner);
        let _ = done.send(result);
    }
}

/// The state machine as openraft sees it; clones share one.
#[derive(Clone)]
pub(crate) struct StateMachine {
    pub(crate) inner: Arc<Inner>,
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
        let (jobs, queued) = mpsc::channel();
        let inner = Arc::new(Inner {
            machine,
            states,
            snapshots,
            applied: Mutex::new(applied),
            writes: watch::Sender::default(),
            gapless,
            hashes: StateHashes::start()?,
            jobs,
            failure: watch::Sender::default(),
            is_write_requested: AtomicBool::new(false),
            prompt_batches: AtomicU16::new(0),
            space,
        });
        let weak = Arc::downgrade(&inner);
        let thread = std::thread::Builder::new().name("apply".to_owned());
        thread.spawn(move || run_jobs(&weak, queued))?;
        Ok(Self { inner })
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
            self.inner.queue(Work::Apply(items)).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Arc<SnapshotDir>) -> Result<(), io::Error> {
        if snapshot.meta() != *meta {
            return Err(io::Error::other(format!(
                "the snapshot in {} ends at {:?}, but the leader announced {:?}",
                snapshot.path().display(),
                snapshot.applied().last,
                meta.last_log_id
            )));
        }
        // Readers go on with the old rows until the new ones are in place.
        self.inner.write_staged().await?;
        let inner = Arc::clone(&self.inner);
        disk_work(move || {
            // Checked before anything is replaced: a newer program must be able to continue from the old rows.
            let checked = inner.machine.check(&inner.snapshots.open_copy(snapshot.path())?);
            let checked = checked.map_err(|error| Failure::of_rows("install a snapshot", &error));
            checked.inspect_err(|failure| inner.fail(failure))?;
            // The snapshot first: after a crash in between, rows behind a snapshot are replaced by it at the start,
            // but rows ahead of the newest snapshot, with the log purged between, would leave a gap for followers.
            inner.snapshots.keep(&snapshot)?;
            inner
                .states
                .install(snapshot.path(), |db| snapshot.applied().check(db))?;
            *inner.applied.lock() = snapshot.applied().clone();
            inner.machine.snapshot_installed();
            tracing::debug!(last = ?snapshot.applied().last, "installed a raft snapshot");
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
        self.inner.write_staged().await?;
        let inner = Arc::clone(&self.inner);
        let snapshot = disk_work(move || {
            let build = || inner.snapshots.build(&inner.states.current());
            Ok(inner.with_relief(build)?)
        })
        .await?;
        Ok(as_openraft(snapshot))
    }
}
