//! The handles and the users whose locks were lost.
//!
//! An exclusive lock often guards other files than its own, such as the journal of a database. So a user who has lost one can change
//! nothing until the handle that held it is released, and the changes that were admitted earlier are never sent. After the loss of a
//! shared lock, that applies only to the user's changes of the locked file.
//!
//! A program may unlock before the mount hears of the loss. When the holder ends, the changes that were admitted before each
//! user's last exclusive unlock are therefore barred too, if they have not been stored yet.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use gabion_client::Ino;

use super::table::Locker;
use crate::lifecycle::journal::format::ONLY_SHARED;

/// A user's changes to one file, or else all of that user's changes.
type Scope = (u32, Option<Ino>);

/// The locks that one locker had on a file when the holder ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct LostLock {
    pub(super) file: Ino,
    pub(super) locker: Locker,
    pub(super) is_exclusive: bool,
}

/// The users behind a change, at the moment when the change was admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Author {
    users: [u32; 2],
    /// The file whose content or attributes change. There is none for a change of names.
    file: Option<Ino>,
    /// The number of the last loss or unlock before that moment.
    after: u64,
}

impl Author {
    fn scopes(self) -> impl Iterator<Item = Scope> {
        self.users
            .into_iter()
            .flat_map(move |user| [(user, None), (user, self.file)])
    }

