//! Uploads that continue where an earlier one stopped: the masters keep what was recorded, and a client with the same
//! key goes on with it.
//!
//! No file on this machine says what was sent. The masters find the upload by its path and the client's identity, and
//! return length and CRC of what they have recorded. If the local file begins with just these bytes, the rest is sent;
//! if not, it has changed and is sent from its beginning. Every chunk is recorded as soon as those before it are, so
//! that at most the chunks in flight are sent again: one for each stream.

use std::fs::File;
use std::sync::Arc;

use gabion_protocol::FsPath;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::messages::master::Entry;

use super::file_writer::{FileWriter, cannot_write};
use super::local::{copy_file, upload_file};
use super::options::CreateOptions;
use super::seals::Seals;
use super::upload::{Progress, Upload};
use crate::data::state::ClientState;
use crate::{Error, local_crc};

/// What a resumed upload found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ResumedUpload {
    /// Bytes that an earlier upload had stored and that were not sent again.
    pub kept: u64,
    /// Whether the local file is not the one that was uploaded in part, so that everything was sent again.
    pub source_changed: bool,
}

/// Uploads the first `length` bytes of a local file, except those that an earlier call has stored.
pub(crate) async fn resume_file(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    file: File,
    length: u64,
    progress: Progress,
) -> Result<(Entry, ResumedUpload), Error> {
    let session = client.masters.session().await;
    let defaults = session.map_err(|error| cannot_write(path, error))?.defaults();
    if length <= options.chunk_bytes.unwrap_or(defaults.chunk_bytes) {
        // Nothing is kept of an upload that consists of a single chunk.
        let entry = upload_file(client, path, options, file, length, progress).await?;
        return Ok((entry, ResumedUpload::default()));
    }
    let file = Arc::new(file);
    let mut resumed = ResumedUpload::default();
    let (upload, beginning) = loop {
        let opened = Upload::resume(client, path, options.clone().into(), length).await;
        let (upload, beginning) = opened.map_err(|error| cannot_write(path, error))?;
        if is_beginning(&file, length, beginning).await? {
            break (upload, beginning);
        }
        resumed.source_changed = true;
        upload.abort().await.map_err(|error| cannot_write(path, error))?;
    };
    resumed.kept = beginning.len();
    progress(beginning.len());
    upload.on_progress(progress);
    let entry = copy_file(writer_after(client, path, options, upload, beginning), file, length).await?;
    Ok((entry, resumed))
}

/// Takes over the upload to `path`, or begins one. Returns its writer, and the length and the CRC of what is stored already.
pub(crate) async fn resume_writer(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    length: u64,
) -> Result<(FileWriter, RunningCrc), Error> {
    let opened = Upload::resume(client, path, options.clone().into(), length).await;
    let (upload, beginning) = opened.map_err(|error| cannot_write(path, error))?;
    Ok((writer_after(client, path, options, upload, beginning), beginning))
}

fn writer_after(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    upload: Upload,
    beginning: RunningCrc,
) -> FileWriter {
    let mut writer = FileWriter::new(client, path, options, upload.chunk_length);
    writer.upload = Some(Arc::new(upload));
    writer.handed = beginning.len();
    writer.seals = Seals::after(beginning);
    writer
}

/// Whether the local file of `length` bytes begins with the bytes that are recorded.
async fn is_beginning(file: &Arc<File>, length: u64, recorded: RunningCrc) -> Result<bool, Error> {
    if recorded.len() > length {
        return Ok(false);
    }
    let found = local_crc(Arc::clone(file), 0, recorded.len(), |_| {}).await;
    let found = found.map_err(|error| Error::local("cannot read the local file", &error))?;
    Ok(found == Some(recorded.crc()))
}
