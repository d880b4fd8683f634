//! The mount's cache of metadata: the last answer about each node, whether it is open or not. `docs/design/mount-cache.md` explains it.
//!
//! An answer is valid for the cache time after its question was sent, unless the mount hears of a change first.

mod answer;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;
use gabion_protocol::limits::READ_TOKEN_MS;
use lru::LruCache;
use parking_lot::Mutex;

use crate::posix::attributes::Stat;
use crate::posix::nodes::Node;
pub(crate) use answer::{Answer, is_older};

/// The bounds for the number of nodes in each table.
const CAPACITY_MIN: usize = 4096;
const CAPACITY_MAX: usize = 50_000;
/// The memory that a file with a name of usual length takes in the cache and in the [history](crate::cache::history) together.
const FILE_BYTES: usize = 2048;
/// The number of groups of nodes for which the last change is recorded. A collision costs one query.
const STRIPES: usize = 4096;
/// The masters keep the content of a removed file for at least this long.
const LOOKUP_LIFETIME: Duration = Duration::from_millis(READ_TOKEN_MS);

/// Returns how many nodes each table may hold, so that all of them take about `bytes_max`.
pub(crate) fn capacity(bytes_max: usize) -> NonZeroUsize {
    NonZeroUsize::new((bytes_max / FILE_BYTES).clamp(CAPACITY_MIN, CAPACITY_MAX)).expect("the minimum is not zero")
}

#[derive(Debug)]
pub(crate) struct Cache {
    lifetime: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Answers to questions that were sent before this moment are not valid.
    valid_from: Instant,
    /// When the mount last heard of a change of a node in each stripe. This also covers the nodes that have no entry.
    changes: Vec<Instant>,
    /// The entries of open files, which are never evicted.
    open: HashMap<Node, Entry>,
    /// Each [`Kind`] is evicted separately, so that a scan of many files displaces no directory or FIFO that is in use.
    closed: [LruCache<Node, Entry>; 3],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Directory,
    FileOrSymlink,
    Special,
}

impl Kind {
    fn of(metadata: &Metadata) -> Self {
        if metadata.entry.is_directory() {
            Self::Directory
        } else if metadata.posix.is_some_and(|posix| posix.special.is_some()) {
            Self::Special
        } else {
            Self::FileOrSymlink
        }
    }
}

#[derive(Debug)]
struct Entry {
    answer: Answer,
    lookup: Option<Lookup>,
    /// The length that the kernel has last got, unless the file was opened afterwards.
    shown_length: Option<u64>,
    /// The answer from which the kernel last got an ACL.
    acl_source: Option<Arc<Metadata>>,
}

impl Entry {
    fn recent_lookup(&self) -> Option<&Lookup> {
        self.lookup
            .as_ref()
            .filter(|lookup| lookup.answered.elapsed() < LOOKUP_LIFETIME)
    }
}

/// The last lookup that has led the kernel to a node.
#[derive(Debug, Clone)]
pub(crate) struct Lookup {
    pub(crate) directory: Node,
    pub(crate) name: Box<str>,
    /// What the kernel was told.
    pub(crate) found: Arc<Metadata>,
    answered: Instant,
    /// How long the kernel may use it.
    lifetime: Duration,
}

impl State {
    fn last_change(&mut self, node: Node) -> &mut Instant {
        &mut self.changes[node.0 as usize % STRIPES]
    }

    fn get(&mut self, node: Node) -> Option<&mut Entry> {
        match self.open.get_mut(&node) {
            None => self.closed.iter_mut().find_map(|table| table.get_mut(&node)),
            open => open,
        }
    }

    /// Returns the entry of `node`. If there is none, `metadata` is added as an outdated answer.
    fn get_or_add(&mut self, node: Node, metadata: &Arc<Metadata>) -> &mut Entry {
        let last_change = *self.last_change(node);
        let new = || Entry {
            answer: Answer::outdated(Arc::clone(metadata), last_change, Instant::now()),
            lookup: None,
            shown_length: None,
            acl_source: None,
        };
        match self.open.get_mut(&node) {
            Some(open) => open,
            None => self.closed[Kind::of(metadata) as usize].get_or_insert_mut(node, new),
        }
    }

    /// Records that `node` has changed, and applies `change` to its answer.
    fn record_change(&mut self, node: Node, change: impl FnOnce(&mut Answer, Instant)) {
        let now = Instant::now();
        *self.last_change(node) = now;
        if let Some(entry) = self.get(node) {
            change(&mut entry.answer, now);
        }
    }
}

