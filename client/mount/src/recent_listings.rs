//! Keeps complete listings for the cache time. A program that has called `stat` on the files of a directory often lists it next.
//!
//! A listing is kept with a [stamp](gabion_client::Metadata::entries_stamp) that the directory had before. If the masters still report that
//! stamp when a program opens the directory, no entry has come or gone, and the listing is as good as a new one.

use std::sync::Arc;
use std::time::Instant;

use gabion_client::MetadataPage;
use parking_lot::Mutex;

use crate::nodes::Node;
use crate::weighted_lru::WeightedLru;

/// Approximate bytes of memory for an entry with a name of usual length.
const ENTRY_BYTES: usize = 512;
/// The most entries in all listings. Programs list about as many within the usual cache time.
const ENTRIES_MAX: usize = 16_384;

/// All entries of a directory.
#[derive(Debug, Clone)]
pub(crate) struct RecentListing {
    pub(crate) page: Arc<MetadataPage>,
    pub(crate) asked: Instant,
}

/// The listings, each with its stamp.
#[derive(Debug)]
pub(crate) struct RecentListings(Mutex<WeightedLru<(u64, RecentListing)>>);

impl RecentListings {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Mutex::new(WeightedLru::new(ENTRIES_MAX.min(bytes_max / ENTRY_BYTES))))
    }

    /// Keeps `listing` of `directory`, which had `stamp` before the masters were asked for the listing.
    pub(crate) fn keep(&self, directory: Node, stamp: u64, listing: RecentListing) {
        let entries = listing.page.entries.len() + 1;
        self.0.lock().put(directory, (stamp, listing), entries);
    }

    /// Returns the last listing of `directory` with its stamp.
    pub(crate) fn get(&self, directory: Node) -> Option<(u64, RecentListing)> {
        self.0.lock().get(directory).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_listings_make_room() {
        let recent = RecentListings::new(3 * ENTRY_BYTES);
        let page = Arc::new(MetadataPage {
            entries: Vec::new(),
            more: false,
        });
        for (stamp, directory) in (0..).zip([2, 3, 2, 2, 4, 5]) {
            let (page, asked) = (Arc::clone(&page), Instant::now());
            recent.keep(Node(directory), stamp, RecentListing { page, asked });
        }
        let stamps = [2, 3, 4, 5].map(|directory| recent.get(Node(directory)).map(|(stamp, _)| stamp));
        assert_eq!(stamps, [Some(3), None, Some(4), Some(5)]);
    }
}
