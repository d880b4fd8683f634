//! Opening, reading and changing files.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_client::{AttributeFilter, Right};
use nix::fcntl::OFlag;

use super::tables::Filesystem;
use super::walking::Answer;
use crate::attributes::{Stat, Update, without_privileges};
use crate::caller::Caller;
use crate::errors::{Errno, Result, by_inode};
use crate::file::{Edit, Handle, OpenFile};
use crate::locks::Author;
use crate::nodes::Node;
use crate::space;

/// How long a write waits for memory before all buffers are flushed for it.
const PATIENCE: Duration = Duration::from_millis(20);

/// The pause between two checks of the files that may be mapped.
const REFRESH_PAUSE: Duration = Duration::from_millis(250);

/// How an edit is made.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EditOptions {
    /// Whether the file loses setuid and setgid.
    pub(crate) drops_privileges: bool,
    /// Whether the edit must be stored before the call returns.
    pub(crate) is_durable: bool,
    /// The user who writes, if the kernel names one. That need not be the user who has opened the file.
    pub(crate) writer: Option<u32>,
}

impl EditOptions {
    fn buffered(drops_privileges: bool) -> Self {
        Self {
            drops_privileges,
            ..Self::default()
        }
    }
}

impl Filesystem {
    /// Opens a file. Afterwards the kernel has nothing older of it than what the masters have at the call.
    pub(crate) async fn open(
        &self,
        node: Node,
        flags: OFlag,
        caller: Caller,
        drops_privileges: bool,
    ) -> Result<Handle> {
        let looked_up = self.last_answer_of_call(caller).await;
        let handle = self
            .handle(node, flags, caller.user.unwrap_or_default(), looked_up)
            .await?;
        if handle.file.is_length_uncertain() {
            // A failure is reported to the writers.
            let _ = handle.file.flush().await;
            self.stat(node).await?;
        }
        handle.file.drop_stale_pages().await;
        if flags.contains(OFlag::O_TRUNC) {
            // It waits for the first flush, so that others see the old content or the new one.
            self.edit(&handle, Edit::Truncate(0), EditOptions::buffered(drops_privileges))
                .await?;
            if !handle.may_write {
                handle.sync().await?;
            }
        }
        Ok(handle)
    }

    /// Returns a handle of `node`, after at most one round trip. What the same call has `looked_up` may save that. Fails with
    /// `EACCES` if it is for writing and the key may not write, because a buffered write would be denied only at `close`.
    pub(super) async fn handle(
        &self,
        node: Node,
        flags: OFlag,
        user: u32,
        looked_up: Option<Answer>,
    ) -> Result<Handle> {
        let mut place = self.context.nodes.place(node)?;
        let will_write = flags.intersects(OFlag::O_ACCMODE | OFlag::O_TRUNC);
        if will_write {
            place = place.writable()?;
        }
        let _not_removed = self.removal(node).read().await;
        let open = self.files.get(node);
        let asked = Instant::now();
        let finding = async {
            // A reader would have to wait for the queue, and the mount probably still has the content.
            let is_queued = self
                .context
                .write_back_says(|write_back| write_back.is_pending(node.ino()));
            let is_at_hand = is_queued || self.context.recent_content.contains(node);
            if is_at_hand || flags.intersects(OFlag::O_WRONLY | OFlag::O_TRUNC) {
                if let Some((found, asked)) = looked_up.and_then(|answer| answer.about(&self.context, node)) {
                    return Ok((None, found, asked));
                }
                return Ok((
                    None,
                    self.context.stat(&place, AttributeFilter::for_stat()).await?,
                    asked,
                ));
            }
            let (reader, found) = self.context.open(&place).await?;
            Ok((Some(reader), found, asked))
        };
        let checking = async {
            // Only a key that may write gets a delegation.
            if !will_write
                || self
                    .context
                    .write_back_says(|write_back| write_back.knows(place.base, &place.path))
            {
                return Ok(());
            }
            let client = &self.context.client;
            match client.check_right(place.base, &place.path, Right::Write).await {
                // The file may be kept open without a name. The other query tells whether it still exists.
                Err(error) if error.is_not_found() => Ok(()),
                checked => checked,
            }
        };
        let ((reader, found, asked), ()) = tokio::try_join!(finding, checking).map_err(by_inode)?;
        if found.parent.is_none() && !place.is_in_snapshot() && !open.as_ref().is_some_and(|file| file.is_kept()) {
            // Another client has removed it, and its name may lead to another file.
            return Err(Errno::ESTALE);
        }
        let file = self.files.open(&self.context, node, &found, asked)?;
        file.learn(&found, asked, reader);
        Ok(Handle::new(file, flags, user))
    }

