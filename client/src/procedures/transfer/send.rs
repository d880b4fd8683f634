//! Uploads one file atomically, and resumes an earlier upload on request.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::apply::with_advice;
use super::context::Context;
use super::{changed, permissions};
use crate::data::write::{LocalSource, resume_file, upload_file};
use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::local::user_names::UserNames;
use crate::procedures::compare::file_diff::is_same;
use crate::procedures::compare::hashes::Hashes;
use crate::procedures::control::Meter;
use crate::procedures::tree::details::Details;
use crate::procedures::tree::local;
use crate::procedures::tree::lookup::find_or_nothing;
use crate::procedures::tree::metadata::FileMetadata;
use crate::{CreateOptions, Entry, Error, ErrorCode, FsPath};
use gabion_protocol::permissions::{NewEntry, NewMode};

/// Longest wait for aborting an upload; its lease ends it anyway.
const ABORT_WAIT: Duration = Duration::from_secs(2);
/// Longest wait for counting replicas for the summary.
const COUNT_WAIT: Duration = Duration::from_secs(2);

/// Stores the local file or pipe `source` as `target`. Returns its entry, and how many of its bytes were stored already.
///
/// If its `details` were listed, no other file is read. Otherwise a user could swap in a symlink, and get a copy of what only root can read.
///
/// # Errors
/// [`Error`] if the file cannot be read or stored, has changed meanwhile, or if the user has stopped the command.
pub(super) async fn send(
    context: &Context,
    (source, details): (&Path, Option<&Details>),
    target: &FsPath,
    bar: Meter,
) -> Result<(Entry, u64), Error> {
    let (client, options) = (&context.client, &context.options);
    let mut create = CreateOptions {
        replicas: options.replicas,
        chunk_bytes: options.chunk_bytes,
        replace: options.replace || options.precondition.is_some(),
        parents: options.parents,
        ..CreateOptions::default()
    };
    let (path, from_stdin) = (source.to_owned(), options.is_stdin(source));
    let listed = details.map(|details| details.inode);
    // On a thread that may block, because a disk that does not answer must not delay the other uploads.
    let (has_false_size, access, file, before) = on_disk_thread(move || {
        let require_listed = |found: Option<&Metadata>| match listed == found.map(|found| (found.dev(), found.ino())) {
            true => Ok(()),
            false => Err(Error::refused(
                ErrorCode::Conflict,
                format!("cannot read {}: another file has taken its place", path.display()),
                "run the command again",
            )),
        };
        // Opening a FIFO would wait for a writer.
        if let Some(Ok(found)) = listed.map(|_| path.metadata()) {
            require_listed(Some(&found))?;
        }
        let (file, before) = open(&path, from_stdin)?;
        require_listed(listed.and(before.as_ref()))?;
        let is_false = |found: &Metadata| found.is_file() && local::has_false_size(&file, found);
        let regular = before.as_ref().filter(|found| found.is_file());
        let access = |found| {
            (
                acls::narrowed_mode(&file, local::mode_of(found)),
                acls::foreign(&path).is_some(),
            )
        };
        let access = regular.map(access);
        Ok((before.as_ref().is_some_and(is_false), access, file, before))
    })
    .await?;
    // The listing may be hours old, and the new content must not get the permissions or the time of the old one.
    if let (Some(details), Some(found)) = (details, &before)
        && details.changed != Some((found.ctime(), found.ctime_nsec()))
    {
        let (path, found, namespaces) = (source.to_owned(), found.clone(), details.namespaces);
        let read = move || {
            let mut losses = Vec::new();
            let metadata = FileMetadata::of_local(&path, &found, (&UserNames::here(), namespaces), &mut losses)?;
            Ok((metadata, losses))
        };
        let (metadata, losses) = on_disk_thread(read).await?;
        context.late_losses.lock().extend(losses);
        context.changed_sources.lock().insert(details.inode, metadata);
    }
    let umask = client.state.config.umask;
    let asked = match access {
        Some(access) => permissions::for_copy(access, NewEntry::File, options.preserve, umask),
        None => NewMode::create(NewEntry::File, umask),
    };
    create.mode = Some(asked);
    let opened = Opened {
        file,
        before,
        has_false_size,
    };
    let (entry, kept) = store(context, (source, target), create, opened, bar).await?;
    if let Some(access) = access {
        context.review(access, entry.mode, &source.display(), target);
    }
    Ok((entry, kept))
}

/// A source that is open for reading.
struct Opened {
    file: File,
    /// Its metadata before the upload. Standard input has none.
    before: Option<Metadata>,
    has_false_size: bool,
}

