//! The client keys of the other site.
//!
//! A guest's grants are ordinary ones, so operators list, change and revoke them as usual. The item remembers what the other site has
//! granted. Any difference between the two is therefore a change by this site, which a round keeps and a failback takes home.
//!
//! A grant is *dormant* while the other site has it but does not hand it over, for example because its directory has moved. No
//! difference can show a withdrawal then, or while the grant awaits its round. The item's row therefore *withholds* such a grant with
//! the right that this site has left of it, until it applies or ends.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::{DirectoryGrant, Right, Rights, history_of, history_path};

use gabion_protocol::keys::{Identity, Role, Secret, guest_home, split_guest};
use gabion_protocol::messages::master::mirrors::{Item, ItemKind, Omission};
use gabion_protocol::messages::master::{DefaultAccess, KeyInfo};
use gabion_protocol::path::FsPath;

use super::source::{Candidates, Source};
use super::table;
use crate::access::guest_grants::{below, relative};
use crate::access::{granted_directories, keys, lost_grants, owners};
use crate::cluster::events;
use crate::features::locks::holders;
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::store::key::{
    self, AccessPolicyKey, Key as _, KeyRestriction, KeyRestrictionKey, Reductions, Taken, Takeover, TakeoverKey,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// What is left of a withheld grant that this site has not reduced.
const UNREDUCED: Option<Right> = Some(Right::Manage);

/// Returns the keys of all guests.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn secrets(rows: &dyn Rows) -> Result<BTreeMap<Identity, Secret<[u8; 32]>>, RowsError> {
    let mut found = BTreeMap::new();
    for (row, takeover) in table::all(rows)? {
        for (place, taken) in table::items(rows, &row, ItemKind::Key)? {
            if let Some(Item::Key { secrets, .. }) = taken.admitted().cloned() {
                // The other site must not choose the key of anyone but this guest.
                let holder = holder(&takeover, &place.name);
                found.extend(secrets.into_iter().filter(|(identity, _)| identity.holder() == holder));
            }
        }
    }
    Ok(found)
}

pub(super) fn holder(takeover: &Takeover, name: &str) -> Identity {
    owners::client(name).as_guest(takeover.cluster)
}

/// Returns the item for `key` of the mirror at `root`, whose other end is in the cluster `tag`.
pub(super) fn item(
    key: &KeyInfo,
    default: DefaultAccess,
    (root, tag): (&FsPath, u32),
    secrets: impl FnOnce() -> Vec<(Identity, Secret<[u8; 32]>)>,
) -> Option<Item> {
    let guest = split_guest(&key.identity.id);
    let grants = match &key.grants {
        Some(grants) => grants.clone(),
        None if default == DefaultAccess::Full && guest.is_none() => Rights::full(String::new()).grants,
        None => Vec::new(),
    };
    let grants = clipped(root, &grants);
    match guest {
        _ if grants.is_empty() => None,
        Some((_, home)) => (home != tag).then_some(Item::Omitted(Omission::Guest)),
        None => Some(Item::Key {
            secrets: secrets(),
            grants,
            is_outdated: key
                .uses
                .first()
                .is_some_and(|last| last.kind.level < Added::Takeover.level()),
        }),
    }
}

/// Returns an item for the grants that the key `name` has in the mirror beyond those of its `item`, if there are any.
pub(super) fn dormant(source: &Source<'_>, name: &str, item: Option<&Item>) -> Result<Option<Item>, RowsError> {
    let own = keys::restriction(source.rows, &owners::client(name))?;
    let stays_here = own.is_revoked || guest_home(name).is_some() || source.allowed_key.as_deref() == Some(name);
    let Some(all) = own.grants.filter(|_| !stays_here) else {
        return Ok(None);
    };
    // Grants do not follow the mirror's directory, which may return to a former path.
    let roots = source.former_paths.iter().chain([&source.path]);
    let inside = Vec::from_iter(roots.flat_map(|root| clipped(root, &all)));
    let mut grants = clipped(&FsPath::root(), &inside);
    grants.retain(|grant| right_at(granted(item), &grant.path) < Some(grant.right));
    Ok((!grants.is_empty()).then_some(Item::DormantGrants(grants)))
}

