//! One handler for each operation of FUSE.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fuser::asynchronous::{
    AsyncFilesystem, AttrResponse, DirEntPlusList, DirEntPlusListBuilder, EntryResponse, IoctlResponse, LockResponse,
    OpenResponse, ReadResponse, RequestContext as Request, Result, StatfsResponse, WriteData,
};
use fuser::{
    CopyFileRangeFlags, Errno, FallocateFlags, FileHandle, FileType, FopenFlags, INodeNo, IoctlFlags, LockOwner,
    LockType, Mode, OpenFlags, Owner, RenameFlags, SecurityContext, SetAttr, TimeOrNow, Whence, WriteFlags, XattrFlags,
};
use futures_util::FutureExt as _;
use gabion_client::TimeSplit;
use gabion_client::name_encoding;
use gabion_protocol::limits::{NAME_BYTES_MAX, PACKET_BYTES};
use gabion_protocol::locks::{LOCK_END, LockClass};
use gabion_protocol::messages::master::{DeviceNumber, EditAction, SpecialFile};
use nix::fcntl::OFlag;
use nix::sys::stat::{major, minor};

use super::requests::{BLOCK_BYTES, Requests, caller, errno, killable, lock_response, open_flags, stored, text, user};
use crate::file::{Edit, EditOptions};
use crate::filesystem::{Creation, RangeCopy, new_file};
use crate::kernel::notices as kernel;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors;
use crate::posix::nodes::Node;
use crate::write_back::WriteBack;

