//! Looking up names. A lookup needs an answer that the masters have given during the program's system call, with three exceptions:
//! the name is in a delegated directory, the program only reads attributes, or the masters are about to check the name anyway.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;

use super::tables::Filesystem;
use super::walking::Answer;
use crate::attributes::Stat;
use crate::caller::Caller;
use crate::errors::{Result, by_name};
use crate::list_ahead::{PAGE_ENTRIES, Page};
use crate::nodes::{Node, Place};

/// How long a lookup waits for the kernel to drop the old name of a directory. The request itself may hold the lock that this needs.
const DROP_NAME_TIMEOUT: Duration = Duration::from_millis(100);

impl Filesystem {
    /// Looks a name up.
    pub(crate) async fn look_up(&self, directory: Node, name: &str, caller: Caller) -> Result<Stat> {
        let result = self.resolve(directory, name, caller).await;
        let found = self.or_rival(caller.thread, (directory, name), result).await;
        self.note_seen(caller, (directory, name), found.as_ref().ok().map(|found| found.node));
        let found = found?;
        self.note_retry(caller.thread, (directory, name), &found);
        Ok(found)
    }

    async fn resolve(&self, directory: Node, name: &str, caller: Caller) -> Result<Stat> {
        let (earlier, previous) = (self.walks.take(caller.thread), self.last_lookups.take(caller.thread));
        let was_known = previous.is_some() && self.context.cache.name(directory, name).is_some();
        if let Some(write_back) = &self.context.write_back {
            let (place, asked) = (self.child(directory, name)?, Instant::now());
            if write_back.knows(place.base, &place.path) {
                let found = self.found(directory, &place, self.find(&place).await?, asked).await;
                self.context.recent_lookups.keep(&found);
                self.check_rename_lookup(caller, previous, (place, was_known), &found)
                    .await?;
                return Ok(found);
            }
            if let Some(since) = write_back.fixed_since(place.base, &place.path)
                && let Some(stat) = self.cached(directory, name)
                && stat.lifetime >= self.context.cache.left(since)
            {
                return Ok(self.for_kernel(directory, stat).await);
            }
        }
        let cache = &self.context.cache;
        let may_save = || {
            earlier.is_some() || cache.name(directory, name).is_some() || self.page_to_read(directory, name).is_some()
        };
        let mut walking = None;
        if cache.is_enabled()
            && may_save()
            && let Some(call) = self.callers.call(caller).await
        {
            walking = self.callers.with_path(caller, call).await;
            let is_whole_path = walking.as_ref().is_some_and(|walking| walking.path == name);
            let known = if call.reads_attributes() {
                self.cached_or_listed(directory, name).await
            } else if let Some(removal) = call.removal().filter(|_| is_whole_path) {
                let known = self.known_for(removal, directory, name, caller);
                known.inspect(|stat| self.note_unchecked(caller.thread, directory, stat))
            } else {
                None
            };
            if let Some(stat) = known {
                return Ok(self.for_kernel(directory, stat).await);
            }
        }
        let (place, is_cached) = (self.child(directory, name)?, self.cached(directory, name).is_some());
        let answer = match walking {
            Some(walking) => {
                self.continue_walk(caller.thread, walking, earlier, directory, place)
                    .await
            }
            None => Answer::ask(&self.context, directory, place).await,
        };
        let (place, asked) = (answer.place, answer.asked);
        let metadata = answer.found.map_err(by_name).inspect_err(|_| {
            self.context.cache.take_name(directory, name);
        })?;
        let found = self.found(directory, &place, metadata, asked).await;
        if !place.is_in_snapshot() {
            if !is_cached {
                self.context.list_ahead.missed(directory, name, asked);
            }
            self.context.recent_lookups.keep(&found);
            self.check_rename_lookup(caller, previous, (place, was_known), &found)
                .await?;
        }
        Ok(found)
    }

    /// Returns what [`Self::cached`] does, after reading a page of `directory` if that is worth it.
    async fn cached_or_listed(&self, directory: Node, name: &str) -> Option<Stat> {
        if let Some(stat) = self.cached(directory, name) {
            // A directory does not count, because it is looked up again for every path below it.
            if !stat.metadata.entry.is_directory() {
                self.context.list_ahead.hit(directory);
            }
            return Some(stat);
        }
        let page = self.page_to_read(directory, name)?;
        self.context.list_ahead.begin(directory, &page, Instant::now());
        self.list_ahead(directory, page).await?;
        self.cached(directory, name)
    }

