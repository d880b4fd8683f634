//! Locking files, and what that means for their content: buffered writes are stored before a lock is given up, and the file is
//! refreshed when a lock comes from another machine. NFS does the same.

use std::sync::Arc;

use gabion_protocol::locks::{LockClass, LockRange, LockTarget};
use nix::libc;

use super::tables::Filesystem;
use crate::file::OpenFile;
use crate::kernel::callers::{Caller, SystemCall};
use crate::lifecycle::journal::format::Record;
use crate::locks::{LockCall, shared_memory};
use crate::posix::errors::{Errno, Result, by_inode};

impl Filesystem {
    /// Locks a range of `file`. If someone else is in the way, it `waits` or fails with `EAGAIN`.
    pub(crate) async fn lock(&self, file: &Arc<OpenFile>, call: &LockCall, waits: bool, caller: Caller) -> Result<()> {
        let locks = &self.context.locks;
        self.make_known(call).await?;
        // The connection would otherwise wait for as long as the other machine has the database open.
        if call.is_connection && waits && !call.range.is_exclusive && matches!(locks.test(call).await?, Some((_, None)))
        {
            return Err(refuse_connection(file));
        }
        match (
            locks.strongest(call.target, call.locker.owner, call.range),
            call.range.is_exclusive,
        ) {
            (Some(true), false) => self.store(file, call.range).await?,
            // As on Linux, `flock` gives up a shared lock before it tries to get an exclusive one.
            (Some(false), true) if call.target.class == LockClass::Flock => self.unlock(file, call).await?,
            _ => {}
        }
        let refresh = || async move {
            if call.is_connection {
                for other in self.database_files(file) {
                    self.refresh(&other).await?;
                }
            }
            self.refresh(file).await
        };
        locks
            .lock(call, waits, refresh, || self.belongs_to_process(call, caller))
            .await
    }

    /// Ends once the lock for which `caller` waits is known to belong to a process. FUSE does not say that, and a lock of an open file
    /// description must never fail with `EDEADLK`, because another thread may release the lock that is in its way.
    async fn belongs_to_process(&self, call: &LockCall, caller: Caller) {
        let waits_for_process_lock =
            |call: SystemCall| call.number == libc::SYS_fcntl && call.arguments[1] == libc::F_SETLKW as u64;
        if call.target.class == LockClass::Fcntl {
            let is_known = self.calls.lock().is_process(caller.thread, call.locker.owner);
            if is_known || SystemCall::of(caller.thread).await.is_some_and(waits_for_process_lock) {
                return;
            }
        }
        std::future::pending().await
    }

    /// Returns the other open files of a database, if `index` is its shared memory.
    fn database_files(&self, index: &OpenFile) -> Vec<Arc<OpenFile>> {
        let (directory, name) = index.location();
        let names = shared_memory::files_of(&name);
        if names.is_empty() {
            return Vec::new();
        }
        let mut files = self.files.all();
        files.retain(|file| {
            let (other_directory, other_name) = file.location();
            other_directory == directory && names.contains(&other_name)
        });
        files
    }

    /// Returns a lock that is in the way of `call`, and the process that holds it. That is 0 for another machine.
    pub(crate) async fn test_lock(&self, file: &OpenFile, call: &LockCall) -> Result<Option<(LockRange, u32)>> {
        self.make_known(call).await?;
        match self.context.locks.test(call).await? {
            // After a mere conflict, SQLite would try again for ten seconds.
            Some((_, None)) if call.is_connection && shared_memory::is_tested_first(call.range) => {
                Err(refuse_connection(file))
            }
            conflict => Ok(conflict.map(|(range, pid)| (range, pid.unwrap_or(0)))),
        }
    }

    /// Stores the queued changes of the file of `call`. The masters check the right to lock a file, so they must know it.
    async fn make_known(&self, call: &LockCall) -> Result<()> {
        self.context.store_queue(Some(call.target.file)).await.map_err(by_inode)
    }

    /// Makes sure that programs see everything that other machines have stored up to now.
    async fn refresh(&self, file: &Arc<OpenFile>) -> Result<()> {
        let mut announced = file.announced.lock().await;
        // A failure is reported to the writers.
        let _ = file.flush().await;
        // The lock may guard other files too.
        self.context.cache.expire_all();
        let generation = Some(self.stat_afresh(file).await?.metadata.generation);
        file.drop_doubtful_pages().await;
        // A needless notice would make the kernel ignore an answer with the new length that another lock's holder is waiting for.
        if *announced != generation {
            self.context.kernel.drop_attributes(file.node);
        }
        *announced = generation;
        Ok(())
    }

    /// Unlocks a range of `file`, even if its buffered writes cannot be stored.
    pub(crate) async fn unlock(&self, file: &Arc<OpenFile>, call: &LockCall) -> Result<()> {
        let stored = self
            .store_if_locked(file, call.target, call.locker.owner, call.range)
            .await;
        self.context.locks.unlock(call).and(stored)
    }

    /// Makes the writes durable that a lock on `range` of `file` guards, with everything that `--write-back` has queued before.
    async fn store(&self, file: &Arc<OpenFile>, range: LockRange) -> Result<()> {
        // A database may close its index before its other files, from which the next machine rebuilds the index.
        if shared_memory::CONNECTION_LOCKS
            .iter()
            .any(|lock| range.conflicts_with(lock))
        {
            for other in self.database_files(file) {
                other.flush().await?;
            }
        }
        file.flush().await?;
        self.store_queue().await
    }

    async fn store_if_locked(
        &self,
        file: &Arc<OpenFile>,
        target: LockTarget,
        owner: u64,
        range: LockRange,
    ) -> Result<()> {
        match self.context.locks.strongest(target, owner, range) {
            Some(_) => self.store(file, range).await,
            None => Ok(()),
        }
    }

    /// Does what is due when a thread of the process `owner` closes a descriptor of the handle `number`.
    pub(crate) async fn close(&self, number: u64, owner: u64, caller: Caller) -> Result<()> {
        self.calls.lock().closed_file(caller.thread, owner);
        let handle = self.handles.get(number)?;
        let closed = handle.close().await;
        let target = LockTarget {
            file: handle.file.node.ino(),
            class: LockClass::Fcntl,
        };
        // The process may have written through another handle.
        let stored = self
            .store_if_locked(&handle.file, target, owner, LockRange::whole(true))
            .await;
        let unlocked = self.context.locks.close(target.file, number, owner);
        closed.and(stored).and(unlocked)
    }

    /// Forgets the handle `number`, and ends the locks that were taken through it.
    pub(crate) async fn release(&self, number: u64) {
        let Some(handle) = self.handles.remove(number) else {
            return;
        };
        handle.leave_journal().await;
        self.context.journal.record(|| Record::Released(number));
        let (file, may_write) = (Arc::clone(&handle.file), handle.may_write);
        drop(handle);
        let (locks, ino) = (&self.context.locks, file.node.ino());
        if locks.has_locks(ino, number) {
            // A failure is reported to the writers.
            let _ = self.store(&file, LockRange::whole(true)).await;
        }
        locks.release(ino, number);
        if may_write && !file.handles.has_writers() {
            file.end_draft().await;
        }
    }
}

/// Returns the error for a connection to a database that is open on another machine, and logs the reason.
fn refuse_connection(index: &OpenFile) -> Errno {
    tracing::error!(
        inode = index.node.0,
        name = index.location().1,
        "refused to open an LMDB database or a SQLite database in WAL mode, because another machine has it open and commits \
         would be lost; close it there, or switch SQLite to `PRAGMA journal_mode=DELETE`"
    );
    Errno::ENOLCK
}
