//! The calls that read or change the entries of a directory, with the locks and the checks of Linux.

use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Access, FileType, Mode, OFlags, RenameFlags};
use rustix::io::{Errno, Result};

use super::file::File;
use super::inode::{Inode, PAGE_BYTES};
use super::walk::Walk;
use super::wire::{Answer, Body, Opcode, body};
use crate::workload::next_number;

const CHANGE_ENTRIES: Access = Access::WRITE_OK.union(Access::EXEC_OK);

impl Walk {
    pub(super) async fn open(self, path: &str, flags: OFlags, mode: u32) -> Result<File> {
        if !flags.contains(OFlags::CREATE) {
            return File::open(self.resolve(path).await?, self.caller, flags).await;
        }
        let (directory, name) = self.parent(path).await?;
        let locked = directory.lock.write().await;
        match self.child(&directory, name).await? {
            Some(_) if flags.contains(OFlags::EXCL) => Err(Errno::EXIST),
            Some(inode) => {
                drop(locked);
                File::open(inode, self.caller, flags).await
            }
            None => {
                let drops_privileges =
                    flags & (OFlags::TRUNC | OFlags::EXCL) == OFlags::TRUNC && !self.caller.is_root();
                let arguments = body().u32s([
                    flags.bits(),
                    FileType::RegularFile.as_raw_mode() | mode,
                    0,
                    drops_privileges.into(),
                ]);
                let (inode, opened) = self.add(&directory, name, Opcode::Create, arguments).await?;
                Ok(File::new(inode, self.caller, flags, opened).await)
            }
        }
    }

    pub(super) async fn mkdir(self, path: &str, mode: u32) -> Result<()> {
        let (directory, name) = self.parent(path).await?;
        let _locked = directory.lock.write().await;
        if self.child(&directory, name).await?.is_some() {
            return Err(Errno::EXIST);
        }
        self.add(&directory, name, Opcode::Mkdir, body().u32s([mode, 0]))
            .await
            .map(drop)
    }

    pub(super) async fn link(self, existing: &str, new: &str) -> Result<()> {
        let (file, (directory, name)) = (self.resolve(existing).await?, self.parent(new).await?);
        let _locked = directory.lock.write().await;
        if self.child(&directory, name).await?.is_some() {
            return Err(Errno::EXIST);
        }
        if file.cached().is_directory() {
            return Err(Errno::PERM);
        }
        let _file_locked = file.lock.write().await;
        if file.cached().links == 0 {
            return Err(Errno::NOENT);
        }
        self.add(&directory, name, Opcode::Link, body().u64s([file.node]))
            .await
            .map(drop)
    }

    /// Adds a name to a locked directory. Returns its inode, and the rest of the answer.
    async fn add(
        &self,
        directory: &Arc<Inode>,
        name: &str,
        opcode: Opcode,
        arguments: Body,
    ) -> Result<(Arc<Inode>, Answer)> {
        directory.check(self.caller, CHANGE_ENTRIES).await?;
        let mut answer = directory.ask(self.caller, opcode, arguments.name(name)).await?;
        directory.expire();
        Ok((
            self.attach(directory, name, answer.entry(), next_number()).await?,
            answer,
        ))
    }

    /// Carries out `unlink` or `rmdir`.
    pub(super) async fn remove(self, path: &str, opcode: Opcode) -> Result<()> {
        let (directory, name) = self.parent(path).await?;
        let _locked = directory.lock.write().await;
        let child = self.child(&directory, name).await?.ok_or(Errno::NOENT)?;
        self.check_removal(&directory, &child, matches!(opcode, Opcode::Rmdir))
            .await?;
        let _child_locked = child.lock.write().await;
        directory.ask(self.caller, opcode, body().name(name)).await?;
        directory.expire();
        directory.drop_name(name);
        child.modify(|stat| stat.links = stat.links.saturating_sub(1));
        Ok(())
    }

    async fn check_removal(&self, directory: &Inode, child: &Inode, expects_directory: bool) -> Result<()> {
        directory.check(self.caller, CHANGE_ENTRIES).await?;
        let (above, child) = (directory.cached(), child.cached());
        if above.mode & Mode::SVTX.bits() != 0 && ![0, above.uid, child.uid].contains(&self.caller.uid) {
            return Err(Errno::PERM);
        }
        match (expects_directory, child.is_directory()) {
            (true, false) => Err(Errno::NOTDIR),
            (false, true) => Err(Errno::ISDIR),
            _ => Ok(()),
        }
    }

