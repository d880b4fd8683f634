//! Refuses a restore whose steps would foreseeably fail, before any of them is taken.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::permissions::{Account, Permissions, READ, SEARCH, WRITE};

use super::comparison::{Comparison, Origin, above, links, rebase};
use super::narrowing::imposed;
use super::{Act, Step, room};
use crate::procedures::removable;
use crate::{Error, ErrorCode, FsPath, Ino, Metadata, Right, SnapshotInfo};

pub(super) async fn run(of: &Comparison<'_>, steps: &[Step]) -> Result<(), Error> {
    if let Some(account) = &of.options.account {
        check_account(of, steps, account)?;
        for step in steps.iter().filter(|step| matches!(step.act, Act::Remove | Act::Copy)) {
            if let Some(present) = &step.present {
                Box::pin(removable::check(&of.client, &step.path, present, account)).await?;
            }
        }
    }
    check_rights(of, steps)?;
    let is_nested = |step: &&Step| {
        let is_versioned = step.wanted.as_ref().is_some_and(|wanted| wanted.versioning().is_some());
        step.act == Act::Make && is_versioned && of.versioning_above(&step.path).is_some()
    };
    if let Some(Step { path, .. }) = steps.iter().find(is_nested) {
        let message = format!("cannot restore {path}: a versioned directory cannot be inside another one");
        let help = "use --to PATH to restore it elsewhere";
        return Err(Error::refused(ErrorCode::Conflict, message, help));
    }
    let displaced = Vec::from_iter(steps.iter().filter_map(|step| match step.act {
        Act::Remove | Act::Copy => Some((&step.path, step.present.as_deref()?)),
        _ => None,
    }));
    let snapshots = match displaced.iter().any(|(_, present)| present.entry.is_directory()) {
        true => of.client.snapshots(None).await?,
        false => Vec::new(),
    };
    let is_removed = |directory: &FsPath| {
        of.pairs
            .get(directory)
            .is_some_and(|pair| pair.present.is_some() && !pair.is_same)
    };
    let is_kept = |info: &&SnapshotInfo| {
        let mut way = above(&info.directory).chain([info.directory.clone()]);
        way.any(|path| is_removed(&path) && displaced.iter().any(|(removed, _)| **removed == path))
    };
    if let Some(SnapshotInfo { directory, name, .. }) = snapshots.iter().find(is_kept) {
        let message = format!(
            "cannot restore {}: it would remove {directory}, which has the snapshot {name}",
            of.target
        );
        return Err(Error::refused(
            ErrorCode::NotEmpty,
            message,
            "remove its snapshots, or move it elsewhere",
        ));
    }
    let mut names = BTreeMap::<Ino, u64>::new();
    for (path, present) in &displaced {
        *names.entry(present.entry.ino).or_default() += 1;
        if present.entry.is_directory() {
            of.client.check_removal(path).await?;
        }
    }
    let is_split = |(path, present): &&(&FsPath, &Metadata)| {
        let old = of.pairs.get(*path).and_then(|pair| pair.old.as_ref());
        old.is_some_and(|old| old.found.entry.ino == present.entry.ino) && names[&present.entry.ino] < links(present)
    };
    if let Some((path, _)) = displaced.iter().find(is_split).filter(|_| !of.keeps_inode) {
        of.warn(&format!(
            "{path} has hard links that are not restored, and those keep the newer content"
        ));
    }
    let is_lost = |(path, _): &&(&FsPath, &Metadata)| {
        of.versioning_above(path)
            .is_none_or(|(_, settings)| settings.is_suspended)
    };
    if let Some((path, _)) = displaced.iter().find(is_lost)
        && of.client.trash_summary().await?.keep_ms == 0
    {
        of.warn(&format!(
            "the trash is disabled, so the present {path} and all else that is replaced is deleted permanently"
        ));
    }
    Box::pin(room::check(of, steps)).await
}

