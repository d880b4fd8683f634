//! Reading and setting attributes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{AttributeChange, AttributeFilter, FsPath, Metadata};
use gabion_protocol::access::Right;
use gabion_protocol::messages::master::{EditAction, OwnRights};
use nix::fcntl::OFlag;

use super::tables::Filesystem;
use crate::cache::metadata::Cache;
use crate::context::Change;
use crate::file::{Edit, EditOptions, OpenFile, ReaderId};
use crate::kernel::callers::Caller;
use crate::locks::Author;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::{Node, ROOT};

impl Filesystem {
    /// Returns the attributes of `node` for the kernel, which asks for them before a read or on behalf of a program.
    pub(crate) async fn stat_for_kernel(&self, node: Node, caller: Caller, reader: Option<ReaderId>) -> Result<Stat> {
        self.files.get(node).inspect(|file| file.end_turn(caller.thread));
        // The kernel asks again before it denies access. No lookup refreshes the mounted directory, although every path begins there.
        if node == ROOT && caller.user != 0 {
            let asked = Instant::now();
            return Ok(self.learn(node, self.ask(node, AttributeFilter::for_stat()).await?, asked));
        }
        let stat = self.stat(node).await?;
        match self.files.get(node) {
            Some(file) => Ok(file.stat_for_kernel(reader).await),
            None => {
                self.context.cache.showed_length(&stat);
                Ok(stat)
            }
        }
    }

    /// Returns the attributes of `node`. The masters are asked unless an earlier answer is still valid.
    pub(crate) async fn stat(&self, node: Node) -> Result<Stat> {
        // Held over the query, whose answer may lack edits that are flushed meanwhile.
        let file = self.files.get(node);
        if let Some(known) = self.known(node) {
            return Ok(known);
        }
        let asked = Instant::now();
        match (self.ask(node, AttributeFilter::for_stat()).await, file) {
            (Err(Errno::ESTALE), Some(file)) => file.outlive_removal(asked).await.map(|_| file.stat()),
            (Err(Errno::ESTALE), None) => {
                let last = self.context.cache.after_removal(node).ok_or(Errno::ESTALE)?;
                if last.entry.is_directory() && !self.is_removed_directory(node).await {
                    return Err(Errno::ESTALE);
                }
                Ok(Stat {
                    links: 0,
                    ..Stat::new(node, last, Duration::ZERO)
                })
            }
            (found, _) => Ok(self.learn(node, found?, asked)),
        }
    }

    /// Returns whether `directory`, which the masters have not found, has certainly been removed and may look empty. They give the same
    /// answer for one that is outside the key's grants. The mounted directory and those of snapshots never look empty.
    pub(super) async fn is_removed_directory(&self, directory: Node) -> bool {
        let is_live = self
            .context
            .nodes
            .place(directory)
            .is_ok_and(|place| !place.is_in_snapshot());
        if !is_live || directory == ROOT {
            return false;
        }
        // The rights come first, because the key may have got them only just now.
        let reads_everything = self.reads_everything().await;
        match self.ask(directory, AttributeFilter::for_stat()).await {
            // It is in the trash.
            Ok(found) => found.parent.is_none() && found.entry.children == 0,
            Err(errno) => errno == Errno::ESTALE && reads_everything,
        }
    }

    /// Returns whether the key may read the whole cluster.
    pub(super) async fn reads_everything(&self) -> bool {
        let reads_root = |own: OwnRights| own.rights.allows(Right::Read, &FsPath::root());
        self.context.client.rights().await.is_ok_and(reads_root)
    }

    /// Returns the attributes of `node` if an earlier answer is still valid.
    pub(super) fn known(&self, node: Node) -> Option<Stat> {
        self.last_answer(node).filter(|known| !known.lifetime.is_zero())
    }

    /// Returns the attributes of `node` from an earlier answer, which may have expired.
    pub(super) fn last_answer(&self, node: Node) -> Option<Stat> {
        match self.files.get(node) {
            Some(file) => Some(file.stat()),
            None => self.context.cache.directory(node),
        }
    }

    pub(super) async fn ask(&self, node: Node, filter: AttributeFilter) -> Result<Metadata> {
        let place = self.context.nodes.place(node)?;
        let found = self.context.stat_with(&place, filter).await.map_err(by_inode)?;
        place.check(&found).map(|()| found)
    }

    /// Takes the answer to a question about `node` that was sent at `asked`, and returns what programs see.
    pub(super) fn learn(&self, node: Node, metadata: Metadata, asked: Instant) -> Stat {
        self.show_after(node, |cache| cache.store_query_answer(node, metadata, asked))
    }