    /// Opens a file that this mount has just made, without a query.
    pub(crate) fn open_new(&self, made: &Stat, flags: OFlag, user: u32) -> Result<Handle> {
        self.context.cache.keep_pages(made.node, made.metadata.generation);
        let file = self
            .files
            .open(&self.context, made.node, &made.metadata, Instant::now())?;
        Ok(Handle::new(file, flags, user))
    }

    /// Returns the bytes of `range`, or fewer at the end of the file.
    pub(crate) async fn read(&self, handle: &Handle, range: Range<u64>) -> Result<Bytes> {
        if handle.is_direct {
            // Before other reads, the kernel checks for changes itself.
            self.stat(handle.file.node).await?;
        }
        if range.start == 0 && !handle.may_write {
            self.fetch_following(&handle.file);
        }
        handle.read(range).await
    }

    /// Returns the next offset of data, or else of a hole, as `lseek` does. Programs skip what this calls a hole, so it
    /// counts every byte that a read could return: those in memory maps, in buffers, and from other machines.
    pub(crate) async fn seek(&self, handle: &Handle, offset: u64, wants_data: bool) -> Result<u64> {
        let file = &handle.file;
        let are_holes_known = file.collect_mapped_writes(offset).await;
        file.flush().await?;
        file.expire();
        let length = self.stat(file.node).await?.metadata.entry.length;
        file.drop_stale_pages().await;
        match are_holes_known {
            true => handle.seek(offset, wants_data).await,
            false if offset < length => Ok(if wants_data { offset } else { length }),
            false => Err(Errno::ENXIO),
        }
    }

    /// Buffers an edit as soon as there is memory for it. An edit that the masters may refuse is stored immediately.
    pub(crate) async fn edit(&self, handle: &Handle, edit: Edit, options: EditOptions) -> Result<()> {
        let users = [handle.user, options.writer.unwrap_or(handle.user)];
        let author = self.context.locks.admit_both(users).await?;
        if options.drops_privileges {
            self.drop_privileges(&handle.file, author).await?;
        }
        let is_durable = options.is_durable || !self.may_buffer(&handle.file, &edit).await;
        let mut waiting = pin!(Arc::clone(&self.context.write_memory).acquire_many_owned(edit.memory()));
        let memory = loop {
            match tokio::time::timeout(PATIENCE, &mut waiting).await {
                Ok(memory) => break memory.map_err(|_| Errno::EROFS)?,
                Err(_) => self.files.all().iter().for_each(|file| file.write_back(true)),
            }
        };
        handle.edit(edit, author, memory, is_durable).await
    }

    /// Clears setuid and setgid, as a change of content by an unprivileged user must.
    pub(super) async fn drop_privileges(&self, file: &Arc<OpenFile>, author: Author) -> Result<()> {
        let mode = without_privileges(file.stat().metadata.entry.mode);
        if mode.is_some() {
            file.update(
                author,
                Update {
                    mode,
                    ..Update::default()
                },
            )
            .await?;
            self.context.kernel.drop_attributes(file.node);
        }
        Ok(())
    }

    /// Returns whether an edit will probably be accepted. If not, its error must not wait for `close`, which many programs ignore.
    async fn may_buffer(&self, file: &OpenFile, edit: &Edit) -> bool {
        if file.is_out_of_touch()
            && tokio::time::timeout(space::TIMEOUT, self.stat(file.node))
                .await
                .is_err()
        {
            // The next write does not wait again.
            file.expire();
        }
        file.probably_accepts(edit).await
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
        drops_privileges: bool,
    ) -> Result<()> {
        if !zeroes && keeps_length {
            return Err(Errno::EOPNOTSUPP);
        }
        // With an outdated length, zeros would replace what another client has added.
        handle.file.expire();
        let length = self.stat(handle.file.node).await?.metadata.entry.length;
        let start = if zeroes { range.start } else { length };
        let end = if keeps_length { range.end.min(length) } else { range.end };
        if start >= end {
            return Ok(());
        }
        self.edit(handle, Edit::Zero(start..end), EditOptions::buffered(drops_privileges))
            .await?;
        // Programs call it to learn early that a quota is too small.
        handle.sync().await
    }
}
