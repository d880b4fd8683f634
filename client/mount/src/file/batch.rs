//! The changes of a file that go to the cluster together.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use gabion_client::buffered::WriteBuffer;
use gabion_client::{AttributeChange, Error, File, Ino, for_actors, on_behalf_of};
use gabion_protocol::messages::master::{Actor, Allocation, FileTime};
use tokio::sync::OwnedSemaphorePermit;

use super::changes::{Changes, Stored};
use crate::context::Context;
use crate::locks::{Author, Clients};
use crate::posix::attributes::Update;
use crate::write_back::SmallWrite;

/// How long writes wait for more.
const WRITE_DELAY: Duration = Duration::from_secs(5);
/// How long appends wait for more: others follow such files.
const APPEND_DELAY: Duration = Duration::from_millis(500);
/// Bytes of memory that an edit takes besides its data.
const EDIT_BYTES: usize = 256;

/// A change that a program makes to the content of a file.
#[derive(Debug)]
pub(crate) enum Edit {
    Write {
        offset: u64,
        bytes: Bytes,
    },
    /// Bytes for the end of the file, wherever that is when they arrive.
    Append(Bytes),
    Zero(Range<u64>),
    Truncate(u64),
    /// Its effect is not known before it is stored, so it must not be buffered.
    Allocate(Allocation),
}

impl Edit {
    pub(super) fn data_bytes(&self) -> usize {
        match self {
            Self::Write { bytes, .. } | Self::Append(bytes) => bytes.len(),
            Self::Zero(_) | Self::Truncate(_) | Self::Allocate(_) => 0,
        }
    }

    /// Returns the length that a file of `length` bytes has after the edit.
    pub(super) fn length_after(&self, length: u64) -> u64 {
        match self {
            Self::Write { offset, bytes } => length.max(offset + bytes.len() as u64),
            Self::Append(bytes) => length + bytes.len() as u64,
            Self::Zero(Range { end, .. }) | Self::Allocate(Allocation::Extend { length: end }) => length.max(*end),
            Self::Allocate(Allocation::Punch { .. }) => length,
            Self::Truncate(new) => *new,
        }
    }

    /// Returns how many bytes of memory it takes in a batch.
    pub(crate) fn memory(&self) -> u32 {
        u32::try_from(self.data_bytes() + EDIT_BYTES).expect("an edit has a megabyte at most")
    }
}

/// How an edit is made.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EditOptions {
    /// Whether the file loses setuid and setgid.
    pub(crate) drops_privileges: bool,
    /// Whether the edit must be stored before the call returns.
    pub(crate) is_durable: bool,
    /// The user who writes, if the kernel names one. That need not be the user who has opened the file.
    pub(crate) writer: Option<u32>,
    /// For an append that has passed through the kernel's pages: the offset at which the kernel has put it.
    pub(crate) cached_at: Option<u64>,
    /// The program that makes the edit, if that may leave content in the trash or as a version.
    pub(crate) actor: Option<Actor>,
}

/// Appends, or one allocation, or other edits.
#[derive(Debug)]
pub(super) struct Batch {
    appended: Vec<u8>,
    allocation: Option<Allocation>,
    pub(super) ranges: WriteBuffer,
    /// Set in the same step as `ranges`.
    pub(super) attributes: Update,
    /// Whether a program was told that one of its edits has succeeded.
    pub(super) is_acknowledged: bool,
    /// Whether a program waits for one of its edits to be durable, so that it must not be queued.
    pub(super) is_awaited: bool,
    /// Whether the last append may be only the first part of a `write` call, which the kernel has cut at the end of a page.
    pub(super) may_end_in_mid_write: bool,
    /// Whether the program has closed the file after these edits.
    pub(super) ends_draft: bool,
    /// Whether the mount has appended to the file recently, and has not closed it since.
    pub(super) continues_draft: bool,
    /// The program that has truncated the file, or else the first one that has changed its stored content.
    pub(super) actor: Option<Actor>,
    /// The user who has made the first edit. The version that the batch may leave names them.
    pub(super) writer: Option<u32>,
    /// The authors of the edits. If one of them loses a lock, the batch is discarded.
    authors: Vec<Author>,
    /// Bytes that were written, also those that were overwritten since: they may be part of the same allocation.
    bytes: u64,
    began: Instant,
    memory: Option<OwnedSemaphorePermit>,
}

impl Batch {
    pub(super) fn new() -> Self {
        Self {
            appended: Vec::new(),
            allocation: None,
            ranges: WriteBuffer::default(),
            attributes: Update::default(),
            is_acknowledged: false,
            is_awaited: false,
            may_end_in_mid_write: false,
            ends_draft: false,
            continues_draft: false,
            actor: None,
            writer: None,
            authors: Vec::new(),
            bytes: 0,
            began: Instant::now(),
            memory: None,
        }
    }

    pub(super) fn is_append(&self) -> bool {
        !self.appended.is_empty()
    }

