//! Reading directories. Each page is asked for by the name before it, so entries that come and go meanwhile make no
//! other one appear twice or not at all.

use std::time::{Duration, Instant};

use gabion_client::MetadataPage;
use gabion_protocol::limits::LIST_PAGE_MAX;

use super::lookup::Found;
use super::tables::{Filesystem, Listing};
use crate::attributes::Stat;
use crate::errors::{Result, by_inode};
use crate::nodes::{Node, Place};

/// The position of the first entry after `.` and `..`.
const FIRST: u64 = 2;

impl Filesystem {
    /// Passes entries of `directory` from `position` on to `add`, each with the position after it, until that returns
    /// `false`. Passes none at the end of the directory.
    pub(crate) async fn list(
        &self,
        directory: Node,
        handle: u64,
        position: u64,
        mut add: impl FnMut(u64, &str, &Found) -> bool,
    ) -> Result<()> {
        let place = self.context.nodes.place(directory)?;
        let listing = self.listings.get(handle)?;
        let mut listing = listing.lock().await;
        if position < FIRST {
            *listing = Listing::default();
            let own = self.stat(directory).await?;
            let parent = own
                .metadata
                .parent
                .map_or(directory, |ino| self.context.nodes.live(ino));
            for (next, name, node) in [(1, ".", directory), (FIRST, "..", parent)] {
                // Of these two the kernel takes nothing but number and kind.
                let found = Found {
                    stat: Stat { node, ..own.clone() },
                    lifetime: Duration::ZERO,
                };
                if position < next && !add(next, name, &found) {
                    return Ok(());
                }
            }
        }
        let position = position.max(FIRST);
        // An answer never spans two pages, because the kernel may ask again for any part of it.
        let (start, page, asked) = self.page_at(&place, &mut listing, position).await?;
        for (metadata, next) in page
            .entries
            .iter()
            .skip((position - start) as usize)
            .zip(position + 1..)
        {
            let name = &metadata.entry.name;
            let found = self
                .found(directory, &place.child(name)?, metadata.clone(), *asked)
                .await;
            if !add(next, name, &found) {
                self.context.nodes.forget(found.stat.node, 1);
                break;
            }
        }
        Ok(())
    }

    /// Returns the page that holds `position`, or else the last one.
    async fn page_at<'a>(
        &self,
        place: &Place,
        listing: &'a mut Listing,
        position: u64,
    ) -> Result<&'a (u64, MetadataPage, Instant)> {
        loop {
            let held = listing.page.take().filter(|(start, page, _)| {
                let count = page.entries.len() as u64;
                *start <= position && (position < start + count || !page.more || count == 0)
            });
            if let Some(held) = held {
                return Ok(listing.page.insert(held));
            }
            let cursor = listing.cursors.range(..=position).next_back();
            let (start, after) = cursor.map_or((FIRST, None), |(start, name)| (*start, Some(name.as_str())));
            let asked = Instant::now();
            // The C library takes `ENOENT` for the end of the listing, so a directory that is out of reach would look empty.
            let page = self
                .context
                .list(place, after, LIST_PAGE_MAX as u32)
                .await
                .map_err(by_inode)?;
            self.expect_reads(place, after.is_none(), &page);
            if let Some(last) = page.entries.last() {
                self.context.clock.learn(last);
                listing
                    .cursors
                    .insert(start + page.entries.len() as u64, last.entry.name.clone());
            }
            listing.page = Some((start, page, asked));
        }
    }
}
