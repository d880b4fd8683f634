//! What this mount has recently told the kernel and its programs. These records can be outdated or missing, so the mount uses them
//! only as hints and preconditions, and never in place of a question to the masters.

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use gabion_client::{Entry, Ino};
use gabion_protocol::limits::DEPTH_MAX;
use lru::LruCache;
use parking_lot::Mutex;

use crate::posix::nodes::{Node, ROOT};
use crate::posix::times::{SeenTimes, Times};

/// For how long a file that this mount has made counts as new.
const YOUNG: Duration = Duration::from_secs(60);
/// For how long a thread's id is trusted not to be reused.
const THREAD_LIFETIME: Duration = Duration::from_secs(10);
const THREADS_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();

/// Where a name led last. A command that relies on it carries it as a precondition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Guess {
    pub(crate) ino: Ino,
    pub(crate) is_directory: bool,
    learnt: Instant,
}

#[derive(Debug)]
pub(crate) struct History {
    names: Mutex<LruCache<(Node, Box<str>), Guess>>,
    /// The parent and the name under which the kernel last learnt of a directory.
    kernel_names: Mutex<LruCache<Node, (Node, Box<str>)>>,
    /// When this mount made a file.
    births: Mutex<LruCache<Node, Instant>>,
    /// The generation to which the kernel's pages of a closed file belong.
    pages: Mutex<LruCache<Node, u32>>,
    times: Mutex<LruCache<Node, SeenTimes>>,
    /// The process of each thread that has recently removed or renamed something, and when that was looked up.
    processes: Mutex<LruCache<u32, (u32, Instant)>>,
}

impl History {
    /// Creates a history that keeps each kind of record for `capacity` files.
    pub(crate) fn new(capacity: NonZeroUsize) -> Self {
        Self {
            names: Mutex::new(LruCache::new(capacity)),
            kernel_names: Mutex::new(LruCache::new(capacity)),
            births: Mutex::new(LruCache::new(capacity)),
            pages: Mutex::new(LruCache::new(capacity)),
            times: Mutex::new(LruCache::new(capacity)),
            processes: Mutex::new(LruCache::new(THREADS_MAX)),
        }
    }

    /// Returns the process of `thread`. Unless that is known, `find` looks it up.
    pub(crate) async fn process_of(&self, thread: u32, find: impl Future<Output = u32>) -> u32 {
        let known = self.processes.lock().get(&thread).copied();
        if let Some((process, _)) = known.filter(|(_, found)| found.elapsed() < THREAD_LIFETIME) {
            return process;
        }
        let process = find.await;
        self.processes.lock().put(thread, (process, Instant::now()));
        process
    }

    /// Records that this mount has created `node`.
    pub(crate) fn created(&self, node: Node) {
        self.births.lock().put(node, Instant::now());
    }

    /// Whether this mount has made `node` a short while ago.
    pub(crate) fn is_young(&self, node: Node) -> bool {
        self.births
            .lock()
            .peek(&node)
            .is_some_and(|born| born.elapsed() < YOUNG)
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

    /// Returns whether a later lookup contradicts `entry`, which a listing of `directory` has shown
    /// at `asked`. `node` is the entry's node.
    pub(crate) fn contradicts(&self, directory: Node, entry: &Entry, node: Node, asked: Instant) -> bool {
        let is_replaced = |guess: Guess| guess.ino != entry.ino && guess.learnt > asked;
        let is_elsewhere = |known: &(Node, Box<str>)| known.0 != directory || *known.1 != *entry.name;
        self.name(directory, &entry.name).is_some_and(is_replaced)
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
