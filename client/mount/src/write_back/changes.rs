//! Queues a change, or keeps the tree right while the change goes to the masters directly.

use std::time::{Duration, Instant};

use gabion_client::{AttributeFilter, Error, ErrorCode, FsPath, Ino, Metadata, Precondition, QueuedChange};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{Actor, Edit, EditAction, FileTime, Mutated, MutationTimes};
use gabion_protocol::process::wall_ms;

use super::prediction::{Demand, Obstacle, SmallWrite, plain};
use super::queue::{CHANGES_MAX, Item};
use super::state::{Room, State, WriteBack};
use super::tree::{Concerned, Tree, entries_of, removed_by};
use crate::lifecycle::journal::format::Record;
use crate::locks::Author;

/// The most questions that one change asks in order to be queued.
const QUESTIONS_MAX: usize = 8;
/// How long the room under a quota counts.
const ROOM_LIFETIME: Duration = Duration::from_secs(1);
/// The bytes and the entries that must remain under every quota, because other clients may use that room at the same time.
const ROOM_LEFT_MIN: [u64; 2] = [WriteBack::BYTES_LEFT_MIN, 4 * CHANGES_MAX as u64];
/// How long no directory is asked for after a direct change with an unknown outcome. The masters may apply it for some time yet.
const DOUBT: Duration = Duration::from_secs(60);

/// A change that goes to the masters directly. If this is dropped before its end, the change counts as having an unknown outcome.
#[derive(Debug)]
pub(crate) struct DirectChange<'a> {
    write_back: &'a WriteBack,
    concerned: Concerned,
    is_in_doubt: bool,
}

impl WriteBack {
    /// Queues `edit` and returns the masters' future answer, or returns `None` if it must be sent directly. `by` is for the audit
    /// trail and the trash. `path_of` returns the directories that probably lead to a directory, from the top down.
    pub(crate) async fn queue_edit(
        &self,
        author: Author,
        (edit, times): (&Edit, MutationTimes),
        by: Option<(&str, Actor)>,
        path_of: &(dyn Fn(Ino) -> Option<Vec<Ino>> + Sync),
    ) -> Result<Option<Mutated>, Error> {
        let change = |_: &Tree| Ok(plain(edit.clone(), times));
        let queued = self.queue(&[author], &change, by, path_of).await?;
        let (None, Some(removed)) = (&queued, removed_by(edit)) else {
            return Ok(queued);
        };
        // A direct removal must follow the queued changes of its file. If those stall, it has to join them.
        match self.sync(Some(removed)).await {
            Err(error) if error.code() == ErrorCode::NoSpace => self.queue(&[author], &change, by, path_of).await,
            stored => stored.map(|()| None),
        }
    }

    /// Records that `file` has been closed, whose removal was queued while it was open.
    pub(crate) fn close_removed(&self, file: Ino) {
        let state = &mut *self.state.lock();
        state.tree.inodes.remove(&file);
        state.queue.close_removed(file);
    }

    /// Returns whether `write` replaces or cuts off bytes that are stored or queued.
    pub(crate) fn overwrites(&self, write: &SmallWrite<'_>) -> bool {
        write.overwrites(&self.state.lock().tree)
    }

    /// Queues a write and returns the file as it will be, or returns `None` if the write must be sent directly.
    pub(crate) async fn queue_write(
        &self,
        authors: &[Author],
        write: &SmallWrite<'_>,
        by: Option<(&str, Actor)>,
    ) -> Result<Option<Metadata>, Error> {
        let change = |tree: &Tree| write.to_change(tree, self.client.write_time_us());
        let queued = self.queue(authors, &change, by, &|_| None).await?;
        Ok(queued.and_then(|answer| answer.entry))
    }

    async fn queue(
        &self,
        authors: &[Author],
        change: &(dyn Fn(&Tree) -> Result<QueuedChange, Obstacle> + Sync),
        by: Option<(&str, Actor)>,
        path_of: &(dyn Fn(Ino) -> Option<Vec<Ino>> + Sync),
    ) -> Result<Option<Mutated>, Error> {
        let mut asked = Vec::new();
        loop {
            self.locks.check_authors(authors)?;
            let obstacle = {
                let state = &mut *self.state.lock();
                state.check()?;
                match self.attempt(state, change, by) {
                    Ok(answer) => return Ok(Some(answer)),
                    Err(obstacle) => obstacle,
                }
            };
            // The answer to a question has not helped if it comes up again.
            if asked.contains(&obstacle) || asked.len() == QUESTIONS_MAX {
                return Ok(None);
            }
            // A question that fails leaves it to the masters to say why.
            match &obstacle {
                Obstacle::QueueFull { is_removal } => {
                    self.until(|state| !self.is_queue_full(state) || (*is_removal && state.lacks_space()))
                        .await?;
                    continue;
                }
                Obstacle::Room(anchor) => Box::pin(self.learn_room(*anchor)).await,
                Obstacle::Outside(directory) => Box::pin(self.reach(path_of(*directory))).await,
                Obstacle::Unknown(base, path) => {
                    drop(Box::pin(self.stat(*base, path, AttributeFilter::for_stat())).await);
                }
                Obstacle::Unlisted(directory) => {
                    drop(Box::pin(self.list(*directory, &FsPath::root(), None, LIST_PAGE_MAX as u32)).await);
                }
                Obstacle::NotEmpty => {
                    return Err(Error::new(ErrorCode::NotEmpty, "the directory is not empty"));
                }
                Obstacle::Direct => return Ok(None),
            }
            asked.push(obstacle);
        }
    }

