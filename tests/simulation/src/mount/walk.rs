//! Resolves paths one name at a time, with the cache of names.

use std::sync::Arc;

use gabion_simulated_kernel::now;
use rustix::fs::Access;
use rustix::io::{Errno, Result};

use super::channel::Caller;
use super::connection::Connection;
use super::inode::Inode;
use super::wire::{Entry, Opcode, body};
use crate::workload::next_number;

/// One attempt at a system call that takes a path.
pub(super) struct Walk {
    pub(super) connection: Arc<Connection>,
    pub(super) start: Arc<Inode>,
    pub(super) caller: Caller,
    /// Whether the first attempt has failed with `ESTALE`, so that no cached name is trusted.
    pub(super) is_retry: bool,
}

impl Walk {
    pub(super) async fn resolve(&self, path: &str) -> Result<Arc<Inode>> {
        let mut current = Arc::clone(&self.start);
        for name in path.split('/').filter(|name| !name.is_empty()) {
            self.enter(&current).await?;
            current = match self.revalidate(&current, name).await? {
                Some(child) => child,
                None => {
                    let _shared = current.lock.read().await;
                    self.child(&current, name).await?.ok_or(Errno::NOENT)?
                }
            };
        }
        Ok(current)
    }

    /// Returns the directory of the last name in `path`, and that name.
    pub(super) async fn parent<'a>(&self, path: &'a str) -> Result<(Arc<Inode>, &'a str)> {
        let (above, name) = path.rsplit_once('/').unwrap_or(("", path));
        let directory = self.resolve(above).await?;
        self.enter(&directory).await?;
        Ok((directory, name))
    }

    async fn enter(&self, directory: &Inode) -> Result<()> {
        if !directory.cached().is_directory() {
            return Err(Errno::NOTDIR);
        }
        directory.check(self.caller, Access::EXEC_OK).await
    }

    /// Returns an entry of `directory`, which the caller has locked.
    pub(super) async fn child(&self, directory: &Arc<Inode>, name: &str) -> Result<Option<Arc<Inode>>> {
        if let Some(child) = self.revalidate(directory, name).await? {
            return Ok(Some(child));
        }
        let asked = next_number();
        match directory.ask(self.caller, Opcode::Lookup, body().name(name)).await {
            Err(Errno::NOENT) => Ok(None),
            answer => self.attach(directory, name, answer?.entry(), asked).await.map(Some),
        }
    }

    /// Returns the inode of a cached name, unless the name has expired and the mount does not confirm it.
    async fn revalidate(&self, directory: &Inode, name: &str) -> Result<Option<Arc<Inode>>> {
        let Some((child, until)) = directory.state.lock().names.get(name).cloned() else {
            return Ok(None);
        };
        if now() < until && !self.is_retry {
            return Ok(Some(child));
        }
        let asked = next_number();
        let answer = directory.ask(self.caller, Opcode::Lookup, body().name(name)).await;
        match answer.map(|mut answer| answer.entry()) {
            Ok(entry) if entry.node == child.node => {
                if let Some((_, until)) = directory.state.lock().names.get_mut(name) {
                    *until = entry.until;
                }
                return Ok(Some(self.connection.inode(entry, asked).await));
            }
            Ok(other) => drop(
                directory
                    .channel
                    .send(Caller::default(), Opcode::Forget, other.node, body().u64s([1])),
            ),
            Err(errno @ (Errno::NOMEM | Errno::INTR)) => return Err(errno),
            Err(_) => {}
        }
        directory.drop_name(name);
        Ok(None)
    }

    /// Caches an `entry` that was asked for at `asked`. If another client has moved a directory there, its cached name must move too,
    /// and Linux does not wait for the locks that this needs.
    pub(super) async fn attach(
        &self,
        directory: &Arc<Inode>,
        name: &str,
        entry: Entry,
        asked: u64,
    ) -> Result<Arc<Inode>> {
        let child = self.connection.inode(entry, asked).await;
        if directory.is_at_or_below(&child) {
            return Err(Errno::LOOP);
        }
        if let Some(old) = child.parent().filter(|old| old.node != directory.node)
            && (self.connection.moving.try_lock().is_err() || old.lock.try_read().is_err())
        {
            return Err(Errno::STALE);
        }
        directory.add_name(name, &child, entry.until);
        Ok(child)
    }
}