/// Keeps those of the paths `before` that the notes of `end` have lost, as far as only they show a [`dormant`] grant.
pub(in crate::features::mirrors) fn keep_granted_paths(
    tx: &Tx<'_>,
    end: &mut key::Mirror,
    before: Vec<FsPath>,
) -> Result<(), RowsError> {
    let known = end.known_paths();
    if !tx.is_upgraded() || before.iter().all(|path| known.contains(path)) {
        return Ok(());
    }
    let all = key::scan_prefix::<KeyRestrictionKey>(tx.rows(), KeyRestrictionKey::ALL, usize::MAX)?;
    let valid = all.into_iter().filter(|(_, own)| !own.is_revoked);
    let grants = Vec::from_iter(valid.filter_map(|(_, own)| own.grants).flatten());
    let is_needed = |former: &FsPath| {
        grants.iter().any(|grant| {
            let place = clip(former, &grant.path);
            place.is_some() && end.notes.paths.iter().all(|root| clip(root, &grant.path) != place)
        })
    };
    end.granted_paths = before.into_iter().filter(is_needed).collect();
    Ok(())
}

/// Returns what the row `old` of the guest `name` must withhold once it has the item `new`, of which the part `current` applies.
pub(super) fn withheld(
    rows: &dyn Rows,
    (takeover, name): (&Takeover, &str),
    old: &Taken,
    (current, new): (Option<&Item>, Option<&Item>),
    dormant: &[DirectoryGrant],
) -> Result<Reductions, RowsError> {
    let mut found = old.withheld.clone();
    if !dormant.is_empty() {
        let own = keys::restriction(rows, &holder(takeover, name))?;
        let lost = reduced(old.admitted(), &own.grants.unwrap_or_default(), [&takeover.path; 2]);
        found.extend(lost.into_iter().filter(|(path, left)| right_at(dormant, path) > *left));
    }
    found.retain(|path, left| {
        let expected = right_at(dormant, path).max(right_at(granted(new), path));
        expected > *left && expected > right_at(granted(current), path)
    });
    if takeover.accepts_keys && !matches!(new, Some(Item::Omitted(_))) {
        for grant in dormant.iter().chain(granted(new)) {
            if Some(grant.right) > right_at(granted(current), &grant.path) {
                found.entry(grant.path.clone()).or_insert(UNREDUCED);
            }
        }
    }
    Ok(found)
}

/// Returns the rows that withhold all that this site has taken from the guests, but give them nothing.
pub(super) fn remains(
    rows: &dyn Rows,
    row: &TakeoverKey,
    takeover: &Takeover,
) -> Result<Vec<(key::TakenKey, Taken)>, RowsError> {
    let mut found = Vec::new();
    for (place, old) in table::items(rows, row, ItemKind::Key)? {
        let own = keys::restriction(rows, &holder(takeover, &place.name))?;
        let lost = reduced(old.admitted(), &own.grants.unwrap_or_default(), [&takeover.path; 2]);
        let mut withheld = old.withheld;
        withheld.retain(|_, left| *left != UNREDUCED);
        withheld.extend(lost);
        if !withheld.is_empty() {
            let taken = Taken {
                withheld,
                ..Taken::default()
            };
            found.push((place, taken));
        }
    }
    for (place, old) in table::items(rows, row, ItemKind::S3Key)? {
        if let Some((number, _)) = old.item.as_ref().and_then(Item::s3_key).filter(|_| old.is_withdrawn) {
            let text = Secret(Vec::new());
            let taken = Taken {
                item: Some(Item::S3Key { number, text }),
                is_withdrawn: true,
                ..Taken::default()
            };
            found.push((place, taken));
        }
    }
    Ok(found)
}

/// Stops withholding the grants that the item of `taken` has brought into effect unreduced.
pub(super) fn release(taken: &mut Taken) {
    let grants = granted(taken.item.as_ref());
    let stays = |path: &FsPath, left: Option<Right>| left != UNREDUCED || right_at(grants, path).is_none();
    taken.withheld.retain(|path, left| stays(path, *left));
}

