//! Removing names. Each command names the inode that it expects.
//!
//! After an `rmdir`, the kernel treats the directory that it has looked up as removed. So if that one has been moved away, the mount does
//! not remove what has the name now, but fails with `ESTALE`. The kernel then repeats the call with a new lookup.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Ino, Precondition};
use gabion_protocol::messages::master::{Actor, EditAction};

use super::tables::Filesystem;
use crate::context::Change;
use crate::file::OpenFile;
use crate::kernel::callers::{Caller, program_of};
use crate::locks::Author;
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::{Node, Place};

/// How often a call begins again because other clients have put something else under its name.
pub(super) const ATTEMPTS: usize = 64;
/// How long a removal waits for the buffered writes of its file.
const FLUSH_WAIT: Duration = Duration::from_secs(5);

impl Filesystem {
    /// Removes a file or symlink, or with `is_directory` an empty directory.
    pub(crate) async fn remove(&self, directory: Node, name: &str, is_directory: bool, caller: Caller) -> Result<()> {
        self.calls.lock().end_lookups(&caller.id(directory, name));
        let author = self.context.locks.admit(caller.user).await?;
        let place = self.child(directory, name)?.writable()?;
        let actor = self.actor(caller).await;
        let cached = self.context.history.take_name(directory, name);
        let cached = cached.filter(|guess| guess.is_directory == is_directory);
        let looked_up = cached.map(|guess| guess.ino);
        let mut guess = looked_up;
        for _ in 0..ATTEMPTS {
            let ino = match guess.take() {
                Some(ino) => ino,
                None => match self.find(&place).await?.entry {
                    entry if entry.is_directory() == is_directory => entry.ino,
                    _ if is_directory => return Err(Errno::ENOTDIR),
                    _ => return Err(Errno::EISDIR),
                },
            };
            if let Some(other) = looked_up.filter(|other| is_directory && *other != ino)
                && self.exists(other).await?
            {
                return Err(Errno::ESTALE);
            }
            let removed = match self.check_sticky(caller, (directory, name), ino).await {
                Ok(()) => self.remove_inode((author, actor), (directory, &place), ino).await,
                refused => refused,
            };
            if removed.is_ok() {
                self.calls
                    .lock()
                    .took_name(self.context.nodes.live(ino), Instant::now());
            }
            if removed != Err(Errno::ESTALE) {
                return removed;
            }
        }
        Err(Errno::EBUSY)
    }

    /// Returns the program of `caller`. The trash uses it to tell which entries one `rm -r` has removed.
    pub(super) async fn actor(&self, Caller { thread, user: uid, .. }: Caller) -> Actor {
        let Some(thread) = thread else {
            return Actor { uid, process: 0 };
        };
        let find = Box::pin(program_of(thread));
        let process = self.context.history.process_of(thread, find).await;
        Actor { uid, process }
    }

    /// Stores the buffered writes of an open `file` that is about to go to the trash. The removal goes ahead without them if that
    /// fails or stalls, because it may be the only way to free space. The writer learns of a failure.
    pub(super) async fn flush_for_trash(&self, file: Option<&Arc<OpenFile>>) {
        if let Some(file) = file.filter(|_| self.context.uses_trash) {
            drop(tokio::time::timeout(FLUSH_WAIT, file.flush()).await);
        }
    }

    /// Returns whether the directory `ino` still has a name.
    async fn exists(&self, ino: Ino) -> Result<bool> {
        let place = self.context.nodes.place(self.context.nodes.live(ino))?;
        match self.find(&place).await {
            Err(Errno::ENOENT) => Ok(false),
            found => found.map(|found| found.parent.is_some()),
        }
    }

    /// Removes `ino` from `place` in `directory`. Fails with `ESTALE` if it is not there.
    async fn remove_inode(
        &self,
        (author, actor): (Author, Actor),
        (directory, place): (Node, &Place),
        ino: Ino,
    ) -> Result<()> {
        let node = self.context.nodes.live(ino);
        let _not_opened = self.removal(node).write().await;
        let file = self.files.get(node);
        self.flush_for_trash(file.as_ref()).await;
        let change = Change {
            precondition: Some(Precondition::Inode(ino)),
            keep_open: file.is_some(),
            actor: Some(actor),
            ..Change::new(match self.context.uses_trash {
                true => EditAction::MoveToTrash,
                false => EditAction::Remove,
            })
        };
        let removed = self.change_entries(author, &[directory], place, change).await?;
        self.context.cache.outdate(node);
        if let Some(file) = file.filter(|_| removed.is_kept_open) {
            file.keep();
        }
        Ok(())
    }
}