    /// Returns the page of `directory` that is worth reading instead of looking `name` up.
    fn page_to_read(&self, directory: Node, name: &str) -> Option<Page> {
        let cache = &self.context.cache;
        // The totals count everything below the directory, which is at least its own entries.
        let entries = || {
            cache
                .answer(directory)
                .map_or(u64::MAX, |(known, _)| known.entry.children)
        };
        let is_recent = |since| !cache.left(since).is_zero();
        let page = self.context.list_ahead.next_page(directory, name, entries, is_recent)?;
        // The entries of a snapshot have the inode numbers of the live files, whose answers they would replace.
        (!self.context.nodes.place(directory).ok()?.is_in_snapshot()).then_some(page)
    }

    /// Fills the cache with a page of `directory`. If that fails, the lookups go to the masters.
    async fn list_ahead(&self, directory: Node, page: Page) -> Option<()> {
        let (cache, nodes) = (&self.context.cache, &self.context.nodes);
        let (place, after) = (nodes.place(directory).ok()?, page.after.as_deref());
        let (page, asked) = self.read_page((directory, &place), after, PAGE_ENTRIES).await.ok()?;
        if cache.has_changed(directory, asked) {
            return None;
        }
        for metadata in &page.entries {
            cache.keep_name(directory, &metadata.entry.name, &metadata.entry);
            // An open file is left alone, because the kernel would not hear of its change.
            cache.keep_answer(nodes.live(metadata.entry.ino), Arc::new(metadata.clone()), asked);
        }
        Some(())
    }

    /// Returns the node that had this name within the cache time.
    fn cached(&self, directory: Node, name: &str) -> Option<Stat> {
        self.last_known(directory, name).filter(|stat| !stat.lifetime.is_zero())
    }

    /// Returns the node that had this name last, however long ago. The answer about the node itself says where it was.
    pub(super) fn last_known(&self, directory: Node, name: &str) -> Option<Stat> {
        let nodes = &self.context.nodes;
        let stat = self.last_answer(nodes.live(self.context.cache.name(directory, name)?.ino))?;
        let parent = nodes.live(stat.metadata.parent?);
        (parent == directory && stat.metadata.entry.name == name).then_some(stat)
    }

    /// Returns the answer to a lookup in `directory`, once the kernel's pages and names agree with it.
    pub(super) async fn for_kernel(&self, directory: Node, mut stat: Stat) -> Stat {
        if let Some(file) = self.files.get(stat.node) {
            file.prepare_lookup(&mut stat).await;
        }
        let entry = &stat.metadata.entry;
        if entry.is_directory()
            && let Some((parent, name)) = self.context.cache.moved_from(stat.node, directory, &entry.name)
            && !self.context.is_ending()
        {
            // Another client has moved the directory. The kernel cannot follow that during a rename of its own, and would fail
            // with `ESTALE`.
            let (context, dropping) = (Arc::clone(&self.context), self.dropping_names.clone());
            dropping.send_modify(|count| *count += 1);
            tokio::task::spawn_blocking(move || {
                context.kernel.drop_name(parent, &name);
                dropping.send_modify(|count| *count -= 1);
            });
        }
        // If the rename has locked the old parent, the notice must wait until it has failed. The kernel then tries again, and
        // first looks up the parents without a lock. Those lookups wait here, so that the notice is not overtaken.
        if *self.dropping_names.borrow() > 0 {
            let mut dropping = self.dropping_names.subscribe();
            drop(tokio::time::timeout(DROP_NAME_TIMEOUT, dropping.wait_for(|count| *count == 0)).await);
        }
        stat
    }

    /// Takes what the masters have at `place` in `directory`, and counts a lookup of it.
    pub(super) async fn found(&self, directory: Node, place: &Place, metadata: Metadata, asked: Instant) -> Stat {
        let node = self.context.nodes.look_up(place, &metadata);
        if let Some(name) = place.path.name().filter(|_| !place.is_in_snapshot()) {
            self.context.cache.keep_name(directory, name, &metadata.entry);
        }
        // A snapshot may be replaced by another of the same name. Its files notice that when they are opened, but only for one of
        // their names.
        let has_links = !metadata.entry.is_directory() && metadata.posix().is_some_and(|posix| posix.links > 1);
        let keeps_name = place.is_in_snapshot() && metadata.entry.target().is_none() && !has_links;
        let mut stat = self.learn(node, metadata, asked);
        if keeps_name {
            stat.name_lifetime = self.context.cache.left(asked);
        }
        self.for_kernel(directory, stat).await
    }
}
