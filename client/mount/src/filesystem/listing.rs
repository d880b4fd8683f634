//! Reading directories. Each page is asked for by the name before it, so entries that come and go meanwhile make no
//! other one appear twice or not at all. [`crate::posix::positions`] explains how the kernel says where it continues.

use std::collections::BTreeMap;
use std::time::Instant;

use gabion_client::{AttributeFilter, Metadata, MetadataPage};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::permissions::READ;

use super::tables::{Filesystem, Listing, Page};
use crate::kernel::callers::Caller;
use crate::lifecycle::journal::format::{Record, SavedListing};
use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::{Node, Place};
use crate::posix::positions::{FIRST, Width};

/// How many leased entries a new handle takes that continues a listing.
const RESUMED_ENTRIES: usize = 256;

impl Page {
    /// Returns whether the entries that follow the name `after` begin in this page.
    fn continues(&self, after: Option<&str>) -> bool {
        let last = self.found.entries.last().filter(|_| self.found.more);
        self.after.as_deref() <= after && last.is_none_or(|last| after < Some(&last.entry.name))
    }
}

impl Filesystem {
    /// Opens a directory, and returns the handle.
    pub(crate) async fn open_directory(&self, directory: Node, caller: Caller) -> Result<u64> {
        if caller.user != 0 && self.context.nodes.place(directory)?.is_in_snapshot() {
            let found = self.ask(directory, AttributeFilter::for_stat()).await?;
            self.check_past(&found, READ, caller).await?;
        }
        let handle = self.listings.add(Listing::default().into());
        self.context
            .journal
            .record(|| Record::Listed(handle, 0, SavedListing::default()));
        Ok(handle)
    }

    pub(crate) fn release_directory(&self, handle: u64) {
        self.context.journal.record(|| Record::ReleasedListing(handle));
        if let Some(listing) = self.listings.remove(handle)
            && let Ok(mut listing) = listing.try_lock()
            && let Some(directory) = listing.unfinished
        {
            self.context
                .positions
                .paused(directory, std::mem::take(&mut listing.cursors));
        }
    }

    /// Passes entries of `directory` from `position` on to `add`, each with the position after it, until that returns
    /// `false`. Passes none at the end of the directory.
    pub(crate) async fn list(
        &self,
        directory: Node,
        handle: u64,
        (position, caller): (u64, Caller),
        mut add: impl FnMut(u64, &str, &Stat) -> bool,
    ) -> Result<()> {
        let (listing, place) = (self.listings.get(handle)?, self.context.nodes.place(directory)?);
        let (mut listing, width) = (listing.lock().await, Width::of(position, caller));
        if position < FIRST {
            *listing = Listing::default();
            if !self.list_dots(directory, position, &mut add).await? {
                return Ok(());
            }
        }
        let after = match position {
            ..=FIRST => None,
            _ => Some(
                self.name_before((directory, &place), &mut listing, (position, width))
                    .await?,
            ),
        };
        let mut cursors = BTreeMap::from_iter(after.clone().map(|name| (position, name)));
        let add = |name: &str, found: &Stat| {
            let mut next = width.position_after(name);
            // Narrow positions can be equal. The handle then tells them apart.
            while cursors.contains_key(&next) {
                next -= 1;
            }
            let is_added = add(next, name, found);
            if is_added {
                cursors.insert(next, name.to_owned());
                self.context.positions.listed(directory, next, name);
            }
            is_added
        };
        let is_answered = self.list_after((directory, &place), &mut listing, after, add).await?;
        (listing.unfinished, listing.cursors) = (is_answered.then_some(directory), cursors);
        let (cursors, is_partial) = (&listing.cursors, listing.is_partial);
        let saved = || SavedListing {
            cursors: cursors.clone(),
            is_partial,
        };
        self.context
            .journal
            .record(|| Record::Listed(handle, position, saved()));
        Ok(())
    }

    /// Passes those of `.` and `..` to `add` that follow `position`, and returns whether it takes more.
    async fn list_dots(
        &self,
        directory: Node,
        position: u64,
        mut add: impl FnMut(u64, &str, &Stat) -> bool,
    ) -> Result<bool> {
        let own = self.stat(directory).await?;
        self.context.owners.learn(std::slice::from_ref(&own.metadata)).await;
        let parent = own
            .metadata
            .parent
            .map_or(directory, |ino| self.context.nodes.live(ino));
        let dots = [(1, ".", directory), (FIRST, "..", parent)];
        // The kernel uses only the number and the kind of these two.
        Ok(dots
            .into_iter()
            .all(|(next, name, node)| position >= next || add(next, name, &Stat { node, ..own.clone() })))
    }

