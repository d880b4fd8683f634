//! Describes a change to keys before it is made: what it does, and what the operator may not expect.

use gabion_protocol::access::{DirectoryGrant, history_of};
use gabion_protocol::keys::{Identity, Role, guest_home, split_delegate};
use gabion_protocol::limits::HEALTH_TEXT_BYTES_MAX;
use gabion_protocol::messages::master::{DefaultAccess, KeyChange, KeyInfo, KeyPlan, SnapshotAfter, SnapshotInfo};
use gabion_protocol::path::FsPath;
use gabion_protocol::text::{count, cut};

use super::people;
use gabion_state::access::keys::{self, Standing};
use gabion_state::access::people::holders;
use gabion_state::key::{self, Key as _, KeyRestriction, TrashPathKey};
use gabion_state::key_changes::KeyEffect;
use gabion_state::read::{self, ReadError};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Refusal, versions};

/// Names that one sentence lists at most.
const NAMES_MAX: usize = 10;
/// Entries of the trash that are counted at most.
const TRASH_COUNTED_MAX: usize = 10_000;

/// Returns `change` with the symlinks in the path of a new grant resolved. Refuses a grant on anything but a directory.
pub(super) fn resolved(rows: &dyn Rows, change: &KeyChange) -> Result<KeyChange, ReadError> {
    let mut change = change.clone();
    if let KeyChange::Grant { path, .. } = &mut change {
        let (found, entry) = read::follow(rows, path)?;
        if !entry.is_directory() {
            return Err(Refusal::NotDirectory { path: found }.into());
        }
        *path = found;
    }
    Ok(change)
}

/// Returns the text of the event that reports `change`. A path comes last, so that `Event::without_path` can remove it.
pub(super) fn event_text(change: &KeyChange) -> String {
    let shortly = |names: &[String]| cut(&listed(names), HEALTH_TEXT_BYTES_MAX / 2).to_owned();
    let text = match change {
        KeyChange::Grant { names, right, path } => format!("granted {} {right} access to {path}", shortly(names)),
        KeyChange::Withdraw { names, path } => format!("withdrew the grant of {} on {path}", shortly(names)),
        KeyChange::Forget { names, path } => format!("forgot the lost grants of {} on {path}", shortly(names)),
        KeyChange::Default(DefaultAccess::Full) => "gave full access to client keys without grants".to_owned(),
        KeyChange::Default(DefaultAccess::None) => "removed all access from client keys without grants".to_owned(),
        KeyChange::Revoke(key) => format!("revoked the key for {key}"),
        KeyChange::RevokePerson(name) => format!("revoked {name}"),
    };
    cut(&text, HEALTH_TEXT_BYTES_MAX).to_owned()
}

/// Returns what `change` by the operator `by` would do, or why it would be refused.
pub(super) fn describe(rows: &dyn Rows, by: &Identity, change: &KeyChange) -> Result<KeyPlan, ReadError> {
    let effects = read::rights::effects(rows, by, change)?;
    let (known, default) = (keys::all(rows)?, keys::policy(rows)?.unwrap_or_default().default);
    let mut plan = KeyPlan::default();
    let is_known_person = matches!(change, KeyChange::RevokePerson(name) if !holders(rows, name)?.is_empty());
    for effect in &effects {
        let KeyEffect { holder, old, new, .. } = effect;
        let (name, is_change) = (&holder.id, old != new || !effect.items.is_empty());
        let is_known_guest = holder.is_guest() && (*old != KeyRestriction::default() || !effect.items.is_empty());
        let namesakes = keys::namesakes(rows, holder)?;
        if let Some((issuer, _)) = split_delegate(name) {
            let (role, id) = (Role::Client, issuer.to_owned());
            let warning = delegated(rows, &Identity { role, id }, change, &known)?;
            plan.warnings
                .extend(warning.filter(|_| namesakes.is_empty() && guest_home(name).is_none()));
        } else if !is_known_person && namesakes.is_empty() && !is_known_guest {
            plan.warnings.extend(unused(holder, &known));
        }
        for guest in namesakes
            .iter()
            .filter(|guest| effects.iter().all(|effect| effect.holder != **guest))
        {
            plan.warnings.push(format!(
                "this change does not affect {}, the key of that name from another site",
                guest.id
            ));
        }
        if old.is_revoked {
            plan.warnings.push(format!(
                "the key for {holder} is already revoked, and cannot be used again"
            ));
        }
        match change {
            KeyChange::Grant { path, right, .. } if is_change => {
                plan.changes.push(match history_of(path) {
                    Some(directory) => format!("{name} can read everything that {directory} has held, in the snapshots, the old versions and the trash of the directories above it"),
                    None => format!("{name} gets {right} access to {path}"),
                });
                if old.grants.is_none() && default == DefaultAccess::Full && !holder.is_delegate() {
                    plan.warnings.push(format!(
                        "this is the first grant for {name}, who loses access to everything else"
                    ));
                }
            }
            KeyChange::Withdraw { path, .. } if is_change => {
                plan.changes.push(match history_of(path) {
                    Some(directory) => format!("{name} loses the history of {directory}"),
                    None => format!("{name} loses the grant on {path}"),
                });
            }
            KeyChange::Forget { .. } => plan.changes.extend(old.lost.difference(&new.lost).map(|path| {
                format!("the backup jobs of {name} may remove their copies of what it has lost in {path}")
            })),
            KeyChange::Revoke(_) | KeyChange::RevokePerson(_) if is_change => {
                plan.changes
                    .push(format!("the key for {holder} stops working permanently"));
            }
            _ => {}
        }
        if !new.lost.is_subset(&old.lost) {
            plan.warnings.push(format!(
                "listings above what {name} loses will fail, so that backups keep their copies; \
                 to end that, run `gabion admin key forget {name} --apply`"
            ));
        }
        if guest_home(name).is_some()
            && is_change
            && !matches!(change, KeyChange::Grant { .. } | KeyChange::Forget { .. })
        {
            plan.warnings.push(format!("a failback repeats this at the site of {name}, and also withdraws a wider grant that this one comes from"));
        }
        if let KeyChange::Withdraw { path, .. } = change
            && history_of(path).is_none()
        {
            plan.warnings
                .extend(access_left(name, new.grants.clone(), default, path));
        }
    }
    match change {
        KeyChange::Grant { path, names, .. } if !plan.changes.is_empty() => {
            plan.warnings.extend(exposed(rows, path)?);
            plan.warnings.extend(other_holders(path, names, &known));
        }
        KeyChange::Default(wanted) if *wanted != default => describe_default(&mut plan, *wanted, &known),
        KeyChange::Revoke(key) if key.role == Role::Chunkserver && !plan.changes.is_empty() => {
            plan.warnings.push(format!(
                "chunkserver {} will be marked as lost, and its chunks will be re-replicated from the other chunkservers; if \
                 it is still trusted, drain it first; to use its disks again, give it a new key with `gabion-master cluster add --replace`",
                key.id
            ));
        }
        KeyChange::Revoke(_) | KeyChange::RevokePerson(_) => {
            let revoked = effects.into_iter().map(|effect| effect.holder).collect();
            people::describe_revocation(rows, &revoked, listed, &mut plan)?;
        }
        _ => {}
    }
    Ok(plan)
}

