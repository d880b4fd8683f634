//! Makes the versions of one key in the cluster like those in the source.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use gabion_client::objects::{DIRECTORY_MARKER, ETAG, TAGS};
use gabion_client::terminal::Failure;
use gabion_client::terminal::text::count;
use gabion_client::versions::{Governance, Retention, RetentionMode, VERSIONS_DIRECTORY, VersionId, archived_path};
use gabion_client::{AttributeChange, AttributeFilter, FsPath, Metadata, Precondition};
use gabion_protocol::messages::master::VERSION_SEPARATOR;

use super::baseline::{self, Baseline, Field};
use super::context::Import;
use super::plan::{self, Listed, NULL, is_copy};
use super::report::Finding;
use super::trouble::{Outcome, Trouble};
use super::version;
use crate::access::acl;
use crate::objects::{attributes, imported, versions};
use crate::store::{self, Object};

/// The attributes with which the stored versions are listed.
pub(super) const STORED_ATTRIBUTES: [&str; 7] = [
    imported::SOURCE,
    baseline::ATTRIBUTE,
    baseline::PLACE,
    ETAG,
    TAGS,
    acl::ATTRIBUTE,
    DIRECTORY_MARKER,
];
/// How often a key is listed while it keeps changing.
const ATTEMPTS_MAX: usize = 5;
/// The id of the original of a delete marker that has none **[format]**. It stands in for a current version that cannot be copied.
const PLACEHOLDER: &str = "placeholder";

/// Imports the `history` of `key`. `copies` are its versions in the cluster, if they have been listed.
pub(super) async fn import(
    import: Arc<Import>,
    key: String,
    mut history: Vec<Listed>,
    mut copies: Option<Vec<Metadata>>,
) -> Result<(), Failure> {
    let attempts = async {
        let object = place(&import, &key)?;
        for _ in 0..ATTEMPTS_MAX {
            let stored = match copies.take() {
                Some(listed) => listed,
                None => stored_versions(&import, &object).await?,
            };
            match Box::pin(synchronize(&import, &object, &history, &stored)).await {
                Err(Trouble::Changed) => history = import.source.history(&key).await?.ok_or(Trouble::Changed)?,
                done => return done,
            }
        }
        Err(Trouble::Changed)
    };
    conclude(&import, &key, attempts.await)
}

/// Imports a `key` that was blocked.
pub(super) async fn import_again(run: Arc<Import>, key: String) -> Result<(), Failure> {
    match run
        .source
        .history(&key)
        .await
        .and_then(|history| history.ok_or(Trouble::Changed))
    {
        Ok(history) => import(run, key, history, None).await,
        Err(trouble) => conclude(&run, &key, Err(trouble)),
    }
}

/// Imports a `key` that the source's listing lacks so far, unless that is only because the key comes late.
pub(super) async fn import_if_gone(run: Arc<Import>, key: String) -> Result<(), Failure> {
    match run.source.history(&key).await {
        Ok(Some(history)) if history.is_empty() || run.source.hides_keys() => import(run, key, history, None).await,
        listed => conclude(&run, &key, listed.map(drop)),
    }
}

pub(super) fn unlisted() -> Trouble {
    Trouble::Refused("the source has it, but does not list it, probably because a shorter key is a file".to_owned())
}

pub(super) fn conclude(import: &Import, key: &str, outcome: Outcome) -> Result<(), Failure> {
    match outcome {
        Ok(()) => {}
        Err(Trouble::Changed) => import
            .report
            .omit(key, "it keeps changing, or the source lists it and cannot find it"),
        Err(Trouble::Refused(why)) => import.report.omit(key, &why),
        Err(Trouble::Blocked(why)) => match &mut *import.blocked.lock() {
            Some(blocked) => blocked.push(key.to_owned()),
            None => import.report.omit(key, &why),
        },
        Err(Trouble::Fatal(failure)) => return Err(failure),
    }
    Ok(())
}

