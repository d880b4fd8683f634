//! The handles and the users whose locks were lost.
//!
//! A lock often guards other files than its own, such as the journal of a database. So a user who has lost a lock can change
//! nothing until the handle that held it is released, and the changes that were admitted earlier are never sent.

use std::collections::HashMap;
use std::time::Instant;

use super::table::Locker;

/// The user behind a change, at the moment when the change was admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Author {
    pub(super) user: u32,
    /// The number of the last loss before that moment.
    after_loss: u64,
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    count: u64,
    /// The number of each user's last loss.
    users: HashMap<u32, u64>,
    handles: HashMap<u64, LostHandle>,
}

#[derive(Debug, Default)]
struct LostHandle {
    users: Vec<u32>,
    /// When one of its descriptors was last closed.
    closed: Option<Instant>,
}

impl Losses {
    /// Records that `locker` has lost its locks.
    pub(super) fn add(&mut self, locker: Locker) {
        self.count += 1;
        self.users.extend(locker.users.map(|user| (user, self.count)));
        self.handles
            .entry(locker.handle)
            .or_default()
            .users
            .extend(locker.users);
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

    /// Admits a change by `user`, unless the user has handles that have lost a lock. The error then tells since when all of
    /// those have been closed, if they have.
    pub(super) fn admit(&self, user: u32) -> Result<Author, Option<Instant>> {
        let own = self.handles.values().filter(|lost| lost.users.contains(&user));
        match own.map(|lost| lost.closed).min() {
            Some(closed) => Err(closed),
            None => Ok(Author {
                user,
                after_loss: self.count,
            }),
        }
    }

    /// Returns whether `author` has lost a lock since the change was admitted.
    pub(super) fn bars(&self, author: &Author) -> bool {
        self.users
            .get(&author.user)
            .is_some_and(|loss| *loss > author.after_loss)
    }
}
