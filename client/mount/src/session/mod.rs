//! The FUSE session: mounting, and the translation between the kernel's types and those of [`Filesystem`].

mod dispatch;
mod operations;

use std::borrow::Cow;
use std::ffi::OsStr;
use std::io;
use std::sync::Arc;

use fuser::asynchronous::{EntryResponse, LockResponse, OpenResponse, RequestContext as Request, Result};
use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, LockType, MountOption, OpenFlags,
    Owner, Session, SessionACL,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_client::{EntryKind, on_behalf_of};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::locks::{LockClass, LockRange, LockScope, LockTarget};
use gabion_protocol::messages::master::{DeviceNumber, EditAction, SpecialFile};
use gabion_protocol::mounts::SOURCE_PREFIX;
use nix::fcntl::OFlag;
use nix::sys::stat::makedev;

use crate::attributes::Stat;
use crate::file::Handle;
use crate::filesystem::Filesystem;
use crate::locks::{LockCall, Locker, wal};
use crate::nodes::Node;
use crate::options::{KernelFlag, MountOptions};
use crate::threads::Caller;
use crate::times::to_system_time;
use crate::{errors, name_encoding, waiting};
use dispatch::{Dispatcher, IN_PLACE_MAX};

/// The unit in which free space is shown, and the size of a directory.
const BLOCK_BYTES: u64 = 4096;
/// Inode numbers are never used twice, so they need no generation.
const GENERATION: Generation = Generation(0);

/// Mounts, unless `device` is the FUSE device of a mount that is there already. Returns the function that
/// serves requests until the mount ends, and a duplicate of the device.
///
/// If `fuser` has mounted, it unmounts the path when the function is dropped, unless the connection has ended. So call
/// the function without delay: it returns when the connection ends.
pub(crate) fn mount(
    filesystem: &Arc<Filesystem>,
    options: &MountOptions,
    device: Option<std::os::fd::OwnedFd>,
    runtime: &tokio::runtime::Handle,
) -> io::Result<(impl FnOnce() -> io::Result<()> + use<>, std::os::fd::OwnedFd)> {
    let context = &filesystem.context;
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName(format!("{SOURCE_PREFIX}{}", context.directory)),
        // `MountOption::Subtype` reaches only fusermount3, which root does without.
        MountOption::CUSTOM("subtype=gabion".to_owned()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
        if options.read_only {
            MountOption::RO
        } else {
            MountOption::RW
        },
    ];
    config.mount_options.extend(options.flags.iter().map(|flag| match flag {
        KernelFlag::Noexec => MountOption::NoExec,
        KernelFlag::Suid => MountOption::Suid,
        KernelFlag::Sync => MountOption::Sync,
    }));
    config.acl = if options.allow_other {
        SessionACL::All
    } else {
        SessionACL::Owner
    };
    config.n_threads = Some(gabion_protocol::process::byte_threads().min(4) + IN_PLACE_MAX);
    let requests = Requests {
        fs: Arc::clone(filesystem),
        is_sync: options.is_sync(),
    };
    let adapter = Dispatcher::new(requests, runtime);
    let session = match device {
        Some(device) => Session::from_fd(adapter, device, config.acl, config)?,
        None => Session::new(adapter, &options.mountpoint, &config)?,
    };
    let device = std::os::fd::AsFd::as_fd(&session).try_clone_to_owned()?;
    context.kernel.connect(session.notifier());
    Ok((move || session.run(), device))
}

#[derive(Clone)]
struct Requests {
    fs: Arc<Filesystem>,
    /// Whether every write is to be durable when it returns.
    is_sync: bool,
}

fn errno(errno: errors::Errno) -> Errno {
    Errno::from_i32(errno as i32)
}

/// Returns a file's name, or a symlink's target, as the cluster stores it.
fn stored(name: &OsStr) -> Result<Cow<'_, str>> {
    name_encoding::encode(name).map_err(errno)
}

/// Returns the name of an extended attribute, or `EILSEQ` if it is not UTF-8.
fn text(name: &OsStr) -> Result<&str> {
    name.to_str().ok_or(Errno::EILSEQ)
}

/// Returns the type and the device number of a special file.
fn special_type(kind: SpecialFile) -> (FileType, u32) {
    let number = |device: DeviceNumber| makedev(device.major.into(), device.minor.into()) as u32;
    match kind {
        SpecialFile::Fifo => (FileType::NamedPipe, 0),
        SpecialFile::Socket => (FileType::Socket, 0),
        SpecialFile::CharacterDevice(device) => (FileType::CharDevice, number(device)),
        SpecialFile::BlockDevice(device) => (FileType::BlockDevice, number(device)),
    }
}

fn open_flags(flags: OpenFlags) -> OFlag {
    OFlag::from_bits_retain(flags.0)
}

/// Returns the user on whose behalf `request` is sent.
fn user(request: &Request) -> u32 {
    request.uid().unwrap_or_default()
}

fn caller(request: &Request) -> Caller {
    Caller {
        thread: request.pid(),
        user: request.uid(),
    }
}

fn lock_response(range: LockRange, pid: u32) -> LockResponse {
    let kind = if range.is_exclusive {
        LockType::Write
    } else {
        LockType::Read
    };
    LockResponse::new(range.start, range.end, kind, pid)
}

