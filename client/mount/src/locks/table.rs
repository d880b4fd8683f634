//! The locks that the processes of this machine hold on one file, with the rules of Linux.

use std::time::Instant;

use gabion_protocol::locks::{LOCK_END, LockRange, LockRanges};

use crate::lifecycle::journal::format::ParkedLock;

/// Who takes a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Locker {
    /// Stands for a process or for an open file description. An owner never conflicts with itself.
    pub(crate) owner: u64,
    /// The number of the handle through which the lock is taken.
    pub(crate) handle: u64,
    pub(crate) pid: u32,
    /// The user who takes the lock, and the user who opened the handle.
    pub(crate) users: [u32; 2],
}

/// The locks that one owner has taken through one handle.
///
/// FUSE does not say whether an `fcntl` lock belongs to a process or to an open file description, so each lock ends with
/// whichever comes first: a `close` by its owner, or the release of its handle. Handles are kept apart because the kernel may
/// reuse the number of an owner before the release has arrived.
#[derive(Debug)]
struct Held {
    locker: Locker,
    ranges: LockRanges,
    /// When a descriptor of the handle was last closed. If it was the only one, the release is about to arrive.
    closed: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Table(Vec<Held>);

impl Table {
    pub(super) fn park(&self) -> Vec<ParkedLock> {
        let parked = self.0.iter().map(|held| ParkedLock {
            owner: held.locker.owner,
            handle: held.locker.handle,
            pid: held.locker.pid,
            users: held.locker.users,
            ranges: held.ranges.clone(),
            is_closed: held.closed.is_some(),
        });
        parked.collect()
    }

    pub(super) fn resume(parked: Vec<ParkedLock>, now: Instant) -> Self {
        let held = parked.into_iter().map(|lock| Held {
            locker: Locker {
                owner: lock.owner,
                handle: lock.handle,
                pid: lock.pid,
                users: lock.users,
            },
            ranges: lock.ranges,
            closed: lock.is_closed.then_some(now),
        });
        Self(held.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each locker, and whether it has an exclusive lock.
    pub(super) fn lockers(&self) -> impl Iterator<Item = (Locker, bool)> {
        let is_exclusive = |held: &Held| held.ranges.as_slice().iter().any(|range| range.is_exclusive);
        self.0.iter().map(move |held| (held.locker, is_exclusive(held)))
    }

    /// Returns all locked ranges.
    pub(super) fn in_use(&self) -> LockRanges {
        let all = self.0.iter().flat_map(|held| held.ranges.as_slice());
        all.copied().collect()
    }

    /// Returns the locks of `owner`.
    pub(super) fn of(&self, owner: u64) -> LockRanges {
        let own = self.0.iter().filter(|held| held.locker.owner == owner);
        own.flat_map(|held| held.ranges.as_slice()).copied().collect()
    }

    /// Returns whether `owner` has an exclusive lock within `range`, or `None` if it has no lock there at all.
    pub(super) fn strongest(&self, owner: u64, range: LockRange) -> Option<bool> {
        let own = self.0.iter().filter(|held| held.locker.owner == owner);
        let within = own.flat_map(|held| held.ranges.overlapping(range.start, range.end));
        within.map(|held| held.is_exclusive).max()
    }

    fn conflicting(&self, owner: Option<u64>, range: LockRange) -> impl Iterator<Item = &Held> {
        let others = self.0.iter().filter(move |held| Some(held.locker.owner) != owner);
        others.filter(move |held| held.ranges.conflict(&range).is_some())
    }

    /// Returns those who keep `owner` from locking `range`.
    pub(super) fn blockers(&self, owner: u64, range: LockRange) -> impl Iterator<Item = Locker> {
        self.conflicting(Some(owner), range).map(|held| held.locker)
    }

    /// Returns a lock that keeps `owner` from locking `range`, and the process that has taken it.
    pub(super) fn conflict(&self, owner: u64, range: LockRange) -> Option<(LockRange, u32)> {
        let blocker = self.blockers(owner, range).next()?;
        Some((self.of(blocker.owner).conflict(&range)?, blocker.pid))
    }

    /// Returns when a descriptor was last closed whose handle keeps `owner` from locking `range`.
    pub(super) fn last_close(&self, owner: Option<u64>, range: LockRange) -> Option<Instant> {
        self.conflicting(owner, range).filter_map(|held| held.closed).max()
    }

    /// Locks `range`, in place of what the owner had there. The caller has checked that nothing blocks it.
    pub(super) fn lock(&mut self, locker: Locker, range: LockRange) {
        debug_assert_eq!(self.blockers(locker.owner, range).next(), None, "{range:?} is locked");
        self.unlock(locker.owner, range.start, range.end);
        let is_same = |held: &Held| (held.locker.owner, held.locker.handle) == (locker.owner, locker.handle);
        let earlier = self.0.iter().position(is_same).map(|position| self.0.remove(position));
        let mut ranges = earlier.map(|held| held.ranges).unwrap_or_default();
        ranges.set(range);
        self.0.push(Held {
            locker,
            ranges,
            closed: None,
        });
    }

    /// Unlocks the bytes from `start` to `end` for `owner`. Returns whether any of them was locked.
    pub(super) fn unlock(&mut self, owner: u64, start: u64, end: u64) -> bool {
        let mut was_locked = false;
        for held in self.0.iter_mut().filter(|held| held.locker.owner == owner) {
            was_locked |= !held.ranges.overlapping(start, end).is_empty();
            held.ranges.clear(start, end);
        }
        self.0.retain(|held| !held.ranges.is_empty());
        was_locked
    }

    /// Records that a descriptor of `handle` was closed at `now`, which ends all locks of `owner`. Returns whether it had any.
    pub(super) fn close(&mut self, handle: u64, owner: Option<u64>, now: Instant) -> bool {
        for held in self.0.iter_mut().filter(|held| held.locker.handle == handle) {
            held.closed = Some(now);
        }
        owner.is_some_and(|owner| self.unlock(owner, 0, LOCK_END))
    }

    /// Ends the locks that were taken through `handle`. Returns whether there were any.
    pub(super) fn release(&mut self, handle: u64) -> bool {
        let before = self.0.len();
        self.0.retain(|held| held.locker.handle != handle);
        self.0.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_release_spares_the_locks_of_a_new_owner_with_the_same_number() {
        let through = |handle| Locker {
            owner: 7,
            handle,
            pid: 1,
            users: [0; 2],
        };
        let (mut table, whole) = (Table::default(), LockRange::whole(true));
        table.lock(through(1), whole);
        let part = LockRange { end: 9, ..whole };
        table.lock(through(2), part);
        assert_eq!(table.conflict(8, whole), Some((whole, 1)));
        assert!(table.release(1));
        assert_eq!(table.in_use().as_slice(), [part]);
    }
}
