//! Chooses the thread on which a request runs.
//!
//! Many requests are answered from memory, and handing one to another thread takes longer than answering it. So a request runs on
//! the thread that has read it, unless [`IN_PLACE_MAX`] threads are doing that already. It then becomes a task. At least one
//! thread is thus always free to read further requests and interrupts, however long the others wait.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::time::SystemTime;

use fuser::asynchronous::AsyncAdapter;
use fuser::{
    AccessFlags, BsdFileFlags, CopyFileRangeFlags, Errno, FileHandle, Filesystem, INodeNo, IoctlFlags, KernelConfig,
    LockOwner, OpenFlags, Owner, PollEvents, PollFlags, PollNotifier, RenameFlags, ReplyAttr, ReplyBmap, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLock, ReplyLseek,
    ReplyOpen, ReplyPoll, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, RequestId, StatxMask, TimeOrNow,
    WriteFlags,
};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::Requests;
use crate::nodes::Node;

/// One program needs two threads, because its next request often arrives before the previous one has returned.
pub(super) const IN_PLACE_MAX: usize = 2;

pub(super) struct Dispatcher {
    requests: Requests,
    in_place: AsyncAdapter<Requests>,
    tasks: AsyncAdapter<Requests>,
    places: Semaphore,
    runtime: Handle,
}

impl Dispatcher {
    pub(super) fn new(requests: Requests, runtime: &Handle) -> Self {
        Self {
            requests: requests.clone(),
            in_place: AsyncAdapter::on_session_threads(requests.clone()),
            tasks: AsyncAdapter::with_runtime(requests, runtime.clone()),
            places: Semaphore::new(IN_PLACE_MAX),
            runtime: runtime.clone(),
        }
    }

    fn anywhere(&self, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        let (place, _entered) = (self.places.try_acquire(), self.runtime.enter());
        run(if place.is_ok() { &self.in_place } else { &self.tasks });
    }

    /// Runs a request that changes names. Unless write-back can queue it, it waits for the masters. A task then saves a thread switch,
    /// because the thread that receives their answer also replies to the kernel.
    fn change(&self, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        match self.requests.fs.context.write_back.is_some() {
            true => self.anywhere(run),
            false => self.as_task(run),
        }
    }

    fn as_task(&self, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        run(&self.tasks);
    }
}

/// Defines methods of [`Filesystem`] that pass their arguments to the adapter that `$choose` picks.
macro_rules! forward {
    ($choose:ident; $($method:ident($($name:ident: $type:ty),*);)*) => {$(
        fn $method(&self, request: &Request, $($name: $type),*) {
            self.$choose(|adapter| adapter.$method(request, $($name),*));
        }
    )*};
}

impl Filesystem for Dispatcher {
    fn init(&mut self, request: &Request, config: &mut KernelConfig) -> io::Result<()> {
        self.tasks.init(request, config)
    }

    fn destroy(&self) {
        self.tasks.destroy();
    }

    /// If the request does not run in place, or not yet, this fails with `EAGAIN`, and `fuser` repeats the call until it has ended.
    fn interrupt(&self, request: &Request, id: RequestId) -> Result<(), Errno> {
        self.tasks.interrupt(request, id)?;
        self.in_place.interrupt(request, id)
    }

    /// The kernel then uses `getattr` instead. The default would log a warning.
    fn statx(&self, _: &Request, _: INodeNo, _: Option<FileHandle>, _: u32, _: StatxMask, reply: ReplyStatx) {
        reply.error(Errno::ENOSYS);
    }

    fn forget(&self, _: &Request, node: INodeNo, lookups: u64) {
        self.requests.fs.context.nodes.forget(Node(node.0), lookups);
    }