/// Refuses what the key may not do. An entry leaves the trash only for a key that may write where it was removed.
fn check_rights(of: &Comparison<'_>, steps: &[Step]) -> Result<(), Error> {
    let deny = |path: &FsPath| {
        let message = format!("cannot restore {path}: the key `{}` may not write there", of.rights.key);
        let help = "list the key's rights with `gabion whoami`";
        Err(Error::refused(ErrorCode::WrongRole, message, help))
    };
    for step in steps {
        let (path, is_update) = (&step.path, matches!(step.act, Act::Change | Act::Finish));
        let is_allowed = match is_update {
            true => of.rights.allows(Right::Write, path),
            false => of.rights.allows_name(path),
        };
        if !is_allowed {
            return deny(path);
        }
        if matches!(step.act, Act::Make | Act::Copy)
            && matches!(step.origin, Origin::Trash(..))
            && of.target.holds(path)
            && let Ok(former) = rebase(path, &of.target, &of.source)
            && !of.rights.allows_name(&former)
        {
            return deny(&former);
        }
    }
    Ok(())
}

/// Refuses what `account` could not do by hand in a mount. The check goes from the top down, so it names only what they can see.
fn check_account(of: &Comparison<'_>, steps: &[Step], account: &Account) -> Result<(), Error> {
    let changes = steps.iter().filter(|step| step.act != Act::Finish);
    let changed = BTreeSet::from_iter(changes.flat_map(|step| above(&step.path).chain([step.path.clone()])));
    let deny = |path: &FsPath| {
        let message = format!("you do not have the permission to restore {path}");
        Err(Error::refused(
            ErrorCode::WrongRole,
            message,
            "restore single files, or ask an administrator",
        ))
    };
    for (path, pair) in of.pairs.iter().filter(|(path, _)| changed.contains(*path)) {
        // A directory whose permissions are unknown comes back private to the owner of what is in it. That would lock out a team.
        let is_shared = || {
            let nearest = above(path).find_map(|above| of.pairs.get(&above)?.present.as_ref());
            nearest
                .map_or_else(|| of.root.clone(), Permissions::of)
                .default_acl
                .is_some()
        };
        if let (Some(old), None) = (&pair.old, &pair.present)
            && old.origin == Origin::Unknown
            && (is_shared() || !Permissions::of(&old.found).allows(account, READ | SEARCH))
        {
            let message = format!(
                "the folder {path} has been moved or deleted, so create it again first, or restore from its new place"
            );
            return Err(Error::refused(
                ErrorCode::WrongRole,
                message,
                "its former permissions are not known",
            ));
        }
        if !of.target.holds(path) {
            continue;
        }
        let old = pair.old.as_ref().filter(|old| old.origin != Origin::Unknown);
        let sides = old.map(|old| &old.found).into_iter().chain(pair.kept());
        let allows = |found: &Metadata| {
            let wanted = if found.entry.is_directory() {
                READ | SEARCH
            } else {
                READ
            };
            Permissions::of(found).allows(account, wanted)
                && found.past.as_ref().is_none_or(|past| past.allows(account, wanted))
        };
        if !sides.chain(old.and_then(|old| old.last.as_deref())).all(allows) {
            return deny(path);
        }
    }
    for step in steps
        .iter()
        .filter(|step| !matches!(step.act, Act::Change | Act::Finish))
    {
        let parent = above(&step.path).next().and_then(|above| of.pairs.get(&above));
        // A directory that the restore brings back is filled as it was.
        let Some(parent) = parent.map_or_else(|| Some(of.root.clone()), |pair| pair.kept().map(Permissions::of)) else {
            continue;
        };
        let is_allowed = match of.pairs[&step.path].present.as_ref().filter(|_| step.act != Act::Move) {
            Some(present) if present.entry.children > 0 && step.act == Act::Make && present.entry.is_directory() => {
                false
            }
            Some(present) if present.entry.is_file() && step.entry().is_some_and(|entry| entry.is_file()) => {
                let sides = step.wanted.as_deref().zip(imposed(of.options, present));
                Permissions::of(present).allows(account, READ | WRITE)
                    && sides.is_none_or(|(wanted, kept)| Permissions::of(wanted) == kept)
            }
            Some(present) => parent.allows_removing(account, &Permissions::of(present)),
            None => step.act != Act::Move && parent.allows(account, WRITE | SEARCH),
        };
        if !is_allowed {
            return deny(&step.path);
        }
    }
    Ok(())
}
