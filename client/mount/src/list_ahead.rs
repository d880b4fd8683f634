//! Decides when one listing is cheaper than further lookups. Programs such as `git status` and `make` call `stat` on most files of
//! a directory without listing it first.
//!
//! A listing only fills the cache, so it serves the same calls for the same time as a lookup. A name that is not in it is still
//! looked up.

use std::num::NonZeroUsize;
use std::time::Instant;

use lru::LruCache;
use parking_lot::Mutex;

use crate::nodes::Node;

/// Entries in a page that is read ahead.
pub(crate) const PAGE_ENTRIES: u32 = 256;
/// Lookups of existing names after which a directory that fits in one page is listed.
const SMALL_MISSES: u32 = 2;
/// The same for a larger directory. They must be in ascending order, because random lookups would use little of a page.
const LARGE_MISSES: u32 = 4;
const DIRECTORIES: NonZeroUsize = NonZeroUsize::new(1024).expect("it is not zero");

/// The page to read.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) after: Option<String>,
}

#[derive(Debug)]
pub(crate) struct ListAhead(Mutex<LruCache<Node, Misses>>);

/// The lookups in one directory that the cache could not answer.
#[derive(Debug)]
struct Misses {
    since: Instant,
    count: u32,
    /// How many of the last ones were in ascending order.
    ascending: u32,
    last_name: String,
    /// Whether the whole directory has been listed since.
    is_listed: bool,
}

impl Default for ListAhead {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(DIRECTORIES)))
    }
}

impl ListAhead {
    /// Records that the masters were asked at `asked` for `name`, which exists.
    pub(crate) fn missed(&self, directory: Node, name: &str, asked: Instant) {
        let mut directories = self.0.lock();
        let misses = directories.get_or_insert_mut(directory, || Misses {
            since: asked,
            count: 0,
            ascending: 0,
            last_name: String::new(),
            is_listed: false,
        });
        misses.count = misses.count.saturating_add(1);
        misses.ascending = if *misses.last_name < *name {
            misses.ascending.saturating_add(1)
        } else {
            1
        };
        name.clone_into(&mut misses.last_name);
    }

    /// Returns the page to read for a lookup of `name`, which the cache cannot answer. `entries` returns an upper bound for the
    /// size of the directory, and `is_recent` says whether an answer from a given time would still be in the cache.
    pub(crate) fn next_page(
        &self,
        directory: Node,
        name: &str,
        entries: impl FnOnce() -> u64,
        is_recent: impl FnOnce(Instant) -> bool,
    ) -> Option<Page> {
        let mut directories = self.0.lock();
        let misses = directories.get_mut(&directory)?;
        if !is_recent(misses.since) {
            directories.pop(&directory);
            return None;
        }
        if misses.is_listed || misses.count < SMALL_MISSES {
            return None;
        }
        if entries() <= u64::from(PAGE_ENTRIES) {
            return Some(Page { after: None });
        }
        if misses.ascending < LARGE_MISSES || *name <= *misses.last_name {
            return None;
        }
        let after = Some(misses.last_name.clone());
        Some(Page { after })
    }

    /// Records that `page` of `directory` is being read.
    pub(crate) fn begin(&self, directory: Node, page: &Page) {
        let mut directories = self.0.lock();
        if page.after.is_some() {
            directories.pop(&directory);
        } else if let Some(misses) = directories.get_mut(&directory) {
            misses.is_listed = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names for whose lookup a page is read.
    fn listed(names: &str, entries: u64, is_recent: bool) -> String {
        let ahead = ListAhead::default();
        let lists = |name: &&str| {
            let page = ahead.next_page(Node(2), name, || entries, |_| is_recent);
            match &page {
                Some(page) => ahead.begin(Node(2), page),
                None => ahead.missed(Node(2), name, Instant::now()),
            }
            page.is_some()
        };
        names.split(' ').filter(lists).collect()
    }

    #[test]
    fn a_page_is_read_only_if_it_will_probably_be_used() {
        assert_eq!(listed("e d c b a", 9, true), "c");
        assert_eq!(listed("a b c d e f g h i j k", 9000, true), "ej");
        assert_eq!(listed("a c e b d f a", 9000, true), "");
        assert_eq!(listed("a b c d e f", 9, false), "");
    }
}