/// Returns the place of `key`, or the reason why it has none.
fn place(import: &Import, key: &str) -> Outcome<Object> {
    let mut bucket = import.bucket.clone();
    // In a dry run, the bucket has not become versioned.
    bucket.is_versioned |= import.source.is_versioned;
    let object = bucket.object(key)?;
    let archived = || {
        FsPath::parse(&format!(
            "{}/{VERSIONS_DIRECTORY}/{}",
            object.bucket.path,
            archived_path(key, 0)
        ))
    };
    match object.has_versions() && (key.contains(VERSION_SEPARATOR) || archived().is_err()) {
        true => Err(Trouble::Refused(
            "a key with versions cannot contain the byte 0x01, or have so many slashes".to_owned(),
        )),
        false => Ok(object),
    }
}

async fn stored_versions(import: &Import, object: &Object) -> Outcome<Vec<Metadata>> {
    if import.bucket.is_versioned && !object.is_directory() {
        let mut all: Vec<_> = store::versions::history(&import.bucket, &object.key, &STORED_ATTRIBUTES)
            .try_collect()
            .await?;
        all.reverse();
        return Ok(all);
    }
    let filter = AttributeFilter::Named(STORED_ATTRIBUTES.map(str::to_owned).into()).and_versions();
    let found = store::optional(import.bucket.names().stat(&object.path, filter).await)?;
    Ok(Vec::from_iter(found.filter(|found| match object.is_directory() {
        true => found.attribute(DIRECTORY_MARKER).is_some(),
        false => found.entry.is_file(),
    })))
}

/// Describes `found` as its original was listed, if it has one.
fn as_listed(found: &Metadata) -> Option<Listed> {
    let (created_ms, id) = imported::original(found)?;
    let content = (!versions::info(found).is_marker).then(|| (attributes::etag(found), attributes::length(found)));
    Some(Listed {
        id: id.to_owned(),
        created_ms,
        content,
    })
}

/// Returns what a directory can keep of the `history` of a key that ends in a slash: only its present state.
fn folder_history(import: &Import, key: &str, history: &[Listed]) -> Outcome<Vec<Listed>> {
    if history
        .iter()
        .any(|listed| listed.content.as_ref().is_some_and(|(_, length)| *length > 0))
    {
        return Err(Trouble::Refused(
            "a key that ends in a slash becomes a directory, and cannot contain data".to_owned(),
        ));
    }
    if history.len() > 1 {
        import.report.omit(
            key,
            "a key that ends in a slash keeps no old versions or delete markers",
        );
    }
    Ok(Vec::from_iter(
        history.last().filter(|newest| newest.content.is_some()).cloned(),
    ))
}

fn omit(import: &Import, object: &Object, version: &Listed, why: &str) {
    let text = match version.id.as_str() {
        NULL if !import.source.is_versioned => why.to_owned(),
        id => format!("the version {id}: {why}"),
    };
    import.report.omit(&object.key, &text);
}

/// Whether only Gabion has versioning. Each overwrite in the source then adds a version, so several copies can have the id [`NULL`].
fn keeps_overwritten(import: &Import, object: &Object) -> bool {
    object.has_versions() && !import.source.is_versioned
}

/// Leaves those versions out of `history` that were imported, and have no copy any more.
fn drop_deleted(import: &Import, object: &Object, history: &mut Vec<Listed>, copies: &[Option<Listed>]) {
    let ids = HashSet::<&str>::from_iter(copies.iter().flatten().map(|copy| copy.id.as_str()));
    history.retain(|listed| {
        let has_copy = match keeps_overwritten(import, object) {
            true => copies.iter().flatten().any(|copy| is_copy(copy, listed)),
            false => ids.contains(listed.id.as_str()),
        };
        let is_deleted = !has_copy && import.journal.contains(&object.key, listed);
        if is_deleted {
            omit(
                import,
                object,
                listed,
                "it was deleted or replaced in Gabion; --revive copies it again",
            );
        }
        !is_deleted
    });
}

