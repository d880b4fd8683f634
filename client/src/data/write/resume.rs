//! Uploads that continue where an earlier one stopped: the masters keep what was recorded, and a client with the same
//! key goes on with it.
//!
//! The masters find the upload by its path and the client's identity, and return length and CRC of what they have recorded. If the
//! local file begins with just these bytes, the rest is sent; if not, it has changed and is sent from its beginning. An equal CRC does
//! not prove that, so the stored bytes are read back unless a note on this machine shows that they came from the same, unchanged file.
//!
//! Every chunk is recorded as soon as those before it are, so that at most the chunks in flight are sent again: one for each stream.

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;

use gabion_protocol::FsPath;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::master::Entry;

use super::file_writer::{FileWriter, cannot_write};
use super::local::{LocalSource, copy_file, upload_file};
use super::options::CreateOptions;
use super::packet::read_packet;
use super::seals::Seals;
use super::upload::{Progress, Upload};
use crate::data::state::ClientState;
use crate::local::blocking::local_crc;
use crate::local::cache::CacheFile;
use crate::local::content_hash::FileState;
use crate::{Error, FileReader};

/// The most stored bytes that are read back at once.
const COMPARED_BYTES: u64 = 8 << 20;

/// What a resumed upload found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ResumedUpload {
    /// Bytes that an earlier upload had stored and that were not sent again.
    pub kept: u64,
    /// Whether the local file is not the one that was uploaded in part, so that everything was sent again.
    pub source_changed: bool,
}

/// Uploads a local file, except the bytes that an earlier call has stored.
pub(crate) async fn resume_file(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    source: LocalSource,
    progress: Progress,
) -> Result<(Entry, ResumedUpload), Error> {
    let length = source.length;
    let session = client.masters.session().await;
    let defaults = session.map_err(|error| cannot_write(path, error))?.defaults();
    if length <= options.chunk_bytes.unwrap_or(defaults.chunk_bytes) {
        // Nothing is kept of an upload that consists of a single chunk.
        let entry = upload_file(client, path, options, source, progress).await?;
        return Ok((entry, ResumedUpload::default()));
    }
    let state = FileState::of(&source.file).map_err(|error| Error::local("cannot read the local file", &error))?;
    let file = Arc::new(source.file);
    let note = CacheFile::about(&format!("upload {} {path}", client.config.key.cluster));
    let origin_of = |upload: &Upload| [upload.ino.0.to_be_bytes().to_vec(), state.to_bytes()].concat();
    let mut resumed = ResumedUpload::default();
    let (upload, beginning) = loop {
        let opened = Upload::resume(client, path, options.with_umask(client.config.umask), length).await;
        let (upload, beginning) = opened.map_err(|error| cannot_write(path, error))?;
        let is_noted = note.as_ref().is_some_and(|note| note.read() == origin_of(&upload));
        if has_crc(&file, length, beginning).await?
            && (is_noted || has_stored_bytes(&file, &upload, beginning.len()).await?)
        {
            break (upload, beginning);
        }
        resumed.source_changed = true;
        upload.abort().await.map_err(|error| cannot_write(path, error))?;
    };
    if let Some(note) = &note {
        note.remove();
        let _ = note.append().map(|mut note| note.write_all(&origin_of(&upload)));
    }
    resumed.kept = beginning.len();
    progress(beginning.len());
    upload.on_progress(progress);
    let writer = writer_after(client, path, options, upload, beginning);
    let entry = copy_file(writer, file, length, source.records_hash).await?;
    if let Some(note) = note {
        note.remove();
    }
    Ok((entry, resumed))
}

/// Takes over the upload to `path`, or begins one. Returns its writer, and the length and the CRC of what is stored already.
pub(crate) async fn resume_writer(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    length: u64,
) -> Result<(FileWriter, RunningCrc), Error> {
    let opened = Upload::resume(client, path, options.with_umask(client.config.umask), length).await;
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

/// Returns whether the beginning of the local file of `length` bytes has the CRC that is recorded.
async fn has_crc(file: &Arc<File>, length: u64, recorded: RunningCrc) -> Result<bool, Error> {
    if recorded.len() > length {
        return Ok(false);
    }
    let found = local_crc(Arc::clone(file), 0, recorded.len()).await;
    let found = found.map_err(|error| Error::local("cannot read the local file", &error))?;
    Ok(found == Some(recorded.crc()))
}

/// Returns whether the local file begins with the `length` bytes that `upload` has stored.
async fn has_stored_bytes(file: &Arc<File>, upload: &Upload, length: u64) -> Result<bool, Error> {
    if length == 0 {
        return Ok(true);
    }
    let reader = match FileReader::of_upload(&upload.client, upload.ino).await {
        Ok(reader) => reader,
        Err(error) if error.is_transient() => return Err(cannot_write(&upload.path, error)),
        // An upload that cannot be read starts again.
        Err(_) => return Ok(false),
    };
    begins_with(file, reader, length).await
}

/// Returns whether the local `file` begins with the first `length` bytes of `reader`.
pub(crate) async fn begins_with(file: &Arc<File>, reader: FileReader, length: u64) -> Result<bool, Error> {
    let reader = reader.without_disk_cache();
    for offset in (0..length).step_by(COMPARED_BYTES as usize) {
        let stored = reader.read_at(offset, COMPARED_BYTES.min(length - offset)).await?;
        for (packet, at) in stored.chunks(PACKET_BYTES).zip((offset..).step_by(PACKET_BYTES)) {
            if read_packet(Arc::clone(file), at, packet.len()).await?.bytes != *packet {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
