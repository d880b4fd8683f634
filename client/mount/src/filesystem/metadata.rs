//! Attributes, extended attributes and free space.

use std::time::{Duration, Instant};

use gabion_client::{AttributeChange, AttributeFilter, FsPath, Metadata};
use gabion_protocol::access::Right;
use gabion_protocol::messages::master::{EditAction, OwnRights};
use nix::fcntl::OFlag;

use super::tables::Filesystem;
use crate::attributes::{Stat, Update};
use crate::cache::Cache;
use crate::callers::Caller;
use crate::context::Change;
use crate::errors::{Errno, Result, by_inode};
use crate::file::{Edit, EditOptions, ReaderId};
use crate::locks::Author;
use crate::nodes::{Node, ROOT};

/// The extended attributes that programs can use. Others would grant rights, and every client may set any.
const XATTR_PREFIX: &str = "user.";
/// The number of further files that is shown where no quota limits it.
const FILES_FREE: u64 = 1 << 31;

/// How much there is of something, and how much of that is free.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    pub(crate) total: u64,
    pub(crate) free: u64,
}

impl Room {
    fn limit(&mut self, total: Option<u64>, free: Option<u64>) {
        self.total = self.total.min(total.unwrap_or(u64::MAX));
        self.free = self.free.min(free.unwrap_or(u64::MAX));
    }
}