/// The import bypasses only a governance retention that it has copied itself. Somebody has then bypassed it in the source too.
fn governance(copy: &Metadata) -> Governance {
    match Baseline::present(copy).agrees(&Baseline::recorded(copy), Field::Retention) {
        true => Governance::Bypass,
        false => Governance::Respect,
    }
}

/// Whether `copy` has a lock that the import must respect.
fn is_locked(import: &Import, copy: &Metadata) -> bool {
    let binds = |retention: Retention| {
        retention.until_ms > import.bucket.client.clocks().earlier_ms()
            && (retention.mode == RetentionMode::Compliance || governance(copy) == Governance::Respect)
    };
    let version = versions::info(copy);
    version.has_legal_hold || version.retention.is_some_and(binds)
}

/// Whether nothing ties `copy` to its key, because an earlier release imported it without versions.
fn may_have_moved(copy: &Metadata) -> bool {
    versions::info(copy).number == 0 && copy.attribute(baseline::PLACE).is_none()
}

/// Leaves those versions out of `history` that belong before a stored one, and cannot be put there. That takes deleting the newer
/// copies and importing them again, which must not start unless it can end.
async fn drop_uninsertable(
    import: &Import,
    object: &Object,
    history: &mut Vec<Listed>,
    stored: &[Metadata],
) -> Outcome {
    let by_id: HashMap<_, _> = stored
        .iter()
        .filter_map(|found| Some((imported::original(found)?.1, found)))
        .collect();
    let copy_of = |listed: &Listed| {
        let found = by_id.get(listed.id.as_str()).copied();
        found.filter(|found| as_listed(found).is_some_and(|copy| is_copy(&copy, listed)))
    };
    let end = history
        .iter()
        .rposition(|listed| copy_of(listed).is_some())
        .map_or(0, |last| last + 1);
    let (mut gaps, mut dropped) = (Vec::new(), HashSet::new());
    for listed in &history[..end] {
        let copy = copy_of(listed);
        if copy.is_some() && gaps.is_empty() {
            continue;
        }
        let readable = match copy {
            Some(copy) if is_locked(import, copy) => Err(Trouble::Refused("it is locked".to_owned())),
            Some(copy) if Baseline::present(copy) != Baseline::recorded(copy) => {
                Err(Trouble::Refused("it was changed in Gabion".to_owned()))
            }
            Some(_) | None => Box::pin(version::require_readable(import, object, listed)).await,
        };
        match (readable, copy) {
            (Ok(()), None) => gaps.push(listed),
            (Ok(()), Some(_)) => {}
            (Err(Trouble::Refused(why)), None) => {
                omit(import, object, listed, &why);
                dropped.insert(listed.id.clone());
            }
            (Err(Trouble::Refused(why)), Some(_)) => {
                for gap in gaps.drain(..) {
                    omit(
                        import,
                        object,
                        gap,
                        &format!("it belongs before {}, which cannot be copied again: {why}", listed.id),
                    );
                    dropped.insert(gap.id.clone());
                }
            }
            (Err(trouble), _) => return Err(trouble),
        }
    }
    history.retain(|listed| !dropped.contains(&listed.id));
    Ok(())
}