    /// Takes the answer to a command that was sent at `sent` and has changed the inode, and returns what programs see.
    pub(super) fn answered(&self, metadata: Metadata, sent: Instant) -> Stat {
        let node = self.context.nodes.live(metadata.entry.ino);
        self.show_after(node, |cache| cache.store_command_answer(node, metadata, sent))
    }

    /// Calls `store`, and returns what programs see of `node` afterwards. An open file also shows its buffered edits.
    fn show_after(&self, node: Node, store: impl FnOnce(&Cache) -> Stat) -> Stat {
        // A file that is opened only later could begin with an older answer than the one that is stored here.
        let file = self.files.get(node);
        let stored = store(&self.context.cache);
        file.map_or(stored, |file| file.stat())
    }

    /// Sets attributes of `node`, and returns all. A length is stored at once: programs set it, and then let other
    /// machines write, whose bytes a late truncation would remove.
    pub(crate) async fn set_attributes(
        &self,
        (node, handle): (Node, Option<u64>),
        length: Option<u64>,
        update: Update,
        drops_privileges: bool,
        caller: Caller,
    ) -> Result<Stat> {
        let stored = self
            .store_attributes((node, handle), length, update, drops_privileges, caller)
            .await;
        if handle.is_some() {
            return stored;
        }
        match self.unless_replaced(caller, node, stored).await? {
            Some(stat) => Ok(stat),
            None => self.stat(node).await.map(Stat::uncached),
        }
    }

    async fn store_attributes(
        &self,
        (node, handle): (Node, Option<u64>),
        length: Option<u64>,
        mut update: Update,
        drops_privileges: bool,
        caller: Caller,
    ) -> Result<Stat> {
        let author = self.context.locks.admit_to_file([caller.user; 2], node.ino()).await?;
        let mut truncating = None;
        if let Some(length) = length {
            let is_by_path = handle.is_none();
            let handle = truncating.insert(match handle {
                Some(number) => self.handles.get(number)?,
                None => self.handle(node, OFlag::O_WRONLY, caller).await?.into(),
            });
            let may_be_rollback = !is_by_path && handle.may_be_rollback(caller.thread).await?;
            if !may_be_rollback || Box::pin(self.check_doubtful_truncation(node, &handle.file, length)).await? {
                let options = EditOptions {
                    drops_privileges,
                    ..EditOptions::default()
                };
                self.edit(handle, Edit::Truncate(length), options, caller).await?;
                handle.sync().await?;
            }
            if is_by_path {
                handle.file.end_draft().await;
            }
        }
        if drops_privileges && update.mode.is_none() {
            match update.changes.is_empty() {
                true => update.drop_privileges(&self.stat(node).await?.metadata),
                // The owner changes. Another client may be setting the bits at this moment, and they must not apply to the new owner.
                false => update.changes.push(AttributeChange::DropPrivileges),
            }
        }
        if update == Update::default() {
            return self.stat(node).await;
        }
        let stat = self.update_after_edits(author, node, update).await?;
        // The answer may have revealed stale pages, which cannot be dropped during this request. So the next read must ask again.
        let is_open = self.files.get(node).is_some();
        Ok(if is_open { stat.uncached() } else { stat })
    }

    /// Checks a truncation that the kernel may have sent to restore the length that it knows, and returns whether it must be stored.
    /// Fails with `EIO` if it could undo another machine's change. The kernel ignores that error.
    async fn check_doubtful_truncation(&self, node: Node, file: &Arc<OpenFile>, length: u64) -> Result<bool> {
        file.flush().await?;
        let asked = Instant::now();
        match self.ask(node, AttributeFilter::for_stat()).await {
            // No other machine changes a removed file.
            Err(Errno::ESTALE) => {}
            found => _ = self.learn(node, found?, asked),
        }
        match file.length() == length {
            // Storing it could only remove what another machine is adding at this moment.
            true => Ok(false),
            false if file.may_kernel_assume(length) => Err(Errno::EIO),
            false => Ok(true),
        }
    }

    /// Sets attributes after the buffered edits of `node`, in the same command if possible.
    pub(super) async fn update_after_edits(&self, author: Author, node: Node, update: Update) -> Result<Stat> {
        if let Some(file) = self.files.get(node)
            && file.update_with_edits(author, &update).await?
        {
            return Ok(file.stat());
        }
        self.update(author, node, update).await
    }

    pub(super) async fn update(&self, author: Author, node: Node, update: Update) -> Result<Stat> {
        let place = self.context.nodes.place(node)?.writable()?;
        let (change, sent) = (Change::new(EditAction::Update).with(update), Instant::now());
        let answer = self.context.change(author, &place, change).await;
        let mutated = answer
            .map_err(by_inode)
            .inspect_err(|_| self.context.cache.outdate(node))?;
        Ok(self.answered(mutated.entry.ok_or(Errno::EIO)?, sent))
    }
}
