//! What the mount remembers of files that are not open. Each table has a fixed size.

use std::hash::Hash;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Entry, Ino, Metadata};
use gabion_protocol::limits::DEPTH_MAX;
use lru::LruCache;
use parking_lot::Mutex;

use crate::nodes::{Node, ROOT};
use crate::times::{SeenTimes, Times};

/// Most entries in each table about files.
const FILES_MAX: usize = 50_000;
/// Bytes of memory that a file with a name of usual length takes in all tables together.
const FILE_BYTES: usize = 2048;
/// The number of groups of nodes for which the last change is recorded. A collision costs one query.
const STRIPES: usize = 4096;
/// A file that is removed sooner than this after it was made is taken for a lock or a temporary file.
const YOUNG: Duration = Duration::from_secs(60);

/// Where a name led last. A command that relies on it carries it as a precondition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Guess {
    pub(crate) ino: Ino,
    pub(crate) is_directory: bool,
    learnt: Instant,
}

#[derive(Debug)]
pub(crate) struct Cache {
    lifetime: Duration,
    /// Answers to questions that were sent before this moment do not count.
    valid_from: Mutex<Instant>,
    names: Mutex<LruCache<(Node, Box<str>), Guess>>,
    /// The parent and the name under which the kernel last learnt of a directory.
    kernel_names: Mutex<LruCache<Node, (Node, Box<str>)>>,
    /// When this mount made a file.
    births: Mutex<LruCache<Node, Instant>>,
    /// The generation to which the kernel's pages of a closed file belong.
    pages: Mutex<LruCache<Node, u32>>,
    times: Mutex<LruCache<Node, SeenTimes>>,
    /// The last answers about special files and about directories. Programs use those without opening them through the mount, so any may
    /// be in use after its removal. There are two tables, so that the many directories do not displace the few special files.
    remains: [Mutex<LruCache<Node, Arc<Metadata>>>; 2],
    changes: Mutex<Changes>,
}

#[derive(Debug)]
struct Changes {
    /// When this mount last changed a node of each stripe.
    times: Vec<Instant>,
    /// The masters' answers about nodes, each with the time of its question.
    answers: LruCache<Node, (Arc<Metadata>, Instant)>,
}

impl Changes {
    fn time(&mut self, node: Node) -> &mut Instant {
        &mut self.times[node.0 as usize % STRIPES]
    }
}

fn table<K: Hash + Eq, V>(entries: usize) -> LruCache<K, V> {
    LruCache::new(NonZeroUsize::new(entries).expect("tables have room"))
}

impl Cache {
    /// Returns an empty cache of about `bytes_max` at most, in which answers count for `lifetime`.
    pub(crate) fn new(lifetime: Duration, bytes_max: usize) -> Self {
        let files = FILES_MAX.min(bytes_max / FILE_BYTES);
        Self {
            lifetime,
            valid_from: Mutex::new(Instant::now()),
            names: Mutex::new(table(files)),
            kernel_names: Mutex::new(table(files)),
            births: Mutex::new(table(files)),
            pages: Mutex::new(table(files)),
            times: Mutex::new(table(files)),
            remains: [(); 2].map(|()| Mutex::new(table(files))),
            changes: Mutex::new(Changes {
                times: vec![Instant::now(); STRIPES],
                answers: table(files),
            }),
        }
    }

    /// Returns whether answers count for any time at all.
    pub(crate) fn is_enabled(&self) -> bool {
        !self.lifetime.is_zero()
    }

    /// Returns how much longer an answer counts. Its time runs from the question, because it may have been long on its way.
    pub(crate) fn left(&self, asked: Instant) -> Duration {
        if asked < *self.valid_from.lock() {
            return Duration::ZERO;
        }
        self.lifetime.saturating_sub(asked.elapsed())
    }

    /// Returns whether the kernel may still use an answer that was asked for at `asked`. It does not hear of [`Self::expire_all`].
    pub(crate) fn may_kernel_use(&self, asked: Instant) -> bool {
        asked.elapsed() < self.lifetime
    }

    /// Makes every answer expire that has been asked for so far.
    pub(crate) fn expire_all(&self) {
        let mut valid_from = self.valid_from.lock();
        *valid_from = Instant::now();
    }

