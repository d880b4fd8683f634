//! Chooses the thread on which a request runs.
//!
//! Many requests are answered from memory, and handing one to another thread takes longer than answering it. So a request runs on
//! the thread that has read it, unless [`IN_PLACE_MAX`] threads are doing that already. It then becomes a task. At least one
//! thread is thus always free to read further requests and interrupts, however long the others wait.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;

use fuser::asynchronous::AsyncAdapter;
use fuser::{
    AccessFlags, CopyFileRangeFlags, Errno, FallocateFlags, FileHandle, FileType, Filesystem, INodeNo, IoctlFlags,
    KernelConfig, LockOwner, LockType, Mode, OpenFlags, Owner, PollEvents, PollNotifier, RenameFlags, ReplyAttr,
    ReplyBmap, ReplyCopyFileRange, ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry,
    ReplyIoctl, ReplyLock, ReplyLseek, ReplyOpen, ReplyPoll, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request,
    RequestId, SecurityContext, SetAttr, StatxMask, Whence, WriteFlags, XattrFlags,
};
use gabion_client::TimeSplit;
use nix::fcntl::OFlag;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::gate::{Adapters, Gate};
use super::negotiation::negotiate;
use super::requests::{Requests, open_flags};
use crate::filesystem;
use crate::options::MountOptions;
use crate::posix::errors;
use crate::posix::nodes::Node;

/// One program needs two threads, because its next request often arrives before the previous one has returned.
pub(super) const IN_PLACE_MAX: usize = 2;

/// Marks the requests that can run again after a crash, and those that cannot.
const REPEATABLE: bool = true;
const ONCE: bool = false;

pub(super) struct Dispatcher {
    fs: Arc<filesystem::Filesystem>,
    pub(super) gate: Arc<Gate>,
    allows_idmap: bool,
    places: Semaphore,
    runtime: Handle,
}

impl Dispatcher {
    pub(super) fn new(fs: &Arc<filesystem::Filesystem>, options: &MountOptions, runtime: &Handle) -> Self {
        Self {
            fs: Arc::clone(fs),
            gate: Arc::new(Gate::new(fs, options.is_sync(), runtime)),
            allows_idmap: options.allow_idmap,
            places: Semaphore::new(IN_PLACE_MAX),
            runtime: runtime.clone(),
        }
    }

    fn begin_change(&self, request: &Request) -> bool {
        self.gate.begin_change(request.request_id(), &self.fs.context.journal)
    }

    fn anywhere(&self, lane: &Adapters, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        let (place, _entered) = (self.places.try_acquire(), self.runtime.enter());
        run(if place.is_ok() { &lane.in_place } else { &lane.tasks });
    }

    /// Runs a request that changes names. Unless write-back can queue it, it waits for the masters. A task then saves a thread switch,
    /// because the thread that receives their answer also replies to the kernel.
    fn change(&self, lane: &Adapters, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        match self.fs.context.write_back.is_some() {
            true => self.anywhere(lane, run),
            false => self.as_task(lane, run),
        }
    }

    fn as_task(&self, lane: &Adapters, run: impl FnOnce(&AsyncAdapter<Requests>)) {
        run(&lane.tasks);
    }
}

/// Dropping a reply would send `EIO`.
fn leave_unanswered<R>(reply: R) {
    std::mem::forget(reply);
}

/// Defines methods of [`Filesystem`] that pass their arguments to the adapter of `$lane` that `$choose` picks.
macro_rules! forward {
    ($lane:ident, $choose:ident, $is_repeatable:ident; $($method:ident($($name:ident: $type:ty),*) -> $reply:ty;)*) => {$(
        fn $method(&self, request: &Request, $($name: $type,)* reply: $reply) {
            let Some(lane) = self.gate.$lane.enter() else {
                return leave_unanswered(reply);
            };
            match $is_repeatable || self.begin_change(request) {
                true => self.$choose(&lane, |adapter| adapter.$method(request, $($name,)* reply)),
                false => reply.error(Errno::EIO),
            }
        }
    )*};
}

