//! Reading directories. Each page is asked for by the name before it, so entries that come and go meanwhile make no
//! other one appear twice or not at all.

use std::sync::Arc;
use std::time::Instant;

use gabion_client::{Metadata, MetadataPage};
use gabion_protocol::Feature;
use gabion_protocol::limits::LIST_PAGE_MAX;

use super::tables::{Filesystem, Listing};
use crate::attributes::Stat;
use crate::errors::{Errno, Result, by_inode};
use crate::journal::format::{Record, SavedListing};
use crate::nodes::{Node, Place};

/// The position of the first entry after `.` and `..`.
const FIRST: u64 = 2;

impl Filesystem {
    /// Opens a directory, and returns the handle.
    pub(crate) fn open_directory(&self) -> u64 {
        let handle = self.listings.add(Listing::default().into());
        self.context
            .journal
            .record(|| Record::Listed(handle, 0, SavedListing::default()));
        handle
    }

    pub(crate) fn release_directory(&self, handle: u64) {
        self.context.journal.record(|| Record::ReleasedListing(handle));
        self.listings.remove(handle);
    }

    /// Reads a page without the entries that another mount's stalled queue changes, so that users can remove the rest.
    async fn read_stored_page(&self, place: &Place, after: Option<&str>) -> Result<(Arc<MetadataPage>, Instant)> {
        let (context, asked) = (&self.context, Instant::now());
        let is_own_queue = context.write_back_says(|write_back| write_back.is_pending(place.base));
        if is_own_queue || !context.client.is_known_at_level(Feature::Stall.level()) {
            return Err(Errno::ENOSPC);
        }
        let page = context.client.at(place.base).list_stored(&place.path, after).await;
        Ok((Arc::new(page.map_err(by_inode)?), asked))
    }

    /// Passes entries of `directory` from `position` on to `add`, each with the position after it, until that returns
    /// `false`. Passes none at the end of the directory.
    pub(crate) async fn list(
        &self,
        directory: Node,
        handle: u64,
        position: u64,
        mut add: impl FnMut(u64, &str, &Stat) -> bool,
    ) -> Result<()> {
        let (listing, journal) = (self.listings.get(handle)?, &self.context.journal);
        let (mut listing, mut saved) = (listing.lock().await, SavedListing::default());
        let is_journaled = journal.is_attached();
        let add = |next, name: &str, found: &Stat| {
            let is_added = add(next, name, found);
            if is_journaled && is_added && next > FIRST {
                saved.cursors.insert(next, name.to_owned());
            }
            is_added
        };
        self.list_from(directory, &mut listing, position, add).await?;
        saved.is_partial = listing.is_partial;
        journal.record(|| Record::Listed(handle, position, saved));
        Ok(())
    }

    async fn list_from(
        &self,
        directory: Node,
        listing: &mut Listing,
        position: u64,
        mut add: impl FnMut(u64, &str, &Stat) -> bool,
    ) -> Result<()> {
        let place = self.context.nodes.place(directory)?;
        if position < FIRST {
            (listing.page, listing.cursors, listing.is_partial) = Default::default();
            let own = self.stat(directory).await?;
            let parent = own
                .metadata
                .parent
                .map_or(directory, |ino| self.context.nodes.live(ino));
            for (next, name, node) in [(1, ".", directory), (FIRST, "..", parent)] {
                // The kernel uses only the number and the kind of these two.
                if position < next && !add(next, name, &Stat { node, ..own.clone() }) {
                    return Ok(());
                }
            }
        }
        let mut position = position.max(FIRST);
        // An answer never spans two pages, because the kernel may ask again for any part of it.
        loop {
            let (start, page, asked) = self.page_at((directory, &place), listing, position).await?;
            let (is_last, mut is_answered) = (!page.more || page.entries.is_empty(), false);
            for metadata in page.entries.iter().skip((position - start) as usize) {
                position += 1;
                let Some(found) = self.listed((directory, &place), metadata, *asked).await? else {
                    continue;
                };
                if !add(position, &metadata.entry.name, &found) {
                    self.context.nodes.forget(found.node, 1);
                    return Ok(());
                }
                is_answered = true;
            }
            // The kernel would take an empty answer for the end of the directory.
            if is_answered {
                return Ok(());
            }
            if is_last {
                return if listing.is_partial { Err(Errno::ENOSPC) } else { Ok(()) };
            }
        }
    }

    /// Returns what to tell the kernel about an entry of a page that was asked for at `asked`, or `None` if its name is gone.
    ///
    /// The kernel treats each entry like the answer to a lookup. An outdated one would undo a rename in the kernel's cache, from which
    /// `getcwd` is answered. So the masters are asked again about an entry that may have moved.
    async fn listed(
        &self,
        (directory, above): (Node, &Place),
        metadata: &Metadata,
        asked: Instant,
    ) -> Result<Option<Stat>> {
        let (entry, context) = (&metadata.entry, &self.context);
        let (place, node) = (above.child(&entry.name)?, context.nodes.live(entry.ino));
        let may_have_moved = (context.cache.has_changed(directory, asked) && context.cache.has_changed(node, asked))
            || context.history.contradicts(directory, entry, node, asked);
        if place.is_in_snapshot() || !may_have_moved {
            return Ok(Some(self.found(directory, &place, metadata.clone(), asked).await));
        }
        let asked = Instant::now();
        match self.find(&place).await {
            Err(Errno::ENOENT) => Ok(None),
            current => Ok(Some(self.found(directory, &place, current?, asked).await)),
        }
    }

    /// Returns the page that holds `position`, or else the last one.
    async fn page_at<'a>(
        &self,
        (directory, place): (Node, &Place),
        listing: &'a mut Listing,
        position: u64,
    ) -> Result<&'a (u64, Arc<MetadataPage>, Instant)> {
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
            let read = self.context.list(place, after, LIST_PAGE_MAX as u32).await;
            let (page, asked) = match read.map_err(by_inode) {
                // The C library takes `ENOENT` for the end of the listing, so the directory looks empty.
                Err(Errno::ESTALE) if self.is_removed_directory(directory).await => return Err(Errno::ENOENT),
                Err(Errno::ENOSPC) => {
                    listing.is_partial = true;
                    self.read_stored_page(place, after).await?
                }
                read => (Arc::new(read?), asked),
            };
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
