//! Looking up, making, removing and renaming. Each change is one command, and durable when it is answered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{At, ChangeOptions, CreateOptions, DirOptions, Ino, Metadata, Precondition};

use super::tables::Filesystem;
use crate::attributes::{SETGID, Stat, stat_filter};
use crate::errors::{Errno, Result, by_name};
use crate::locks::Author;
use crate::nodes::{Node, Place};

/// How often a removal begins again because other clients have put something else under the name.
const ATTEMPTS: usize = 64;

/// How long a lookup waits for the kernel to drop the old name of a directory. The request itself may hold the lock that this needs.
const DROP_NAME_TIMEOUT: Duration = Duration::from_millis(100);

/// What a name leads to.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) stat: Stat,
    /// How long the kernel may rely on the name. That is zero outside of snapshots: a program that follows an outdated name
    /// would change the wrong file.
    pub(crate) lifetime: Duration,
}

/// What is to be made.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NewEntry<'a> {
    File { mode: u32 },
    Directory { mode: u32 },
    Symlink { target: &'a str },
}

impl Filesystem {
    fn child(&self, directory: Node, name: &str) -> Result<Place> {
        self.context.nodes.place(directory)?.child(name)
    }

    async fn find(&self, place: &Place) -> Result<Metadata> {
        self.context.stat(place, stat_filter()).await.map_err(by_name)
    }

    /// Looks a name up. The cache answers only if it can and `may_be_outdated` says so.
    pub(crate) async fn look_up(
        &self,
        directory: Node,
        name: &str,
        may_be_outdated: impl Future<Output = bool>,
    ) -> Result<Found> {
        // The entry is read again, because the file may be written meanwhile.
        if self.cached(directory, name).is_some()
            && may_be_outdated.await
            && let Some(stat) = self.cached(directory, name)
        {
            return Ok(self.for_kernel(directory, stat, Duration::ZERO).await);
        }
        let (place, asked) = (self.child(directory, name)?, Instant::now());
        let metadata = self.find(&place).await.inspect_err(|_| {
            self.context.cache.take_name(directory, name);
        })?;
        Ok(self.found(directory, &place, metadata, asked).await)
    }

    /// Returns the node that had this name within the cache time. The answer about the node itself says where it was.
    fn cached(&self, directory: Node, name: &str) -> Option<Stat> {
        let nodes = &self.context.nodes;
        let stat = self.known(nodes.live(self.context.cache.name(directory, name)?.ino))?;
        let parent = nodes.live(stat.metadata.parent?);
        (parent == directory && stat.metadata.entry.name == name).then_some(stat)
    }

