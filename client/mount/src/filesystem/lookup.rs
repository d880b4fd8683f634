//! Looking up names. Every answer comes from the masters during the program's system call, or from a lease or a delegation.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::posix::attributes::Stat;
use crate::posix::errors::Result;
use crate::posix::nodes::{Node, Place};

/// How long a lookup waits for the kernel to drop the old name of a directory. The request itself may hold the lock that this needs.
const DROP_NAME_TIMEOUT: Duration = Duration::from_millis(100);

impl Filesystem {
    /// Looks a name up.
    pub(crate) async fn look_up(&self, directory: Node, name: &str, caller: Caller) -> Result<Stat> {
        let (id, place) = (caller.id(directory, name), self.child(directory, name)?);
        let (was_known, arrived) = (self.context.history.name(directory, name).is_some(), Instant::now());
        let mut result = self.resolve((directory, name), &place, caller).await;
        if let Some(found) = result.as_ref().ok().filter(|_| !place.is_in_snapshot()) {
            self.context.cache.looked_up(directory, name, found);
            let other_name = self.calls.lock().other_name(&id, &place, found.node, arrived);
            // An unknown caller's path can lead through several moved directories, and the kernel retries only once.
            let may_refuse = caller.thread.is_some() || !found.metadata.entry.is_directory();
            let has_moved = match other_name.filter(|_| may_refuse) {
                Some(other_name) => Box::pin(self.has_left(found, &other_name)).await,
                None => false,
            };
            let file = (found.node, has_moved);
            result = self
                .calls
                .lock()
                .check_rename_target(&id, &place, file, was_known, Instant::now())
                .and(result);
        } else {
            self.calls.lock().end_lookups(&id);
        }
        let result = self.or_rival(&id, (directory, name), result).await;
        self.calls
            .lock()
            .looked_up(&id, caller.user, place, result.as_ref().ok());
        result
    }

    /// Returns whether the file that a lookup has `found` has lost its `other_name`.
    async fn has_left(&self, found: &Stat, other_name: &Place) -> bool {
        let entry = &found.metadata.entry;
        entry.is_directory()
            || found.links == 1
            || !self
                .find(other_name)
                .await
                .is_ok_and(|other| other.entry.ino == entry.ino)
    }

    async fn resolve(&self, (directory, name): (Node, &str), place: &Place, caller: Caller) -> Result<Stat> {
        if let Some(stat) = self.fixed_by_delegation(directory, place) {
            return Ok(self.for_kernel(directory, stat).await);
        }
        let asked = Instant::now();
        match self.find(place).await {
            Ok(metadata) => {
                self.check_past(&metadata, 0, caller).await?;
                Ok(self.found(directory, place, metadata, asked).await)
            }
            Err(errno) => Err(Box::pin(self.fail_lookup((directory, name), caller, errno)).await),
        }
    }

    /// Returns the cached answer about `place` in `directory`, if that is on the way to a delegation and so cannot have moved.
    fn fixed_by_delegation(&self, directory: Node, place: &Place) -> Option<Stat> {
        let (cache, nodes, name) = (&self.context.cache, &self.context.nodes, place.path.name()?);
        let write_back = self
            .context
            .write_back
            .as_ref()
            .filter(|write_back| !write_back.knows(place.base, &place.path))?;
        let since = write_back.fixed_since(place.base, &place.path)?;
        let stat = self.known(nodes.live(self.context.history.name(directory, name)?.ino))?;
        let is_there = nodes.live(stat.metadata.parent?) == directory && stat.metadata.entry.name == name;
        (is_there && stat.lifetime >= cache.time_left(Some(since))).then_some(stat)
    }

    /// Returns the answer to a lookup in `directory`, once the kernel's pages and names agree with it.
    pub(super) async fn for_kernel(&self, directory: Node, mut stat: Stat) -> Stat {
        if let Some(file) = self.files.get(stat.node) {
            file.prepare_lookup(&mut stat).await;
        }
        let entry = &stat.metadata.entry;
        if entry.is_directory()
            && let Some((parent, name)) = self.context.history.moved_from(stat.node, directory, &entry.name)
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
            self.context.history.keep_name(directory, name, &metadata.entry);
        }
        // A snapshot may be replaced by another of the same name. Its files notice that when they are opened, but only for one of
        // their names.
        let has_links = !metadata.entry.is_directory() && metadata.posix.is_some_and(|posix| posix.links > 1);
        // The kernel caches attributes and the target of a symlink for all users, so only a lookup can keep some of them out.
        let is_for_all = metadata.entry.target().is_none() && metadata.past.as_ref().is_none_or(|past| past.is_open(0));
        let keeps_name = place.is_in_snapshot() && is_for_all && !has_links;
        let mut stat = self.learn(node, metadata, asked);
        if keeps_name {
            stat.name_lifetime = self.context.cache.time_left(Some(asked));
        }
        self.for_kernel(directory, stat).await
    }
}