    fn attempt(
        &self,
        state: &mut State,
        change: &dyn Fn(&Tree) -> Result<QueuedChange, Obstacle>,
        by: Option<(&str, Actor)>,
    ) -> Result<Mutated, Obstacle> {
        let is_stalled = state.lacks_space() || state.tree.is_stalled();
        // A full tree is emptied only after the queue, and removals must not wait for a stalled one.
        if !state.tree.roots.is_empty() && (!state.is_trusted() || (self.is_tree_full(state) && !is_stalled)) {
            self.work.notify_one();
            return Err(Obstacle::Direct);
        }
        let (mut change, now) = (change(&state.tree)?, Instant::now());
        let Demand {
            root,
            growth,
            needs_number,
        } = state.tree.check(&change.mutation.mutation.edit)?;
        let removed = removed_by(&change.mutation.mutation.edit);
        match removed.filter(|_| is_stalled) {
            // It frees space only if it overtakes the queue.
            Some(removed) if state.queue.last_of(removed) == 0 => return Err(Obstacle::Direct),
            // The sender decides what becomes of the queued changes of its file. There are only so many such files, so the queue stays bounded.
            Some(_) => {}
            // The file's later changes would have to wait for the queue anyway.
            None if state.tree.kept_open_by(&change.mutation.mutation.edit).is_some() => return Err(Obstacle::Direct),
            None if !state.in_use.contains_key(&root) || (needs_number && state.numbers.is_empty()) => {
                self.work.notify_one();
                return Err(Obstacle::Direct);
            }
            None if self.is_queue_full(state) => {
                let is_removal = removed.is_some();
                return Err(Obstacle::QueueFull { is_removal });
            }
            None => {}
        }
        let added_before = state.added;
        if let Some((anchor, bytes)) = growth {
            let room = state.rooms.get(&anchor).filter(|room| now < room.until);
            let room = room.ok_or(Obstacle::Room(anchor))?;
            let added = [state.added[0].saturating_add(bytes), state.added[1] + 1];
            let is_uncertain = room.is_limited() && state.tree.has_direct_changes();
            if is_uncertain || added[0] > room.limits[0] || added[1] > room.limits[1] {
                return Err(Obstacle::Direct);
            }
            state.added = added;
        }
        if needs_number {
            change.mutation.new = state.numbers.next().map(Ino);
        }
        debug_assert_eq!(needs_number, change.mutation.new.is_some());
        debug_assert!(
            state.in_use.contains_key(&root) != state.returning.contains_key(&root),
            "the delegation of {root:?} must be either in use or on its way back"
        );
        let path = state.tree.path_of(&change.mutation.mutation.edit);
        let replaced_file = match change.mutation.mutation.edit.options.precondition {
            // A program such as `gzip` relies on its output being stored before its input is removed.
            _ if removed.is_some() && !is_stalled => None,
            Some(Precondition::Inode(ino)) if !state.tree.directories.contains_key(&ino) => Some(ino),
            _ => None,
        };
        let (answer, touched) = state.tree.apply(&mut change.mutation, root);
        change.actor = by.map(|(_, actor)| actor);
        let item = Item {
            change,
            user: by.map(|(user, _)| user.to_owned()),
            path,
            queued: now,
            added_before,
            touched,
            unlinked: replaced_file.filter(|file| !state.tree.inodes.contains_key(file)),
            number: state.queue.last() + 1,
        };
        if state.queue.is_empty() {
            self.locks.journal.record(|| Record::Queued(true));
        }
        if state.queue.push(item) {
            self.work.notify_one();
        }
        if let Some(last) = state.returning.get_mut(&root) {
            *last = state.queue.last();
        } else {
            state.in_use.insert(root, now);
        }
        state.policy.queued(now);
        Ok(answer)
    }

    async fn learn_room(&self, anchor: Ino) {
        // The masters' answer counts at least the changes that are stored by now.
        let (added, moment) = {
            let state = self.state.lock();
            let stored = state.queue.oldest().map_or(state.added, |oldest| oldest.added_before);
            (stored, state.tree.now())
        };
        let asked = Instant::now();
        let Ok(report) = self.client.at(anchor).quota(&FsPath::root()).await else {
            return;
        };
        let mut limits = [u64::MAX; 2];
        for quota in report.above.iter().chain([&report.own]) {
            for (kind, left) in [quota.bytes_left(), quota.entries_left()].into_iter().enumerate() {
                let limit = left.map(|left| added[kind].saturating_add(left).saturating_sub(ROOM_LEFT_MIN[kind]));
                limits[kind] = limits[kind].min(limit.unwrap_or(u64::MAX));
            }
        }
        let (state, until) = (&mut *self.state.lock(), asked + ROOM_LIFETIME);
        state.rooms.retain(|_, room| room.until > asked);
        let room = Room { limits, until };
        if !room.is_limited() || state.tree.now() == moment {
            state.rooms.insert(anchor, room);
        }
    }

