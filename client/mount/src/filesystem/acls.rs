//! POSIX ACLs. The kernel reads them as extended attributes, and enforces them. The masters keep them in step with the mode.

use std::sync::Arc;

use gabion_client::{AttributeChange, Metadata};
use gabion_protocol::permissions::{
    ACCESS_ACL, ACL_BYTES_MAX, Acl, DEFAULT_ACL, LINUX_ACCESS_ACL, LINUX_DEFAULT_ACL, Permissions, SETGID,
};

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::Node;
use crate::posix::owners;

/// One of the two ACLs of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AclKind {
    Access,
    Default,
}

const LINUX_NAMES: [(AclKind, &str); 2] = [
    (AclKind::Access, LINUX_ACCESS_ACL),
    (AclKind::Default, LINUX_DEFAULT_ACL),
];

impl AclKind {
    fn stored_name(self) -> &'static str {
        match self {
            Self::Access => ACCESS_ACL,
            Self::Default => DEFAULT_ACL,
        }
    }

    fn of(self, found: &Metadata) -> Option<Acl> {
        found.attribute(self.stored_name())?;
        match self {
            Self::Access => Permissions::of(found).acl().cloned(),
            Self::Default => Permissions::of(found).default_acl,
        }
    }
}

impl Filesystem {
    /// Returns the ACL that the extended attribute `name` stands for in this mount.
    pub(crate) fn acl_kind(&self, name: &str) -> Option<AclKind> {
        let found = LINUX_NAMES.iter().find(|(_, known)| *known == name);
        found.map(|(kind, _)| *kind).filter(|_| self.context.has_acls())
    }

    /// Returns the names of the extended attributes under which `found` shows its ACLs.
    pub(super) fn acl_names(&self, found: &Metadata) -> Vec<String> {
        let present = LINUX_NAMES
            .iter()
            .filter(|(kind, _)| self.context.has_acls() && kind.of(found).is_some());
        present.map(|(_, name)| (*name).to_owned()).collect()
    }

    /// Returns the mode of `found`. Its group bits are the mask of an ACL only if the kernel applies that.
    pub(crate) fn mode_for_kernel(&self, found: &Metadata) -> u32 {
        match self.context.has_acls() && found.attribute(ACCESS_ACL).is_some() {
            true => Permissions::of(found).mode(),
            false => found.entry.mode,
        }
    }

    /// Returns an ACL for the kernel. That asks again after every lookup by another user than the owner, so the lookup answers.
    pub(super) async fn acl(&self, node: Node, kind: AclKind) -> Result<Vec<u8>> {
        let found: Arc<Metadata> = match self.context.cache.shown(node) {
            Some(shown) => shown,
            None => self.stat(node).await?.metadata,
        };
        self.context.cache.showed_acl(node, &found);
        let acl = kind.of(&found).ok_or(Errno::ENODATA)?;
        self.context.owners.acl_for_kernel(&acl).await
    }

    /// Returns whether the kernel may hold an outdated ACL of `found`. It keeps one when it finds a known node under a new name.
    pub(crate) fn has_new_acls(&self, found: &Stat) -> bool {
        let differs = |old: Arc<Metadata>| {
            LINUX_NAMES
                .iter()
                .any(|(kind, _)| kind.of(&old) != kind.of(&found.metadata))
        };
        self.context.cache.acl_source(found.node).is_some_and(differs)
    }

    /// Returns what must be added to [`AttributeChange::DropPrivileges`] when `caller` changes the content or the owner of `found`.
    ///
    /// Linux clears the setgid bit of a file that its group cannot execute only if the caller is not in that group.
    pub(crate) async fn setgid_change(&self, found: &Metadata, caller: Caller) -> Option<AttributeChange> {
        let is_in_question = self.mode_for_kernel(found) & (SETGID | 0o010) == SETGID
            && !found.entry.is_directory()
            && self.context.client.is_upgraded();
        (is_in_question && !owners::keeps_setgid(caller, self.context.owners.of(found).1).await)
            .then_some(AttributeChange::DropSetgid)
    }

    /// Sets an ACL for `caller`.
    pub(crate) async fn set_acl(&self, node: Node, kind: AclKind, value: &[u8], caller: Caller) -> Result<()> {
        let value = self
            .context
            .owners
            .acl_from_kernel(value)
            .await?
            .to_string()
            .into_bytes();
        if value.len() > ACL_BYTES_MAX {
            return Err(Errno::ENOSPC);
        }
        let (name, mut update) = (kind.stored_name().to_owned(), Update::default());
        update.changes.push(AttributeChange::Set { name, value });
        if kind == AclKind::Access {
            let found = self.stat(node).await?.metadata;
            let (mode, (_, group)) = (found.entry.mode, self.context.owners.of(&found));
            if mode & SETGID != 0 && !owners::keeps_setgid(caller, group).await {
                update.mode = Some(mode & !SETGID);
            }
        }
        let set = self.change_acl(node, update, caller.user).await;
        self.unless_replaced(caller, node, set).await.map(drop)
    }

    /// Removes an ACL. As on a local disk, the mode stays as it is, and a missing ACL is no error.
    pub(super) async fn remove_acl(&self, node: Node, kind: AclKind, user: u32) -> Result<()> {
        let found = self.ask(node, gabion_client::AttributeFilter::for_stat()).await?;
        if found.attribute(kind.stored_name()).is_none() {
            return Ok(());
        }
        let name = kind.stored_name().to_owned();
        let update = Update {
            mode: (kind == AclKind::Access).then(|| self.mode_for_kernel(&found)),
            changes: vec![AttributeChange::Remove { name }],
            ..Update::default()
        };
        self.change_acl(node, update, user).await
    }

    async fn change_acl(&self, node: Node, update: Update, user: u32) -> Result<()> {
        let author = self.context.locks.admit_to_file([user; 2], node.ino()).await?;
        match self.update(author, node, update).await {
            Err(Errno::EFBIG) => Err(Errno::ENOSPC),
            updated => updated.map(drop),
        }
    }
}
