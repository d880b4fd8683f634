//! Answers questions from the tree. If it does not know, the question waits for the changes that matter to it, and the tree learns
//! from the masters' answer.

use std::time::Instant;

use gabion_client::{AttributeFilter, Error, ErrorCode, FsPath, Ino, Metadata, MetadataPage};
use gabion_protocol::limits::LIST_PAGE_MAX;

use super::state::WriteBack;
use super::tree::{Moment, Slot, Tree, only_name};

impl WriteBack {
    /// Returns whether the tree knows what is at `path` below `base`.
    pub(crate) fn knows(&self, base: Ino, path: &FsPath) -> bool {
        let state = self.state.lock();
        state.is_trusted() && state.tree.find(base, path).is_some()
    }

    /// Returns whether the masters lack a change of `ino`.
    pub(crate) fn is_pending(&self, ino: Ino) -> bool {
        self.state.lock().queue.last_of(ino) > 0
    }

    /// If the entry `path` of `base` leads to a delegated directory or one above it, returns a time since which nobody can have moved
    /// it or changed its permissions. A cached answer from after that time is as good as a new one.
    pub(crate) fn fixed_since(&self, base: Ino, path: &FsPath) -> Option<Instant> {
        let state = self.state.lock();
        state.tree.roots_through(base, only_name(path)?).next()?;
        state
            .granted
            .filter(|_| state.is_trusted() && !state.has_failed && !state.tree.is_stalled())
    }

    /// Returns a directory that the masters know, and that is under the same quotas as `directory`.
    pub(crate) fn anchor(&self, directory: Ino) -> Ino {
        let state = self.state.lock();
        state
            .tree
            .directories
            .get(&directory)
            .map_or(directory, |known| known.anchor)
    }

    /// Returns whether the mount has created `file` in a delegation, and so has just checked its quotas.
    pub(crate) fn is_new(&self, file: Ino) -> bool {
        self.state.lock().tree.inode(file).is_some_and(|inode| inode.is_new)
    }

    /// Does what [`gabion_client::At::stat`] does.
    pub(crate) async fn stat(&self, base: Ino, path: &FsPath, filter: AttributeFilter) -> Result<Metadata, Error> {
        let is_plain = filter == AttributeFilter::for_stat();
        {
            let state = self.state.lock();
            state.check()?;
            let has_no_others = || path.is_root() && state.tree.inode(base).is_some_and(|inode| inode.is_new);
            if (is_plain || has_no_others())
                && state.is_trusted()
                && let Some(found) = state.tree.find(base, path)
            {
                let found = found.map(|inode| {
                    path.name()
                        .map_or_else(|| inode.metadata.clone(), |name| inode.named(base, name))
                });
                return found.ok_or_else(|| Error::new(ErrorCode::NotFound, "no such file or directory"));
            }
        }
        let asked = self.prepare(base, path).await?;
        let mut answer = match is_plain {
            true => self.client.leases().stat(base, path).await,
            false => self.client.at(base).stat(path, filter).await,
        };
        let name = only_name(path);
        let is_worth_listing = self.learn(|tree| {
            match (&mut answer, name) {
                (Ok(found), _) if is_plain && !path.is_in_snapshot() => {
                    if let Some(parent) = name.map_or(found.parent, |_| Some(base)) {
                        tree.learn(parent, found, asked);
                    }
                    tree.update_directory(found);
                }
                (Err(error), Some(name)) if error.is_not_found() => {
                    tree.learn_absence(base, name, asked);
                    return tree
                        .directory(base)
                        .is_some_and(|known| !known.is_complete && !known.is_listed);
                }
                _ => {}
            }
            false
        });
        if is_worth_listing == Some(true) {
            // The program is probably about to create many files here. If the listing fails, each of them costs a query.
            let _ = self.list(base, &FsPath::root(), None, LIST_PAGE_MAX as u32).await;
        }
        answer
    }

    /// Does what [`gabion_client::At::list`] does, with the attributes that `stat` needs.
    pub(crate) async fn list(
        &self,
        base: Ino,
        path: &FsPath,
        after: Option<&str>,
        limit: u32,
    ) -> Result<MetadataPage, Error> {
        {
            let state = self.state.lock();
            state.check()?;
            if path.is_root()
                && state.is_trusted()
                && let Some(page) = state.tree.list(base, after, limit as usize)
            {
                return Ok(page);
            }
        }
        let asked = if path.is_root() {
            let last = self.state.lock().queue.last_of(base);
            if last > 0 {
                self.state.lock().queue.hurry(last);
                self.until(|state| state.queue.has_stored(last) || state.lacks_space())
                    .await?;
            }
            let is_stuck = !self.state.lock().queue.has_stored(last);
            if is_stuck && let Some(page) = Box::pin(self.list_past_queue(base, after, limit)).await? {
                return Ok(page);
            }
            self.store_up_to(last).await?;
            self.state.lock().tree.now()
        } else {
            self.prepare(base, path).await?
        };
        let mut page = self.client.leases().list(base, path, after, limit).await?;
        if path.is_root() {
            self.learn(|tree| {
                tree.learn_page(base, after.is_none(), &page, asked);
                page.entries.iter_mut().for_each(|found| tree.update_directory(found));
            });
        }
        Ok(page)
    }

    /// Lists `directory` although the queue waits for space, because users must see what they can remove. Returns `None` if the tree
    /// cannot complete the masters' answer.
    async fn list_past_queue(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Option<MetadataPage>, Error> {
        let mut after = after.map(str::to_owned);
        loop {
            let asked = self.state.lock().tree.now();
            let (at, itself) = (self.client.at(directory), FsPath::root());
            let page = match at
                .list(&itself, after.as_deref(), limit, AttributeFilter::for_stat())
                .await
            {
                // The directory itself is still queued.
                Err(error) if error.is_not_found() => MetadataPage {
                    entries: Vec::new(),
                    more: false,
                },
                page => page?,
            };
            let next = page.continuation();
            let overlaid = self.state.lock().tree.overlay(directory, after.as_deref(), page, asked);
            let Some(mut entries) = overlaid else { return Ok(None) };
            // A page whose entries have all been removed would give the caller no name to continue with.
            if !entries.is_empty() || next.is_none() {
                let more = next.is_some() || entries.len() > limit as usize;
                entries.truncate(limit as usize);
                return Ok(Some(MetadataPage { entries, more }));
            }
            after = next;
        }
    }

    /// Waits until the masters can answer a question about `path` below `base`, and returns the moment of the question.
    async fn prepare(&self, base: Ino, path: &FsPath) -> Result<Moment, Error> {
        let last = {
            let state = self.state.lock();
            let entry = state.tree.directories.get(&base).zip(only_name(path));
            match entry.map(|(directory, name)| directory.slot(name)) {
                // The masters know the directory too, or it would be complete.
                Some(Slot::Unknown) => 0,
                Some(Slot::Present(ino)) => state.queue.last_of(ino),
                Some(Slot::Absent) | None => state.queue.last_of(base),
            }
        };
        self.store_up_to(last).await?;
        Ok(self.state.lock().tree.now())
    }

    /// Calls `learn` with the tree, unless that is full.
    fn learn<T>(&self, learn: impl FnOnce(&mut Tree) -> T) -> Option<T> {
        let state = &mut *self.state.lock();
        if self.is_tree_full(state) {
            self.work.notify_one();
            return None;
        }
        Some(learn(&mut state.tree))
    }
}