/// Returns what `grants` allow in the directory `root`, with paths from there.
pub(super) fn clipped(root: &FsPath, grants: &[DirectoryGrant]) -> Vec<DirectoryGrant> {
    let mut rights = BTreeMap::<FsPath, Right>::new();
    for grant in grants {
        if let Some(path) = clip(root, &grant.path) {
            let right = rights.entry(path).or_insert(grant.right);
            *right = grant.right.max(*right);
        }
    }
    Vec::from_iter(rights.into_iter().map(|(path, right)| DirectoryGrant { path, right }))
}

/// Returns the part of the directory `root` that a grant on `path` covers, as a path from `root`.
fn clip(root: &FsPath, path: &FsPath) -> Option<FsPath> {
    match history_of(path) {
        Some(directory) => history_path(&clip(root, &directory)?).ok(),
        None if path.holds(root) => Some(FsPath::root()),
        None => relative(root, path),
    }
}

fn granted(item: Option<&Item>) -> &[DirectoryGrant] {
    match item {
        Some(Item::Key { grants, .. } | Item::Delegate { grants, .. }) => grants,
        _ => &[],
    }
}

fn right_at(grants: &[DirectoryGrant], path: &FsPath) -> Option<Right> {
    grants.iter().find(|grant| grant.path == *path).map(|grant| grant.right)
}

/// Returns what both the item `old` and the grants `new` allow.
pub(super) fn common_grants(old: Option<&Item>, new: &[DirectoryGrant]) -> Vec<DirectoryGrant> {
    let (old, mut rights) = (granted(old), BTreeMap::new());
    // Where both have a grant, the new one comes last and counts.
    for (grants, limits) in [(old, new), (new, old)] {
        for DirectoryGrant { path, right } in grants {
            let covering = limits.iter().filter(|limit| limit.path.holds(path));
            let limit = covering.map(|limit| limit.right).max();
            rights.extend(limit.map(|limit| (path.clone(), limit.min(*right))));
        }
    }
    Vec::from_iter(rights.into_iter().map(|(path, right)| DirectoryGrant { path, right }))
}

/// Changes the grants of the guest `name` as the other site has, from the item `old` to `new`. A reduction there never undoes one here,
/// and neither does the return of a grant that is `withheld`.
pub(super) fn update(
    tx: &mut Tx<'_>,
    takeover: &Takeover,
    name: &str,
    (old, new): (Option<&Item>, Option<&Item>),
    withheld: &Reductions,
) -> Result<(), RowsError> {
    if !old
        .into_iter()
        .chain(new)
        .any(|item| matches!(item, Item::Key { .. }) || !granted(Some(item)).is_empty())
    {
        return Ok(());
    }
    let (old, new, guest) = (granted(old), granted(new), holder(takeover, name));
    let before = keys::restriction(tx.rows(), &guest)?;
    change(tx, &guest, |restriction| {
        let grants = restriction.grants.get_or_insert_default();
        grants.retain(|grant| !new.is_empty() || !takeover.path.holds(&grant.path));
        for theirs in BTreeSet::from_iter(old.iter().chain(new).map(|grant| &grant.path)) {
            let (was, is) = (right_at(old, theirs), right_at(new, theirs));
            let Some(path) = below(&takeover.path, theirs).filter(|_| was != is) else {
                continue;
            };
            let own = right_at(grants, &path);
            let right = match withheld.get(theirs) {
                _ if is < was => is.min(own),
                Some(left) => is.min(own.max(*left)),
                None => is,
            };
            // A grant of this site may have lost its directory. The new one is meant for the directory that the round has brought.
            if is > was && !takeover.is_active {
                restriction.suspended.remove(&path);
            }
            grants.retain(|grant| grant.path != path);
            grants.extend(right.map(|right| DirectoryGrant { path, right }));
        }
        // Operators find a guest by its row, even if all its grants are withheld.
        if new.is_empty() || withheld.is_empty() {
            restriction.grants.take_if(|grants| grants.is_empty());
        }
    })?;
    // Before the promotion, the guest cannot have listed these directories.
    match takeover.is_active {
        true => lost_grants::record(tx, &guest, &before),
        false => Ok(()),
    }
}