    forward! { anywhere;
        lookup(parent: INodeNo, name: &OsStr, reply: ReplyEntry);
        getattr(node: INodeNo, handle: Option<FileHandle>, reply: ReplyAttr);
        setattr(
            node: INodeNo, mode: Option<u32>, uid: Option<u32>, gid: Option<u32>, size: Option<u64>,
            atime: Option<TimeOrNow>, mtime: Option<TimeOrNow>, ctime: Option<SystemTime>, handle: Option<FileHandle>,
            crtime: Option<SystemTime>, chgtime: Option<SystemTime>, bkuptime: Option<SystemTime>,
            flags: Option<BsdFileFlags>, drops_privileges: bool, reply: ReplyAttr
        );
        access(node: INodeNo, mask: AccessFlags, reply: ReplyEmpty);
        readlink(node: INodeNo, reply: ReplyData);
        open(node: INodeNo, flags: OpenFlags, drops_privileges: bool, reply: ReplyOpen);
        write(
            node: INodeNo, handle: FileHandle, offset: u64, data: &[u8], how: WriteFlags, flags: OpenFlags,
            owner: Option<LockOwner>, reply: ReplyWrite
        );
        flush(node: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty);
        lseek(node: INodeNo, handle: FileHandle, offset: i64, whence: i32, reply: ReplyLseek);
        poll(node: INodeNo, handle: FileHandle, notifier: PollNotifier, events: PollEvents, flags: PollFlags, reply: ReplyPoll);
        ioctl(node: INodeNo, handle: FileHandle, flags: IoctlFlags, command: u32, data: &[u8], size: u32, reply: ReplyIoctl);
        bmap(node: INodeNo, block_size: u32, index: u64, reply: ReplyBmap);
        opendir(node: INodeNo, flags: OpenFlags, reply: ReplyOpen);
        readdir(node: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectory);
        readdirplus(node: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectoryPlus);
        statfs(node: INodeNo, reply: ReplyStatfs);
        getxattr(node: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr);
        listxattr(node: INodeNo, size: u32, reply: ReplyXattr);
        setxattr(node: INodeNo, name: &OsStr, value: &[u8], flags: i32, position: u32, reply: ReplyEmpty);
        removexattr(node: INodeNo, name: &OsStr, reply: ReplyEmpty);
        release(node: INodeNo, handle: FileHandle, flags: OpenFlags, owner: Option<LockOwner>, flush: bool, reply: ReplyEmpty);
        releasedir(node: INodeNo, handle: FileHandle, flags: OpenFlags, reply: ReplyEmpty);
        read(node: INodeNo, handle: FileHandle, offset: u64, size: u32, flags: OpenFlags, owner: Option<LockOwner>, reply: ReplyData);
    }

    forward! { change;
        mknod(parent: INodeNo, name: &OsStr, mode: u32, umask: u32, device: u32, owner: Owner, reply: ReplyEntry);
        mkdir(parent: INodeNo, name: &OsStr, mode: u32, umask: u32, owner: Owner, reply: ReplyEntry);
        symlink(parent: INodeNo, name: &OsStr, target: &Path, owner: Owner, reply: ReplyEntry);
        link(node: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry);
        create(
            parent: INodeNo, name: &OsStr, mode: u32, umask: u32, flags: i32, drops_privileges: bool, owner: Owner,
            reply: ReplyCreate
        );
        tmpfile(parent: INodeNo, mode: u32, umask: u32, flags: i32, drops_privileges: bool, owner: Owner, reply: ReplyCreate);
        unlink(parent: INodeNo, name: &OsStr, reply: ReplyEmpty);
        rmdir(parent: INodeNo, name: &OsStr, reply: ReplyEmpty);
        rename(
            parent: INodeNo, name: &OsStr, new_parent: INodeNo, new_name: &OsStr, flags: RenameFlags, owner: Option<Owner>,
            reply: ReplyEmpty
        );
    }

    // These usually wait. A wait for a lock may even last for ever, and only a task is interrupted when the mount ends.
    forward! { as_task;
        getlk(node: INodeNo, handle: FileHandle, owner: LockOwner, start: u64, end: u64, kind: i32, pid: u32, reply: ReplyLock);
        setlk(
            node: INodeNo, handle: FileHandle, owner: LockOwner, start: u64, end: u64, kind: i32, pid: u32, waits: bool,
            reply: ReplyEmpty
        );
        flock(node: INodeNo, handle: FileHandle, owner: LockOwner, kind: i32, pid: u32, waits: bool, reply: ReplyEmpty);
        fsync(node: INodeNo, handle: FileHandle, only_data: bool, reply: ReplyEmpty);
        fsyncdir(node: INodeNo, handle: FileHandle, only_data: bool, reply: ReplyEmpty);
        syncfs(node: INodeNo, reply: ReplyEmpty);
        fallocate(node: INodeNo, handle: FileHandle, offset: u64, length: u64, mode: i32, reply: ReplyEmpty);
        copy_file_range(
            source: INodeNo, source_handle: FileHandle, source_offset: u64, target: INodeNo, handle: FileHandle, offset: u64,
            length: u64, flags: CopyFileRangeFlags, reply: ReplyWrite
        );
    }
}