    /// Adds this author to `authors`, which keeps only the earliest moment for the same users.
    pub(crate) fn join(self, authors: &mut Vec<Self>) {
        match authors
            .iter_mut()
            .find(|author| (author.users, author.file) == (self.users, self.file))
        {
            Some(author) => author.after = author.after.min(self.after),
            None => authors.push(self),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Counts the losses and the unlocks.
    count: u64,
    /// For each scope, the number before which admitted changes are barred.
    barred: HashMap<Scope, u64>,
    /// The number of each user's last exclusive unlock under the current holder.
    unlocked: HashMap<u32, u64>,
    handles: HashMap<u64, LostHandle>,
}

#[derive(Debug, Default)]
struct LostHandle {
    scopes: Vec<Scope>,
    /// When one of its descriptors was last closed.
    closed: Option<Instant>,
}

impl Losses {
    /// Returns the handles that have lost a lock, with the users who can change nothing. A successor needs no more, because it inherits
    /// no changes.
    pub(super) fn park(&self) -> BTreeMap<u64, BTreeSet<u32>> {
        let handles = self.handles.iter().map(|(handle, lost)| {
            let whole = lost.scopes.iter().filter(|(_, file)| file.is_none());
            (*handle, whole.map(|(user, _)| *user).collect())
        });
        handles.collect()
    }

    /// `opener` returns the user who has opened a handle, and its file.
    pub(super) fn resume(lost: BTreeMap<u64, BTreeSet<u32>>, opener: impl Fn(u64) -> Option<(u32, Ino)>) -> Self {
        let mut losses = Self::default();
        for (handle, mut users) in lost {
            users.remove(&ONLY_SHARED);
            let scopes = &mut losses.handles.entry(handle).or_default().scopes;
            scopes.extend(users.into_iter().map(|user| (user, None)));
            scopes.extend(opener(handle).map(|(user, file)| (user, Some(file))));
        }
        losses
    }

    /// Records that `locker` is giving up an exclusive lock. A shared one needs no record, because unlocking stores its file.
    pub(super) fn unlock(&mut self, locker: Locker) {
        self.count += 1;
        self.unlocked.extend(locker.users.map(|user| (user, self.count)));
    }

    /// Records that the holder has ended while `locks` were in use.
    pub(super) fn end_holder(&mut self, locks: &[LostLock]) {
        self.barred
            .extend(self.unlocked.drain().map(|(user, number)| ((user, None), number)));
        self.count += 1;
        for lock in locks {
            let scopes = lock
                .locker
                .users
                .map(|user| (user, (!lock.is_exclusive).then_some(lock.file)));
            self.barred.extend(scopes.map(|scope| (scope, self.count)));
            self.handles
                .entry(lock.locker.handle)
                .or_default()
                .scopes
                .extend(scopes);
        }
    }

    pub(super) fn has_handle(&self, handle: u64) -> bool {
        self.handles.contains_key(&handle)
    }

    pub(super) fn close(&mut self, handle: u64, now: Instant) {
        if let Some(lost) = self.handles.get_mut(&handle) {
            lost.closed = Some(now);
        }
    }

    /// Forgets `handle`. Returns whether it had lost a lock.
    pub(super) fn release(&mut self, handle: u64) -> bool {
        self.handles.remove(&handle).is_some()
    }

    /// Admits a change by `users`, unless handles that have lost a lock forbid it. The error then tells since when all of those have
    /// been closed, if they have.
    pub(super) fn admit(&self, users: [u32; 2], file: Option<Ino>) -> Result<Author, Option<Instant>> {
        let after = self.count;
        let author = Author { users, file, after };
        let forbids = |lost: &&LostHandle| author.scopes().any(|scope| lost.scopes.contains(&scope));
        let closed = self.handles.values().filter(forbids).map(|lost| lost.closed);
        closed.min().map_or(Ok(author), Err)
    }

    /// Returns a user of `author` who may have made the change under a lock that has been lost since.
    pub(super) fn barred(&self, author: &Author) -> Option<u32> {
        let is_barred = |scope: &Scope| self.barred.get(scope).is_some_and(|number| *number > author.after);
        author.scopes().find(is_barred).map(|(user, _)| user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locker(user: u32) -> Locker {
        Locker {
            owner: 1,
            handle: user.into(),
            pid: 1,
            users: [user; 2],
        }
    }

    fn lost(user: u32, is_exclusive: bool) -> LostLock {
        LostLock {
            file: Ino(2),
            locker: locker(user),
            is_exclusive,
        }
    }

    #[test]
    fn a_lost_shared_lock_fences_only_its_file_and_its_user() {
        let changes = [(7, Some(Ino(2))), (7, Some(Ino(3))), (7, None), (8, Some(Ino(2)))];
        let admit = |losses: &Losses| changes.map(|(user, file)| losses.admit([user; 2], file));
        let mut losses = Losses::default();
        let earlier = admit(&losses);
        losses.end_holder(&[lost(7, false)]);
        assert_eq!(
            earlier.map(|author| losses.barred(&author.unwrap())),
            [Some(7), None, None, None]
        );
        for losses in [Losses::resume(losses.park(), |_| Some((7, Ino(2)))), losses] {
            assert_eq!(admit(&losses).map(|author| author.is_ok()), [false, true, true, true]);
        }
    }

    #[test]
    fn an_unlock_does_not_save_the_changes_that_were_made_under_a_lost_lock() {
        let mut losses = Losses::default();
        let [under_lock, bystander] = [7, 8].map(|user| losses.admit([user; 2], None).unwrap());
        losses.unlock(locker(7));
        let afterwards = losses.admit([7; 2], None).unwrap();
        assert_eq!(losses.barred(&under_lock), None);
        losses.end_holder(&[]);
        assert_eq!(
            [under_lock, bystander, afterwards].map(|author| losses.barred(&author)),
            [Some(7), None, None]
        );
        let mut batch = vec![afterwards];
        under_lock.join(&mut batch);
        assert_eq!(batch, [under_lock]);
    }

    #[test]
    fn both_the_opener_and_the_writer_of_a_file_are_fenced() {
        let mut losses = Losses::default();
        let earlier = losses.admit([0, 7], None).unwrap();
        losses.end_holder(&[lost(7, true)]);
        assert_eq!(losses.barred(&earlier), Some(7));
        assert_eq!(
            [[0, 7], [7, 0], [0, 0]].map(|users| losses.admit(users, None).is_ok()),
            [false, false, true]
        );
    }
}
