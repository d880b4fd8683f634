//! Detects local files that are changed while they are uploaded.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use super::context::Context;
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
    if after.len() == before.len() && after.modified().ok() == before.modified().ok() {
        return Ok(());
    }
    let beginning = local_crc(Arc::new(file), 0, before.len()).await;
    if beginning.map_err(wrong)? == Some(stored) {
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