    /// Returns the name that `position` follows. If the mount has forgotten it, the directory is searched. Fails with `ESTALE` if
    /// the name is not there any more, because any guess could skip entries.
    async fn name_before(
        &self,
        at: (Node, &Place),
        listing: &mut Listing,
        (position, width): (u64, Width),
    ) -> Result<String> {
        let known = listing.cursors.get(&position).cloned();
        if let Some(name) = known.or_else(|| self.context.positions.name(at.0, position)) {
            return Ok(name);
        }
        let mut after = None;
        loop {
            let page = &self.page_after(at, listing, after.as_deref()).await?.found;
            let mut names = page.entries.iter().map(|found| &found.entry.name);
            if let Some(name) = names.find(|name| width.position_after(name) == position) {
                return Ok(name.clone());
            }
            after = Some(page.continuation().ok_or(Errno::ESTALE)?);
        }
    }

    /// Passes entries that follow the name `after` to `add`, and returns whether there were any.
    async fn list_after(
        &self,
        at: (Node, &Place),
        listing: &mut Listing,
        mut after: Option<String>,
        mut add: impl FnMut(&str, &Stat) -> bool,
    ) -> Result<bool> {
        // An answer never spans two pages, because the kernel may ask again for any part of it.
        loop {
            let &Page {
                found: ref page,
                asked,
                lacks_names,
                ..
            } = self.page_after(at, listing, after.as_deref()).await?;
            let start = page
                .entries
                .partition_point(|found| Some(&found.entry.name) <= after.as_ref());
            let mut is_answered = false;
            for metadata in &page.entries[start..] {
                let Some(found) = self.listed(at, metadata, asked).await? else {
                    continue;
                };
                if !add(&metadata.entry.name, &found) {
                    self.context.nodes.forget(found.node, 1);
                    return Ok(true);
                }
                is_answered = true;
            }
            // The kernel would take an empty answer for the end of the directory.
            if is_answered {
                return Ok(true);
            }
            after = page.continuation();
            if after.is_none() {
                // `rsync --delete` and backup programs would take the missing names for removed.
                return match (listing.is_partial, lacks_names) {
                    (true, _) => Err(Errno::ENOSPC),
                    (false, true) => Err(Errno::EACCES),
                    (false, false) => Ok(false),
                };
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
            current => {
                let current = current?;
                context.owners.learn(std::slice::from_ref(&current)).await;
                Ok(Some(self.found(directory, &place, current, asked).await))
            }
        }
    }

    /// Returns the page in which the entries after the name `after` begin.
    async fn page_after<'a>(
        &self,
        (directory, place): (Node, &Place),
        listing: &'a mut Listing,
        after: Option<&str>,
    ) -> Result<&'a Page> {
        let held = listing.page.take();
        let is_resumed = held.is_none() && after.is_some();
        if let Some(held) = held.filter(|page| page.continues(after)) {
            return Ok(listing.page.insert(held));
        }
        let (context, asked) = (&self.context, Instant::now());
        // An NFS server opens the directory again for every few entries, so most of a whole page would never be used.
        let leased = is_resumed && !place.is_in_snapshot() && context.write_back.is_none();
        let leased = leased
            .then(|| context.leases.known_page(place.base, after, RESUMED_ENTRIES))
            .flatten();
        let read = match leased {
            Some(page) => Ok(page),
            None => context.list(place, after, LIST_PAGE_MAX as u32).await.map_err(by_inode),
        };
        let lacks_names = matches!(read, Err(Errno::EACCES));
        let found = match read {
            // The C library takes `ENOENT` for the end of the listing, so the directory looks empty.
            Err(Errno::ESTALE) if self.is_removed_directory(directory).await => return Err(Errno::ENOENT),
            Err(Errno::ENOSPC) => {
                listing.is_partial = true;
                self.read_stored_page(place, after).await?
            }
            Err(Errno::EACCES) => self.read_granted_page(place, after).await?,
            read => read?,
        };
        self.expect_reads(place, after.is_none(), &found);
        context.owners.learn(&found.entries).await;
        let after = after.map(str::to_owned);
        Ok(listing.page.insert(Page {
            after,
            found,
            asked,
            lacks_names,
        }))
    }

    /// Reads a page with the names that the key may still see.
    async fn read_granted_page(&self, place: &Place, after: Option<&str>) -> Result<MetadataPage> {
        let (names, filter) = (
            self.context.client.at(place.base),
            place.filter(AttributeFilter::for_stat()),
        );
        let page = names
            .list(&place.path, after, LIST_PAGE_MAX as u32, filter)
            .await
            .map_err(by_inode)?;
        tracing::warn!(
            "a listing ends with EACCES, because the key has lost a grant; an operator can accept that with `gabion admin key forget`, or withdraw a suspended grant"
        );
        Ok(page)
    }

    /// Reads a page without the entries that another mount's stalled queue changes, so that users can remove the rest.
    async fn read_stored_page(&self, place: &Place, after: Option<&str>) -> Result<MetadataPage> {
        let context = &self.context;
        let is_own_queue = context.write_back_says(|write_back| write_back.is_pending(place.base));
        if is_own_queue {
            return Err(Errno::ENOSPC);
        }
        context
            .client
            .at(place.base)
            .list_stored(&place.path, after)
            .await
            .map_err(by_inode)
    }
}
