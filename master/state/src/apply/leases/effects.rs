//! Finds what a command has outdated in the caches of mounts. This compares rows, so no command needs to know of leases, and none
//! can forget them.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::VERSIONS_DIRECTORY;

use crate::store::key::{
    self, AccessPolicyKey, AttributesKey, Body, Delegation, DelegationKey, DentryKey, Inode, InodeKey, Key,
    KeyRestrictionKey, OldestRootKey, ReplyKey, Revision, SubscriberKey, SuspensionKey, TakeoverKey,
};
use crate::store::rows::{Batch, Rows, RowsError, changes_of_kind};

/// The most names of a file that are listed when it changes. The cost of telling a mount about all of them grows with their square.
const NAMES_LISTED_MAX: usize = 64;

/// The effects of one command.
#[derive(Debug, Default)]
pub struct Effects {
    /// Where its reply is stored, if a client has sent it.
    pub reply: Option<ReplyKey>,
    /// The inodes that have changed.
    pub inodes: BTreeSet<Ino>,
    /// The directories that have changed, each with the names whose entries or files have.
    pub directories: BTreeMap<Ino, BTreeSet<String>>,
    /// Those of `directories` whose names are incomplete, because a changed file has too many hard links.
    pub unlisted: BTreeSet<Ino>,
    /// The directories that have gained, lost or replaced an entry.
    pub listings: BTreeSet<Ino>,
    /// The directories that are new.
    pub created: BTreeSet<Ino>,
    /// The directories at and below which all leases end, usually because they were moved, removed or delegated.
    pub trees: BTreeSet<Ino>,
    /// The keys whose rights may have changed.
    pub rights: Option<RightsChange>,
    /// The processes that have subscribed at a revision, or have unsubscribed.
    pub subscribers: Vec<(Incarnation, Option<Revision>)>,
}

/// The keys whose rights a command may have changed.
#[derive(Debug)]
pub enum RightsChange {
    /// Only these.
    Keys(Vec<Identity>),
    /// Any key.
    All,
}

impl Effects {
    /// Returns only [`Self::subscribers`] for the changes in `batch`. Nothing else matters while no mount caches metadata.
    ///
    /// # Errors
    /// [`RowsError`] if a row is damaged.
    pub fn on_subscribers(batch: &Batch<'_>) -> Result<Self, RowsError> {
        let mut effects = Self::default();
        for key in changed::<SubscriberKey>(batch) {
            let since = key::get(batch, &key)?.map(|row| row.since);
            effects.subscribers.push((Incarnation(key.0), since));
        }
        Ok(effects)
    }

    /// Returns the effects of the changes in `batch`.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn of(batch: &Batch<'_>) -> Result<Self, RowsError> {
        let mut effects = Self::on_subscribers(batch)?;
        let mut replies = changes_of_kind(batch.changes(), ReplyKey::KIND as u8);
        effects.reply = replies
            .find(|(_, value)| value.is_some())
            .and_then(|(key, _)| ReplyKey::decode(key));
        effects.rights = rights_change(batch)?;
        for DentryKey { parent, name } in changed::<DentryKey>(batch) {
            // A mount cannot tell whether listings show this name, so it must list the directory again.
            effects.trees.extend((name == VERSIONS_DIRECTORY).then_some(parent));
            effects.listings.insert(parent);
            effects.directories.entry(parent).or_default().insert(name);
        }
        for key in changed::<DelegationKey>(batch) {
            if matches!(key::get(batch, &key)?, Some(Delegation::Here { .. })) {
                effects.trees.insert(key.0);
            }
        }
        for key in changed::<InodeKey>(batch) {
            effects.compare(key.0, key::get(batch.base(), &key)?, key::get(batch, &key)?);
        }
        for AttributesKey(ino) in changed::<AttributesKey>(batch) {
            if !effects.inodes.contains(&ino)
                && let Some(inode) = key::get(batch, &InodeKey(ino))?
            {
                effects.add_inode(ino, &inode);
            }
        }
        Ok(effects)
    }

    fn compare(&mut self, ino: Ino, old: Option<Inode>, new: Option<Inode>) {
        let (old, new) = (old.map(without_layout), new.map(without_layout));
        let Some(inode) = new.as_ref().or(old.as_ref()) else {
            return;
        };
        if old == new || matches!(inode.body, Body::Upload(_)) {
            return;
        }
        self.add_inode(ino, inode);
        if inode.is_directory() {
            match (&old, &new) {
                (None, _) => self.created.insert(ino),
                (Some(old), Some(new))
                    if old.parent == new.parent && old.hides(VERSIONS_DIRECTORY) == new.hides(VERSIONS_DIRECTORY) =>
                {
                    false
                }
                (Some(_), _) => self.trees.insert(ino),
            };
        }
    }

    /// A lease covers the attributes of its directory, and those of the files that have a name in it.
    fn add_inode(&mut self, ino: Ino, inode: &Inode) {
        self.inodes.insert(ino);
        if inode.is_directory() {
            self.directories.entry(ino).or_default();
            return;
        }
        let is_listed = inode.posix.other_names.len() < NAMES_LISTED_MAX;
        for name in inode.names() {
            let names = self.directories.entry(name.ino).or_default();
            if is_listed {
                names.insert(name.name.clone());
            } else if !names.contains(&name.name) {
                self.unlisted.insert(name.ino);
            }
        }
    }
}

fn changed<'a, K: Key + 'a>(batch: &'a Batch<'_>) -> impl Iterator<Item = K> + 'a {
    changes_of_kind(batch.changes(), K::KIND as u8).filter_map(|(key, _)| K::decode(key))
}

/// Clears the fields of a file that repair and compaction change, because programs do not depend on them.
fn without_layout(mut inode: Inode) -> Inode {
    if let Body::File(content) = &mut inode.body {
        (content.degraded, content.extents, inode.since) = (0, 0, Revision(0));
    }
    inode
}

fn rights_change(batch: &Batch<'_>) -> Result<Option<RightsChange>, RowsError> {
    let changes = batch.changes();
    let default = |rows: &dyn Rows| key::get(rows, &AccessPolicyKey).map(|policy| policy.unwrap_or_default().default);
    if changes.contains_key(&SuspensionKey.row_key())
        || changes.contains_key(&OldestRootKey.row_key())
        || (changes.contains_key(&AccessPolicyKey.row_key()) && default(batch)? != default(batch.base())?)
    {
        return Ok(Some(RightsChange::All));
    }
    for row in changed::<TakeoverKey>(batch) {
        let guests = |rows: &dyn Rows| {
            let found = key::get(rows, &row)?.map(|takeover| (takeover.is_active, takeover.rehearsal.is_some()));
            Ok::<_, RowsError>(found.unwrap_or_default())
        };
        if guests(batch)? != guests(batch.base())? {
            return Ok(Some(RightsChange::All));
        }
    }
    let keys: Vec<_> = changed::<KeyRestrictionKey>(batch).map(|key| key.0).collect();
    Ok((!keys.is_empty()).then_some(RightsChange::Keys(keys)))
}
