//! The last answer about each node, and the rule for how long an answer is valid. `docs/design/mount-cache.md` explains both.
//!
//! An answer is valid for the cache time after its question was sent, unless the mount hears of a change first. An open file keeps
//! its answer together with its buffered edits, and applies the same rule through [`Cache::time_left`].

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;
use gabion_protocol::limits::READ_TOKEN_MS;
use lru::LruCache;
use parking_lot::Mutex;

use crate::attributes::Stat;
use crate::nodes::Node;

/// The bounds for the number of nodes in each table.
const CAPACITY_MIN: usize = 4096;
const CAPACITY_MAX: usize = 50_000;
/// The memory that a file with a name of usual length takes in the cache and in the [history](crate::history) together.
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
    /// When the mount last heard of a change of a node in each stripe.
    changes: Vec<Instant>,
    /// Each [`Kind`] is evicted separately, so that a scan of many files displaces no directory or FIFO that is in use.
    answers: [LruCache<Node, Answer>; 3],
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
        } else if metadata.posix().is_some_and(|posix| posix.special.is_some()) {
            Self::Special
        } else {
            Self::FileOrSymlink
        }
    }
}

#[derive(Debug)]
struct Answer {
    metadata: Arc<Metadata>,
    /// When its question was sent, or `None` if the node may have changed since.
    asked: Option<Instant>,
    lookup: Option<Lookup>,
}

impl Answer {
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
    /// The length that the kernel was told.
    pub(crate) length: u64,
    answered: Instant,
}

impl State {
    fn last_change(&mut self, node: Node) -> &mut Instant {
        &mut self.changes[node.0 as usize % STRIPES]
    }

    fn get(&mut self, node: Node) -> Option<&mut Answer> {
        self.answers.iter_mut().find_map(|table| table.get_mut(&node))
    }

    /// Returns the answer about `node`. If there is none, `metadata` is added as one that is not valid.
    fn get_or_add(&mut self, node: Node, metadata: &Arc<Metadata>) -> &mut Answer {
        self.answers[Kind::of(metadata) as usize].get_or_insert_mut(node, || Answer {
            metadata: Arc::clone(metadata),
            asked: None,
            lookup: None,
        })
    }
}

/// Validity.
impl Cache {
    pub(crate) fn new(lifetime: Duration, capacity: NonZeroUsize) -> Self {
        let state = Mutex::new(State {
            valid_from: Instant::now(),
            changes: vec![Instant::now(); STRIPES],
            answers: [(); 3].map(|()| LruCache::new(capacity)),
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

    /// Outdates the answers about `node`, including those that are still in flight.
    pub(crate) fn changed(&self, node: Node) {
        let mut state = self.state.lock();
        *state.last_change(node) = Instant::now();
        if let Some(answer) = state.get(node) {
            answer.asked = None;
        }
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
        let asked = (*state.last_change(node) < asked).then_some(asked);
        let known = match Kind::of(&metadata) {
            // A large listing must not displace the files that system calls have just looked up.
            Kind::FileOrSymlink => state.get(node),
            Kind::Directory | Kind::Special => Some(state.get_or_add(node, &metadata)),
        };
        if let Some(known) = known.filter(|known| known.asked.is_none() || known.asked < asked) {
            (known.metadata, known.asked) = (Arc::clone(&metadata), asked);
        }
        drop(state);
        Stat::new(node, metadata, self.time_left(asked))
    }

    /// Stores the answer to a command that was `sent` at that time and has changed `node`. Returns it for the kernel.
    pub(crate) fn store_command_answer(&self, node: Node, metadata: Metadata, sent: Instant) -> Stat {
        let (metadata, mut state) = (Arc::new(metadata), self.state.lock());
        let last_change = std::mem::replace(state.last_change(node), Instant::now());
        let known = state.get_or_add(node, &metadata);
        // Of two requests that overlap, either may have been the later one. Below feature level 3, the answer to a command also
        // lacks the computed attributes.
        let asked = (last_change < sent && known.asked < Some(sent) && metadata.posix().is_some()).then_some(sent);
        (known.metadata, known.asked) = (Arc::clone(&metadata), asked);
        drop(state);
        Stat::new(node, metadata, self.time_left(asked))
    }

    /// Records that this mount has added an entry to `directory`, at `time_ms` by the masters' clock. This is for clusters below
    /// feature level 3, which do not return the directory.
    pub(crate) fn added_entry(&self, directory: Node, time_ms: i64) {
        let mut state = self.state.lock();
        *state.last_change(directory) = Instant::now();
        if let Some(known) = state.get(directory) {
            let known = Arc::make_mut(&mut known.metadata);
            (known.entry.modified_ms, known.changed_ms) = (time_ms, time_ms);
        }
    }

    /// Records that the kernel gets `found` for a lookup of `name` in `directory`.
    pub(crate) fn looked_up(&self, directory: Node, name: &str, found: &Stat) {
        let mut state = self.state.lock();
        let known = state.get_or_add(found.node, &found.metadata);
        if !found.metadata.entry.is_directory() {
            // If the file is open, its later answers have bypassed the cache.
            known.metadata = Arc::clone(&found.metadata);
        }
        known.lookup = Some(Lookup {
            directory,
            name: name.into(),
            length: found.metadata.entry.length,
            answered: Instant::now(),
        });
    }
}

/// Using answers.
impl Cache {
    /// Returns the last answer about a directory, unless a change has outdated it. Its lifetime may be over.
    ///
    /// Only directories are answered from here, because the kernel asks about one after each change in it. It asks about a closed
    /// file only if it wants news.
    pub(crate) fn directory(&self, node: Node) -> Option<Stat> {
        let mut state = self.state.lock();
        let known = state.answers[Kind::Directory as usize].get(&node)?;
        let (metadata, asked) = (Arc::clone(&known.metadata), known.asked?);
        drop(state);
        Some(Stat::new(node, metadata, self.time_left(Some(asked))))
    }

    /// Returns the last answer about a node that the masters no longer find, if a program may still be using that node.
    ///
    /// Programs use directories and FIFOs without opening them through the mount. Any other file can only be in the middle of a system
    /// call, which continues with the file that its lookup has found.
    pub(crate) fn after_removal(&self, node: Node) -> Option<Arc<Metadata>> {
        let mut state = self.state.lock();
        let known = state.get(node)?;
        let may_be_in_use = Kind::of(&known.metadata) != Kind::FileOrSymlink || known.recent_lookup().is_some();
        may_be_in_use.then(|| Arc::clone(&known.metadata))
    }

    pub(crate) fn recent_lookup(&self, node: Node) -> Option<Lookup> {
        self.state.lock().get(node)?.recent_lookup().cloned()
    }
}