/// Returns a warning if a `change` for the people of the key `issuer` will not reach them.
fn delegated(
    rows: &dyn Rows,
    issuer: &Identity,
    change: &KeyChange,
    known: &[KeyInfo],
) -> Result<Option<String>, RowsError> {
    Ok(match (change, keys::standing(rows, issuer)?) {
        (KeyChange::Grant { path, right, .. }, Standing::Confined(rights)) if !rights.allows(*right, path) => {
            Some(format!(
                "{} lacks {right} access to {path}, and the people whom it signs in never have more than it has",
                issuer.id
            ))
        }
        _ => unused(issuer, known),
    })
}

/// Returns a warning if the key of `holder` has never been used, because the operator may have meant another one.
fn unused(holder: &Identity, known: &[KeyInfo]) -> Option<String> {
    let is_namesake = |key: &&KeyInfo| key.identity.id == holder.id && !key.uses.is_empty();
    let roles: Vec<_> = known.iter().filter(is_namesake).map(|key| key.identity.role).collect();
    let (role, name) = (holder.role, &holder.id);
    let advice = match roles.first() {
        Some(_) if roles.contains(&role) => return None,
        Some(other) => format!("this change does not affect the {other} key of that name"),
        None => "check the spelling".to_owned(),
    };
    Some(format!("no {role} key named {name} has been used yet; {advice}"))
}

/// Returns a warning if a key can still use `path` after its grant there is withdrawn.
fn access_left(
    name: &str,
    grants: Option<Vec<DirectoryGrant>>,
    default: DefaultAccess,
    path: &FsPath,
) -> Option<String> {
    let Some(grants) = grants else {
        return (default == DefaultAccess::Full)
            .then(|| format!("{name} has no grants, and keeps the default of full access to everything"));
    };
    let covering = grants.into_iter().filter(|grant| grant.path.holds(path));
    let widest = covering.max_by_key(|grant| grant.right)?;
    Some(format!(
        "{name} keeps {} access to {path} through the grant on {}",
        widest.right, widest.path
    ))
}

fn describe_default(plan: &mut KeyPlan, wanted: DefaultAccess, known: &[KeyInfo]) {
    let (what, effect) = match wanted {
        DefaultAccess::Full => ("full access to everything", "gain full access"),
        DefaultAccess::None => ("no access", "lose all access"),
    };
    plan.changes.push(format!(
        "client keys that have never been granted a directory get {what}"
    ));
    let is_affected = |key: &KeyInfo| {
        key.identity.role == Role::Client && !key.identity.is_guest() && key.grants.is_none() && !key.is_revoked
    };
    if let Some(names) = names_of(known, is_affected) {
        plan.warnings
            .push(format!("these keys have been used, and {effect}: {names}"));
    }
}

