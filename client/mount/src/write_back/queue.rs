//! The changes that are not stored yet, in the order in which they were made. They are numbered from 1.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use gabion_client::{Ino, QueuedChange};
use gabion_protocol::limits::{MESSAGE_BYTES_MAX, MUTATIONS_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::EditAction;

/// How long a change waits for others to share its log entry.
const DELAY: Duration = Duration::from_millis(20);
/// Programs wait while the queue has this many changes or bytes, or a change of this age. That limits what a crash loses.
pub(super) const CHANGES_MAX: usize = 4096;
pub(super) const BYTES_MAX: u64 = 32 << 20;
const AGE_MAX: Duration = Duration::from_secs(1);
/// The bytes that the seal of a chunk adds to a message, at most.
const SEAL_BYTES: usize = 256;

#[derive(Debug)]
pub(super) struct Item {
    pub(super) change: QueuedChange,
    /// The user that the audit trail names, if the change is audited.
    pub(super) user: Option<String>,
    /// The path that the change concerns, for the log.
    pub(super) path: String,
    pub(super) queued: Instant,
    /// The bytes and the entries that the queued changes before it have added.
    pub(super) added_before: [u64; 2],
}

impl Item {
    fn bytes(&self) -> u64 {
        self.change.content.as_ref().map_or(0, |(bytes, _)| bytes.len() as u64)
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    /// The number of the last change that is stored.
    stored: u64,
    /// The number of the last change that somebody waits for.
    awaited: u64,
    bytes: u64,
    /// The number of the last change that has touched each inode, unless that is stored.
    pending: HashMap<Ino, u64>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the number of the last change.
    pub(super) fn last(&self) -> u64 {
        self.stored + self.items.len() as u64
    }

    /// Returns the number of the last change that has touched `ino`, or 0 if that is stored.
    pub(super) fn last_of(&self, ino: Ino) -> u64 {
        self.pending.get(&ino).copied().unwrap_or(0)
    }

    /// Returns the inodes that the queued changes have touched.
    pub(super) fn pending(&self) -> impl Iterator<Item = Ino> + '_ {
        self.pending.keys().copied()
    }

    /// Returns the inodes whose attributes the queued changes set.
    pub(super) fn updated(&self) -> impl Iterator<Item = Ino> + '_ {
        let edits = self.items.iter().map(|item| &item.change.mutation.mutation.edit);
        edits
            .filter(|edit| edit.action == EditAction::Update)
            .map(|edit| edit.base)
    }

    pub(super) fn has_stored(&self, number: u64) -> bool {
        self.stored >= number
    }

    pub(super) fn oldest(&self) -> Option<&Item> {
        self.items.front()
    }

    /// Returns the bytes of content in the queue.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether further changes must wait. The content may take at most `bytes_max`.
    pub(super) fn is_full(&self, bytes_max: u64, now: Instant) -> bool {
        let is_old = self.items.front().is_some_and(|oldest| now > oldest.queued + AGE_MAX);
        is_old || self.items.len() >= CHANGES_MAX || self.bytes >= bytes_max
    }

    /// Adds a change that has `touched` these inodes. Returns whether [`Self::due`] has moved.
    pub(super) fn push(&mut self, item: Item, touched: Vec<Ino>) -> bool {
        self.bytes += item.bytes();
        self.items.push_back(item);
        let number = self.last();
        self.pending.extend(touched.into_iter().map(|ino| (ino, number)));
        [1, MUTATIONS_MAX].contains(&self.items.len())
    }

    /// Makes the changes up to `number` due at once.
    pub(super) fn hurry(&mut self, number: u64) {
        self.awaited = self.awaited.max(number);
    }

    /// Returns when the next batch is to be sent.
    pub(super) fn due(&self) -> Option<Instant> {
        let is_urgent = self.awaited > self.stored || self.items.len() >= MUTATIONS_MAX;
        Some(self.items.front()?.queued + if is_urgent { Duration::ZERO } else { DELAY })
    }

    /// Returns at most `limit` of the oldest changes, as many as one command can carry, and the user whom it names.
    pub(super) fn batch(&self, limit: usize) -> (Vec<QueuedChange>, Option<String>) {
        let (mut batch, mut user, mut bytes) = (Vec::new(), None, 0);
        for item in self.items.iter().take(limit.min(MUTATIONS_MAX)) {
            bytes += encode(&item.change.mutation).len() + SEAL_BYTES;
            if bytes > MESSAGE_BYTES_MAX / 2 || user.zip(item.user.as_ref()).is_some_and(|(one, other)| one != other) {
                break;
            }
            user = user.or(item.user.as_ref());
            batch.push(item.change.clone());
        }
        (batch, user.cloned())
    }

    /// Removes the `count` oldest changes, which are stored.
    pub(super) fn pop(&mut self, count: usize) {
        self.bytes -= self.items.drain(..count).map(|item| item.bytes()).sum::<u64>();
        self.stored += count as u64;
        self.pending.retain(|_, number| *number > self.stored);
    }

    /// Removes all changes, which are lost, and returns them.
    pub(super) fn discard(&mut self) -> VecDeque<Item> {
        (self.bytes, self.pending) = (0, HashMap::new());
        std::mem::take(&mut self.items)
    }
}

#[cfg(test)]
mod tests {
    use gabion_client::{ChangeOptions, FsPath};
    use gabion_protocol::messages::master::{Edit, FileTime, MutationTimes};

    use super::*;
    use crate::write_back::prediction::plain;

    fn queue(now: Instant, action: &EditAction, users: &[Option<&str>]) -> Queue {
        let mut queue = Queue::default();
        for (user, ino) in users.iter().zip(1..) {
            let edit = Edit {
                base: Ino(ino),
                path: FsPath::root(),
                action: action.clone(),
                options: ChangeOptions::default(),
            };
            let times = MutationTimes {
                now: FileTime::from_ms(0),
                modified: None,
                accessed: None,
            };
            let item = Item {
                change: plain(edit, times),
                user: user.map(str::to_owned),
                path: String::new(),
                queued: now,
                added_before: [0; 2],
            };
            queue.push(item, vec![Ino(ino), Ino(99)]);
        }
        queue
    }

    #[test]
    fn a_batch_names_one_user_and_fits_a_message() {
        let now = Instant::now();
        let (batch, user) = queue(now, &EditAction::Remove, &[None, Some("ann"), None, Some("bob")]).batch(9);
        assert_eq!((batch.len(), user.as_deref()), (3, Some("ann")));
        let target = "x".repeat(4096);
        let (batch, _) = queue(now, &EditAction::Symlink { target }, &[None; 300]).batch(usize::MAX);
        assert!((1..MESSAGE_BYTES_MAX / 4096).contains(&batch.len()));
    }

    #[test]
    fn changes_wait_for_others_unless_somebody_waits_for_them() {
        let now = Instant::now();
        let mut queue = queue(now, &EditAction::Remove, &[None; 3]);
        assert_eq!(queue.due(), Some(now + DELAY));
        queue.hurry(queue.last_of(Ino(2)));
        assert_eq!(queue.due(), Some(now));
        queue.pop(2);
        assert_eq!(queue.due(), Some(now + DELAY));
        assert_eq!([2, 3, 99].map(|ino| queue.last_of(Ino(ino))), [0, 3, 3]);
        assert!(!queue.is_full(BYTES_MAX, now) && queue.is_full(BYTES_MAX, now + 2 * AGE_MAX));
    }
}