async fn synchronize(import: &Arc<Import>, object: &Object, listed: &[Listed], stored: &[Metadata]) -> Outcome {
    let (options, key) = (&import.options, object.key.as_str());
    let mut history = match object.is_directory() {
        true => folder_history(import, key, listed)?,
        false => listed.to_vec(),
    };
    let place = baseline::place(&options.source, key);
    let has_stayed = |found: &Metadata| attributes::text(found, baseline::PLACE).is_none_or(|own| own == place);
    let mut copies = Vec::from_iter(
        stored
            .iter()
            .map(|found| as_listed(found).filter(|_| has_stayed(found))),
    );
    if let (true, [Some(copy)], [original]) = (object.is_directory(), &mut copies[..], &history[..]) {
        // A directory stores no ETag.
        copy.content.clone_from(&original.content);
    }
    if !options.revive {
        drop_deleted(import, object, &mut history, &copies);
    }
    drop_uninsertable(import, object, &mut history, stored).await?;
    let written_here =
        || Trouble::Refused("it was also written in Gabion; delete it there to import the source's".to_owned());
    let mut plan = plan::decide(&history, &copies).ok_or_else(written_here)?;
    // The masters move this copy to the trash when its successor arrives. Without that, it stays as an old version.
    let displaced = object
        .has_versions()
        .then(|| plan.spare_overwritten(listed, &copies))
        .flatten()
        .filter(|_| import.source.is_versioned && object.bucket.client.is_upgraded());
    if plan
        .outdated
        .iter()
        .chain(&displaced)
        .any(|&at| is_locked(import, &stored[at]))
    {
        let why = "the source has replaced a version that is locked in Gabion";
        return Err(Trouble::Refused(why.to_owned()));
    }
    let copies_at =
        |positions: &[usize]| Vec::from_iter(positions.iter().filter_map(|&at| Some((at, copies[at].as_ref()?))));

    let (mut gone, mut placeholders, mut is_hidden) = (Vec::new(), Vec::new(), false);
    let listed_ids = HashSet::<&str>::from_iter(listed.iter().map(|listed| listed.id.as_str()));
    for (at, copy) in copies_at(&plan.gone) {
        if copy.id == PLACEHOLDER {
            placeholders.push(at);
        } else if !listed_ids.contains(copy.id.as_str()) && import.source.has_version(key, Some(&copy.id)).await? {
            is_hidden = true;
        } else if options.delete && is_locked(import, &stored[at]) {
            omit(
                import,
                object,
                copy,
                "the source has deleted it, but it is locked in Gabion",
            );
        } else if options.delete && may_have_moved(&stored[at]) {
            let why = "the source does not have it, but it may have been renamed in Gabion; delete it yourself if not";
            omit(import, object, copy, why);
        } else {
            gone.push(at);
        }
    }
    if !gone.is_empty() && !options.delete {
        let text = format!(
            "the source has deleted {}, which --delete would delete here too",
            count(gone.len() as u64, "version")
        );
        import.report.add(Finding::Gone, key, &text);
    }
    for &(original, copy) in &plan.unchanged {
        import.journal.add(key, &history[original]).await?;
        match Box::pin(version::refresh(import, object, &history[original], &stored[copy])).await {
            Err(Trouble::Refused(why)) => omit(import, object, &history[original], &why),
            refreshed => refreshed?,
        }
    }

    // Without versions, the new object replaces the old one in a single step.
    let outdated = plan.outdated.iter().filter(|_| object.has_versions());
    let mut doomed = Vec::from_iter(outdated.chain(gone.iter().filter(|_| options.delete)).copied());
    doomed.sort_unstable();
    let is_replaced = !object.has_versions() && !plan.missing.is_empty();
    let leaving = if is_replaced {
        Vec::from_iter(0..stored.len())
    } else {
        doomed.clone()
    };
    for (_, copy) in copies_at(&leaving) {
        import.journal.withdraw(key, copy).await?;
    }
    if object.has_versions() && !plan.outdated.is_empty() {
        import.journal.save().await?;
    }
    for &at in &doomed {
        if options.apply {
            delete(object, &stored[at]).await?;
        }
        import.report.count(|totals| totals.deleted += 1);
    }
    let remaining = || (0..stored.len()).filter(|at| doomed.binary_search(at).is_err());
    let mut current = remaining().next_back().map(|at| stored[at].clone());
    let has_null = remaining().any(|at| Some(at) != displaced && versions::info(&stored[at]).id() == VersionId::Null);
    let copied = Box::pin(copy_missing(
        import,
        object,
        &history,
        &plan.missing,
        has_null,
        &mut current,
    ))
    .await;

    // The time of the source's current version, if the cluster lacks that version.
    let newer_ms = match &copied {
        Ok(true) if is_hidden && history.is_empty() => {
            let newest = remaining()
                .filter_map(|at| copies[at].as_ref())
                .rfind(|copy| copy.id != PLACEHOLDER);
            match newest {
                Some(copy) if object.has_versions() && !import.source.is_current(key, &copy.id).await? => {
                    Some(copy.created_ms)
                }
                _ => None,
            }
        }
        Ok(true) => None,
        // The next attempt replaces the object in one step.
        Err(Trouble::Changed) if !object.has_versions() => None,
        Err(Trouble::Fatal(_)) => return copied.map(drop),
        Ok(false) | Err(_) => history.last().map(|newest| newest.created_ms),
    };
    if options.apply {
        let is_served = |newest: &Metadata| !versions::info(newest).is_marker;
        match newer_ms {
            Some(created_ms) => {
                if let Some(older) = current
                    .take()
                    .filter(|newest| is_served(newest) && copies.iter().all(Option::is_some))
                {
                    retire(object, &older, created_ms).await?;
                }
            }
            None => {
                for &at in &placeholders {
                    delete(object, &stored[at]).await?;
                }
            }
        }
        let has_changed = !doomed.is_empty() || !plan.missing.is_empty() || newer_ms.is_some();
        if has_changed && !current.as_ref().is_some_and(is_served) {
            let removed = if object.is_directory() {
                store::child(&object.path, "marker")?
            } else {
                object.path.clone()
            };
            object.bucket.remove_empty_parents(&removed).await?;
        }
    }
    copied?;
    if is_hidden { Err(unlisted()) } else { Ok(()) }
}

