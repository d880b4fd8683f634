//! The tables of what is open.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_client::MetadataPage;
use parking_lot::Mutex;
use tokio::sync::{RwLock, watch};

use crate::context::Context;
use crate::file::{Handle, OpenFile, OpenFiles};
use crate::kernel::callers::{Caller, CallerId, Calls};
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::Node;

/// Time between two looks at all handles.
const SWEEP: Duration = Duration::from_millis(500);
/// The number of locks that order the opening and the removal of nodes.
const STRIPES: usize = 1024;

/// A mounted directory.
#[derive(Debug)]
pub(crate) struct Filesystem {
    pub(crate) context: Arc<Context>,
    pub(crate) handles: Numbered<Handle>,
    pub(crate) listings: Numbered<tokio::sync::Mutex<Listing>>,
    pub(super) files: Arc<OpenFiles>,
    pub(crate) calls: Mutex<Calls>,
    /// How many names of moved directories the kernel is about to drop.
    pub(super) dropping_names: watch::Sender<usize>,
    removals: Vec<RwLock<()>>,
}

/// An open directory.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The directory, while its listing has begun and has not ended.
    pub(super) unfinished: Option<Node>,
    /// The page that was read last.
    pub(super) page: Option<Page>,
    /// The name before each position of the last answer, and before the one at which that began.
    pub(super) cursors: BTreeMap<u64, String>,
    /// Whether a page lacks the entries that another mount cannot store. The listing then ends with `ENOSPC`.
    pub(super) is_partial: bool,
}

/// A page of a directory.
#[derive(Debug)]
pub(super) struct Page {
    /// The name after which it begins.
    pub(super) after: Option<String>,
    pub(super) found: MetadataPage,
    pub(super) asked: Instant,
    /// Whether the key has lost a grant that may have shown more names.
    pub(super) lacks_names: bool,
}

/// Things that the kernel names by a number.
#[derive(Debug)]
pub(crate) struct Numbered<T> {
    items: Mutex<HashMap<u64, Arc<T>>>,
    next: AtomicU64,
}

impl<T> Numbered<T> {
    fn new() -> Self {
        Self {
            items: Mutex::default(),
            next: AtomicU64::new(1),
        }
    }

    /// Adds `item`, and returns its number.
    pub(crate) fn add(&self, item: T) -> u64 {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.items.lock().insert(number, Arc::new(item));
        number
    }

    pub(crate) fn get(&self, number: u64) -> Result<Arc<T>> {
        self.items.lock().get(&number).cloned().ok_or(Errno::EBADF)
    }

    pub(super) fn all(&self) -> Vec<(u64, Arc<T>)> {
        self.items
            .lock()
            .iter()
            .map(|(number, item)| (*number, Arc::clone(item)))
            .collect()
    }

    /// Takes over the `items` of a predecessor, which has used the numbers up to `last`.
    pub(super) fn resume(&self, items: Vec<(u64, T)>, last: u64) {
        self.next.store(last + 1, Ordering::Relaxed);
        self.items
            .lock()
            .extend(items.into_iter().map(|(number, item)| (number, Arc::new(item))));
    }

    pub(crate) fn remove(&self, number: u64) -> Option<Arc<T>> {
        self.items.lock().remove(&number)
    }
}

impl Filesystem {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            handles: Numbered::new(),
            listings: Numbered::new(),
            files: Arc::default(),
            calls: Mutex::default(),
            dropping_names: watch::Sender::default(),
            removals: (0..STRIPES).map(|_| RwLock::new(())).collect(),
        }
    }

    /// Returns the number by which the kernel is to name `handle`.
    pub(crate) fn add_handle(&self, handle: Handle) -> u64 {
        let number = self.handles.add(handle);
        let handle = self
            .handles
            .get(number)
            .expect("the kernel does not know the number yet");
        handle.enter_journal(number);
        number
    }

    /// Returns the lock that is shared to open or link `node`, and exclusive to remove it: a removal must know whether the
    /// file is open, and whether it is kept.
    pub(super) fn removal(&self, node: Node) -> &RwLock<()> {
        &self.removals[node.0 as usize % STRIPES]
    }

    /// Identifies `caller` in a request about `node`.
    pub(super) fn caller_id(&self, caller: Caller, node: Node) -> CallerId {
        let lookup = caller
            .thread
            .is_none()
            .then(|| self.context.cache.recent_lookup(node))
            .flatten();
        lookup.map_or_else(
            || caller.id(node, ""),
            |lookup| caller.id(lookup.directory, &lookup.name),
        )
    }

    /// Waits until everything that `--write-back` has queued is stored.
    pub(crate) async fn store_queue(&self) -> Result<()> {
        self.context.store_queue(None).await.map_err(by_inode)
    }

    /// Sweeps all handles and locks, again and again.
    pub(crate) async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP).await;
            self.handles.all().iter().for_each(|(_, handle)| handle.sweep());
            self.context.locks.sweep();
        }
    }

    /// Refuses further writes, stores those that are buffered, and releases all locks. Fails if any write is lost. `give_up` ends a
    /// long wait for the queue of `--write-back`.
    pub(crate) async fn finish(&self, give_up: impl Future<Output = ()>) -> Result<()> {
        self.context.write_memory.close();
        let files = self.files.all();
        let stored = join_all(files.iter().map(OpenFile::flush)).await;
        join_all(files.iter().map(|file| file.settle())).await;
        let queued = match &self.context.write_back {
            Some(write_back) => write_back.finish(give_up).await.map_err(by_inode),
            None => Ok(()),
        };
        self.context.locks.finish().await;
        self.context.channel.close_leases().await;
        stored.into_iter().chain([queued]).collect()
    }
}
