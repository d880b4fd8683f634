//! The task that stores the queue, and takes and returns delegations. It takes one step at a time.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Error, ErrorCode, Ino, QueuedChange, WriteBackSession, on_behalf_of};
use gabion_protocol::limits::{BACKLOG_INODES_MAX, HOLDER_DELEGATIONS_MAX};
use tokio::time::{sleep, sleep_until};

use super::state::{State, WriteBack};
use crate::lifecycle::journal::format::Record;
use crate::locks::Registration;

/// How long a delegation is kept after its last change.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// The pause after a step has failed for a reason that may pass.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The pause after the mount could not register.
const REGISTRATION_DELAY: Duration = Duration::from_secs(30);
/// How often a single change is refused before it counts as lost. The first refusals may be about its chunk.
const REFUSALS_MAX: u32 = 3;
/// The number of lost changes that the log names.
const LOGGED_MAX: usize = 1000;

enum Step {
    Store(Vec<QueuedChange>, Option<String>),
    Return(Vec<Ino>),
    Reserve,
    /// Asks for the last directory of this path.
    Delegate(Vec<Ino>),
    Wait(Instant),
}

/// The write-back of one holder.
struct Sender<'a> {
    write_back: &'a WriteBack,
    session: WriteBackSession,
    on_end: &'a (dyn Fn() + Sync),
    /// The most changes in the next batch. It is halved after a refusal, which finds the change that causes it.
    limit: usize,
    refusals: u32,
    /// The number of oldest changes that the masters may have applied, although no answer has said so.
    in_doubt: usize,
    /// Whether the masters know that the queue has stalled during the current delegations.
    has_reported_stall: bool,
}

impl WriteBack {
    /// Runs for as long as the mount does. The mount registers as a holder only when it first wants a delegation. `on_end` is
    /// called whenever delegations end.
    pub(crate) async fn send(&self, on_end: &(dyn Fn() + Sync)) {
        loop {
            while !self.state.lock().wants_delegation(Instant::now()) {
                self.work.notified().await;
            }
            let Ok(registration) = self.locks.register().await else {
                sleep(REGISTRATION_DELAY).await;
                continue;
            };
            self.state.lock().registration = Some(Arc::clone(&registration));
            let sender = Sender {
                write_back: self,
                on_end,
                session: self.client.write_back(&registration.holder),
                limit: usize::MAX,
                refusals: 0,
                in_doubt: 0,
                has_reported_stall: false,
            };
            tokio::select! {
                biased;
                () = registration.ended.cancelled() => {}
                () = self.follow_recalls(&registration) => {}
                () = sender.run() => self.locks.lose(registration.holder.id()),
            }
            self.state.lock().end_registration();
            on_end();
            self.progress.notify_waiters();
        }
    }

    async fn follow_recalls(&self, registration: &Registration) {
        loop {
            let recalled = registration.recalled_directories().await;
            let state = &mut *self.state.lock();
            for directory in recalled {
                let above = state
                    .tree
                    .roots
                    .get(&directory)
                    .into_iter()
                    .flat_map(|root| &root.above);
                state.recalled.extend(above.copied().chain([directory]));
                state.give_back(directory);
            }
            self.work.notify_one();
        }
    }
}

impl State {
    fn wants_delegation(&mut self, now: Instant) -> bool {
        if !self.may_delegate(now) {
            self.wanted = None;
        }
        self.wanted.is_some()
    }

    /// Records that the holder has ended, and its delegations with it.
    fn end_registration(&mut self) {
        self.lose_queue("the masters have evicted this mount");
        self.tree.roots.clear();
        self.tree.forget_all();
        self.in_use.clear();
        self.returning.clear();
        (self.registration, self.numbers, self.is_sending) = (None, 0..0, false);
    }

    /// Ends all queueing because the queue waits for space. Returns the inodes that the queue changes, and the directories whose
    /// entries it changes.
    fn stall(&mut self) -> (Vec<Ino>, Vec<Ino>) {
        self.give_back_all();
        self.tree.stall(self.queue.pending());
        let updated: HashSet<_> = self.queue.updated().collect();
        let is_changed = |ino: &Ino| updated.contains(ino) || !self.tree.directories.contains_key(ino);
        self.queue.pending().partition(is_changed)
    }

