//! The changes that are not stored yet, in the order in which they were made. They are numbered from 1.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use gabion_client::{Ino, Precondition, QueuedChange};
use gabion_protocol::limits::{MESSAGE_BYTES_MAX, MUTATIONS_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{Edit, EditAction};

use super::tree::removed_by;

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
    /// The inodes that it changes, including the directories that contain them.
    pub(super) touched: Vec<Ino>,
    /// The file whose last name it removes or replaces. `None` for a removal that keeps its place, because it is from before the
    /// stall or its file is still open.
    pub(super) unlinked: Option<Ino>,
    /// Its number, which is that of the oldest change if it has overtaken the queue.
    pub(super) number: u64,
}

impl Item {
    fn edit(&self) -> &Edit {
        &self.change.mutation.mutation.edit
    }

    /// Returns whether this change, which touches `file`, gives it a further name or removes one of its names.
    fn changes_links_of(&self, file: Ino) -> bool {
        let Edit { action, options, .. } = self.edit();
        matches!(action, EditAction::HardLink { .. }) || options.precondition == Some(Precondition::Inode(file))
    }

    fn bytes(&self) -> u64 {
        self.change.content.as_ref().map_or(0, |(bytes, _)| bytes.len() as u64)
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    /// The number of the last change.
    last: u64,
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
        self.last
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
        let edits = self.items.iter().map(Item::edit);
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

    /// Adds the change with the next number. Returns whether [`Self::due`] has moved.
    pub(super) fn push(&mut self, item: Item) -> bool {
        debug_assert_eq!(item.number, self.last + 1, "the changes are not numbered in order");
        self.bytes += item.bytes();
        self.last = item.number;
        self.pending.extend(item.touched.iter().map(|ino| (*ino, item.number)));
        self.items.push_back(item);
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
        debug_assert_eq!(self.bytes, self.items.iter().map(Item::bytes).sum::<u64>());
        let stored = self.items.front().map_or(self.last, |oldest| oldest.number - 1);
        debug_assert!(
            stored >= self.stored,
            "change {} was reported as stored, but is still queued",
            stored + 1
        );
        self.stored = stored;
        self.pending.retain(|_, number| *number > self.stored);
    }

    /// Returns the number of changes before the first one that needs space.
    pub(super) fn before_first_write(&self) -> usize {
        self.items
            .iter()
            .take_while(|item| item.change.content.is_none())
            .count()
    }

    /// Lets the removal of `file`, which was open until now, overtake the queue.
    pub(super) fn close_removed(&mut self, file: Ino) {
        if let Some(removal) = self
            .items
            .iter_mut()
            .rfind(|item| removed_by(item.edit()) == Some(file))
        {
            removal.change.mutation.mutation.edit.options.keep_open = false;
            removal.unlinked = Some(file);
        }
    }

    /// Moves the removals of files to the front, and drops the other changes of those files, for which there is no space. Returns
    /// whether there were any. The masters must have applied none of the queue.
    pub(super) fn advance_removals(&mut self) -> bool {
        let Some((queued, added_before)) = self.oldest().map(|oldest| (oldest.queued, oldest.added_before)) else {
            return false;
        };
        let (mut earlier, mut removals, mut has_changed) = (std::mem::take(&mut self.items), Vec::new(), false);
        while let Some(item) = earlier.pop_back() {
            let had_one_name = |file: &Ino| {
                !earlier
                    .iter()
                    .any(|other| other.touched.contains(file) && other.changes_links_of(*file))
            };
            let deleted = item.unlinked.filter(|_| removed_by(item.edit()).is_some());
            match deleted.filter(had_one_name) {
                Some(file) => {
                    removals.extend(overtake(&mut earlier, item, file));
                    has_changed = true;
                }
                None => self.items.push_front(item),
            }
        }
        for removal in removals {
            self.items.push_front(Item {
                queued,
                added_before,
                unlinked: None,
                number: self.stored + 1,
                ..removal
            });
        }
        self.bytes = self.items.iter().map(Item::bytes).sum();
        self.pop(0);
        has_changed
    }

    /// Removes all changes, which are lost, and returns them.
    pub(super) fn discard(&mut self) -> VecDeque<Item> {
        (self.bytes, self.pending, self.last) = (0, HashMap::new(), self.stored);
        std::mem::take(&mut self.items)
    }
}

/// Drops the `earlier` changes of `file`. Returns its `removal` from the place where the masters have it, unless they never got it.
fn overtake(earlier: &mut VecDeque<Item>, mut removal: Item, file: Ino) -> Option<Item> {
    let (mut stored_at, mut is_new) = (None, false);
    earlier.retain_mut(|item| {
        if !item.touched.contains(&file) {
            return true;
        }
        is_new |= item.change.mutation.new == Some(file);
        let edit = &mut item.change.mutation.mutation.edit;
        let EditAction::Rename { from_base, from, .. } = &edit.action else {
            return false;
        };
        stored_at.get_or_insert_with(|| (*from_base, from.clone()));
        // A file that the rename has replaced must still be removed.
        edit.action = removal.edit().action.clone();
        edit.options.attributes.changes.clear();
        edit.options.requirements.clear();
        matches!(edit.options.precondition, Some(Precondition::Inode(_)))
    });
    if let Some(place) = stored_at {
        let edit = &mut removal.change.mutation.mutation.edit;
        (edit.base, edit.path) = place;
    }
    (!is_new).then_some(removal)
}

#[cfg(test)]
mod tests {
    use gabion_client::{ChangeOptions, FsPath};
    use gabion_protocol::messages::master::{FileTime, MutationTimes};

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
            let mut item = item(&queue, edit, vec![Ino(ino), Ino(99)]);
            (item.user, item.queued) = (user.map(str::to_owned), now);
            queue.push(item);
        }
        queue
    }

    fn item(queue: &Queue, edit: Edit, touched: Vec<Ino>) -> Item {
        let times = MutationTimes {
            now: FileTime::from_ms(0),
            modified: None,
            accessed: None,
        };
        Item {
            change: plain(edit, times),
            user: None,
            path: String::new(),
            queued: Instant::now(),
            added_before: [0; 2],
            touched,
            unlinked: None,
            number: queue.last() + 1,
        }
    }

    /// A directory at the masters: the inode of each name, and how often each inode was updated.
    #[derive(Debug, Clone, Default, PartialEq)]
    struct Model(HashMap<FsPath, Ino>, HashMap<Ino, u32>);

    impl Model {
        /// Applies `change`, and panics if the masters would refuse it.
        fn apply(&mut self, change: &QueuedChange) {
            let (Self(names, updates), edit) = (self, &change.mutation.mutation.edit);
            let old = match &edit.action {
                EditAction::Update => {
                    *updates.get_mut(&edit.base).unwrap() += 1;
                    None
                }
                EditAction::Remove => names.remove(&edit.path),
                EditAction::HardLink { file } => {
                    assert!(updates.contains_key(file));
                    names.insert(edit.path.clone(), *file)
                }
                EditAction::Rename { from, .. } => {
                    let moved = names.remove(from).unwrap();
                    names.insert(edit.path.clone(), moved)
                }
                _ => names.insert(edit.path.clone(), change.mutation.new.unwrap()),
            };
            assert_eq!(old.map(Precondition::Inode), edit.options.precondition);
            updates.extend(change.mutation.new.map(|new| (new, 0)));
            updates.retain(|ino, _| names.values().any(|named| named == ino));
        }
    }

    proptest::proptest! {
        #[test]
        fn removals_that_overtake_the_queue_leave_the_same_files(
            steps in proptest::collection::vec((0u8..8, 0u8..3, 0u8..3), 0..60),
        ) {
            let (mut queue, mut shown, mut masters) = (Queue::default(), Model::default(), Model::default());
            let mut store = |queue: &mut Queue, limit| {
                queue.advance_removals();
                let (batch, _) = queue.batch(limit);
                batch.iter().for_each(|change| masters.apply(change));
                queue.pop(batch.len());
            };
            for ((kind, to, from), new) in steps.into_iter().zip((2..).map(Ino)) {
                let [path, from] = [to, from].map(|name| FsPath::parse(&format!("/{name}")).unwrap());
                let (old, source) = (shown.0.get(&path).copied(), shown.0.get(&from).copied());
                let (action, subject, old) = match (kind, old, source) {
                    (0, ..) => {
                        store(&mut queue, 2);
                        continue;
                    }
                    (1, None, Some(file)) => (EditAction::HardLink { file }, file, None),
                    (2 | 3, _, Some(file)) if old != source => {
                        (EditAction::Rename { from_base: Ino::ROOT, from, replace: true }, file, old)
                    }
                    (4 | 5, Some(file), _) => (EditAction::Update, file, None),
                    (_, Some(file), _) => (EditAction::Remove, file, old),
                    (_, None, _) => (EditAction::Symlink { target: String::new() }, new, None),
                };
                let options = ChangeOptions { precondition: old.map(Precondition::Inode), ..ChangeOptions::default() };
                let edit = Edit { base: subject, path, action, options };
                let mut item = item(&queue, edit, old.into_iter().chain([subject]).collect());
                item.change.mutation.new = (subject == new).then_some(new);
                shown.apply(&item.change);
                item.unlinked = old.filter(|old| !shown.1.contains_key(old));
                queue.push(item);
            }
            store(&mut queue, usize::MAX);
            assert!(queue.has_stored(queue.last()) && queue.pending().next().is_none());
            assert_eq!(masters, shown);
        }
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