    /// Learns the directories on `path` if it leads through a delegated one. Otherwise the change counts towards a delegation.
    async fn reach(&self, path: Option<Vec<Ino>>) {
        let Some(path) = path else { return };
        let known = {
            let (state, now) = (&mut *self.state.lock(), Instant::now());
            let Some(known) = path
                .iter()
                .rposition(|directory| state.tree.directories.contains_key(directory))
            else {
                if let Some(wanted) = state.policy.direct(path, now) {
                    state.wanted = Some(wanted);
                    self.work.notify_one();
                }
                return;
            };
            known
        };
        for directory in &path[known + 1..] {
            let _ = self
                .stat(*directory, &FsPath::root(), AttributeFilter::for_stat())
                .await;
        }
    }

    /// Waits until `edit` may be sent directly.
    pub(crate) async fn begin_edit(&self, edit: &Edit) -> Result<DirectChange<'_>, Error> {
        // The masters would recall a delegation whose directory, or one above it, is changed, moved or removed.
        let in_the_way = {
            let state = &mut *self.state.lock();
            let entries = entries_of(edit).flat_map(|(directory, name)| state.tree.roots_through(directory, name));
            let mut roots: Vec<_> = entries.collect();
            if edit.action == EditAction::Update {
                roots.extend(state.tree.roots_below(edit.base));
            }
            roots.iter().for_each(|root| state.give_back(*root));
            roots
        };
        if !in_the_way.is_empty() {
            self.until(|state| in_the_way.iter().all(|root| !state.returning.contains_key(root)))
                .await?;
        }
        self.begin(|tree| tree.concerned_by(edit), removed_by(edit)).await
    }

    /// Waits until a write to `file` may be sent directly.
    pub(crate) async fn begin_write(&self, file: Ino) -> Result<DirectChange<'_>, Error> {
        self.begin(|_| Concerned::content_of(file), None).await
    }

    /// Waits for the queue. A change that only removes the inode `removed` does not wait for a queue that lacks space.
    async fn begin(
        &self,
        concerned: impl FnOnce(&Tree) -> Concerned,
        removed: Option<Ino>,
    ) -> Result<DirectChange<'_>, Error> {
        // A program that keeps retrying a write would otherwise keep its file busy, so that no removal of it could be queued.
        self.until(|state| removed.is_some() || !state.lacks_space()).await?;
        let mut direct = {
            let tree = &mut self.state.lock().tree;
            let concerned = concerned(tree);
            tree.begin_direct(&concerned);
            DirectChange {
                write_back: self,
                concerned,
                is_in_doubt: false,
            }
        };
        let last = self.state.lock().queue.last();
        self.state.lock().queue.hurry(last);
        let overtakes = |state: &State| state.lacks_space() && removed.is_some_and(|ino| state.queue.last_of(ino) == 0);
        self.until(|state| state.queue.has_stored(last) || overtakes(state))
            .await?;
        direct.is_in_doubt = true;
        Ok(direct)
    }
}

impl DirectChange<'_> {
    /// Records the `result` of `edit`.
    pub(crate) fn end_edit(mut self, edit: &Edit, result: &Result<Mutated, Error>) {
        let state = &mut *self.write_back.state.lock();
        let is_subdirectory = removed_by(edit).is_some_and(|removed| state.tree.directories.contains_key(&removed));
        // After a removal that has overtaken the queue, the masters still lack changes of the directory. So its inode is kept.
        let is_pending = removed_by(edit).is_some() && state.queue.last_of(edit.base) > 0;
        let directory = is_pending.then(|| state.tree.inodes.remove(&edit.base)).flatten();
        self.is_in_doubt = result.as_ref().is_err_and(Error::is_outcome_unknown);
        let succeeded = result.as_ref().ok().map(|answer| (edit, answer));
        state.tree.forget_direct(&self.concerned, succeeded);
        if let Some(directory) = directory {
            state.tree.inodes.insert(edit.base, directory);
            if result.is_ok() {
                let now = FileTime::from_ms(wall_ms());
                state.tree.entries_changed(edit.base, -i64::from(is_subdirectory), now);
            }
        }
    }

    /// Records that a write has ended, perhaps with an `error`.
    pub(crate) fn end_write(mut self, error: Option<&Error>) {
        self.is_in_doubt = error.is_some_and(Error::is_outcome_unknown);
        self.write_back.state.lock().tree.forget_direct(&self.concerned, None);
    }
}

impl Drop for DirectChange<'_> {
    fn drop(&mut self) {
        let state = &mut *self.write_back.state.lock();
        state.tree.end_direct(&self.concerned);
        state.rooms.retain(|_, room| !room.is_limited());
        if self.is_in_doubt {
            state.paused_until = state.paused_until.max(Some(Instant::now() + DOUBT));
            state.give_back_all();
            self.write_back.work.notify_one();
        }
    }
}
