//! Lists what an end hands to the other one, in pages.

use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, Secret};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::KeyInfo;
use gabion_protocol::messages::master::mirrors::{
    Item, ItemKey, ItemKind, ItemPage, MirrorEnd, MirrorRole, MirrorSnapshot, Omission,
};
use gabion_protocol::path::FsPath;

pub use super::source::GuestSecrets;
use super::source::{BATCH, Candidates, Source};
use super::{buckets, guests, people, s3_keys, table};
use crate::access::keys;
use crate::features::mirror_guard;
use crate::features::mirrors::changes::Budget;
use crate::features::mirrors::ends;
use crate::history::{self, lookup};
use crate::store::key::{self, ClusterKey, InodeKey, Key, QuotaKey, Replaced, Revision, ScheduleKey};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// Returns the items of `end` for its `snapshot` that come `after` a position, and the secret that must seal them. An end
/// of the previous release cannot read a page that `has_people`.
///
/// # Errors
/// A refusal if the end has no takeover or lacks the snapshot, or if the key may not copy from it.
pub fn page<'a>(
    rows: &'a dyn Rows,
    (end, snapshot): (MirrorEnd, &MirrorSnapshot),
    (after, has_people): (Option<&ItemKey>, bool),
    mut left: Budget,
    secrets: &'a GuestSecrets<'a>,
) -> Result<(ItemPage, Secret<[u8; 32]>), ApplyError> {
    let mirror = ends::find_for_peer(rows, end)?;
    ends::require_snapshot(&mirror.state, snapshot)?;
    let takeover = table::paired(rows, end, &mirror.state)?.ok_or(MirrorRefusal::NotPaired)?;
    let (_, secret) = takeover.pairing.clone().ok_or(MirrorRefusal::NotPaired)?;
    let row = table::row_key(end, &mirror.state);
    let received_quotas = table::items(rows, &row, ItemKind::Quota)?
        .into_iter()
        .filter_map(|(_, taken)| match taken.replaced {
            Some((ino, Replaced::Quota(_, limits))) => Some((ino, limits)),
            _ => None,
        });
    let own = key::require(rows, &ClusterKey)?;
    let source = Source {
        rows,
        cluster: own.cluster,
        is_target: mirror.state.role == MirrorRole::Target,
        has_people,
        row,
        received_quotas: received_quotas.collect(),
        takeover,
        path: lookup::parsed_path_of(rows, end.root)?.ok_or(Refusal::FileGone { file: end.root })?,
        former_paths: mirror.known_paths(),
        at: Revision(snapshot.revision),
        allowed_key: mirror.notes.allowed_key,
        secrets,
    };
    let has_only_keys = source.is_target;
    let keys_changed = keys::policy(rows)?.unwrap_or_default().version;
    let current_at = source.takeover.round_began.max(keys_changed);
    let mut page = ItemPage {
        to: mirror.state.peer,
        snapshot: snapshot.revision,
        age: (own.timeline, current_at),
        has_only_keys,
        after: after.cloned(),
        until: None,
        items: Vec::from_iter(has_people.then(people::marker)),
    };
    let (first_kind, first_name) = after.cloned().unwrap_or((ItemKind::Key, String::new()));
    for kind in ItemKind::ALL
        .into_iter()
        .filter(|kind| *kind >= first_kind && (!has_only_keys || kind.is_sent_by_target(has_people)))
    {
        let mut last = if kind == first_kind {
            first_name.clone()
        } else {
            String::new()
        };
        loop {
            let candidates = source.candidates(kind, &last)?;
            if candidates.is_empty() {
                break;
            }
            for (name, item) in candidates {
                left.rows = left.rows.saturating_sub(1);
                let further = match kind {
                    ItemKind::Key if has_people => [
                        guests::dormant(&source, &name, item.as_ref())?,
                        people::endings(&source, &name)?,
                    ],
                    _ => [None, None],
                };
                for item in item.into_iter().chain(further.into_iter().flatten()) {
                    let entry = ((kind, name.clone()), item);
                    left.bytes = left.bytes.saturating_sub(encode(&entry).len());
                    page.items.push(entry);
                }
                if left.rows == 0 || left.bytes == 0 {
                    page.until = Some((kind, name));
                    return Ok((page, secret));
                }
                last = name;
            }
        }
    }
    Ok((page, secret))
}