impl Filesystem for Dispatcher {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let negotiated = negotiate(config, &self.fs.context, self.allows_idmap)?;
        self.gate.negotiated.get_or_init(|| negotiated);
        Ok(())
    }

    fn destroy(&self) {
        self.gate.open_lanes().for_each(|lane| lane.tasks.destroy());
    }

    /// If the request does not run in place, or not yet, this fails with `EAGAIN`, and `fuser` repeats the call until it has ended.
    fn interrupt(&self, request: &Request, id: RequestId) -> Result<(), Errno> {
        let mut found = Err(Errno::EAGAIN);
        for lane in self.gate.open_lanes() {
            lane.tasks.interrupt(request, id)?;
            found = found.or_else(|_| lane.in_place.interrupt(request, id));
        }
        found
    }

    /// The kernel then uses `getattr` instead. The default would log a warning.
    fn statx(&self, _: &Request, _: INodeNo, _: Option<FileHandle>, _: StatxMask, reply: ReplyStatx) {
        reply.error(Errno::ENOSYS);
    }

    fn forget(&self, _: &Request, node: INodeNo, lookups: u64) {
        self.fs.context.nodes.forget(Node(node.0), lookups);
    }

    /// With `O_TRUNC`, this must not run again after a crash.
    fn open(&self, request: &Request, node: INodeNo, flags: OpenFlags, drops_privileges: bool, reply: ReplyOpen) {
        match self.gate.calls.enter() {
            Some(_) if open_flags(flags).contains(OFlag::O_TRUNC) && !self.begin_change(request) => {
                reply.error(Errno::EIO)
            }
            Some(lane) => self.anywhere(&lane, |adapter| {
                adapter.open(request, node, flags, drops_privileges, reply)
            }),
            None => leave_unanswered(reply),
        }
    }

    /// With `O_APPEND`, this must not run again after a crash.
    fn write(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        how: WriteFlags,
        flags: OpenFlags,
        owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let is_direct = !how.contains(WriteFlags::FUSE_WRITE_CACHE)
            && self.fs.handles.get(handle.0).is_ok_and(|handle| handle.is_direct);
        let lane = if is_direct { &self.gate.calls } else { &self.gate.pages };
        match lane.enter() {
            Some(_) if open_flags(flags).contains(OFlag::O_APPEND) && !self.begin_change(request) => {
                if let Ok(handle) = self.fs.handles.get(handle.0) {
                    handle.refuse_write(errors::Errno::EIO);
                }
                reply.error(Errno::EIO);
            }
            Some(lane) => self.anywhere(&lane, |adapter| {
                adapter.write(request, node, handle, offset, data, how, flags, owner, reply)
            }),
            None => leave_unanswered(reply),
        }
    }

    /// A measurement takes seconds, so a restart does not wait for it.
    fn ioctl(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        flags: IoctlFlags,
        command: u32,
        data: &[u8],
        size: u32,
        reply: ReplyIoctl,
    ) {
        let is_measurement = command == TimeSplit::IOCTL;
        let Some(lane) = (if is_measurement {
            &self.gate.locks
        } else {
            &self.gate.calls
        })
        .enter() else {
            return leave_unanswered(reply);
        };
        let run =
            |adapter: &AsyncAdapter<Requests>| adapter.ioctl(request, node, handle, flags, command, data, size, reply);
        match is_measurement {
            true => self.as_task(&lane, run),
            false => self.anywhere(&lane, run),
        }
    }

    forward! { calls, anywhere, REPEATABLE;
        lookup(parent: INodeNo, name: &OsStr) -> ReplyEntry;
        getattr(node: INodeNo, handle: Option<FileHandle>) -> ReplyAttr;
        access(node: INodeNo, mask: AccessFlags) -> ReplyEmpty;
        readlink(node: INodeNo) -> ReplyData;
        lseek(node: INodeNo, handle: FileHandle, offset: u64, whence: Whence) -> ReplyLseek;
        poll(node: INodeNo, handle: FileHandle, events: PollEvents, notifier: Option<PollNotifier>) -> ReplyPoll;
        bmap(node: INodeNo, block_size: u32, index: u64) -> ReplyBmap;
        opendir(node: INodeNo, flags: OpenFlags) -> ReplyOpen;
        readdir(node: INodeNo, handle: FileHandle, offset: u64) -> ReplyDirectory;
        readdirplus(node: INodeNo, handle: FileHandle, offset: u64) -> ReplyDirectoryPlus;
        statfs(node: INodeNo) -> ReplyStatfs;
        getxattr(node: INodeNo, name: &OsStr, size: u32) -> ReplyXattr;
        listxattr(node: INodeNo, size: u32) -> ReplyXattr;
    }

    forward! { calls, anywhere, ONCE;
        setxattr(node: INodeNo, name: &OsStr, value: &[u8], flags: XattrFlags, position: u32, drops_setgid: bool) -> ReplyEmpty;
        removexattr(node: INodeNo, name: &OsStr) -> ReplyEmpty;
    }

    forward! { calls, change, ONCE;
        mknod(
            parent: INodeNo, name: &OsStr, kind: FileType, mode: Mode, umask: Mode, device: u32, owner: Owner,
            labels: &[SecurityContext<'_>]
        ) -> ReplyEntry;
        mkdir(parent: INodeNo, name: &OsStr, mode: Mode, umask: Mode, owner: Owner, labels: &[SecurityContext<'_>]) -> ReplyEntry;
        symlink(parent: INodeNo, name: &OsStr, target: &Path, owner: Owner, labels: &[SecurityContext<'_>]) -> ReplyEntry;
        link(node: INodeNo, parent: INodeNo, name: &OsStr) -> ReplyEntry;
        create(
            parent: INodeNo, name: &OsStr, mode: Mode, umask: Mode, flags: OpenFlags, drops_privileges: bool, owner: Owner,
            labels: &[SecurityContext<'_>]
        ) -> ReplyCreate;
        tmpfile(
            parent: INodeNo, mode: Mode, umask: Mode, flags: OpenFlags, drops_privileges: bool, owner: Owner,
            labels: &[SecurityContext<'_>]
        ) -> ReplyCreate;
        unlink(parent: INodeNo, name: &OsStr) -> ReplyEmpty;
        rmdir(parent: INodeNo, name: &OsStr) -> ReplyEmpty;
        rename(
            parent: INodeNo, name: &OsStr, new_parent: INodeNo, new_name: &OsStr, flags: RenameFlags, owner: Option<Owner>
        ) -> ReplyEmpty;
    }

    forward! { calls, as_task, REPEATABLE;
        fsync(node: INodeNo, handle: FileHandle, only_data: bool) -> ReplyEmpty;
        fsyncdir(node: INodeNo, handle: FileHandle, only_data: bool) -> ReplyEmpty;
        syncfs(node: INodeNo) -> ReplyEmpty;
    }

    forward! { calls, as_task, ONCE;
        fallocate(node: INodeNo, handle: FileHandle, offset: u64, length: u64, mode: FallocateFlags) -> ReplyEmpty;
        copy_file_range(
            source: INodeNo, source_handle: FileHandle, source_offset: u64, target: INodeNo, handle: FileHandle, offset: u64,
            length: u64, flags: CopyFileRangeFlags
        ) -> ReplyCopyFileRange;
    }

    // Releases count towards the same limit of background requests as read-ahead and the writing of pages.
    forward! { pages, anywhere, REPEATABLE;
        read(node: INodeNo, handle: FileHandle, offset: u64, size: u32, flags: OpenFlags, owner: Option<LockOwner>) -> ReplyData;
        flush(node: INodeNo, handle: FileHandle, owner: LockOwner) -> ReplyEmpty;
        release(node: INodeNo, handle: FileHandle, flags: OpenFlags, owner: Option<LockOwner>, flush: bool) -> ReplyEmpty;
        releasedir(node: INodeNo, handle: FileHandle, flags: OpenFlags) -> ReplyEmpty;
    }

    forward! { pages, anywhere, ONCE;
        setattr(node: INodeNo, changes: SetAttr, handle: Option<FileHandle>, drops_privileges: bool) -> ReplyAttr;
    }

    // A wait for a lock may last for ever, and only a task is interrupted when the mount ends.
    forward! { locks, as_task, REPEATABLE;
        getlk(node: INodeNo, handle: FileHandle, owner: LockOwner, start: u64, end: u64, kind: LockType) -> ReplyLock;
        setlk(
            node: INodeNo, handle: FileHandle, owner: LockOwner, start: u64, end: u64, kind: LockType, pid: u32, waits: bool
        ) -> ReplyEmpty;
        flock(node: INodeNo, handle: FileHandle, owner: LockOwner, kind: LockType, pid: u32, waits: bool) -> ReplyEmpty;
    }
}
