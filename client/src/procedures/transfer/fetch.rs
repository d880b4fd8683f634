//! Fetches one file, verifies it, and only then gives it its name.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use gabion_protocol::permissions::NewEntry;

use super::context::Context;
use super::destination::Destination;
use super::permissions;
use crate::local::pinned_path::PinnedPath;
use crate::procedures::compare::file_diff::is_same;
use crate::procedures::control::Meter;
use crate::procedures::tree::details::Details;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::{local, lookup};
use crate::{DownloadOptions, Entry, Error, ErrorCode, FsPath, ResumedDownload};

/// Fetches `source` to the local file, pipe or device `named`. Returns its entry, and how many of its bytes were on
/// this machine already.
///
/// # Errors
/// [`Error`] if the file cannot be fetched or written, if the target is taken, or if the user has stopped the command.
pub(super) async fn fetch(
    context: &Context,
    (source, listed): (&FsPath, &Node),
    named: &Path,
    bar: Meter,
) -> Result<(Entry, u64), Error> {
    let (options, has_foreign_acl) = (&context.options, listed.has_foreign_acl);
    let mut how = DownloadOptions::default().replace(options.replace).sync(options.sync);
    // Symlinks are followed only at the target that the user has named.
    let destination = match named == context.root() {
        true => Destination::of(named)?,
        false => Destination::File(named.to_owned()),
    };
    let target = match destination {
        Destination::File(path) if named == context.root() => PinnedPath::named(&path),
        Destination::File(path) => PinnedPath::below(context.root(), &path)?,
        Destination::Stream(_) if options.resume => return Err(not_resumable("a device or pipe")),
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
    let is_taken = found.is_some() || target.shown() != named;
    // Checked before the first byte is transferred, and again at the end.
    if is_taken && !how.replace && !options.resume {
        return Err(local::exists(named));
    }
    let reader = context.client.open(source).await?;
    let entry = reader.entry().clone();
    // The listing may be hours old, and the new content must not get the permissions or the time of the old one.
    if let Some(details) = listed.details.as_deref() {
        let (_, mut found) = lookup::follow(&context.client, source, details.keep).await?;
        let now = Details::of_remote(&mut found, details.keep);
        if entry.ino.0 != details.inode.1 || now.inode != details.inode || now.metadata != details.metadata {
            context.changed_sources.lock().insert(details.inode, now.metadata);
        }
    }
    let replaced = found.filter(std::fs::Metadata::is_file);
    if let Some(hashes) = &context.hashes
        && options.resume
        && replaced.as_ref().is_some_and(|found| found.len() == entry.length)
    {
        let compared = is_same(&context.client, hashes, (target.shown(), source), &entry);
        if context.control.until_cancelled(compared).await? {
            ResumedDownload::forget(&target);
            bar.reach(entry.length);
            return Ok((entry.clone(), entry.length));
        }
    }
    if is_taken && !how.replace {
        return Err(local::exists(named));
    }
    // The system applies the umask or a default ACL.
    let asked = permissions::for_copy((entry.mode, has_foreign_acl), NewEntry::File, options.preserve, 0);
    (how.mode, how.preserves) = (Some(asked.mode), options.preserve);
    let progress = move |done| bar.reach(done);
    let fetched = async {
        if !options.resume {
            return reader.download_pinned(&target, how, progress).await.map(|_| 0);
        }
        let resumed = reader.resume_pinned(&target, how, progress).await?;
        if resumed.source_changed {
            context.control.note(&format!(
                "{source} has changed since the earlier download was interrupted, so it was downloaded again from the \
                 beginning"
            ));
        }
        Ok(resumed.kept)
    };
    let kept = context.control.until_cancelled(fetched).await?;
    local::set_modified(&target, entry.modified_ms);
    let kept_mode = replaced.map_or(0, |replaced| replaced.mode());
    context.review((entry.mode, has_foreign_acl), kept_mode, source, &named.display());
    if let (Some(hashes), None) = (&context.hashes, &listed.hash) {
        tokio::select! {
            _ = hashes.learn_from_copy(&context.client, (source, &entry), &target) => {}
            () = context.control.cancelled() => {}
        }
    }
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