impl Filesystem {
    /// Returns the attributes of `node` for the kernel, which asks for them before a read or on behalf of a program.
    pub(crate) async fn stat_for_kernel(&self, node: Node, reader: Option<ReaderId>) -> Result<Stat> {
        let stat = self.stat(node).await?;
        match self.files.get(node) {
            Some(file) => Ok(file.stat_for_kernel(reader).await),
            None => Ok(stat),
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
        is_live
            && directory != ROOT
            && self.reads_everything().await
            // The key may have got that right only just now.
            && matches!(self.ask(directory, AttributeFilter::for_stat()).await, Err(Errno::ESTALE))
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
        let user = caller.user;
        let stored = self
            .store_attributes((node, handle), length, update, drops_privileges, user)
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
        user: u32,
    ) -> Result<Stat> {
        let author = self.context.locks.admit_to_file([user; 2], node.ino()).await?;
        let mut truncating = None;
        if let Some(length) = length {
            let handle = truncating.insert(match handle {
                Some(number) => self.handles.get(number)?,
                None => self.handle(node, OFlag::O_WRONLY, user).await?.into(),
            });
            let options = EditOptions {
                drops_privileges,
                ..EditOptions::default()
            };
            self.edit(handle, Edit::Truncate(length), options).await?;
            handle.sync().await?;
        }
        if drops_privileges && update.mode.is_none() {
            let (changes_owner, has_atomic_calls) = (!update.changes.is_empty(), self.context.has_atomic_calls());
            match changes_owner && has_atomic_calls {
                // Another client may be setting the bits at this moment, and they must not apply to the new owner.
                true => update.changes.push(AttributeChange::DropPrivileges),
                false => update.drop_privileges(self.stat(node).await?.metadata.entry.mode, has_atomic_calls),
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

    /// Sets attributes after the buffered edits of `node`, in the same command if possible.
    pub(super) async fn update_after_edits(&self, author: Author, node: Node, update: Update) -> Result<Stat> {
        if let Some(file) = self.files.get(node)
            && file.update_with_edits(author, &update).await?
        {
            return Ok(file.stat());
        }
        self.update(author, node, update).await
    }

    async fn update(&self, author: Author, node: Node, update: Update) -> Result<Stat> {
        let place = self.context.nodes.place(node)?.writable()?;
        let (change, sent) = (Change::new(EditAction::Update).with(update), Instant::now());
        let answer = self.context.change(author, &place, change).await;
        let mutated = answer
            .map_err(by_inode)
            .inspect_err(|_| self.context.cache.outdate(node))?;
        Ok(self.answered(mutated.entry.ok_or(Errno::EIO)?, sent))
    }

    /// Returns the value of an extended attribute. The kernel and `ls` ask for those of other namespaces all the time,
    /// which costs no query.
    pub(crate) async fn xattr(&self, node: Node, name: &str, caller: Caller) -> Result<Vec<u8>> {
        if name.starts_with("security.") {
            return Err(Errno::ENODATA);
        }
        let filter = AttributeFilter::Named(vec![supported(name)?]);
        let found = self.ask_for_call(caller, node, filter).await?;
        found.attribute(name).map(<[u8]>::to_vec).ok_or(Errno::ENODATA)
    }

    pub(crate) async fn xattr_names(&self, node: Node, caller: Caller) -> Result<impl Iterator<Item = String> + use<>> {
        let all = self
            .ask_for_call(caller, node, AttributeFilter::All)
            .await?
            .attributes
            .extended;
        Ok(all
            .into_iter()
            .map(|(name, _)| name)
            .filter(|name| name.starts_with(XATTR_PREFIX)))
    }

    /// Sets an extended attribute. With `must_exist`, that fails unless the attribute exists (`true`) or is missing (`false`).
    pub(crate) async fn set_xattr(
        &self,
        node: Node,
        name: &str,
        value: &[u8],
        must_exist: Option<bool>,
        caller: Caller,
    ) -> Result<()> {
        let (name, value) = (supported(name)?, value.to_vec());
        let change = match (must_exist, self.context.has_atomic_calls()) {
            (None, _) => AttributeChange::Set { name, value },
            (Some(false), true) => AttributeChange::Create { name, value },
            (Some(true), true) => AttributeChange::Replace { name, value },
            // Below feature level 4, another client can get between the check and the change.
            (Some(must_exist), false) => match (must_exist, self.xattr(node, &name, caller).await) {
                (false, Ok(_)) => return Err(Errno::EEXIST),
                (false, Err(Errno::ENODATA)) | (true, Ok(_)) => AttributeChange::Set { name, value },
                (_, Err(errno)) => return Err(errno),
            },
        };
        match self.change_xattr(node, change, caller.user).await {
            Err(Errno::EFBIG) => Err(Errno::ENOSPC),
            set if must_exist.is_none() => self.unless_replaced(caller, node, set).await.map(drop),
            set => set,
        }
    }

    pub(crate) async fn remove_xattr(&self, node: Node, name: &str, user: u32) -> Result<()> {
        if name.starts_with("security.") {
            return Err(Errno::ENODATA);
        }
        let name = supported(name)?;
        self.change_xattr(node, AttributeChange::Remove { name }, user).await
    }

    /// Sends `change` apart from buffered edits, because a refusal would discard those too.
    async fn change_xattr(&self, node: Node, change: AttributeChange, user: u32) -> Result<()> {
        let author = self.context.locks.admit_to_file([user; 2], node.ino()).await?;
        let is_about_existing = matches!(change, AttributeChange::Replace { .. } | AttributeChange::Remove { .. });
        let mut update = Update::default();
        update.changes.push(change);
        match self.update(author, node, update).await {
            // The masters give the same answer for a missing attribute as for a missing file. A file in the trash cannot be changed.
            Err(Errno::ESTALE) if is_about_existing && self.can_be_changed(node).await => Err(Errno::ENODATA),
            changed => changed.map(drop),
        }
    }

    /// Returns whether `node` still has a name, or is kept open by this mount.
    async fn can_be_changed(&self, node: Node) -> bool {
        let is_kept = self.files.get(node).is_some_and(|file| file.is_kept());
        let found = self.ask(node, AttributeFilter::None).await;
        found.is_ok_and(|found| found.parent.is_some() || node == ROOT || is_kept)
    }

    /// Returns the room for bytes and for files: that of the cluster with its usual number of replicas, or that of a
    /// quota of the mounted directory.
    pub(crate) async fn room(&self) -> Result<(Room, Room)> {
        let (client, operator) = (&self.context.client, self.context.client.operator());
        let (status, quotas) = tokio::join!(operator.status(), client.quota(&self.context.directory));
        let status = status.map_err(by_inode)?;
        let defaults = client.defaults().await.map_err(by_inode)?;
        let capacity = client.capacity(defaults).await.map_err(by_inode)?;
        let mut bytes = Room {
            total: capacity.bytes_total,
            free: capacity.bytes_free,
        };
        let mut files = Room {
            total: status.files + status.directories + FILES_FREE,
            free: FILES_FREE,
        };
        // There is no report of a snapshot, or of a directory that was renamed.
        for quota in quotas
            .iter()
            .flat_map(|report| report.above.iter().chain([&report.own]))
        {
            bytes.limit(quota.limits.bytes, quota.bytes_left());
            files.limit(quota.limits.entries, quota.entries_left());
        }
        Ok((bytes, files))
    }
}

fn supported(name: &str) -> Result<String> {
    name.starts_with(XATTR_PREFIX)
        .then(|| name.to_owned())
        .ok_or(Errno::EOPNOTSUPP)
}