/// Edits the restrictions of `holder`, and tells the masters that a key has changed.
pub(super) fn change(
    tx: &mut Tx<'_>,
    holder: &Identity,
    edit: impl FnOnce(&mut KeyRestriction),
) -> Result<(), RowsError> {
    let (row, mut policy) = (
        KeyRestrictionKey(holder.clone()),
        keys::policy(tx.rows())?.unwrap_or_default(),
    );
    let mut restriction = tx.get(&row)?.unwrap_or_default();
    policy.confined_keys = policy
        .confined_keys
        .saturating_sub(u64::from(restriction.grants.is_some()));
    edit(&mut restriction);
    if let Some(grants) = &mut restriction.grants {
        grants.sort_by(|one, other| one.path.cmp(&other.path));
        policy.confined_keys += 1;
    }
    let is_revoked = restriction.is_revoked;
    granted_directories::store(tx, holder, restriction)?;
    policy.version = tx.moment().0;
    tx.put(&AccessPolicyKey, &policy);
    if is_revoked {
        owners::end_credentials(tx, holder)?;
    }
    Ok(())
}

/// Moves the guests' grants if the directory has got another path. Each stays bound to its own directory.
pub(super) fn follow_move(tx: &mut Tx<'_>, row: &TakeoverKey, takeover: &mut Takeover) -> Result<(), RowsError> {
    let Some(path) = lookup::parsed_path_of(tx.rows(), row.root)?.filter(|path| *path != takeover.path) else {
        return Ok(());
    };
    for (place, _) in table::items(tx.rows(), row, ItemKind::Key)? {
        let (guest, mut bindings) = (holder(takeover, &place.name), Vec::new());
        let mut own = keys::restriction(tx.rows(), &guest)?.grants;
        if let Some(grants) = &mut own {
            for index in 0..grants.len() {
                let moved = relative(&takeover.path, &grants[index].path).and_then(|rest| below(&path, &rest));
                // An operator may have granted the new path already.
                if let Some(moved) = moved.filter(|moved| right_at(grants, moved).is_none()) {
                    let inodes = granted_directories::bound_inodes(tx.rows(), &grants[index].path, &guest)?;
                    bindings.extend(inodes.map(|inodes| (moved.clone(), inodes)));
                    grants[index].path = moved;
                }
            }
        }
        change(tx, &guest, |restriction| restriction.grants = own)?;
        for (moved, inodes) in bindings {
            granted_directories::rebind(tx, &moved, &guest, inodes)?;
        }
    }
    takeover.path = path;
    tx.put(row, &*takeover);
    granted_directories::review(tx, &takeover.path)
}

/// Returns which of the grants that came with `item` this site has reduced to `own`, with the right that is left. The directory may have
/// had several `roots`, because grants do not follow a move.
fn reduced(item: Option<&Item>, own: &[DirectoryGrant], roots: [&FsPath; 2]) -> Vec<(FsPath, Option<Right>)> {
    Vec::from_iter(granted(item).iter().filter_map(|theirs| {
        let left = right_below(own, roots, &theirs.path);
        (left < Some(theirs.right)).then(|| (theirs.path.clone(), left))
    }))
}

/// Returns the right that `grants` give on `path` from one of the `roots`.
fn right_below(grants: &[DirectoryGrant], roots: [&FsPath; 2], path: &FsPath) -> Option<Right> {
    roots
        .iter()
        .filter_map(|root| right_at(grants, &below(root, path)?))
        .max()
}

