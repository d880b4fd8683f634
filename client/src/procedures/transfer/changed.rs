//! Detects local files that are changed while they are uploaded.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use super::context::Context;
use crate::data::write::begins_with;
use crate::local::blocking::local_crc;
use crate::{Error, ErrorCode, FsPath};

/// Returns why an upload of `source` has failed if `file` is shorter by now than the `length` it had.
pub(super) fn became_shorter(source: &Path, length: u64, file: &File) -> Option<Error> {
    let found = file.metadata().ok()?;
    let left = Some(found.len()).filter(|left| *left < length)?;
    Some(Error::refused(
        ErrorCode::Conflict,
        format!(
            "cannot upload {}: it was truncated from {length} to {left} bytes during the upload",
            source.display()
        ),
        "upload the file again when no other program is writing to it",
    ))
}

/// Reports a file that was changed while it was read: what is stored, which has the CRC `stored`, may be neither its
/// old nor its new content. If the file only grew, as a log does, it is stored as it was when the upload began. That is
/// what a user wants who stores it every night.
pub(super) async fn require_unchanged(
    context: &Context,
    (source, target): (&Path, &FsPath),
    before: &std::fs::Metadata,
    file: File,
    stored: u32,
) -> Result<(), Error> {
    let source = source.display();
    let wrong = |error: std::io::Error| Error::file("read", &source, &error);
    let after = file.metadata().map_err(wrong)?;
    // A program can set the modification time back, but not the time of the change.
    let state = |found: &std::fs::Metadata| (found.len(), found.modified().ok(), found.ctime(), found.ctime_nsec());
    if state(&after) == state(before) {
        return Ok(());
    }
    let file = Arc::new(file);
    let beginning = local_crc(Arc::clone(&file), 0, before.len()).await;
    // If each page of a file ends in its own CRC, any mix of old and new pages has the same CRC.
    let has_same_bytes = async { begins_with(&file, context.client.open(target).await?, before.len()).await };
    if beginning.map_err(wrong)? == Some(stored) && context.control.until_cancelled(Box::pin(has_same_bytes)).await? {
        if after.len() > before.len() {
            context.control.note(&format!(
                "{source} grew during the upload; only its original {} bytes were uploaded",
                before.len()
            ));
        }
        return Ok(());
    }
    Err(Error::refused(
        ErrorCode::Conflict,
        format!("{source} changed during the upload, so {target} may contain a mix of old and new data"),
        "upload the file again with --force when no other program is writing to it",
    ))
}