/// Validity.
impl Cache {
    pub(crate) fn new(lifetime: Duration, capacity: NonZeroUsize) -> Self {
        let state = Mutex::new(State {
            valid_from: Instant::now(),
            changes: vec![Instant::now(); STRIPES],
            open: HashMap::new(),
            closed: [(); 3].map(|()| LruCache::new(capacity)),
        });
        Self { lifetime, state }
    }

    /// Returns how much longer an answer is valid. `asked` is when its question was sent, or `None` if a change has outdated it.
    pub(crate) fn time_left(&self, asked: Option<Instant>) -> Duration {
        let asked = asked.filter(|asked| *asked >= self.state.lock().valid_from);
        asked.map_or(Duration::ZERO, |asked| self.lifetime.saturating_sub(asked.elapsed()))
    }

    pub(crate) fn is_valid(&self, asked: Option<Instant>) -> bool {
        !self.time_left(asked).is_zero()
    }

    /// Returns whether the kernel may still use an answer that was asked for at `asked`. It does not hear of [`Self::expire_all`].
    pub(crate) fn may_kernel_use(&self, asked: Instant) -> bool {
        asked.elapsed() < self.lifetime
    }

    /// Outdates all answers, including those that are still in flight.
    pub(crate) fn expire_all(&self) {
        let mut state = self.state.lock();
        state.valid_from = Instant::now();
    }

    /// Outdates the answer about `node`, and ignores those that are still in flight. This mount may have changed the node, or needs a
    /// new answer.
    pub(crate) fn outdate(&self, node: Node) {
        self.state.lock().record_change(node, Answer::change);
    }

    /// Records that another client may have changed `node`. Answers that are in flight are stored, but as outdated.
    pub(crate) fn noticed(&self, node: Node) {
        self.state.lock().record_change(node, Answer::notice);
    }

    /// Returns whether the mount may have heard of a change of `node` after `since`.
    pub(crate) fn has_changed(&self, node: Node, since: Instant) -> bool {
        *self.state.lock().last_change(node) >= since
    }
}

/// Storing answers.
impl Cache {
    /// Stores the answer to a query that was sent at `asked`, unless a newer one is known. Returns it for the kernel.
    pub(crate) fn store_query_answer(&self, node: Node, metadata: Metadata, asked: Instant) -> Stat {
        let (metadata, mut state) = (Arc::new(metadata), self.state.lock());
        let entry = match Kind::of(&metadata) {
            // A large listing must not displace the files that system calls have just looked up.
            Kind::FileOrSymlink => state.get(node),
            Kind::Directory | Kind::Special => Some(state.get_or_add(node, &metadata)),
        };
        if let Some(entry) = entry {
            entry.answer.take_query_answer(&metadata, asked, Instant::now());
        }
        let asked = (*state.last_change(node) < asked).then_some(asked);
        drop(state);
        Stat::new(node, metadata, self.time_left(asked))
    }

    /// Stores the answer to a command that was `sent` at that time and has changed `node`. Returns it for the kernel.
    pub(crate) fn store_command_answer(&self, node: Node, metadata: Metadata, sent: Instant) -> Stat {
        let (metadata, mut state) = (Arc::new(metadata), self.state.lock());
        let (answer, now) = (&mut state.get_or_add(node, &metadata).answer, Instant::now());
        answer.take_command_answer(&metadata, sent, now);
        let asked = answer.asked();
        *state.last_change(node) = now;
        drop(state);
        Stat::new(node, metadata, self.time_left(asked))
    }

    /// Records that this mount has appended to the file `node`, up to the offset `end`.
    pub(crate) fn appended(&self, node: Node, end: u64) {
        self.state
            .lock()
            .record_change(node, |answer, now| answer.append(end, now));
    }

    /// Records that the kernel gets `found` for a lookup of `name` in `directory`.
    pub(crate) fn looked_up(&self, directory: Node, name: &str, found: &Stat) {
        self.showed_length(found);
        self.state.lock().get_or_add(found.node, &found.metadata).lookup = Some(Lookup {
            directory,
            name: name.into(),
            found: Arc::clone(&found.metadata),
            answered: Instant::now(),
            lifetime: found.lifetime,
        });
    }

    /// Records that the kernel gets the length of `found`.
    pub(crate) fn showed_length(&self, found: &Stat) {
        self.state.lock().get_or_add(found.node, &found.metadata).shown_length = Some(found.metadata.entry.length);
    }

    /// Records that the kernel gets an ACL of `node` from `found`, or learns that it has none.
    pub(crate) fn showed_acl(&self, node: Node, found: &Arc<Metadata>) {
        self.state.lock().get_or_add(node, found).acl_source = Some(Arc::clone(found));
    }
}