    /// Returns the answer to a lookup in `directory`, once the kernel's pages and names agree with it.
    async fn for_kernel(&self, directory: Node, mut stat: Stat, lifetime: Duration) -> Found {
        if let Some(file) = self.files.get(stat.node)
            && !file.prepare_lookup().await
        {
            stat.lifetime = Duration::ZERO;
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
        Found { stat, lifetime }
    }

    /// Takes what the masters have at `place` in `directory`, and counts a lookup of it.
    pub(super) async fn found(&self, directory: Node, place: &Place, metadata: Metadata, asked: Instant) -> Found {
        let node = self.context.nodes.look_up(place, &metadata);
        if let Some(name) = place.path.name().filter(|_| !place.is_in_snapshot()) {
            self.context.cache.keep_name(directory, name, &metadata.entry);
        }
        // A snapshot may be replaced by another of the same name. Its files notice that when they are opened.
        let lifetime = match place.is_in_snapshot() && metadata.entry.target().is_none() {
            true => self.context.cache.left(asked),
            false => Duration::ZERO,
        };
        self.for_kernel(directory, self.learn(node, metadata, asked), lifetime)
            .await
    }

    /// Makes an entry for the user and group `owner`. It exists at once, so that `O_EXCL` holds among all clients.
    pub(crate) async fn make(
        &self,
        directory: Node,
        name: &str,
        new: NewEntry<'_>,
        owner: (u32, u32),
        user: u32,
    ) -> Result<Found> {
        let author = self.context.locks.admit(user).await?;
        let place = self.child(directory, name)?.writable()?;
        let above = self.stat(directory).await?.metadata;
        let mut options = ChangeOptions::default();
        options
            .attributes
            .changes
            .push(self.context.owners.for_new(owner, &above));
        let (path, setgid, sent) = (&place.path, above.entry.mode & SETGID, Instant::now());
        let make = |at: At, options| async move {
            match new {
                NewEntry::File { mode } => {
                    at.create_empty(path, CreateOptions::default().mode(mode), options)
                        .await
                }
                NewEntry::Directory { mode } => {
                    at.create_dir(path, DirOptions::default().mode(mode | setgid), options)
                        .await
                }
                NewEntry::Symlink { target } => at.symlink(path, target, options).await,
            }
        };
        let made = self.context.change(author, &place, options, make).await;
        let found = self.found(directory, &place, made.map_err(by_name)?, sent).await;
        self.context
            .cache
            .created(directory, found.stat.node, found.stat.metadata.changed_ms);
        Ok(found)
    }

    /// Removes a file or symlink, or with `is_directory` an empty directory.
    pub(crate) async fn remove(&self, directory: Node, name: &str, is_directory: bool, user: u32) -> Result<()> {
        let author = self.context.locks.admit(user).await?;
        let place = self.child(directory, name)?.writable()?;
        let mut guess = self.context.cache.take_name(directory, name);
        for _ in 0..ATTEMPTS {
            let ino = match guess.take() {
                Some(guess) if guess.is_directory == is_directory => guess.ino,
                _ => match self.find(&place).await?.entry {
                    entry if entry.is_directory() == is_directory => entry.ino,
                    _ if is_directory => return Err(Errno::ENOTDIR),
                    _ => return Err(Errno::EISDIR),
                },
            };
            let removed = self.remove_inode(author, &place, ino, is_directory).await;
            self.changed(directory);
            if removed != Err(Errno::ESTALE) {
                return removed;
            }
        }
        Err(Errno::EBUSY)
    }

    /// Removes `ino` from `place`. Fails with `ESTALE` if it is not there.
    async fn remove_inode(&self, author: Author, place: &Place, ino: Ino, is_directory: bool) -> Result<()> {
        let node = self.context.nodes.live(ino);
        let _not_opened = self.removal(node).write().await;
        let file = self.files.get(node);
        let mut is_for_good = !self.context.uses_trash || is_directory || self.context.cache.is_young(node);
        // A file in the trash can be read, but not written.
        if !is_for_good && let Some(file) = &file {
            is_for_good = file.handles.is_open_for_writing().await;
        }
        let options = ChangeOptions {
            precondition: Some(Precondition::Inode(ino)),
            keep_open: is_for_good && file.is_some(),
            ..ChangeOptions::default()
        };
        if is_for_good {
            let delete = |at: At, options| async move { at.delete(&place.path, options).await };
            self.context
                .change(author, place, options, delete)
                .await
                .map_err(by_name)?;
            file.inspect(|file| file.keep());
        } else {
            if let Some(file) = file {
                file.flush().await?;
            }
            let discard = |at: At, options| async move { at.move_to_trash(&place.path, options).await };
            self.context
                .change(author, place, options, discard)
                .await
                .map_err(by_name)?;
        }
        self.changed(node);
        Ok(())
    }

    /// Gives an entry another directory and name.
    pub(crate) async fn rename(&self, from: (Node, &str), to: (Node, &str), replaces: bool, user: u32) -> Result<()> {
        let author = self.context.locks.admit(user).await?;
        let (source, target) = (
            self.child(from.0, from.1)?.writable()?,
            self.child(to.0, to.1)?.writable()?,
        );
        let (cache, nodes) = (&self.context.cache, &self.context.nodes);
        let ino = match cache.take_name(from.0, from.1) {
            Some(guess) => guess.ino,
            None => self.find(&source).await?.entry.ino,
        };
        // Programs publish a file by renaming it, some of them before they close it.
        if let Some(file) = self.files.get(nodes.live(ino)) {
            file.flush().await?;
        }
        let moved = match replaces {
            true => {
                self.move_over(
                    author,
                    &source,
                    &target,
                    cache.take_name(to.0, to.1).map(|guess| guess.ino),
                )
                .await
            }
            false => {
                let (source, target) = (&source, &target);
                let rename =
                    |at: At, options| async move { at.move_to(&source.path, target.base, &target.path, options).await };
                self.context
                    .change(author, source, ChangeOptions::default(), rename)
                    .await
                    .map_err(by_name)
            }
        };
        self.changed(from.0);
        self.changed(to.0);
        let entry = moved?.entry;
        self.changed(nodes.live(entry.ino));
        cache.keep_name(to.0, to.1, &entry);
        if entry.is_directory() {
            // The kernel moves its own entry.
            cache.moved_from(nodes.live(entry.ino), to.0, to.1);
        }
        Ok(())
    }

    /// Moves `source` over `target`, which is probably `replaced`. If that is open, it is kept.
    async fn move_over(
        &self,
        author: Author,
        source: &Place,
        target: &Place,
        mut replaced: Option<Ino>,
    ) -> Result<Metadata> {
        for _ in 0..ATTEMPTS {
            let node = replaced.map(|ino| self.context.nodes.live(ino));
            let _not_opened = match node {
                Some(node) => Some(self.removal(node).write().await),
                None => None,
            };
            let file = node.and_then(|node| self.files.get(node));
            let options = ChangeOptions {
                precondition: Some(replaced.map_or(Precondition::Absent, Precondition::Inode)),
                keep_open: file.is_some(),
                ..ChangeOptions::default()
            };
            let replace =
                |at: At, options| async move { at.move_over(&source.path, target.base, &target.path, options).await };
            let moved = self.context.change(author, source, options, replace).await;
            match moved.map_err(by_name) {
                Ok(moved) => {
                    file.inspect(|file| file.keep());
                    node.inspect(|node| self.changed(*node));
                    return Ok(moved);
                }
                Err(Errno::ESTALE) => {}
                Err(errno) => return Err(errno),
            }
            replaced = match self.find(target).await {
                Err(Errno::ENOENT) => None,
                found => Some(found?.entry.ino),
            };
        }
        Err(Errno::EBUSY)
    }
}