impl AsyncFilesystem for Requests {
    async fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        let (parent, name) = (Node(parent.0), stored(name)?);
        let looking = match &*name {
            "." => self.serve(request, self.fs.look_up_node(parent)),
            ".." => self.serve(request, self.fs.look_up_parent(parent)),
            name => self.serve(request, self.fs.look_up(parent, name, caller(request))),
        };
        match looking.await {
            Ok(found) => Ok(self.entry(&found).await),
            // This failure lasts until the mount ends, and the nested mounts end with it.
            Err(error) if self.fs.context.write_back_says(WriteBack::has_failed) => Err(error),
            Err(error) => match errors::Errno::from_raw(error.code()) {
                outage @ (errors::Errno::EIO | errors::Errno::EINTR) => Err(errno(kernel::keeping_mounts(outage))),
                _ => Err(error),
            },
        }
    }

    async fn getattr(&self, request: &Request, node: INodeNo, handle: Option<FileHandle>) -> Result<AttrResponse> {
        let caller = caller(request);
        let reader = handle.and_then(|number| Some(self.handle(number).ok()?.reader(caller.thread)));
        let stat = self
            .serve(request, self.fs.stat_for_kernel(Node(node.0), caller, reader))
            .await?;
        Ok(self.attribute_response(&stat).await)
    }

    async fn setattr(
        &self,
        request: &Request,
        node: INodeNo,
        set: SetAttr,
        handle: Option<FileHandle>,
        drops_privileges: bool,
    ) -> Result<AttrResponse> {
        let (context, now) = (&self.fs.context, crate::posix::times::now());
        let storable = |time| match time {
            TimeOrNow::SpecificTime(time) => crate::posix::times::to_file_time(time),
            TimeOrNow::Now => now,
        };
        let owner = match set.uid.or(set.gid) {
            Some(_) => Some(context.owners.change(set.uid, set.gid).await.map_err(errno)?),
            None => None,
        };
        let mut changes = Vec::from_iter(owner);
        if !changes.is_empty()
            && set.mode.is_none()
            && let Some(shown) = context.cache.shown(Node(node.0))
        {
            changes.extend(self.fs.setgid_change(&shown, caller(request)).await);
        }
        let update = Update {
            mode: set.mode.map(|mode| mode.bits().into()),
            changes,
            modified: set.mtime.map(storable),
            accessed: set.atime.map(storable),
        };
        let (file, caller) = ((Node(node.0), handle.map(|handle| handle.0)), caller(request));
        let setting = self.fs.set_attributes(file, set.size, update, drops_privileges, caller);
        let stat = self.serve(request, setting).await?;
        Ok(self.attribute_response(&stat).await)
    }

    async fn readlink(&self, request: &Request, node: INodeNo) -> Result<PathBuf> {
        let reading = async {
            let stat = self.fs.stat(Node(node.0)).await?;
            self.fs
                .check_past(&stat.metadata, 0, caller(request))
                .await
                .map(|()| stat)
        };
        let stat = self.serve(request, reading).await?;
        let target = stat.metadata.entry.target().ok_or(Errno::EINVAL)?;
        Ok(name_encoding::decode(target).into_owned().into())
    }

    async fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let device = DeviceNumber {
            major: major(device.into()) as u32,
            minor: minor(device.into()) as u32,
        };
        let mode = self.new_mode(mode, umask);
        let special = |kind| EditAction::CreateSpecial { kind, mode };
        let new = match kind {
            FileType::RegularFile => new_file(mode),
            FileType::NamedPipe => special(SpecialFile::Fifo),
            FileType::Socket => special(SpecialFile::Socket),
            FileType::CharDevice => special(SpecialFile::CharacterDevice(device)),
            FileType::BlockDevice => special(SpecialFile::BlockDevice(device)),
            FileType::Directory | FileType::Symlink => return Err(Errno::EINVAL),
        };
        self.make(request, parent, name, new, owner).await
    }

    async fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let mode = self.new_mode(mode, umask);
        let new = EditAction::Mkdir { parents: false, mode };
        self.make(request, parent, name, new, owner).await
    }

    async fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let target = stored(target.as_os_str())?.into_owned();
        let new = EditAction::Symlink { target };
        self.make(request, parent, name, new, owner).await
    }

    async fn link(&self, request: &Request, node: INodeNo, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        let name = stored(name)?;
        let linking = self.fs.link(Node(node.0), Node(parent.0), &name, user(request));
        Ok(self.entry(&self.serve_for_user(request, linking).await?).await)
    }

    async fn tmpfile(
        &self,
        request: &Request,
        parent: INodeNo,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<(EntryResponse, OpenResponse)> {
        let making = self.fs.make_unnamed(
            Node(parent.0),
            self.new_mode(mode, umask),
            (owner.uid, owner.gid),
            user(request),
        );
        let made = self.serve(request, making).await?;
        let handle = self
            .fs
            .open_new(&made, open_flags(flags), user(request))
            .map_err(errno)?;
        handle.file.keep();
        Ok((self.entry(&made).await, self.opened(handle)))
    }

    async fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        drops_privileges: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<(EntryResponse, OpenResponse)> {
        let name = stored(name)?;
        let call = Creation {
            directory: Node(parent.0),
            name: &name,
            mode: self.new_mode(mode, umask),
            flags: open_flags(flags),
            caller: caller(request),
            owner: (owner.uid, owner.gid),
            drops_privileges,
        };
        let (found, handle) = self.serve(request, self.fs.create(call)).await?;
        Ok((self.entry(&found).await, self.opened(handle)))
    }

    async fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr) -> Result<()> {
        let name = stored(name)?;
        let removing = self.fs.remove(Node(parent.0), &name, false, caller(request));
        self.serve_for_user(request, removing).await
    }

    async fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr) -> Result<()> {
        let name = stored(name)?;
        let removing = self.fs.remove(Node(parent.0), &name, true, caller(request));
        self.serve_for_user(request, removing).await
    }

    async fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        whiteout: Option<Owner>,
    ) -> Result<()> {
        let (name, new_name) = (stored(name)?, stored(new_name)?);
        let (from, to) = ((Node(parent.0), &*name), (Node(new_parent.0), &*new_name));
        self.fs.calls.lock().end_lookups(&caller(request).id(from.0, &name));
        if flags == RenameFlags::RENAME_EXCHANGE {
            return self
                .serve_for_user(request, self.fs.exchange(from, to, caller(request)))
                .await;
        }
        let mut known = RenameFlags::RENAME_NOREPLACE;
        known.set(RenameFlags::RENAME_WHITEOUT, whiteout.is_some());
        if !known.contains(flags) {
            return Err(Errno::EINVAL);
        }
        let replaces = !flags.contains(RenameFlags::RENAME_NOREPLACE);
        let whiteout = whiteout.map(|owner| (owner.uid, owner.gid));
        self.serve_for_user(request, self.fs.rename(from, to, replaces, whiteout, caller(request)))
            .await
    }

    async fn open(
        &self,
        request: &Request,
        node: INodeNo,
        flags: OpenFlags,
        drops_privileges: bool,
    ) -> Result<OpenResponse> {
        let opening = self
            .fs
            .open(Node(node.0), open_flags(flags), caller(request), drops_privileges);
        Ok(self.opened(self.serve(request, opening).await?))
    }

    async fn release(&self, _: INodeNo, handle: FileHandle, _: OpenFlags, _: Option<LockOwner>, _: bool) -> Result<()> {
        self.fs.release(handle.0).await;
        Ok(())
    }

    async fn read(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        let (number, handle) = (handle.0, self.handle(handle)?);
        let reading = async {
            let range = offset..offset + u64::from(size);
            let bytes = self.fs.read(&handle, range, caller(request)).await?;
            let checked = self.fs.context.locks.check_read(handle.file.node.ino(), number).await;
            checked.map(|()| bytes)
        };
        self.serve(request, reading).await.map(ReadResponse::new)
    }

    async fn write(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: WriteData,
        how: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        let _waiting = self.timing.begin();
        let (handle, flags) = (self.handle(handle)?, open_flags(flags));
        let (mut rest, mut is_append) = (Bytes::from_owner(data), false);
        if !how.contains(WriteFlags::FUSE_WRITE_CACHE) {
            let (range, thread) = (offset..offset + rest.len() as u64, caller(request).thread);
            handle.file.end_turn(thread);
            is_append = handle.is_append(range, flags.contains(OFlag::O_APPEND), thread).await;
        }
        let mut options = EditOptions {
            drops_privileges: how.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID),
            // After other writes the kernel sends `fsync` itself.
            is_durable: handle.is_direct && (self.is_sync || flags.contains(OFlag::O_DSYNC)),
            writer: request.uid().filter(|_| !how.contains(WriteFlags::FUSE_WRITE_CACHE)),
            cached_at: None,
            actor: None,
        };
        // With large pages, a request can have more bytes than a small mount has memory for.
        let mut written = 0;
        while !rest.is_empty() {
            let bytes = rest.split_to(rest.len().min(PACKET_BYTES));
            let (offset, length) = (offset + u64::from(written), bytes.len() as u32);
            options.cached_at = (is_append && !handle.is_direct).then_some(offset);
            let edit = if is_append {
                Edit::Append(bytes)
            } else {
                Edit::Write { offset, bytes }
            };
            let edited = killable(request, self.fs.edit(&handle, edit, options, caller(request)).boxed()).await;
            handle.note_write(flags, edited.is_err() && written == 0);
            match edited {
                Ok(()) => written += length,
                // The kernel would ignore a short count for pages that it writes back.
                Err(_) if written > 0 && !how.contains(WriteFlags::FUSE_WRITE_CACHE) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(written)
    }

    async fn flush(&self, request: &Request, _: INodeNo, handle: FileHandle, owner: LockOwner) -> Result<()> {
        let _waiting = self.timing.begin();
        self.fs.close(handle.0, owner.0, caller(request)).await.map_err(errno)
    }

    async fn getlk(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: LockType,
    ) -> Result<Option<LockResponse>> {
        let call = self.lock_call(request, (handle, owner.0, 0), (start, end), kind)?;
        let (handle, locks) = (self.handle(handle)?, &self.fs.context.locks);
        let found = match kind {
            // This is how `F_OFD_GETLK` asks for the caller's own locks.
            LockType::Unlock => locks.own_lock(&call).map(|range| (range, 0)),
            LockType::Read | LockType::Write => {
                let testing = killable(request, self.fs.test_lock(&handle.file, &call).boxed());
                self.lock_calls.run(testing).await?
            }
        };
        Ok(found.map(|(range, pid)| lock_response(range, pid)))
    }

    async fn setlk(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: LockType,
        pid: u32,
        non_blocking: bool,
    ) -> Result<()> {
        let call = self.lock_call(request, (handle, owner.0, pid), (start, end), kind)?;
        self.lock_calls
            .run(self.set_lock(request, call, kind, !non_blocking))
            .await
    }

    async fn flock(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: LockOwner,
        kind: LockType,
        pid: u32,
        non_blocking: bool,
    ) -> Result<()> {
        // The lock belongs to the handle, whose number is never reused.
        let mut call = self.lock_call(request, (handle, handle.0, pid), (0, LOCK_END), kind)?;
        call.target.class = LockClass::Flock;
        self.lock_calls
            .run(self.set_lock(request, call, kind, !non_blocking))
            .await
    }

    async fn fsync(&self, request: &Request, _: INodeNo, handle: FileHandle, _: bool) -> Result<()> {
        let _waiting = self.timing.begin();
        let (number, handle) = (handle.0, self.handle(handle)?);
        handle.file.end_turn(caller(request).thread);
        killable(request, self.fs.sync(&handle).boxed()).await?;
        self.fs.context.locks.check_handle(number).map_err(errno)
    }

    async fn fallocate(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
    ) -> Result<()> {
        let zeroes = mode.intersects(FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_ZERO_RANGE);
        let keeps_length = mode.contains(FallocateFlags::FALLOC_FL_KEEP_SIZE);
        let handle = self.handle(handle)?;
        let range = offset..offset + length;
        if !mode.contains(FallocateFlags::FALLOC_FL_PUNCH_HOLE) {
            self.serve(request, self.fs.check_room(&handle.file, &range)).await?;
        }
        let allocating = self.fs.allocate(&handle, range, zeroes, keeps_length, caller(request));
        self.serve(request, allocating).await
    }

    async fn copy_file_range(
        &self,
        request: &Request,
        _: INodeNo,
        source: FileHandle,
        source_offset: u64,
        _: INodeNo,
        target: FileHandle,
        offset: u64,
        length: u64,
        _: CopyFileRangeFlags,
    ) -> Result<u64> {
        self.fs.context.locks.check_handle(source.0).map_err(errno)?;
        let (source, target) = (self.handle(source)?, self.handle(target)?);
        let copy = RangeCopy {
            source_offset,
            offset,
            length,
            caller: caller(request),
        };
        // This is not killable, or the copy could land after the program's locks have been released.
        let _waiting = self.timing.begin();
        self.fs.copy_range(&source, &target, copy).boxed().await.map_err(errno)
    }

    async fn lseek(&self, request: &Request, _: INodeNo, handle: FileHandle, offset: u64, to: Whence) -> Result<u64> {
        let handle = self.handle(handle)?;
        self.serve(request, self.fs.seek(&handle, offset, to == Whence::Data))
            .await
    }

    async fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        command: u32,
        _: &[u8],
        _: u32,
    ) -> Result<IoctlResponse> {
        match command {
            TimeSplit::IOCTL => self.lock_calls.run(self.timing.measure().boxed()).await,
            // The default would log each `isatty`.
            _ => Err(Errno::ENOTTY),
        }
    }

    async fn opendir(&self, request: &Request, node: INodeNo, _: OpenFlags) -> Result<OpenResponse> {
        let handle = self
            .serve(request, self.fs.open_directory(Node(node.0), caller(request)))
            .await?;
        Ok(OpenResponse::new(FileHandle(handle), FopenFlags::empty()))
    }

    async fn readdirplus(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        position: u64,
        mut entries: DirEntPlusListBuilder,
    ) -> Result<DirEntPlusList> {
        let add = |next, name: &str, found: &Stat| {
            entries
                .add(next, name_encoding::decode(name), &self.listed_entry(found))
                .is_ok()
        };
        self.serve(
            request,
            self.fs.list(Node(node.0), handle.0, (position, caller(request)), add),
        )
        .await?;
        Ok(entries.build())
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.fs.release_directory(handle.0);
        Ok(())
    }

    async fn fsyncdir(&self, request: &Request, _: INodeNo, _: FileHandle, _: bool) -> Result<()> {
        // Changes of names that are not queued are durable when they are answered.
        let _waiting = self.timing.begin();
        killable(request, self.fs.store_queue().boxed()).await
    }

    async fn statfs(&self, request: &Request, node: INodeNo) -> Result<StatfsResponse> {
        let (bytes, files) = self.serve(request, self.fs.room(Node(node.0))).await?;
        let mut answer = StatfsResponse::default();
        (answer.bsize, answer.frsize) = (BLOCK_BYTES as u32, BLOCK_BYTES as u32);
        answer.blocks = bytes.total / BLOCK_BYTES;
        (answer.bfree, answer.bavail) = (bytes.free / BLOCK_BYTES, bytes.free / BLOCK_BYTES);
        (answer.files, answer.ffree) = (files.total, files.free);
        answer.namelen = NAME_BYTES_MAX as u32;
        Ok(answer)
    }

    async fn getxattr(&self, request: &Request, node: INodeNo, name: &OsStr) -> Result<Vec<u8>> {
        self.serve(request, self.fs.xattr(Node(node.0), text(name)?, caller(request)))
            .await
    }

    async fn listxattr(&self, request: &Request, node: INodeNo) -> Result<Vec<OsString>> {
        let names = self
            .serve(request, self.fs.xattr_names(Node(node.0), caller(request)))
            .await?;
        Ok(names.map(OsString::from).collect())
    }

    async fn setxattr(
        &self,
        request: &Request,
        node: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: bool,
    ) -> Result<()> {
        if let Some(kind) = self.fs.acl_kind(text(name)?) {
            let setting = self.fs.set_acl(Node(node.0), kind, value, caller(request));
            return self.serve(request, setting).await;
        }
        let must_exist = match flags {
            _ if flags.contains(XattrFlags::XATTR_CREATE) => Some(false),
            _ if flags.contains(XattrFlags::XATTR_REPLACE) => Some(true),
            _ => None,
        };
        self.serve(
            request,
            self.fs
                .set_xattr(Node(node.0), text(name)?, value, must_exist, caller(request)),
        )
        .await
    }

    async fn removexattr(&self, request: &Request, node: INodeNo, name: &OsStr) -> Result<()> {
        self.serve(request, self.fs.remove_xattr(Node(node.0), text(name)?, user(request)))
            .await
    }
}