/// Open files.
impl Cache {
    /// Keeps the answer about the file `node` until [`Self::close`]. The first answer is `found`, which was asked for at `asked`.
    pub(crate) fn open(&self, node: Node, found: Metadata, asked: Instant) -> Answer {
        let (found, mut state) = (Arc::new(found), self.state.lock());
        let (last_change, now) = (*state.last_change(node), Instant::now());
        let mut answer = Answer::outdated(Arc::clone(&found), last_change, now);
        if last_change >= asked {
            // The change may have been this mount's own.
            answer.change(now);
        }
        answer.take_query_answer(&found, asked, now);
        let closed = state.closed.iter_mut().find_map(|table| table.pop(&node));
        let old = closed.or_else(|| state.open.remove(&node));
        let (lookup, acl_source) = old.map_or((None, None), |old| (old.lookup, old.acl_source));
        let entry = Entry {
            answer: answer.clone(),
            lookup,
            shown_length: None,
            acl_source,
        };
        state.open.insert(node, entry);
        answer
    }

    /// Calls `use_answer` with the answer about the open file `node`.
    pub(crate) fn with_open<T>(&self, node: Node, use_answer: impl FnOnce(&mut Answer) -> T) -> T {
        let mut state = self.state.lock();
        use_answer(&mut state.open.get_mut(&node).expect("open files are not evicted").answer)
    }

    /// Allows the answer about the open file `node` to be evicted, and returns it.
    pub(crate) fn close(&self, node: Node) -> Answer {
        let mut state = self.state.lock();
        let entry = state.open.remove(&node).expect("open files are not evicted");
        let answer = entry.answer.clone();
        state.closed[Kind::of(&answer.metadata) as usize].put(node, entry);
        answer
    }
}

/// Using answers.
impl Cache {
    /// Returns the last answer about a directory, unless a change has outdated it. Its lifetime may be over.
    ///
    /// The kernel asks about a directory after each change in it. It asks about a closed file only if it wants news, so those are
    /// never answered from here.
    pub(crate) fn directory(&self, node: Node) -> Option<Stat> {
        let mut state = self.state.lock();
        let known = &state.closed[Kind::Directory as usize].get(&node)?.answer;
        let (metadata, asked) = (Arc::clone(&known.metadata), known.asked()?);
        drop(state);
        Some(Stat::new(node, metadata, self.time_left(Some(asked))))
    }

    /// Returns what the kernel was last told about `node`, or something newer, as long as that is valid.
    pub(crate) fn shown(&self, node: Node) -> Option<Arc<Metadata>> {
        let mut state = self.state.lock();
        let (valid_from, last_change) = (state.valid_from, *state.last_change(node));
        let entry = state.get(node)?;
        if entry
            .answer
            .asked()
            .is_some_and(|asked| asked >= valid_from && asked.elapsed() < self.lifetime)
        {
            return Some(Arc::clone(&entry.answer.metadata));
        }
        let lookup = entry.lookup.as_ref()?;
        let is_valid = lookup.answered > last_change.max(valid_from) && lookup.answered.elapsed() < lookup.lifetime;
        is_valid.then(|| Arc::clone(&lookup.found))
    }

    /// Returns the last answer about a node that the masters no longer find, if a program may still be using that node.
    ///
    /// Programs use directories and FIFOs without opening them through the mount. Any other file can only be in the middle of a system
    /// call, which continues with the file that its lookup has found.
    pub(crate) fn after_removal(&self, node: Node) -> Option<Arc<Metadata>> {
        let mut state = self.state.lock();
        let entry = state.get(node)?;
        Some(Arc::clone(match Kind::of(&entry.answer.metadata) {
            Kind::FileOrSymlink => &entry.recent_lookup()?.found,
            Kind::Directory | Kind::Special => &entry.answer.metadata,
        }))
    }

    /// Returns the answer that was last passed to [`Self::showed_acl`].
    pub(crate) fn acl_source(&self, node: Node) -> Option<Arc<Metadata>> {
        self.state.lock().get(node)?.acl_source.clone()
    }

    /// Returns the length that the kernel has got for `node` since its last `open`.
    pub(crate) fn shown_length(&self, node: Node) -> Option<u64> {
        self.state.lock().get(node)?.shown_length
    }

    pub(crate) fn recent_lookup(&self, node: Node) -> Option<Lookup> {
        self.state.lock().get(node)?.recent_lookup().cloned()
    }
}