    /// Whether `edit` is of the same kind, and the batch has at most `bytes_max` bytes with it. Only appends may have another `writer`,
    /// because the audit trail names one user for each batch.
    pub(super) fn takes(&self, edit: &Edit, writer: Option<u32>, bytes_max: u64) -> bool {
        let is_same_writer = self.is_append() || self.writer.is_none_or(|own| Some(own) == writer);
        let is_same_kind = !matches!(edit, Edit::Allocate(_)) && self.is_append() == matches!(edit, Edit::Append(_));
        is_same_kind && is_same_writer && self.bytes + edit.data_bytes() as u64 <= bytes_max
    }

    /// Returns a range outside of which it changes none of the bytes that the file has.
    pub(super) fn span(&self) -> Range<u64> {
        match self.allocation {
            Some(Allocation::Punch { start, end }) => start..end,
            Some(Allocation::Extend { .. }) | None => self.ranges.span(),
        }
    }

    /// Adds attributes that `author` sets after the edits so far.
    pub(super) fn update(&mut self, update: Update, author: Author) {
        author.join(&mut self.authors);
        let own = &mut self.attributes;
        if update.mode.is_some() {
            own.mode = update.mode;
            own.changes
                .retain(|change| !matches!(change, AttributeChange::DropPrivileges | AttributeChange::DropSetgid));
        }
        own.modified = update.modified.or(own.modified);
        own.accessed = update.accessed.or(own.accessed);
        // A program may repeat a change any number of times.
        own.changes.retain(|change| !update.changes.contains(change));
        own.changes.extend(update.changes);
    }

    /// Adds an edit that `author` made at `now`, with the memory that was set aside for it.
    pub(super) fn add(&mut self, edit: Edit, author: Author, now: FileTime, memory: OwnedSemaphorePermit) {
        author.join(&mut self.authors);
        self.bytes += edit.data_bytes() as u64;
        // With a later time, the file would seem to change once more when it is flushed.
        self.attributes.modified = Some(now);
        match edit {
            Edit::Write { offset, bytes } => self.ranges.write(offset..offset + bytes.len() as u64, Some(bytes)),
            Edit::Append(bytes) => self.appended.extend_from_slice(&bytes),
            Edit::Zero(range) => self.ranges.write(range, None),
            Edit::Truncate(length) => self.ranges.truncate(length),
            Edit::Allocate(allocation) => self.allocation = Some(allocation),
        }
        match &mut self.memory {
            Some(held) => held.merge(memory),
            None => self.memory = Some(memory),
        }
    }

    /// Whether it has waited long enough for more edits.
    pub(super) fn is_due(&self) -> bool {
        let has_whole_appends = self.is_append() && !self.may_end_in_mid_write;
        self.began.elapsed() >= if has_whole_appends { APPEND_DELAY } else { WRITE_DELAY }
    }

    /// Makes the changes to `ino` in the handle that `file` returns, but not before `turn` has succeeded. Ranges travel to the
    /// chunkservers meanwhile.
    pub(super) async fn store(
        self,
        context: &Context,
        ino: Ino,
        file: impl Fn(&Clients) -> File,
        turn: impl Future<Output = Result<(), Error>> + Send,
    ) -> Result<Stored, Error> {
        let (cut, turn) = (self.ranges.cut_at(), turn.shared());
        let (ranges, length) = self.ranges.into_ranges();
        let (attributes, times) = self.attributes.stamp();
        let changes = Changes {
            file: ino,
            appended: self.appended.into(),
            cut,
            ranges,
            length,
            attributes,
            times,
            ends_draft: self.ends_draft,
            continues_draft: self.continues_draft,
        };
        let actor = self.actor.or_else(|| self.writer.map(|uid| Actor { uid, process: 0 }));
        let user = OptionFuture::from(actor.map(|actor| context.owners.describe(actor.uid))).await;
        let by = user.as_deref().zip(actor);
        let attempt = |clients: Clients| {
            let (changes, file, turn, allocation) = (&changes, file(&clients), turn.clone(), self.allocation);
            let storing = async move {
                let Some(allocation) = allocation else {
                    return Box::pin(changes.store(file, turn)).await;
                };
                turn.await?;
                let allocating = changes.allocate(&clients.names, allocation);
                Box::pin(allocating).await.map(Stored::Ranges)
            };
            let (storing, user) = (Box::pin(storing), by.map(|(user, _)| user));
            async move {
                match user {
                    Some(user) => on_behalf_of(user, for_actors(Vec::from_iter(actor), storing)).await,
                    None => storing.await,
                }
            }
        };
        let Some(write_back) = &context.write_back else {
            return context.locks.change(&self.authors, attempt).await;
        };
        if !self.is_awaited
            && write_back.is_new(ino)
            && let Some(write) = SmallWrite::new(&changes)
        {
            turn.clone().await?;
            // Each other user needs another command. A queued write leaves no version, so it names one only if it destroys data.
            let by = by.filter(|_| cut == Some(0) || write_back.overwrites(&write));
            if let Some(file) = write_back.queue_write(&self.authors, &write, by).await? {
                return Ok(Stored::Ranges(file));
            }
        }
        let direct = write_back.begin_write(ino).await?;
        let result = context.locks.change(&self.authors, attempt).await;
        direct.end_write(result.as_ref().err());
        result
    }
}
