//! Keeps the files and symlinks that lookups have just found.
//!
//! The kernel opens a path with several requests, and another client can replace the file between them. After `ESTALE` the kernel
//! starts again only once. So the mount continues with the file that the lookup has found, as a local file system does.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;
use gabion_protocol::limits::READ_TOKEN_MS;
use lru::LruCache;
use parking_lot::Mutex;

use crate::attributes::Stat;
use crate::nodes::Node;

/// An entry only has to outlast the system call that has caused it.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("it is not zero");
/// The masters keep the content of a removed file for at least this long.
const LIFETIME: Duration = Duration::from_millis(READ_TOKEN_MS);

#[derive(Debug)]
pub(crate) struct RecentLookups(Mutex<LruCache<Node, (Arc<Metadata>, Instant)>>);

impl Default for RecentLookups {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(ENTRIES_MAX)))
    }
}

impl RecentLookups {
    /// Keeps the result of a lookup that has just been answered.
    pub(crate) fn keep(&self, found: &Stat) {
        if !found.metadata.entry.is_directory() {
            self.0
                .lock()
                .put(found.node, (Arc::clone(&found.metadata), Instant::now()));
        }
    }

    /// Returns what a recent lookup has found about `node`.
    pub(crate) fn get(&self, node: Node) -> Option<Arc<Metadata>> {
        let lookups = self.0.lock();
        let (found, answered) = lookups.peek(&node)?;
        (answered.elapsed() < LIFETIME).then(|| Arc::clone(found))
    }
}