/// Copies the versions at the positions `missing` in `history`, and skips those that cannot be copied. Keeps `current` at the newest
/// version in the cluster. Returns `false` if it has skipped the last one.
async fn copy_missing(
    import: &Arc<Import>,
    object: &Object,
    history: &[Listed],
    missing: &[usize],
    has_null: bool,
    current: &mut Option<Metadata>,
) -> Outcome<bool> {
    for &at in missing {
        let (listed, is_newest) = (&history[at], at + 1 == history.len());
        let precondition = current
            .as_ref()
            .filter(|newest| !versions::info(newest).is_marker)
            .map_or(Precondition::Absent, |newest| Precondition::Version(newest.version()));
        match Box::pin(version::copy(import, object, listed, precondition, is_newest, has_null)).await {
            Ok(copy) => {
                *current = copy;
                import.journal.add(&object.key, listed).await?;
            }
            Err(Trouble::Refused(why)) if is_newest => {
                omit(
                    import,
                    object,
                    listed,
                    &format!("{why}; the key has no current object until this is copied"),
                );
                return Ok(false);
            }
            Err(Trouble::Refused(why)) => omit(import, object, listed, &why),
            Err(trouble) => return Err(trouble),
        }
    }
    Ok(true)
}

/// Stops serving the copy `older`, which the source has superseded at `created_ms`.
async fn retire(object: &Object, older: &Metadata, created_ms: i64) -> Outcome {
    if !object.has_versions() {
        return delete(object, older).await;
    }
    let original = vec![
        imported::attribute(created_ms, PLACEHOLDER),
        AttributeChange::Imported {
            created_ms,
            is_null: false,
        },
    ];
    let change = store::change(Some(Precondition::Version(older.version())), original);
    object
        .bucket
        .names()
        .add_delete_marker(&object.path, false, change)
        .await?;
    Ok(())
}

/// Deletes the imported version `found`. Without versions, it goes to the trash.
async fn delete(object: &Object, found: &Metadata) -> Outcome {
    let (names, path, same) = (
        object.bucket.names(),
        &object.path,
        Some(Precondition::Inode(found.entry.ino)),
    );
    if object.is_directory() {
        let found = object.bucket.inspect(path).await?.ok_or(Trouble::Changed)?;
        names
            .update(path, store::change(same, attributes::replacing(&found, Vec::new())))
            .await?;
    } else if object.has_versions() {
        names
            .delete_version(
                path,
                versions::info(found).id(),
                governance(found),
                store::change(same, Vec::new()),
            )
            .await?;
    } else {
        names
            .move_to_trash(
                path,
                store::change(Some(Precondition::Version(found.version())), Vec::new()),
            )
            .await?;
    }
    Ok(())
}
