//! The handles and the users whose locks were lost.
//!
//! A lock often guards other files than its own, such as the journal of a database. So a user who has lost a lock can change
//! nothing until the handle that held it is released, and the changes that were admitted earlier are never sent.
//!
//! A program may unlock before the mount hears of the loss. When the holder ends, the changes that were admitted before each
//! user's last unlock are therefore barred too, if they have not been stored yet.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use super::table::Locker;

/// The users behind a change, at the moment when the change was admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Author {
    users: [u32; 2],
    /// The number of the last loss or unlock before that moment.
    after: u64,
}

impl Author {
    /// Returns the user who makes the change.
    pub(crate) fn user(self) -> u32 {
        self.users[0]
    }

    /// Adds this author to `authors`, which keeps only the earliest moment for the same users.
    pub(crate) fn join(self, authors: &mut Vec<Self>) {
        match authors.iter_mut().find(|author| author.users == self.users) {
            Some(author) => author.after = author.after.min(self.after),
            None => authors.push(self),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Counts the losses and the unlocks.
    count: u64,
    /// For each user, the number before which admitted changes are barred.
    barred: HashMap<u32, u64>,
    /// The number of each user's last unlock under the current holder.
    unlocked: HashMap<u32, u64>,
    handles: HashMap<u64, LostHandle>,
}

#[derive(Debug, Default)]
struct LostHandle {
    users: Vec<u32>,
    /// When one of its descriptors was last closed.
    closed: Option<Instant>,
}

impl Losses {
    /// Returns the handles that have lost a lock, with their users. A successor needs no more, because it inherits no changes.
    pub(super) fn park(&self) -> BTreeMap<u64, BTreeSet<u32>> {
        self.handles
            .iter()
            .map(|(handle, lost)| (*handle, lost.users.iter().copied().collect()))
            .collect()
    }

    pub(super) fn resume(lost: BTreeMap<u64, BTreeSet<u32>>) -> Self {
        let mut losses = Self::default();
        for (handle, users) in lost {
            losses.handles.entry(handle).or_default().users.extend(users);
        }
        losses
    }

    /// Records that `locker` is giving up a lock.
    pub(super) fn unlock(&mut self, locker: Locker) {
        self.count += 1;
        self.unlocked.extend(locker.users.map(|user| (user, self.count)));
    }

    /// Records that the holder has ended while `lockers` had locks.
    pub(super) fn end_holder(&mut self, lockers: impl Iterator<Item = Locker>) {
        for locker in lockers {
            self.unlock(locker);
            self.handles
                .entry(locker.handle)
                .or_default()
                .users
                .extend(locker.users);
        }
        self.barred.extend(self.unlocked.drain());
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

    /// Admits a change by `users`, unless one of them has handles that have lost a lock. The error then tells since when all of
    /// those have been closed, if they have.
    pub(super) fn admit(&self, users: [u32; 2]) -> Result<Author, Option<Instant>> {
        let own = self
            .handles
            .values()
            .filter(|lost| users.iter().any(|user| lost.users.contains(user)));
        let after = self.count;
        own.map(|lost| lost.closed)
            .min()
            .map_or(Ok(Author { users, after }), Err)
    }

    /// Returns a user of `author` who may have made the change under a lock that has been lost since.
    pub(super) fn barred(&self, author: &Author) -> Option<u32> {
        let is_barred = |user: &u32| self.barred.get(user).is_some_and(|number| *number > author.after);
        author.users.into_iter().find(is_barred)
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

    #[test]
    fn an_unlock_does_not_save_the_changes_that_were_made_under_a_lost_lock() {
        let mut losses = Losses::default();
        let [under_lock, bystander] = [7, 8].map(|user| losses.admit([user; 2]).unwrap());
        losses.unlock(locker(7));
        let afterwards = losses.admit([7; 2]).unwrap();
        assert_eq!(losses.barred(&under_lock), None);
        losses.end_holder(std::iter::empty());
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
        let earlier = losses.admit([0, 7]).unwrap();
        losses.end_holder([locker(7)].into_iter());
        assert_eq!(losses.barred(&earlier), Some(7));
        assert_eq!(
            [[0, 7], [7, 0], [0, 0]].map(|users| losses.admit(users).is_ok()),
            [false, false, true]
        );
    }
}
