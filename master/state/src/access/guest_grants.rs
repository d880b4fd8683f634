//! Decides which grants of a guest count. This runs for each of its requests, so it only walks the paths of those grants.

use std::collections::BTreeSet;

use gabion_protocol::access::{DirectoryGrant, Right, history_of};
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, guest_home};
use gabion_protocol::messages::master::mirrors::{Item, ItemKind};
use gabion_protocol::path::FsPath;

use crate::history::lookup;
use crate::store::key::{
    self, DentryKey, Key as _, KeyRestriction, KeyRestrictionKey, Taken, TakenKey, Takeover, TakeoverKey,
};
use crate::store::rows::{Rows, RowsError};

/// Returns the innermost directory on `path` that has a takeover with the cluster `tag`, and that takeover.
pub(crate) fn covering(rows: &dyn Rows, tag: u32, path: &FsPath) -> Result<Option<(Ino, Takeover)>, RowsError> {
    let (mut root, mut names, mut found) = (Ino::ROOT, path.names(), None);
    loop {
        found = key::get(rows, &TakeoverKey { root, tag })?
            .filter(|takeover| !takeover.has_ended())
            .map(|takeover| (root, takeover))
            .or(found);
        let next = names.next().map(|name| key::get(rows, &DentryKey::new(root, name)));
        match next.transpose()?.flatten() {
            Some(dentry) => root = dentry.ino,
            None => return Ok(found),
        }
    }
}

/// Returns whether the grant of `name` on `path` comes from another site, and this one has not been promoted. That site sends only grants
/// that work there, and a round may give the same directory another inode here. What this site has granted stays with its directory.
pub(super) fn is_decided_elsewhere(rows: &dyn Rows, name: &str, path: &FsPath) -> Result<bool, RowsError> {
    let Some((at_home, tag)) = guest_home(name) else {
        return Ok(false);
    };
    let Some((root, takeover)) = covering(rows, tag, path)?.filter(|(_, takeover)| !takeover.is_active) else {
        return Ok(false);
    };
    let taken = key::get(rows, &key_row(root, tag, &at_home))?.unwrap_or_default();
    let Some(Item::Key { grants, .. } | Item::Delegate { grants, .. }) = taken.admitted() else {
        return Ok(false);
    };
    let sent = grants
        .iter()
        .find(|grant| below(&takeover.path, &grant.path).as_ref() == Some(path));
    let (role, id) = (Role::Client, name.to_owned());
    let own = key::get(rows, &KeyRestrictionKey(Identity { role, id }))?.unwrap_or_default();
    let own = own.grants.iter().flatten().find(|grant| grant.path == *path);
    Ok(own.zip(sent).is_some_and(|(own, sent)| own.right <= sent.right))
}

fn key_row(root: Ino, tag: u32, name: &str) -> TakenKey {
    let (kind, name) = (ItemKind::Key as u8, name.to_owned());
    TakenKey { root, tag, kind, name }
}

/// Returns the guests that `holder` would be, as far as the key `name` has grants here that do not apply yet.
pub(super) fn dormant_namesakes(rows: &dyn Rows, holder: &Identity, name: &str) -> Result<Vec<Identity>, RowsError> {
    let mut found = Vec::new();
    for (row, takeover) in key::scan_prefix::<TakeoverKey>(rows, TakeoverKey::ALL, usize::MAX)? {
        let taken = key::get(rows, &key_row(row.root, row.tag, name))?;
        if !takeover.has_ended() && taken.is_some_and(|taken| !taken.withheld.is_empty()) {
            found.push(holder.as_guest(takeover.cluster));
        }
    }
    Ok(found)
}

/// Extends an operator's decision that the guest `name` has the right `left` on `path` to the grants that would get there later.
///
/// Those that have yet to follow a move of the mirror's directory are removed from `own`. Those that do not apply yet are in the rows
/// of the guest's items, which are returned if they change.
pub(crate) fn limit_later_grants(
    rows: &dyn Rows,
    name: &str,
    (path, left): (&FsPath, Option<Right>),
    own: &mut KeyRestriction,
) -> Result<Vec<(TakenKey, Taken)>, RowsError> {
    let Some((at_home, tag)) = guest_home(name) else {
        return Ok(Vec::new());
    };
    let mut changed = Vec::new();
    for (row, takeover) in key::scan_prefix::<TakeoverKey>(rows, TakeoverKey::ALL, usize::MAX)? {
        let present = lookup::parsed_path_of(rows, row.root)?;
        let mut tops = present.iter().chain([&takeover.path]);
        let Some(place) = tops.find_map(|top| relative(top, path)).filter(|_| row.tag == tag) else {
            continue;
        };
        let is_meant = |other: &FsPath| *other == place || left.is_none() && history_of(other).as_ref() == Some(&place);
        if let Some(grants) = &mut own.grants {
            grants.retain(|grant| {
                grant.path == *path || relative(&takeover.path, &grant.path).is_none_or(|other| !is_meant(&other))
            });
        }
        let item = key_row(row.root, tag, &at_home);
        let old = key::get(rows, &item)?.unwrap_or_default();
        let mut new = old.clone();
        for (other, limit) in &mut new.withheld {
            if is_meant(other) {
                *limit = left;
            }
        }
        changed.extend((new != old).then_some((item, new)));
    }
    Ok(changed)
}

/// Returns those `grants` of a guest from the cluster `tag` that count now, and their counterparts in rehearsals.
pub(crate) fn effective(
    rows: &dyn Rows,
    tag: u32,
    grants: Vec<DirectoryGrant>,
) -> Result<Vec<DirectoryGrant>, RowsError> {
    let mut found = Vec::new();
    for grant in grants {
        let Some((_, takeover)) = covering(rows, tag, &grant.path)? else {
            continue;
        };
        if let Some(rehearsal) = &takeover.rehearsal
            && let Some(path) = lookup::parsed_path_of(rows, rehearsal.top)?.and_then(|top| below(&top, &grant.path))
        {
            found.push(DirectoryGrant { path, ..grant });
        }
        found.extend(takeover.is_active.then_some(grant));
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}

/// Returns the owners of the other sites' S3 keys. They need no grant, so no other row may name them.
pub(crate) fn s3_owners(rows: &dyn Rows) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = BTreeSet::new();
    for (_, taken) in key::scan_prefix::<TakenKey>(rows, TakenKey::ALL, usize::MAX)? {
        if let Some(Item::OwnedS3Key { people, .. }) = taken.item {
            found.extend(people.into_keys());
        }
    }
    Ok(found)
}

/// Returns `path` as it is seen from `top`, if it lies there.
pub(crate) fn relative(top: &FsPath, path: &FsPath) -> Option<FsPath> {
    let mut names = path.names().skip(top.names().count());
    top.holds(path)
        .then(|| names.try_fold(FsPath::root(), |above, name| above.join(name).ok()))?
}

/// Returns the place of `path` if it begins at `top`, unless that is too long.
pub(crate) fn below(top: &FsPath, path: &FsPath) -> Option<FsPath> {
    path.names().try_fold(top.clone(), |above, name| above.join(name).ok())
}