    /// As [`Self::left`], but zero if this mount may have changed `node` since the question.
    pub(crate) fn left_of(&self, node: Node, asked: Instant) -> Duration {
        if self.has_changed(node, asked) {
            Duration::ZERO
        } else {
            self.left(asked)
        }
    }

    /// Whether this mount may have changed `node` after `since`.
    pub(crate) fn has_changed(&self, node: Node, since: Instant) -> bool {
        *self.changes.lock().time(node) >= since
    }

    /// Records that this mount has changed `node`.
    pub(crate) fn changed(&self, node: Node) {
        let mut changes = self.changes.lock();
        *changes.time(node) = Instant::now();
        changes.answers.pop(&node);
    }

    /// Records that this mount has changed `node` with a command that was sent at `sent`, and keeps the command's answer.
    /// Returns how long that answer counts.
    pub(crate) fn answered(&self, node: Node, metadata: &Metadata, sent: Instant) -> Duration {
        let mut changes = self.changes.lock();
        let last_change = std::mem::replace(changes.time(node), Instant::now());
        let last_question = changes.answers.pop(&node).map(|(_, asked)| asked);
        // Of two requests that overlap, either may have been the later one. Below feature level 3, the answer to a command also
        // lacks the computed attributes.
        if last_change >= sent || last_question >= Some(sent) || metadata.posix().is_none() {
            return Duration::ZERO;
        }
        changes.answers.put(node, (Arc::new(metadata.clone()), sent));
        self.left(sent)
    }

    /// Records that this mount has added an entry to `directory`, at `time_ms` by the masters' clock. This is for clusters below
    /// feature level 3, which do not return the directory.
    pub(crate) fn added_entry(&self, directory: Node, time_ms: i64) {
        let mut changes = self.changes.lock();
        *changes.time(directory) = Instant::now();
        if let Some((known, _)) = changes.answers.get_mut(&directory) {
            let known = Arc::make_mut(known);
            (known.entry.modified_ms, known.changed_ms) = (time_ms, time_ms);
        }
    }

    /// Records that this mount has created `node`.
    pub(crate) fn created(&self, node: Node) {
        self.births.lock().put(node, Instant::now());
    }

    /// Keeps an answer about a special file or a directory for the time after its removal.
    pub(crate) fn keep_remains(&self, node: Node, metadata: Arc<Metadata>) {
        self.remains[usize::from(metadata.entry.is_directory())]
            .lock()
            .put(node, metadata);
    }

    /// Returns the last answer about `node`, however old it is, if that is a special file or a directory.
    pub(crate) fn remains(&self, node: Node) -> Option<Arc<Metadata>> {
        self.remains.iter().find_map(|table| table.lock().get(&node).cloned())
    }

    /// Whether this mount has made `node` a short while ago.
    pub(crate) fn is_young(&self, node: Node) -> bool {
        self.births
            .lock()
            .peek(&node)
            .is_some_and(|born| born.elapsed() < YOUNG)
    }

    /// Returns the last answer about `node`, and how much longer it counts.
    pub(crate) fn answer(&self, node: Node) -> Option<(Arc<Metadata>, Duration)> {
        let mut changes = self.changes.lock();
        let (known, asked) = changes.answers.get(&node)?;
        Some((Arc::clone(known), self.left(*asked)))
    }

    /// Keeps an answer about `node`, unless a change or a later answer may have overtaken it.
    pub(crate) fn keep_answer(&self, node: Node, metadata: Arc<Metadata>, asked: Instant) {
        let mut changes = self.changes.lock();
        if *changes.time(node) < asked && changes.answers.peek(&node).is_none_or(|(_, other)| *other < asked) {
            changes.answers.put(node, (metadata, asked));
        }
    }

    /// Keeps the last answer about a file that has been closed. The open file knew of all changes until `last_contact`.
    pub(crate) fn closed(&self, node: Node, metadata: &Metadata, asked: Instant, last_contact: Instant) {
        let mut changes = self.changes.lock();
        match *changes.time(node) <= last_contact {
            true => changes.answers.put(node, (Arc::new(metadata.clone()), asked)),
            false => changes.answers.pop(&node),
        };
    }