async fn store(
    context: &Context,
    (source, target): (&Path, &FsPath),
    mut create: CreateOptions,
    Opened {
        file,
        before,
        has_false_size,
    }: Opened,
    bar: Meter,
) -> Result<(Entry, u64), Error> {
    let (client, options) = (&context.client, &context.options);
    let Some(before) = before.filter(Metadata::is_file) else {
        if options.resume {
            return Err(Error::usage(
                format!(
                    "cannot resume an upload of {}: it can be read only once",
                    source.display()
                ),
                "run the command without --resume, or upload a regular file",
            ));
        }
        return Ok((send_stream(context, (source, target), create, file, &bar).await?, 0));
    };
    let length = before.len();
    create.modified_ms = local::modified_ms(&before);
    if has_false_size {
        return Ok((send_stream(context, (source, target), create, file, &bar).await?, 0));
    }
    create.length_hint = Some(length);
    let same_file = file
        .try_clone()
        .map_err(|error| Error::file("read", source.display(), &error))?;
    if options.precondition.is_some() {
        let entry = send_stream(context, (source, target), create, file, &bar).await?;
        changed::require_unchanged(context, (source, target), &before, same_file, entry.crc).await?;
        return Ok((entry, 0));
    }
    if options.resume
        && let Some(entry) = stored_before(context, source, target, length).await?
    {
        bar.reach(length);
        return Ok((entry, length));
    }
    let progress = Box::new(move |done| bar.reach(done));
    let local = LocalSource {
        file,
        length,
        records_hash: true,
    };
    let sent = async {
        if !options.resume {
            return Ok((upload_file(&client.state, target, create, local, progress).await?, 0));
        }
        let (entry, resumed) = resume_file(&client.state, target, create, local, progress).await?;
        if resumed.source_changed {
            context.control.note(&format!(
                "{} has changed since the earlier upload was interrupted, so it was uploaded again from the beginning",
                source.display()
            ));
        }
        Ok((entry, resumed.kept))
    };
    let stored = match context.control.until_cancelled(sent).await.map_err(with_advice) {
        // The commit of an earlier upload that was killed may have arrived only now.
        Err(failure) if options.resume && failure.code() == ErrorCode::Exists => {
            let entry = stored_before(context, source, target, length).await?;
            entry.map(|entry| (entry, length)).ok_or(failure)?
        }
        Err(failure) if failure.code() == ErrorCode::Conflict => {
            return Err(changed::became_shorter(source, length, &same_file).unwrap_or(failure));
        }
        stored => stored?,
    };
    changed::require_unchanged(context, (source, target), &before, same_file, stored.0.crc).await?;
    Ok(stored)
}

/// Returns the entry at the target if it has the same bytes as the source: then an earlier run has stored the file.
async fn stored_before(context: &Context, source: &Path, target: &FsPath, length: u64) -> Result<Option<Entry>, Error> {
    let there = find_or_nothing(&context.client, target).await?;
    let Some(entry) = there.filter(|entry| entry.is_file() && entry.length == length) else {
        return Ok(None);
    };
    let hashes = Arc::<Hashes>::default();
    let compared = is_same(&context.client, &hashes, (source, target), &entry);
    let is_stored = context.control.until_cancelled(compared).await?;
    hashes.publish(&context.client, &context.control).await;
    Ok(is_stored.then_some(entry))
}

/// Stores what a pipe or file returns when it is read once, under a precondition if there is one.
async fn send_stream(
    context: &Context,
    (source, target): (&Path, &FsPath),
    options: CreateOptions,
    file: File,
    bar: &Meter,
) -> Result<Entry, Error> {
    let created = async { context.client.create(target, options).await.map_err(with_advice) };
    let mut writer = context.control.until_cancelled(created).await?;
    let copied = async {
        let mut parts = local::read_ahead(file);
        while let Some(part) = parts.recv().await {
            let part = part.map_err(|error| Error::file("read", source.display(), &error))?;
            writer.write(&part).await?;
            bar.advance(part.len() as u64);
        }
        Ok(())
    };
    if let Err(failure) = context.control.until_cancelled(copied).await {
        // If the masters cannot be reached, the upload ends with its lease.
        let _ = tokio::time::timeout(ABORT_WAIT, writer.abort()).await;
        return Err(failure);
    }
    // From here on the masters decide, so an interrupt waits for their answer.
    let finished = match context.options.precondition {
        Some(condition) => writer.finish_with(condition.into()).await.map(|stored| stored.entry),
        None => writer.finish().await,
    };
    finished.map_err(with_advice)
}

/// Opens a file. Returns no metadata for standard input, which is always read from where it is.
fn open(source: &Path, from_stdin: bool) -> Result<(File, Option<Metadata>), Error> {
    let wrong = |error: std::io::Error| Error::file("read", source.display(), &error);
    if from_stdin {
        let stdin = rustix::io::dup(std::io::stdin());
        let stdin = stdin.map_err(|error| Error::file("read", "standard input", &error.into()))?;
        return Ok((stdin.into(), None));
    }
    let file = File::open(source).map_err(wrong)?;
    let found = file.metadata().map_err(wrong)?;
    if found.is_dir() {
        return Err(wrong(std::io::ErrorKind::IsADirectory.into()));
    }
    Ok((file, Some(found)))
}

/// Returns the lowest and highest number of replicas of a stored file's chunks, or `None` if they cannot be counted.
pub(super) async fn count_replicas(context: &Context, target: &FsPath, stored: &Entry) -> Option<(u8, u8)> {
    let located = tokio::time::timeout(COUNT_WAIT, context.client.locate(target)).await;
    let (found, extents) = located.ok()?.ok()?;
    let counts = extents.iter().map(|extent| extent.replicas.len());
    let (least, most) = (counts.clone().min()?, counts.max()?);
    let small = |count: usize| u8::try_from(count).ok();
    (found.ino == stored.ino).then_some((small(least)?, small(most)?))
}