impl Source<'_> {
    fn candidates(&self, kind: ItemKind, after: &str) -> Result<Candidates, RowsError> {
        let ino = u64::from_str_radix(after, 16).ok().map(Ino);
        match kind {
            ItemKind::Key => self.keys(after),
            ItemKind::KeyWithdrawal => guests::withdrawals(self, after),
            ItemKind::S3Key => s3_keys::own(self, after),
            ItemKind::S3Withdrawal => s3_keys::withdrawals(self, after),
            ItemKind::S3KeyName => s3_keys::key_names(self, after),
            ItemKind::Quota => self.settings(
                ino.map(QuotaKey),
                |row| row.0,
                Omission::OuterQuota,
                |ino, path, limits| match self.received_quotas.get(&ino) == Some(&limits) {
                    true => Item::UnchangedQuota(path, limits),
                    false => Item::Quota(path, limits),
                },
            ),
            ItemKind::QuotaRemoval => self.quota_removals(after),
            ItemKind::Schedule => self.settings(
                ino.map(ScheduleKey),
                |row| row.0,
                Omission::OuterSchedule,
                |_, path, schedule| Item::Schedule(path, schedule.rules.into_iter().map(|(rule, _)| rule).collect()),
            ),
            ItemKind::AccountWithdrawal => people::account_changes(self, after),
            ItemKind::Bucket => buckets::list(self, after),
        }
    }

    fn keys(&self, after: &str) -> Result<Candidates, RowsError> {
        let (role, id) = (Role::Client, after.to_owned());
        let default = keys::policy(self.rows)?.unwrap_or_default().default;
        let found = keys::page(self.rows, Some(&Identity { role, id }), BATCH)?.into_iter();
        let clients = found.filter(|key| key.identity.role == Role::Client);
        let candidate = |key: KeyInfo| {
            let key = keys::without_suspended(self.rows, key)?;
            let name = key.identity.id.clone();
            if key.is_revoked || key.identity.is_delegate() {
                return Ok((name, people::item(self, &key, default)?));
            }
            let secrets = || (self.secrets)(&key.identity, self.takeover.cluster);
            let item = guests::item(&key, default, (&self.path, self.row.tag), secrets);
            // Whoever steals a key of the mirror itself must gain nothing at the other site.
            let item = match self.takeover.excluded.contains(&name) {
                _ if self.allowed_key.as_ref() == Some(&name) => None,
                true => item.map(|_| Item::Omitted(Omission::Excluded)),
                false => item,
            };
            Ok((name, item))
        };
        clients.map(candidate).collect()
    }

    /// Returns the path of `directory` in the snapshot, because the target gets that tree.
    fn path_in_snapshot(&self, directory: Ino) -> Result<Option<FsPath>, RowsError> {
        match history::get(self.rows, &InodeKey(directory), Some(self.at))? {
            _ if directory == self.row.root => Ok(Some(FsPath::root())),
            Some(inode) => ends::path_within(self.rows, self.row.root, &inode, self.at),
            None => Ok(None),
        }
    }

    fn quota_removals(&self, after: &str) -> Result<Candidates, RowsError> {
        let mut found = Vec::new();
        for (place, taken) in table::items_after(self.rows, &self.row, ItemKind::Quota, after, BATCH)? {
            let path = match taken.replaced {
                Some((ino, _)) if key::get(self.rows, &QuotaKey(ino))?.is_none() => self.path_in_snapshot(ino)?,
                _ => None,
            };
            found.push((place.name, path.map(Item::QuotaRemoval)));
        }
        Ok(found)
    }

    /// Lists the rows `after` one that belong to directories.
    fn settings<K: Key>(
        &self,
        after: Option<K>,
        directory: fn(&K) -> Ino,
        outer: Omission,
        item: impl Fn(Ino, FsPath, K::Value) -> Item,
    ) -> Result<Candidates, RowsError> {
        let mut found = Vec::new();
        for (row, value) in key::scan_after(self.rows, K::ALL, after.as_ref(), BATCH)? {
            let (ino, root) = (directory(&row), self.row.root);
            let item = match ino != root && mirror_guard::any_within(self.rows, vec![root], &[ino].into())? {
                true => Some(Item::Omitted(outer)),
                false => self.path_in_snapshot(ino)?.map(|path| item(ino, path, value)),
            };
            found.push((format!("{:016x}", ino.0), item));
        }
        Ok(found)
    }
}