    /// Forgets the answer about a file that was open, and has learnt more since.
    pub(crate) fn forget_answer(&self, node: Node) {
        self.changes.lock().answers.pop(&node);
    }

    /// Returns the times to show for `node`, which has the given `generation` and the `actual` times.
    pub(crate) fn times(&self, node: Node, generation: u32, actual: Times) -> Times {
        let mut times = self.times.lock();
        times.get(&node).map_or(actual, |seen| seen.shown(generation, actual))
    }

    /// Sets or clears the times that programs saw of `node` before its last flush.
    pub(crate) fn set_seen_times(&self, node: Node, seen: Option<SeenTimes>) {
        match seen {
            Some(seen) => self.times.lock().put(node, seen),
            None => self.times.lock().pop(&node),
        };
    }

    /// Records that the kernel learns of `directory` as `name` in `parent`. Returns its previous parent and name if it had another
    /// parent.
    pub(crate) fn moved_from(&self, directory: Node, parent: Node, name: &str) -> Option<(Node, Box<str>)> {
        let previous = self.kernel_names.lock().put(directory, (parent, name.into()));
        previous.filter(|(other, _)| *other != parent)
    }

    /// Returns whether the mount has done or learnt anything that may contradict `entry`, which a listing of `directory` has shown
    /// at `asked`. `node` is the entry's node.
    pub(crate) fn contradicts(&self, directory: Node, entry: &Entry, node: Node, asked: Instant) -> bool {
        let is_replaced = |guess: Guess| guess.ino != entry.ino && guess.learnt > asked;
        let is_elsewhere = |known: &(Node, Box<str>)| known.0 != directory || *known.1 != *entry.name;
        (self.has_changed(directory, asked) && self.has_changed(node, asked))
            || self.name(directory, &entry.name).is_some_and(is_replaced)
            || (entry.is_directory() && self.kernel_names.lock().peek(&node).is_some_and(is_elsewhere))
    }

    /// Forgets the name under which the kernel knows `directory`, until the next lookup.
    pub(crate) fn forget_kernel_name(&self, directory: Node) {
        self.kernel_names.lock().pop(&directory);
    }

    /// Returns the entries that lead from the mounted directory to `directory`, as the kernel last learnt them. Each is a parent and a
    /// name. Returns `None` if one of them is forgotten.
    pub(crate) fn path_to(&self, mut directory: Node) -> Option<Vec<(Node, Box<str>)>> {
        let (mut names, mut path) = (self.kernel_names.lock(), Vec::new());
        while directory != ROOT {
            // Outdated entries can form a cycle.
            let entry = names.get(&directory).filter(|_| path.len() < DEPTH_MAX)?;
            directory = entry.0;
            path.push(entry.clone());
        }
        path.reverse();
        Some(path)
    }

    /// Returns where a name led last.
    pub(crate) fn name(&self, directory: Node, name: &str) -> Option<Guess> {
        self.names.lock().get(&(directory, name.into())).copied()
    }

    pub(crate) fn keep_name(&self, directory: Node, name: &str, entry: &Entry) {
        self.names.lock().put(
            (directory, name.into()),
            Guess {
                ino: entry.ino,
                is_directory: entry.is_directory(),
                learnt: Instant::now(),
            },
        );
    }

    /// Returns and forgets where a name led last.
    pub(crate) fn take_name(&self, directory: Node, name: &str) -> Option<Guess> {
        self.names.lock().pop(&(directory, name.into()))
    }

    pub(crate) fn keep_pages(&self, node: Node, generation: u32) {
        self.pages.lock().put(node, generation);
    }

    /// Returns whether the kernel's pages of the closed file `node` belong to `generation`.
    pub(crate) fn has_pages(&self, node: Node, generation: u32) -> bool {
        self.pages.lock().peek(&node) == Some(&generation)
    }

    /// Returns and forgets the generation to which the kernel's pages of `node` belong.
    pub(crate) fn take_pages(&self, node: Node) -> Option<u32> {
        self.pages.lock().pop(&node)
    }
}