/// Describes the access that client keys get back when their suspension ends.
pub(super) fn describe_resumption(rows: &dyn Rows) -> Result<KeyPlan, RowsError> {
    let mut plan = KeyPlan::default();
    if !keys::are_clients_suspended(rows)? {
        return Ok(plan);
    }
    let (known, default) = (keys::all(rows)?, keys::policy(rows)?.unwrap_or_default().default);
    plan.changes
        .push("client keys work again, with the access that `gabion admin key list` shows".to_owned());
    let names = |is_wanted: fn(&KeyInfo) -> bool| {
        names_of(&known, |key| key.identity.role == Role::Client && is_wanted(key)).unwrap_or_else(|| "none".to_owned())
    };
    let has_grants = |key: &KeyInfo| !key.is_revoked && key.grants.as_ref().is_some_and(|grants| !grants.is_empty());
    let others = match default {
        DefaultAccess::Full => "get full access to everything, even if they are not in that list",
        DefaultAccess::None => "have no access; grant them directories, or change `gabion admin key default`",
    };
    plan.warnings.extend([
        format!("revoked client keys: {}", names(|key| key.is_revoked)),
        format!("client keys with grants: {}", names(has_grants)),
        format!("keys that have never been granted a directory {others}"),
        "the restore has undone any later changes to grants, S3 access keys, bucket policies and file permissions; repeat them \
         before you resume"
            .to_owned(),
    ]);
    Ok(plan)
}

/// Returns a warning if other keys than `names` have a grant on `directory` or below it.
fn other_holders(directory: &FsPath, names: &[String], known: &[KeyInfo]) -> Option<String> {
    let is_holder = |key: &KeyInfo| {
        let mut grants = key.grants.iter().flatten();
        !key.is_revoked && !names.contains(&key.identity.id) && grants.any(|grant| directory.holds(&grant.path))
    };
    names_of(known, is_holder)
        .map(|names| format!("these keys already have a grant on {directory} or below it: {names}"))
}

/// Returns warnings about the old contents of `directory` that a grant exposes: its snapshots, its old versions, and its entries in
/// the trash.
fn exposed(rows: &dyn Rows, directory: &FsPath) -> Result<Vec<String>, ReadError> {
    let mut warnings = Vec::new();
    let (mut snapshots, mut more) = (Vec::<SnapshotInfo>::new(), true);
    while more {
        let page = read::snapshots(rows, None, snapshots.last().map(SnapshotAfter::from).as_ref(), u32::MAX)?;
        snapshots.extend(page.snapshots);
        more = page.more;
    }
    snapshots.retain(|snapshot| directory.holds(&snapshot.directory));
    if !snapshots.is_empty() {
        let names: Vec<_> = snapshots
            .iter()
            .map(|found| format!("{}@{}", found.directory, found.name))
            .collect();
        warnings.push(format!(
            "the grant includes {}: {}",
            count(names.len() as u64, "snapshot"),
            listed(&names)
        ));
    }
    let (mut versioned, mut old) = (Vec::new(), 0);
    for (ino, archive) in versions::archives_within(rows, read::stat(rows, directory)?.ino)? {
        versioned.push(read::absolute(rows, ino, &FsPath::root())?.to_string());
        old += archive.files;
    }
    if !versioned.is_empty() {
        warnings.push(format!(
            "the grant includes the old versions of replaced and removed files ({old} with delete markers) in: {}",
            listed(&versioned)
        ));
    }
    let removed = removed_below(rows, directory)?;
    if !removed.is_empty() {
        let at_least = if removed.len() >= TRASH_COUNTED_MAX {
            "at least "
        } else {
            ""
        };
        let number = count(removed.len() as u64, "item");
        warnings.push(format!(
            "the grant includes {at_least}{number} in the trash: {}",
            listed(&removed)
        ));
    }
    Ok(warnings)
}

/// Returns the former paths of the entries in the trash that were `directory` or were below it, as far as a new grant shows them.
fn removed_below(rows: &dyn Rows, directory: &FsPath) -> Result<Vec<String>, RowsError> {
    let below = [
        TrashPathKey::ALL,
        directory.as_str().trim_end_matches('/').as_bytes(),
        b"/",
    ]
    .concat();
    let mut found =
        key::scan_prefix::<TrashPathKey>(rows, &TrashPathKey::prefix(directory.clone()), TRASH_COUNTED_MAX)?;
    found.extend(key::scan_prefix::<TrashPathKey>(rows, &below, TRASH_COUNTED_MAX)?);
    let hidden_until = keys::trash_hidden_until(rows, directory)?;
    found.retain(|(row, _)| row.removed.0.0 > hidden_until);
    Ok(found.into_iter().map(|(row, _)| row.path.to_string()).collect())
}

/// Joins the first of `names` with commas, and says how many more there are.
fn listed(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Lists the names of the `keys` that are selected; `None` if there are none.
fn names_of(keys: &[KeyInfo], is_selected: impl Fn(&KeyInfo) -> bool) -> Option<String> {
    let selected = keys.iter().filter(|key| is_selected(key));
    let names = Vec::from_iter(selected.map(|key| key.identity.id.clone()));
    (!names.is_empty()).then(|| listed(&names))
}
