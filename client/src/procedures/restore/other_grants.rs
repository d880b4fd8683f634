//! Refuses to restore the entries of one directory into another one that has grants of its own, or is another S3 bucket. Its
//! users would gain access.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::s3::{BUCKET_ID, CREATED};
use gabion_protocol::messages::master::{HistoryPart, PathThen};

use super::comparison::{Comparison, Old, Origin, above, all, known};
use super::{Act, Step};
use crate::{Error, ErrorCode, FsPath, Ino, Metadata, Right};

/// What tells the directory that had a path in the earlier state from others.
#[derive(Default)]
struct Former<'a> {
    /// Its inode, if that is known and is not the present one.
    ino: Option<Ino>,
    /// The times at which it held the entries that come back, each with one of those.
    times: BTreeMap<i64, &'a Old>,
}

pub(super) async fn check(of: &Comparison<'_>, steps: &[Step]) -> Result<(), Error> {
    // Whoever names another place has chosen its readers. Until the upgrade is finished, a grant belongs to its path.
    if !of.is_in_place() || !of.client.is_upgraded() {
        return Ok(());
    }
    let filled = filled_directories(of, steps);
    let checks = filled.iter().map(|(path, former)| check_directory(of, path, former));
    all(Vec::from_iter(checks)).await.map(drop)
}

/// Returns the existing directories into which `steps` bring entries that may come from another directory.
fn filled_directories<'a>(of: &'a Comparison<'_>, steps: &[Step]) -> BTreeMap<FsPath, Former<'a>> {
    let mut filled = BTreeMap::<FsPath, Former<'a>>::new();
    for step in steps {
        if !matches!(step.act, Act::Make | Act::Copy | Act::Move) {
            continue;
        }
        let old = of.pairs.get(&step.path).and_then(|pair| pair.old.as_ref());
        // Versions move with their versioned directory, so they have always belonged to that one.
        let archive = of.versioning_above(&step.path);
        let archive = archive.filter(|_| old.is_some_and(Old::is_version));
        let top = archive.map_or(0, |(depth, _)| depth);
        for path in above(&step.path).filter(|path| path.names().count() > top) {
            let pair = of.pairs.get(&path).filter(|pair| !pair.is_arriving);
            if let Some(pair) = pair
                && let Some(present) = pair.kept()
                && of.rights.allows(Right::Read, &path)
            {
                let former = filled.entry(path).or_default();
                let ino = pair.old.as_ref().and_then(inode_of);
                former.ino = ino.filter(|ino| *ino != present.entry.ino);
                former.times.extend(old.and_then(|old| Some((old.last_seen_ms?, old))));
            }
        }
    }
    filled.retain(|_, former| former.ino.is_some() || !former.times.is_empty());
    filled
}

/// Returns the inode that the directory `old` had. Only a snapshot is sure of the directories above its entries.
fn inode_of(old: &Old) -> Option<Ino> {
    match &old.origin {
        Origin::Stored(_) => Some(old.found.entry.ino),
        Origin::Trash(_, Some(original)) => Some(original.ino),
        _ => Some(old.found.entry.ino).filter(|ino| !old.is_parent && *ino != Ino(0)),
    }
}

async fn check_directory(of: &Comparison<'_>, path: &FsPath, former: &Former<'_>) -> Result<(), Error> {
    let why = if has_other_grants(of, path, former).await? {
        "is another directory now, and its grants would give access to the old files"
    } else if is_other_bucket(of, path, former).await? {
        "is another bucket now, and its keys and its policy would give access to the old objects"
    } else {
        return Ok(());
    };
    let message = format!("cannot restore {}: {path} {why}", of.target);
    let help = "move that directory away first, or use --to PATH to restore elsewhere";
    Err(Error::refused(ErrorCode::Exists, message, help))
}

async fn has_other_grants(of: &Comparison<'_>, path: &FsPath, former: &Former<'_>) -> Result<bool, Error> {
    let (_, page) = of.client.history_page(path, HistoryPart::GrantedInodes).await?;
    let granted = page.granted_inodes;
    if granted.is_empty() {
        return Ok(false);
    }
    let times = former.times.iter();
    let held = Vec::from_iter(times.map(|(at_ms, old)| has_held(of, (path, &granted), old, *at_ms)));
    Ok(former.ino.is_some_and(|ino| !granted.contains(&ino)) || all(held).await?.contains(&false))
}

/// Returns the value that identifies `directory` if it is a bucket. A restore keeps that, although the inode may be another.
fn bucket_id(directory: &Metadata) -> Option<&[u8]> {
    directory.attribute(BUCKET_ID).or_else(|| directory.attribute(CREATED))
}

async fn is_other_bucket(of: &Comparison<'_>, path: &FsPath, former: &Former<'_>) -> Result<bool, Error> {
    let pair = &of.pairs[path];
    let Some(present) = pair.kept().filter(|present| bucket_id(present).is_some()) else {
        return Ok(false);
    };
    if former.ino.is_some() {
        return Ok(pair.old.as_ref().and_then(|old| bucket_id(&old.found)) != bucket_id(present));
    }
    let (_, page) = of.client.history_page(path, HistoryPart::BucketInodes).await?;
    let (own, times) = (page.granted_inodes, former.times.iter());
    let held = Vec::from_iter(times.map(|(at_ms, old)| has_held(of, (path, &own), old, *at_ms)));
    Ok(all(held).await?.contains(&false))
}

/// Returns whether one of the `granted` inodes of the directory at `path` was above `old` at `at_ms`.
async fn has_held(
    of: &Comparison<'_>,
    (path, granted): (&FsPath, &BTreeSet<Ino>),
    old: &Old,
    at_ms: i64,
) -> Result<bool, Error> {
    for ino in granted {
        let (_, page) = of.client.history_page(path, HistoryPart::PathAt(*ino, at_ms)).await?;
        let is_above = match (page.path_then, &old.origin) {
            (PathThen::Known(then), _) if then == *path => true,
            // An entry of the trash follows the renames of its directory.
            (PathThen::Known(then), Origin::Trash(reference, _)) => {
                known(of.client.trash_entry(reference).await)?.is_some_and(|removed| then.holds(&removed.path))
            }
            (PathThen::Known(then), _) => old.last_path.as_ref().is_some_and(|last| then.holds(last)),
            _ => false,
        };
        if is_above {
            return Ok(true);
        }
    }
    Ok(false)
}
