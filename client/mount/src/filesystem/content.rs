//! Reading and changing files.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::messages::master::Allocation;

use super::removal::ATTEMPTS;
use super::tables::Filesystem;
use crate::file::space;
use crate::file::{Edit, EditOptions, Handle, OpenFile};
use crate::kernel::callers::Caller;
use crate::locks::Author;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors::{Errno, Result};

/// How long a write waits for memory before all buffers are flushed for it.
const PATIENCE: Duration = Duration::from_millis(20);

/// The pause between two checks of the files that may be mapped.
const REFRESH_PAUSE: Duration = Duration::from_millis(250);

impl Filesystem {
    /// Returns the bytes of `range`, or fewer at the end of the file.
    pub(crate) async fn read(&self, handle: &Handle, range: Range<u64>, caller: Caller) -> Result<Bytes> {
        if handle.is_direct {
            // Before other reads, the kernel checks for changes itself.
            self.stat(handle.file.node).await?;
        }
        if range.start == 0 && !handle.may_write {
            self.fetch_following(&handle.file).await;
        }
        handle.read(range, caller.thread).await
    }

    /// Makes the writes to a file durable, as `fsync` does. Later reads also see what other machines have stored before this call,
    /// which is how MPI-IO orders its writers and readers.
    pub(crate) async fn sync(&self, handle: &Handle) -> Result<()> {
        let (file, began) = (&handle.file, Instant::now());
        handle.sync().await?;
        self.store_queue().await?;
        // The answer to a flush usually saves the query.
        if file.is_in_snapshot() || file.is_known_since(began) {
            if file.handles.has_readers() {
                file.drop_stale_pages().await;
            }
        } else if file.handles.has_readers() && self.stat_afresh(file).await.is_ok() {
            file.drop_doubtful_pages().await;
        } else {
            // The next call asks the masters, and reports an error if that persists.
            self.context.cache.outdate(file.node);
            self.context.kernel.drop_attributes(file.node);
        }
        Ok(())
    }

    /// Returns attributes that include everything that other machines have stored up to now.
    pub(super) async fn stat_afresh(&self, file: &OpenFile) -> Result<Stat> {
        self.context.cache.outdate(file.node);
        for _ in 1..ATTEMPTS {
            let stat = self.stat(file.node).await?;
            if !file.is_behind() {
                return Ok(stat);
            }
        }
        self.stat(file.node).await
    }

    /// Returns the next offset of data, or else of a hole, as `lseek` does. Programs skip what this calls a hole, so it
    /// counts every byte that a read could return: those in memory maps, in buffers, and from other machines.
    pub(crate) async fn seek(&self, handle: &Handle, offset: u64, wants_data: bool) -> Result<u64> {
        let file = &handle.file;
        let are_holes_known = file.collect_mapped_writes(offset).await;
        file.flush().await?;
        let length = self.stat_afresh(file).await?.metadata.entry.length;
        file.drop_stale_pages().await;
        match are_holes_known {
            true => handle.seek(offset, wants_data).await,
            false if offset < length => Ok(if wants_data { offset } else { length }),
            false => Err(Errno::ENXIO),
        }
    }

    /// Buffers an edit as soon as there is memory for it. An edit that the masters may refuse is stored immediately.
    pub(crate) async fn edit(
        &self,
        handle: &Handle,
        edit: Edit,
        mut options: EditOptions,
        caller: Caller,
    ) -> Result<()> {
        let writer = *options.writer.get_or_insert(handle.user);
        let (users, truncates) = ([handle.user, writer], matches!(edit, Edit::Truncate(_)));
        // Finding the program reads `/proc`, which a new file is spared.
        if truncates || !handle.is_creator() || handle.file.has_stored_content() {
            let user = if truncates { caller.user } else { writer };
            options.actor = Some(self.actor(Caller { user, ..caller }).await);
        }
        let author = self.context.locks.admit_to_file(users, handle.file.node.ino()).await?;
        // The masters clear the bits with every append, so the kernel must not keep them.
        if options.drops_privileges || matches!(edit, Edit::Append(_)) {
            self.drop_privileges(&handle.file, author, caller).await?;
        }
        options.is_durable = options.is_durable || !self.may_buffer(handle, &edit).await;
        let mut waiting = pin!(Arc::clone(&self.context.write_memory).acquire_many_owned(edit.memory()));
        let memory = loop {
            match tokio::time::timeout(PATIENCE, &mut waiting).await {
                Ok(memory) => break memory.map_err(|_| Errno::EROFS)?,
                Err(_) => self.files.all().iter().for_each(|file| file.write_back(true)),
            }
        };
        handle.edit(edit, author, memory, options).await
    }

    /// Clears setuid and setgid before an unprivileged user changes the content, if the file is known to have them.
    pub(super) async fn drop_privileges(&self, file: &Arc<OpenFile>, author: Author, caller: Caller) -> Result<()> {
        let (mut update, known) = (Update::default(), file.stat().metadata);
        update.drop_privileges(&known);
        update.changes.extend(self.setgid_change(&known, caller).await);
        if update != Update::default() {
            self.update_after_edits(author, file.node, update).await?;
            self.context.kernel.drop_attributes(file.node);
        }
        Ok(())
    }

    /// Returns whether an edit will probably be accepted. If not, its error must not wait for `close`, which many programs ignore.
    async fn may_buffer(&self, handle: &Handle, edit: &Edit) -> bool {
        let file = &handle.file;
        if file.is_out_of_touch()
            && tokio::time::timeout(space::TIMEOUT, self.stat(file.node))
                .await
                .is_err()
        {
            // The next write does not wait again.
            self.context.cache.outdate(file.node);
        }
        file.probably_accepts(edit, &handle.quota).await
    }

    /// Keeps the pages of writable memory maps up to date, for as long as the mount runs. Access to a page that the kernel has
    /// sends no request, and a change of a stale page would undo what other machines have written to it.
    pub(crate) async fn refresh_memory_maps(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REFRESH_PAUSE).await;
            let files = self.files.all().into_iter().filter(|file| file.handles.may_be_mapped());
            for node in Vec::from_iter(files.map(|file| file.node)) {
                // The next request for the file reports an error, if it persists.
                if self.files.get(node).is_some()
                    && self.stat(node).await.is_ok()
                    && let Some(file) = self.files.get(node)
                {
                    file.drop_stale_pages().await;
                }
            }
        }
    }

    /// Does what `fallocate` asks for, but reserves no space: as in every file system that never overwrites, a later
    /// write could not use it.
    pub(crate) async fn allocate(
        &self,
        handle: &Handle,
        range: Range<u64>,
        zeroes: bool,
        keeps_length: bool,
        caller: Caller,
    ) -> Result<()> {
        let Range { start, end } = range;
        let edit = match (zeroes, keeps_length) {
            (false, false) => Edit::Allocate(Allocation::Extend { length: end }),
            (false, true) => return Ok(()),
            (true, false) => Edit::Zero(start..end),
            (true, true) => Edit::Allocate(Allocation::Punch { start, end }),
        };
        let options = EditOptions {
            drops_privileges: caller.user != 0,
            is_durable: true,
            ..EditOptions::default()
        };
        self.edit(handle, edit, options, caller).await
    }
}
