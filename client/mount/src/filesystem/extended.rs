//! Extended attributes. Programs can use [ACLs](super::acls), and the attributes that [`is_shown_by_mounts`] accepts.

use gabion_client::{AttributeChange, AttributeFilter, Metadata};
use gabion_protocol::limits::USER_ATTRIBUTE_PREFIX;
use gabion_protocol::messages::master::Computed;
use gabion_protocol::permissions::{READ, is_shown_by_mounts};

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::posix::attributes::Update;
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::{Node, ROOT};

impl Filesystem {
    /// Returns `node` with all the attributes that programs can use, if a lease covers them.
    fn leased_with_attributes(&self, node: Node) -> Option<Metadata> {
        let context = &self.context;
        let place = context.nodes.place(node).ok().filter(|place| !place.is_in_snapshot())?;
        let is_queued = context.write_back_says(|write_back| write_back.is_pending(place.base));
        let known = context
            .leases
            .known(place.base)
            .filter(|known| !known.omits_user_attributes);
        known.filter(|_| !is_queued && context.client.is_upgraded())
    }

    /// Returns `node` with at least the attributes that `filter` selects.
    async fn with_attributes(&self, node: Node, filter: AttributeFilter, caller: Caller) -> Result<Metadata> {
        match self.leased_with_attributes(node) {
            Some(found) => {
                self.lost_retry(caller, node, None);
                Ok(found)
            }
            None => self.ask_for_call(caller, node, filter).await,
        }
    }

    /// Returns the value of an extended attribute. The kernel and `ls` ask for the kernel's own attributes all the time,
    /// which costs no query.
    pub(crate) async fn xattr(&self, node: Node, name: &str, caller: Caller) -> Result<Vec<u8>> {
        if is_for_kernel(name) {
            return Err(Errno::ENODATA);
        }
        if let Some(kind) = self.acl_kind(name) {
            return self.acl(node, kind).await;
        }
        let filter = AttributeFilter::Named(vec![supported(name)?]);
        let found = self.with_attributes(node, filter, caller).await?;
        let wanted = if name.starts_with(USER_ATTRIBUTE_PREFIX) {
            READ
        } else {
            0
        };
        self.check_past(&found, wanted, caller).await?;
        found.attribute(name).map(<[u8]>::to_vec).ok_or(Errno::ENODATA)
    }

    pub(crate) async fn xattr_names(&self, node: Node, caller: Caller) -> Result<impl Iterator<Item = String> + use<>> {
        let filter = AttributeFilter::All.and(Computed::Bare);
        let found = self.with_attributes(node, filter, caller).await?;
        self.check_past(&found, 0, caller).await?;
        if found.is_bare {
            // If a lost grant hides its entries, it also hides its attributes. `rsync -X` must not take those for removed.
            let place = self.context.nodes.place(node)?;
            self.context.list(&place, None, 1).await.map_err(by_inode)?;
        }
        let acls = self.acl_names(&found);
        let names = found.attributes.extended.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| is_shown_by_mounts(name)).chain(acls))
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
        let change = match must_exist {
            None => AttributeChange::Set { name, value },
            Some(false) => AttributeChange::Create { name, value },
            Some(true) => AttributeChange::Replace { name, value },
        };
        match self.change_xattr(node, change, caller.user).await {
            Err(Errno::EFBIG) => Err(Errno::ENOSPC),
            set if must_exist.is_none() => self.unless_replaced(caller, node, set).await.map(drop),
            set => set,
        }
    }

    pub(crate) async fn remove_xattr(&self, node: Node, name: &str, user: u32) -> Result<()> {
        if is_for_kernel(name) {
            return Err(Errno::ENODATA);
        }
        if let Some(kind) = self.acl_kind(name) {
            return self.remove_acl(node, kind, user).await;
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
}

fn is_for_kernel(name: &str) -> bool {
    name.starts_with("security.") && !is_shown_by_mounts(name)
}

fn supported(name: &str) -> Result<String> {
    is_shown_by_mounts(name)
        .then(|| name.to_owned())
        .ok_or(Errno::EOPNOTSUPP)
}