/// Lists what this site has taken from the guests whose names come `after` one.
pub(super) fn withdrawals(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let mut found = BTreeMap::<String, (bool, Vec<_>)>::new();
    for (place, taken) in table::items_after(source.rows, &source.row, ItemKind::Key, after, usize::MAX)? {
        let own = keys::restriction(source.rows, &holder(&source.takeover, &place.name))?;
        let (own, roots) = (own.grants.unwrap_or_default(), [&source.takeover.path, &source.path]);
        let mut lost = reduced(taken.admitted(), &own, roots);
        for (path, left) in &taken.withheld {
            if *left != UNREDUCED && right_at(granted(taken.admitted()), path) <= *left {
                lost.push((path.clone(), right_below(&own, roots, path).max(*left)));
            }
        }
        found.extend((!lost.is_empty()).then_some((place.name, (false, lost))));
    }
    // A member of a group and the owner of an S3 key need no item.
    for (KeyRestrictionKey(key), own) in key::scan_prefix(source.rows, KeyRestrictionKey::ALL, usize::MAX)? {
        if let Some((name, tag)) = guest_home(&key.id).filter(|_| own.is_revoked && key.role == Role::Client)
            && tag == source.row.tag
            && name.as_str() > after
        {
            found.entry(name).or_default().0 = true;
        }
    }
    let item = |(name, (is_revoked, reduced))| (name, Some(Item::KeyWithdrawal { is_revoked, reduced }));
    Ok(found.into_iter().map(item).collect())
}

/// Returns whether this site has revoked the guest `name`, or has reduced a grant that came with `item`.
pub(super) fn is_reduced(
    rows: &dyn Rows,
    takeover: &Takeover,
    name: &str,
    item: Option<&Item>,
) -> Result<bool, RowsError> {
    let own = keys::restriction(rows, &holder(takeover, name))?;
    Ok(own.is_revoked || !reduced(item, &own.grants.unwrap_or_default(), [&takeover.path; 2]).is_empty())
}

/// Takes from this cluster's key `name` what the other site has taken from it in the mirror at `root`. Grants only add up, so one above
/// the mirror is reduced as a whole. So is one that would apply if the directory returned to one of its `former` paths.
pub(super) fn apply_withdrawal(
    tx: &mut Tx<'_>,
    (root, former): (&FsPath, &[FsPath]),
    name: &str,
    (is_revoked, reduced): (bool, &[(FsPath, Option<Right>)]),
    wall_ms: i64,
) -> Result<(), RowsError> {
    let key = owners::client(name);
    let old = keys::restriction(tx.rows(), &key)?;
    let grants = match (&old.grants, keys::policy(tx.rows())?.unwrap_or_default().default) {
        (None, DefaultAccess::Full) if !key.is_delegate() => Rights::full(String::new()).grants,
        (grants, _) => grants.clone().unwrap_or_default(),
    };
    let (former, mut occupied) = (if tx.is_upgraded() { former } else { &[] }, BTreeSet::<&FsPath>::new());
    for grant in grants.iter().filter(|grant| !old.suspended.contains(&grant.path)) {
        occupied.extend(granted_directories::present(tx.rows(), &grant.path)?.map(|_| &grant.path));
    }
    let left = Vec::from_iter(grants.iter().filter_map(|grant| {
        // A grant that works at or below a former path belongs to another directory.
        let is_foreign = |former: &FsPath| former.holds(&grant.path) && occupied.contains(&grant.path);
        let former = former.iter().filter(|former| !is_foreign(former));
        let places = Vec::from_iter(former.chain([root]).filter_map(|root| clip(root, &grant.path)));
        let limits = reduced.iter().filter(|(path, _)| places.contains(path));
        let right = limits.map(|(_, left)| *left).chain([Some(grant.right)]).min()??;
        let path = grant.path.clone();
        Some(DirectoryGrant { path, right })
    }));
    let new = KeyRestriction {
        is_revoked: is_revoked || old.is_revoked,
        grants: if left == grants { old.grants.clone() } else { Some(left) },
        ..old.clone()
    };
    if new == old {
        return Ok(());
    }
    if is_revoked {
        holders::end_all(tx, |holder| holder.key == key)?;
    }
    change(tx, &key, |restriction| *restriction = new)?;
    lost_grants::record(tx, &key, &old)?;
    let verb = if is_revoked { "revoked" } else { "reduced the grants of" };
    events::record_for_sender(
        tx,
        &format!("{verb} the key {name}, as the mirror's other site has"),
        wall_ms,
    )
}
