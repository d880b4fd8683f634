//! Makes the versions of one key in the cluster like those in the source.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use gabion_client::objects::{DIRECTORY_MARKER, ETAG, TAGS};
use gabion_client::terminal::Failure;
use gabion_client::terminal::text::count;
use gabion_client::versions::{Governance, VERSIONS_DIRECTORY, archived_path};
use gabion_client::{AttributeFilter, FsPath, Metadata, Precondition};
use gabion_protocol::messages::master::VERSION_SEPARATOR;

use super::context::Import;
use super::plan::{self, Listed, NULL};
use super::report::Finding;
use super::trouble::{Outcome, Trouble};
use super::version;
use crate::access::acl;
use crate::objects::{attributes, imported, versions};
use crate::store::{self, Object};

/// The attributes with which the stored versions are listed.
pub(super) const STORED_ATTRIBUTES: [&str; 5] = [imported::SOURCE, ETAG, TAGS, acl::ATTRIBUTE, DIRECTORY_MARKER];
/// How often a key is listed while it keeps changing.
const ATTEMPTS_MAX: usize = 5;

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

/// Treats the imported versions of `key` as gone, if the source really has none.
pub(super) async fn remove_if_gone(import: Arc<Import>, key: String) -> Result<(), Failure> {
    let removed = async {
        let object = place(&import, &key)?;
        match import.source.history(&key).await? {
            Some(history) if history.is_empty() && import.source.has_object(&key).await? => Err(Trouble::Refused(
                "the source has it, but no longer lists it, probably because a shorter key is a file".to_owned(),
            )),
            Some(history) if history.is_empty() => {
                Box::pin(synchronize(
                    &import,
                    &object,
                    &[],
                    &stored_versions(&import, &object).await?,
                ))
                .await
            }
            _ => Ok(()),
        }
    };
    conclude(&import, &key, removed.await)
}

fn conclude(import: &Import, key: &str, outcome: Outcome) -> Result<(), Failure> {
    match outcome {
        Ok(()) => {}
        Err(Trouble::Changed) => import.report.add(
            Finding::Omitted,
            key,
            "it keeps changing, or the source lists it and cannot find it",
        ),
        Err(Trouble::Refused(why)) => import.report.add(Finding::Omitted, key, &why),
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
        import.report.add(
            Finding::Omitted,
            key,
            "a key that ends in a slash keeps no old versions or delete markers",
        );
    }
    Ok(Vec::from_iter(
        history.last().filter(|newest| newest.content.is_some()).cloned(),
    ))
}

async fn synchronize(import: &Arc<Import>, object: &Object, history: &[Listed], stored: &[Metadata]) -> Outcome {
    let folder = object
        .is_directory()
        .then(|| folder_history(import, &object.key, history))
        .transpose()?;
    let (history, mut copies) = (
        folder.as_deref().unwrap_or(history),
        Vec::from_iter(stored.iter().map(as_listed)),
    );
    if let (true, [Some(copy)], [original]) = (object.is_directory(), &mut copies[..], history) {
        // A directory stores no ETag.
        copy.content.clone_from(&original.content);
    }
    let written_here =
        || Trouble::Refused("it was also written in Gabion; delete it there to import the source's".to_owned());
    let plan = plan::decide(history, &copies).ok_or_else(written_here)?;
    let (options, report) = (&import.options, &import.report);
    if !plan.gone.is_empty() && !options.delete {
        let text = format!(
            "the source has deleted {}, which --delete would delete here too",
            count(plan.gone.len() as u64, "version")
        );
        report.add(Finding::Gone, &object.key, &text);
    }
    for &(original, copy) in &plan.unchanged {
        Box::pin(version::refresh(import, object, &history[original], &stored[copy])).await?;
    }
    // Without versions, the new object replaces the old one in a single step.
    let outdated = plan.outdated.iter().filter(|_| object.has_versions());
    let mut doomed = Vec::from_iter(outdated.chain(plan.gone.iter().filter(|_| options.delete)));
    doomed.sort();
    for at in &doomed {
        if options.apply {
            delete(object, &stored[**at]).await?;
        }
        report.count(|totals| totals.deleted += 1);
    }
    let mut remaining = stored
        .iter()
        .enumerate()
        .filter(|(at, _)| doomed.binary_search(&at).is_err());
    let mut current = remaining.next_back().map(|(_, newest)| newest.clone());
    for &at in &plan.missing {
        let is_there = |newest: &&Metadata| !versions::info(newest).is_marker;
        let precondition = current
            .as_ref()
            .filter(is_there)
            .map_or(Precondition::Absent, |newest| Precondition::Version(newest.version()));
        let copied = Box::pin(version::copy(
            import,
            object,
            &history[at],
            precondition,
            at + 1 == history.len(),
        ))
        .await;
        current = copied.map_err(|trouble| match trouble {
            Trouble::Refused(why) if history[at].id != NULL || history.len() > 1 => {
                Trouble::Refused(format!("the version {} and the newer ones: {why}", history[at].id))
            }
            trouble => trouble,
        })?;
    }
    let has_changed = !doomed.is_empty() || !plan.missing.is_empty();
    if options.apply && has_changed && current.is_none_or(|newest| versions::info(&newest).is_marker) {
        let removed = if object.is_directory() {
            store::child(&object.path, "marker")?
        } else {
            object.path.clone()
        };
        object.bucket.remove_empty_parents(&removed).await?;
    }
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
        // The source has deleted the version, so somebody has bypassed any governance mode there.
        names
            .delete_version(
                path,
                versions::info(found).id(),
                Governance::Bypass,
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
