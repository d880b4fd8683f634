//! Fetches one file, verifies it, and only then gives it its name.

use std::path::{Path, PathBuf};

use crate::Error;
use crate::procedures::control::Meter;
use crate::{DownloadOptions, FileReader, ResumedDownload};
use gabion_protocol::messages::master::Entry;
use gabion_protocol::{ErrorCode, FsPath};

use super::context::{Context, Options};
use super::destination::Destination;
use crate::procedures::compare::file_diff::is_same;
use crate::procedures::tree::local;

/// Returns where the bytes of a file go. Symlinks are followed only at `root`, the target that the user named.
///
/// # Errors
/// See [`Destination::of`].
pub(super) fn destination(root: &Path, target: &Path) -> Result<Destination, Error> {
    match target == root {
        true => Destination::of(target),
        false => Ok(Destination::File(target.to_owned())),
    }
}

/// Fetches `source` to the local file, pipe or device `target`. Returns its entry, and how many of its bytes were on
/// this machine already.
///
/// # Errors
/// [`Error`] if the file cannot be fetched or written, if the target is taken, or if the user has stopped the command.
pub(super) async fn fetch(
    context: Context,
    (source, named): (FsPath, PathBuf),
    options: Options,
    bar: Meter,
) -> Result<(Entry, u64), Error> {
    let (context, source, named) = (&context, &source, named.as_path());
    let how = DownloadOptions::default()
        .replace(options.create.replace)
        .sync(options.sync);
    local::refuse_links_between(options.root(), named)?;
    let target = match destination(options.root(), named)? {
        Destination::File(path) => path,
        Destination::Stream(_) if options.is_resumed => return Err(not_resumable("a device or pipe")),
        Destination::Stream(stream) if stream.replaces && !how.replace => return Err(local::exists(named)),
        Destination::Stream(stream) => {
            let reader = context.client.open(source).await?;
            let written = stream.write(&reader, how.sync, |done| bar.reach(done));
            context.control.until_cancelled(written).await?;
            return Ok((reader.entry().clone(), 0));
        }
    };
    let found = std::fs::symlink_metadata(&target).ok();
    if found.as_ref().is_some_and(std::fs::Metadata::is_dir) {
        return Err(Error::refused(
            ErrorCode::IsDirectory,
            format!("cannot write {}: it is a directory", named.display()),
            "move the directory out of the way, or choose another destination",
        ));
    }
    // A symlink takes the name even if it leads to nothing.
    let is_taken = found.is_some() || target != named;
    // Checked before the first byte is transferred, and again at the end.
    if is_taken && !how.replace && !options.is_resumed {
        return Err(local::exists(named));
    }
    let reader = context.client.open(source).await?;
    let entry = reader.entry().clone();
    if options.is_resumed && found.is_some_and(|found| found.is_file() && found.len() == entry.length) {
        let compared = is_same(&context.client, (&target, source), &entry);
        if context.control.until_cancelled(compared).await? {
            ResumedDownload::forget(&target);
            bar.reach(entry.length);
            return Ok((entry.clone(), entry.length));
        }
    }
    if is_taken && !how.replace {
        return Err(local::exists(named));
    }
    let progress = move |done| bar.reach(done);
    let fetched = fetch_bytes(context, &reader, (source, &target), (how, options.is_resumed), progress);
    let kept = context.control.until_cancelled(fetched).await?;
    local::set_modified(&target, entry.modified_ms);
    Ok((entry, kept))
}

/// Returns the error for a download to `target`, a stream, that was to be resumed.
#[must_use]
pub fn not_resumable(target: &str) -> Error {
    Error::usage(
        format!("cannot resume a download to {target}, because data written there cannot be read back"),
        "run the command without --resume, or download to a regular file",
    )
}

/// Fetches the bytes of a file to `target`. Returns how many of them were on this machine already.
async fn fetch_bytes(
    context: &Context,
    reader: &FileReader,
    (source, target): (&FsPath, &Path),
    (how, is_resumed): (DownloadOptions, bool),
    progress: impl Fn(u64) + Send + Sync,
) -> Result<u64, Error> {
    if !is_resumed {
        reader.download_file(target, how, progress).await?;
        return Ok(0);
    }
    let resumed = reader.resume_file(target, how, progress).await?;
    if resumed.source_changed {
        context.control.note(&format!(
            "{source} has changed since the earlier download was interrupted, so it was downloaded again from the \
             beginning"
        ));
    }
    Ok(resumed.kept)
}