/// Does `work` unless the program is killed. Work that only waits for flushes needs no time limit, because each flush has its own.
async fn killable<T>(request: &Request, work: BoxFuture<'_, errors::Result<T>>) -> Result<T> {
    let interrupted = request.interruptible(std::future::pending::<()>());
    waiting::killable(request.pid(), interrupted, work).await.map_err(errno)
}

impl Requests {
    /// Does `work` unless the program is killed, or it takes too long.
    fn serve<'a, T: Send + 'static>(
        &self,
        request: &'a Request,
        work: impl Future<Output = errors::Result<T>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T>> {
        killable(request, waiting::limited(self.fs.context.wait, work.boxed()).boxed()).boxed()
    }

    /// Does what [`Self::serve`] does, and names the program's user in the audit trail.
    fn serve_for_user<'a>(
        &self,
        request: &'a Request,
        work: impl Future<Output = errors::Result<()>> + Send + 'a,
    ) -> BoxFuture<'a, Result<()>> {
        match request.uid() {
            Some(uid) => self.serve(request, on_behalf_of(&self.fs.context.owners.describe(uid), work)),
            None => self.serve(request, work),
        }
    }

    fn handle(&self, handle: FileHandle) -> Result<Arc<Handle>> {
        self.fs.handles.get(handle.0).map_err(errno)
    }

    /// Returns the call that a request about an `fcntl` lock stands for.
    fn lock_call(
        &self,
        request: &Request,
        (number, owner, pid): (FileHandle, u64, u32),
        (start, end): (u64, u64),
        kind: LockType,
    ) -> Result<LockCall> {
        let handle = self.handle(number)?;
        let (file, is_local) = (&handle.file, handle.file.is_in_snapshot());
        let range = LockRange {
            start,
            end,
            is_exclusive: kind == LockType::Write,
        };
        Ok(LockCall {
            target: LockTarget {
                file: file.node.ino(),
                class: LockClass::Fcntl,
            },
            is_local,
            locker: Locker {
                owner,
                handle: number.0,
                pid,
                users: [user(request), handle.user],
            },
            range,
            is_wal_connection: !is_local && wal::is_connection_lock(range, || file.location().1),
        })
    }

    async fn set_lock(&self, request: &Request, call: LockCall, kind: LockType, waits: bool) -> Result<()> {
        let handle = self.handle(FileHandle(call.locker.handle))?;
        if kind == LockType::Unlock {
            return killable(request, self.fs.unlock(&handle.file, &call).boxed()).await;
        }
        let locking = self.fs.lock(&handle.file, &call, waits, caller(request)).boxed();
        match waits {
            // Programs end such a wait with a signal, for example from a timer.
            true => {
                let interrupted = request.interruptible(std::future::pending::<()>());
                waiting::interruptible(interrupted, locking).await.map_err(errno)
            }
            false => killable(request, locking).await,
        }
    }

    fn attributes(&self, stat: &Stat) -> FileAttr {
        let entry = &stat.metadata.entry;
        let (kind, size, stored) = match &entry.kind {
            EntryKind::File => (FileType::RegularFile, entry.length, stat.allocated_bytes()),
            EntryKind::Directory => (FileType::Directory, BLOCK_BYTES, 0),
            EntryKind::Link { target } => (FileType::Symlink, name_encoding::decode(target).len() as u64, 0),
        };
        let (kind, rdev) = stat.special.map_or((kind, 0), special_type);
        let (uid, gid) = self.fs.context.owners.of(&stat.metadata);
        let times = self
            .fs
            .context
            .cache
            .times(stat.node, stat.metadata.generation, stat.times);
        let mtime = to_system_time(times.modified);
        FileAttr {
            ino: INodeNo(stat.node.0),
            size,
            blocks: stored.div_ceil(512),
            atime: stat.accessed.map_or(mtime, to_system_time),
            mtime,
            ctime: to_system_time(times.changed),
            crtime: mtime,
            kind,
            perm: (entry.mode & 0o7777) as u16,
            // 1 also stands for more subdirectories than can be counted, as on ext4.
            nlink: stat.links.try_into().unwrap_or(1),
            uid,
            gid,
            rdev,
            blksize: SMALL_CHUNK_BYTES as u32,
            flags: 0,
        }
    }

    fn entry(&self, found: &Stat) -> EntryResponse {
        EntryResponse::new(found.lifetime, found.name_lifetime, self.attributes(found), GENERATION)
    }

    fn opened(&self, handle: Handle) -> OpenResponse {
        // Pages that were stale have been dropped.
        let mut flags = FopenFlags::FOPEN_KEEP_CACHE;
        flags.set(FopenFlags::FOPEN_DIRECT_IO, handle.is_direct);
        // Closing any descriptor ends the `fcntl` locks of its process.
        let needs_flush = handle.may_write || self.fs.context.locks.scope == LockScope::Cluster;
        flags.set(FopenFlags::FOPEN_NOFLUSH, !needs_flush);
        OpenResponse::new(FileHandle(self.fs.handles.add(handle)), flags)
    }

    async fn make(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new: EditAction,
        by: Owner,
    ) -> Result<EntryResponse> {
        let name = stored(name)?;
        let making = self
            .fs
            .make(Node(parent.0), &name, new, (by.uid, by.gid), user(request));
        Ok(self.entry(&self.serve(request, making).await?.0))
    }
}