    pub(super) async fn rename(self, from: &str, to: &str, flags: RenameFlags) -> Result<()> {
        let ((source, old_name), (target, new_name)) = (self.parent(from).await?, self.parent(to).await?);
        let (changes_parent, is_exchange) = (source.node != target.node, flags.contains(RenameFlags::EXCHANGE));
        let (_moving, _first, _second);
        if changes_parent {
            _moving = self.connection.moving.lock().await;
            let (first, second) = if source.is_at_or_below(&target) {
                (&target, &source)
            } else {
                (&source, &target)
            };
            (_first, _second) = (first.lock.write().await, second.lock.write().await);
        } else {
            _first = source.lock.write().await;
        }
        let moved = self.child(&source, old_name).await?.ok_or(Errno::NOENT)?;
        let other = self.child(&target, new_name).await?;
        match &other {
            Some(_) if flags.contains(RenameFlags::NOREPLACE) => return Err(Errno::EXIST),
            None if is_exchange => return Err(Errno::NOENT),
            _ if target.is_at_or_below(&moved) => return Err(Errno::INVAL),
            Some(other) if source.is_at_or_below(other) => {
                return Err(if is_exchange { Errno::INVAL } else { Errno::NOTEMPTY });
            }
            Some(other) if other.node == moved.node => return Ok(()),
            _ => {}
        }

        self.check_move(&source, &moved, changes_parent).await?;
        match &other {
            Some(other) if is_exchange => self.check_move(&target, other, changes_parent).await?,
            Some(other) => {
                self.check_removal(&target, other, moved.cached().is_directory())
                    .await?
            }
            None => target.check(self.caller, CHANGE_ENTRIES).await?,
        }
        let (mut children, mut locks) = (Vec::from_iter(other.iter().chain([&moved])), Vec::new());
        children.sort_by_key(|child| (!child.cached().is_directory(), child.node));
        for child in children {
            locks.push(child.lock.write().await);
        }
        let arguments = body()
            .u64s([target.node])
            .u32s([flags.bits(), 0])
            .name(old_name)
            .name(new_name);
        source.ask(self.caller, Opcode::Rename2, arguments).await?;

        source.expire();
        target.expire();
        source.drop_name(old_name);
        target.add_name(new_name, &moved, Duration::ZERO);
        match &other {
            Some(other) if is_exchange => source.add_name(old_name, other, Duration::ZERO),
            Some(other) => other.modify(|stat| stat.links = stat.links.saturating_sub(1)),
            None => {}
        }
        Ok(())
    }

    /// Checks that `child` may leave `directory`. A subdirectory that gets another parent must be writable, because its `..` changes.
    async fn check_move(&self, directory: &Inode, child: &Inode, changes_parent: bool) -> Result<()> {
        let is_directory = child.cached().is_directory();
        self.check_removal(directory, child, is_directory).await?;
        if is_directory && changes_parent {
            child.check(self.caller, Access::WRITE_OK).await?;
        }
        Ok(())
    }

    /// Lists an open directory. Each entry also counts as the answer to a lookup.
    pub(super) async fn list(&self, open: &File) -> Result<Vec<String>> {
        let (directory, mut names, mut position) = (&open.inode, Vec::new(), 0);
        loop {
            let (_shared, asked) = (directory.lock.read().await, next_number());
            let arguments = open.transfer(position, PAGE_BYTES, 0);
            let mut answer = match directory.ask(self.caller, Opcode::Readdirplus, arguments).await {
                Ok(answer) if !answer.0.is_empty() => answer,
                // The C library takes `ENOENT` for the end of the directory.
                Ok(_) | Err(Errno::NOENT) => return Ok(names),
                Err(errno) => return Err(errno),
            };
            while !answer.0.is_empty() {
                let (name, entry, next) = answer.listed();
                position = next;
                if name != "." && name != ".." {
                    // An entry that cannot be cached is still listed.
                    let _ = self.attach(directory, &name, entry, asked).await;
                    names.push(name);
                }
            }
        }
    }
}
