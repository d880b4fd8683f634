//! The system calls that take a path.

use std::sync::Arc;

use rustix::fs::{Access, OFlags, RenameFlags};
use rustix::io::{Errno, Result};
use tokio::sync::watch;

use super::channel::Caller;
use super::connection::Connection;
use super::file::File;
use super::inode::Inode;
use super::walk::Walk;
use super::wire::{Body, Change, Opcode, Stat, body};
use crate::trace;
use crate::workload::one_in;

const XATTR_BYTES_MAX: u32 = 64 << 10;
/// One call in so many finds that the kernel has emptied its caches.
const RECLAIM_ONE_IN: u32 = 64;

/// A program with one thread, one group and a umask of 0. Its paths are relative, and have no symlinks.
#[derive(Clone)]
pub(crate) struct Process {
    pub(super) connection: watch::Receiver<Option<Arc<Connection>>>,
    pub(super) caller: Caller,
    /// The working directory, unless that is the mount point.
    pub(super) directory: Option<Arc<Inode>>,
}

impl Process {
    fn walk(&self, is_retry: bool) -> Walk {
        let connection = self.connection.borrow().clone().expect("the mount has started");
        Walk {
            start: Arc::clone(self.directory.as_ref().unwrap_or(&connection.root)),
            connection,
            caller: self.caller,
            is_retry,
        }
    }

    /// Runs a system call, and repeats it once if it fails with `ESTALE`.
    async fn call<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn(Walk) -> F) -> Result<T> {
        let (first, second) = (self.walk(false), self.walk(true));
        let channel = Arc::clone(&first.start.channel);
        if one_in(RECLAIM_ONE_IN) {
            first.connection.root.reclaim();
        }
        match channel.while_connected(Box::pin(attempt(first))).await {
            Err(Errno::STALE) => trace::count("mount: a call was repeated after ESTALE"),
            result => return result,
        }
        channel.while_connected(Box::pin(attempt(second))).await
    }

    /// Returns this process with another working directory, which does not outlast the mount's process.
    pub(crate) async fn chdir(&self, path: &str) -> Result<Self> {
        let inside = &format!("{path}/");
        let (directory, _) = self.call(|walk| async move { walk.parent(inside).await }).await?;
        Ok(Self {
            directory: Some(directory),
            ..self.clone()
        })
    }

    pub(crate) async fn open(&self, path: &str, flags: OFlags, mode: u32) -> Result<File> {
        self.call(|walk| walk.open(path, flags, mode)).await
    }

    pub(crate) async fn read_file(&self, path: &str) -> Result<Vec<u8>> {
        let file = self.open(path, OFlags::RDONLY, 0).await?;
        let bytes = file.read_all().await;
        file.close().await.and(bytes)
    }

    pub(crate) async fn write_file(&self, path: &str, bytes: &[u8]) -> Result<()> {
        let file = self
            .open(path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC, 0o644)
            .await?;
        let written = file.write_at(0, bytes).await;
        written.and(file.close().await)
    }

    pub(crate) async fn stat(&self, path: &str) -> Result<Stat> {
        self.call(|walk| async move { walk.resolve(path).await?.stat(walk.caller, None).await })
            .await
    }

    /// Returns the total bytes that `df` shows.
    pub(crate) async fn statfs(&self, path: &str) -> Result<u64> {
        let asking =
            self.call(|walk| async move { walk.resolve(path).await?.ask(walk.caller, Opcode::Statfs, body()).await });
        let mut answer = asking.await?;
        let ([total, _free, _available, _files, _free_files], [block_bytes]) = (answer.u64s(), answer.u32s());
        Ok(total * u64::from(block_bytes))
    }

    pub(crate) async fn mkdir(&self, path: &str, mode: u32) -> Result<()> {
        self.call(|walk| walk.mkdir(path, mode)).await
    }

    pub(crate) async fn link(&self, existing: &str, new: &str) -> Result<()> {
        self.call(|walk| walk.link(existing, new)).await
    }

    pub(crate) async fn rename(&self, from: &str, to: &str, flags: RenameFlags) -> Result<()> {
        self.call(|walk| walk.rename(from, to, flags)).await
    }

    pub(crate) async fn unlink(&self, path: &str) -> Result<()> {
        self.call(|walk| walk.remove(path, Opcode::Unlink)).await
    }

    pub(crate) async fn rmdir(&self, path: &str) -> Result<()> {
        self.call(|walk| walk.remove(path, Opcode::Rmdir)).await
    }

    /// Returns the names in a directory, without `.` and `..`.
    pub(crate) async fn readdir(&self, path: &str) -> Result<Vec<String>> {
        let (walk, directory) = (self.walk(false), self.open(path, OFlags::DIRECTORY, 0).await?);
        directory.inode.channel.while_connected(walk.list(&directory)).await
    }

    pub(crate) async fn sync_directory(&self, path: &str) -> Result<()> {
        self.open(path, OFlags::DIRECTORY, 0).await?.fsync().await
    }

    pub(crate) async fn truncate(&self, path: &str, size: u64) -> Result<()> {
        self.set_attributes(
            path,
            Change {
                size: Some(size),
                ..Change::default()
            },
        )
        .await
    }

    pub(crate) async fn chmod(&self, path: &str, mode: u32) -> Result<()> {
        self.set_attributes(
            path,
            Change {
                mode: Some(mode),
                ..Change::default()
            },
        )
        .await
    }

    pub(crate) async fn chown(&self, path: &str, uid: Option<u32>, gid: Option<u32>) -> Result<()> {
        self.set_attributes(
            path,
            Change {
                uid,
                gid,
                ..Change::default()
            },
        )
        .await
    }

    async fn set_attributes(&self, path: &str, change: Change) -> Result<()> {
        self.call(|walk| async move {
            let inode = walk.resolve(path).await?;
            match change.size {
                Some(_) if inode.cached().is_directory() => return Err(Errno::ISDIR),
                Some(_) => inode.check(walk.caller, Access::WRITE_OK).await?,
                None => {}
            }
            inode.set_attributes(walk.caller, change).await
        })
        .await
    }

    pub(crate) async fn xattr(&self, path: &str, name: &str) -> Result<Vec<u8>> {
        self.call(|walk| async move {
            let inode = walk.resolve(path).await?;
            inode.check(walk.caller, Access::READ_OK).await?;
            let arguments = body().u32s([XATTR_BYTES_MAX, 0]).name(name);
            Ok(inode.ask(walk.caller, Opcode::Getxattr, arguments).await?.0.into())
        })
        .await
    }

    pub(crate) async fn set_xattr(&self, path: &str, name: &str, value: &[u8]) -> Result<()> {
        let arguments = body().u32s([value.len() as u32, 0]).name(name).bytes(value);
        self.change_xattr(path, Opcode::Setxattr, &arguments).await
    }

    pub(crate) async fn remove_xattr(&self, path: &str, name: &str) -> Result<()> {
        self.change_xattr(path, Opcode::Removexattr, &body().name(name)).await
    }

    async fn change_xattr(&self, path: &str, opcode: Opcode, arguments: &Body) -> Result<()> {
        self.call(|walk| async move {
            let inode = walk.resolve(path).await?;
            let _locked = inode.lock.write().await;
            inode.check(walk.caller, Access::WRITE_OK).await?;
            inode
                .ask(walk.caller, opcode, body().bytes(&arguments.0))
                .await
                .map(drop)
        })
        .await
    }
}