    /// Gives up the queued changes, if there are any.
    pub(super) fn lose_queue(&mut self, why: &str) {
        let lost = self.queue.discard();
        if lost.is_empty() {
            return;
        }
        self.has_failed = true;
        tracing::error!(
            changes = lost.len(),
            why,
            "lost queued changes; every call now fails until the directory is unmounted and mounted again"
        );
        let mut paths: Vec<_> = lost.iter().map(|item| &item.path).collect();
        paths.dedup();
        for path in paths.into_iter().take(LOGGED_MAX) {
            tracing::error!(path, "a change may have been lost");
        }
        self.returning.values_mut().for_each(|last| *last = 0);
        self.give_back_all();
    }
}

impl Sender<'_> {
    /// Returns when the holder has ended.
    async fn run(mut self) {
        let write_back = self.write_back;
        loop {
            let step = {
                let state = &mut *write_back.state.lock();
                let step = self.next_step(state, Instant::now());
                state.is_sending = !matches!(step, Step::Wait(_));
                step
            };
            let done = match step {
                Step::Store(batch, user) => self.store(&batch, user).await,
                Step::Return(directories) => self.give_back(directories).await,
                Step::Reserve => self.reserve().await,
                Step::Delegate(path) => self.delegate(path).await,
                Step::Wait(until) => {
                    tokio::select! {
                        () = write_back.work.notified() => continue,
                        () = sleep_until(until.into()) => continue,
                    }
                }
            };
            write_back.state.lock().is_sending = false;
            write_back.progress.notify_waiters();
            let done = match done {
                Err(error) if write_back.state.lock().lacks_space() => self.report_stall().await.and(Err(error)),
                done => done,
            };
            match done {
                Ok(()) => {}
                Err(error) if error.code() == ErrorCode::HolderEnded => return,
                Err(error) => {
                    tracing::warn!(%error, "a step of the write-back has failed; retrying");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn next_step(&self, state: &mut State, now: Instant) -> Step {
        debug_assert!(
            state.queue.is_empty() || !(state.has_failed || state.tree.roots.is_empty()),
            "changes are queued after a loss, or without a delegation"
        );
        debug_assert!(
            state.in_use.keys().all(|root| state.tree.roots.contains_key(root)),
            "a delegation is in use after its return"
        );
        if state.returning.is_empty() && !state.recalled.is_empty() {
            state.policy.bar(std::mem::take(&mut state.recalled), now);
            state.wanted = None;
        }
        let idle = state.in_use.iter().filter(|(_, used)| now >= **used + IDLE_MAX);
        for root in Vec::from_iter(idle.map(|(root, _)| *root)) {
            state.give_back(root);
        }
        let wanted = state
            .wants_delegation(now)
            .then(|| state.wanted.as_ref()?.last().copied())
            .flatten();
        // Delegations do not nest, so the narrower ones go first.
        let narrower = Vec::from_iter(wanted.into_iter().flat_map(|wanted| state.tree.roots_below(wanted)));
        if wanted.is_some_and(|wanted| state.in_use.contains_key(&wanted)) {
            state.wanted = None;
        } else {
            narrower.iter().for_each(|root| state.give_back(*root));
        }
        let is_tree_full = self.write_back.is_tree_full(state);
        if is_tree_full && state.queue.is_empty() {
            state.tree.forget_all();
        }

        let ready = state
            .returning
            .iter()
            .filter(|(_, last)| state.queue.has_stored(**last));
        let ready = Vec::from_iter(ready.map(|(root, _)| *root).take(HOLDER_DELEGATIONS_MAX));
        if !ready.is_empty() {
            ready.iter().for_each(|root| state.tree.remove_root(*root));
            return Step::Return(ready);
        }
        let needs_numbers = state.numbers.is_empty() && (state.wanted.is_some() || !state.in_use.is_empty());
        if needs_numbers && state.queue.is_empty() {
            return Step::Reserve;
        }
        if narrower.is_empty()
            && state.returning.is_empty()
            && let Some(path) = state
                .wanted
                .take()
                .filter(|_| state.in_use.len() < HOLDER_DELEGATIONS_MAX)
        {
            return Step::Delegate(path);
        }
        let due = state.queue.due();
        if due.is_some_and(|due| due <= now) {
            let (batch, user) = state.queue.batch(self.limit);
            return Step::Store(batch, user);
        }
        let ends = state.in_use.values().map(|used| *used + IDLE_MAX);
        Step::Wait(ends.chain(due).min().unwrap_or(now + 60 * IDLE_MAX))
    }

    async fn store(&mut self, batch: &[QueuedChange], user: Option<String>) -> Result<(), Error> {
        debug_assert!(!batch.is_empty(), "the oldest change fits no command");
        let storing = self.session.store(batch);
        let stored = match user {
            Some(user) => on_behalf_of(&user, storing).await,
            None => storing.await,
        };
        let state = &mut *self.write_back.state.lock();
        match &stored {
            Ok(()) => self.in_doubt = self.in_doubt.saturating_sub(batch.len()),
            Err(error) if error.is_outcome_unknown() => self.in_doubt = self.in_doubt.max(batch.len()),
            Err(_) => {}
        }
        let earlier_refusals = std::mem::take(&mut state.space_refusals);
        match stored {
            // The queue has been given up meanwhile.
            _ if state.has_failed => {}
            Ok(()) => {
                state.queue.pop(batch.len());
                self.write_back
                    .locks
                    .journal
                    .record(|| Record::Queued(!state.queue.is_empty()));
                (self.limit, self.refusals) = (self.limit.saturating_mul(2), 0);
            }
            Err(error) if error.code() == ErrorCode::NoSpace => {
                let has_changed = self.in_doubt == 0 && state.queue.advance_removals();
                // The changes before the first write may free space, and one write may fit where many do not.
                self.limit = state.queue.before_first_write().max(1);
                if !has_changed {
                    state.space_refusals = earlier_refusals + 1;
                    return Err(error);
                }
            }
            Err(error) if !is_refusal(&error) => return Err(error),
            Err(_) if batch.len() > 1 => self.limit = batch.len() / 2,
            Err(error) => {
                self.refusals += 1;
                if self.refusals < REFUSALS_MAX {
                    return Err(error);
                }
                state.lose_queue(&error.to_string());
            }
        }
        Ok(())
    }

    /// Lets other clients remove what the queue does not change, because that may be the only way to free space for it.
    async fn report_stall(&mut self) -> Result<(), Error> {
        if self.has_reported_stall {
            return Ok(());
        }
        let (inodes, directories) = self.write_back.state.lock().stall();
        if inodes.len() + directories.len() <= BACKLOG_INODES_MAX {
            (self.on_end)();
            self.session.stall(inodes, directories).await?;
            self.has_reported_stall = true;
        }
        Ok(())
    }

    async fn give_back(&mut self, directories: Vec<Ino>) -> Result<(), Error> {
        (self.on_end)();
        self.session.give_back(directories.clone()).await?;
        let returning = &mut self.write_back.state.lock().returning;
        returning.retain(|root, _| !directories.contains(root));
        Ok(())
    }

    async fn reserve(&mut self) -> Result<(), Error> {
        let reserved = self.session.reserve().await;
        let state = &mut *self.write_back.state.lock();
        debug_assert!(
            state.numbers.is_empty(),
            "the reservation has voided numbers that may be in use"
        );
        state.numbers = reserved.inspect_err(|_| state.wanted = None)?;
        Ok(())
    }

    async fn delegate(&mut self, path: Vec<Ino>) -> Result<(), Error> {
        let Some(&directory) = path.last() else { return Ok(()) };
        let answer = self.session.delegate(directory).await;
        let (state, now) = (&mut *self.write_back.state.lock(), Instant::now());
        match answer {
            // A recall may have overtaken the answer, and a direct change may have ended in doubt.
            Ok(_) if state.returning.contains_key(&directory) || !state.may_delegate(now) => {
                state.give_back(directory);
            }
            Ok((delegated, is_above_snapshots)) => {
                tracing::debug!(path = %delegated.path, "got a delegation");
                state.tree.add_root(directory, delegated, is_above_snapshots);
                self.has_reported_stall = false;
                state.in_use.insert(directory, now);
                // A quota may have changed before the grant.
                state.rooms.clear();
                state.granted = Some(now);
            }
            Err(error) if error.code() == ErrorCode::HolderEnded => return Err(error),
            Err(error) => {
                tracing::debug!(%error, "got no delegation");
                state.policy.bar(path, now);
                if !is_refusal(&error) {
                    state.give_back(directory);
                }
            }
        }
        Ok(())
    }
}

/// Returns whether the masters have refused a step for a reason that will not pass. An outage or a full disk never loses the queue.
fn is_refusal(error: &Error) -> bool {
    use ErrorCode as Code;
    matches!(
        error.code(),
        Code::NotFound
            | Code::Exists
            | Code::IsDirectory
            | Code::NotDirectory
            | Code::NotEmpty
            | Code::InvalidPath
            | Code::InvalidArgument
            | Code::LimitExceeded
            | Code::PreconditionFailed
            | Code::QuotaExceeded
            | Code::Conflict
            | Code::ReadOnly
            | Code::WrongRole
            | Code::WrongVersion
    )
}
