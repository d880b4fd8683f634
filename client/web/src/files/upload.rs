//! Receives a file. It appears when its last byte is stored, and not before.
//!
//! A large file is one of the masters' resumable uploads, so nothing is staged, and they delete it if it is abandoned. The browser asks
//! how much is stored, compares the SHA-256 of each piece with that of its own file, and sends the rest. In the same way it recognises
//! a file that it has sent before.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use gabion_client::{CreateOptions, FileReader, FileWriter, FsPath};
use hyper::StatusCode;
use ring::digest;
use serde_json::{Value, json};

use super::{Files, Found, Source, is_regular};
use crate::http::request::Request;
use crate::http::response::{self, Response};
use crate::problem::{Problem, Result};

/// A longer file can be resumed. The script has the same number.
pub(crate) const RESUMABLE_BYTES: u64 = 16 << 20;
/// One answer has the digest of this many stored bytes. The script has the same number.
const PIECE_BYTES: u64 = 32 << 20;

/// What the parameters of a request say about its file.
struct Upload {
    path: FsPath,
    length: u64,
    options: CreateOptions,
}

impl Upload {
    fn of(request: &Request) -> Result<Self> {
        let length = request.required("length")?;
        let mut options = CreateOptions::default()
            .replace(request.text("replace").is_some())
            .length_hint(length);
        options.modified_ms = request.optional("modified")?;
        Ok(Self {
            path: request.path()?,
            length,
            options,
        })
    }

    /// Returns the length of the file that is in the way, if there is one.
    fn obstacle(&self, target: &Found) -> Option<u64> {
        let old = target
            .entry()
            .ok()
            .filter(|old| is_regular(old) && !self.options.replace)?;
        Some(old.entry.length)
    }
}

fn upload_id(writer: &FileWriter) -> String {
    writer.upload_inode().map_or(0, |ino| ino.0).to_string()
}

fn conflict(length: u64, stored: Option<Value>) -> Response {
    response::json(StatusCode::CONFLICT, &json!({"existing": length, "stored": stored}))
}

impl Files {
    /// Describes what is stored of a file, or the file that is in its way, with the digest of the piece that begins at the parameter
    /// `from`. With the parameter `restart`, the stored part is discarded.
    pub(crate) async fn prepare_upload(&self, request: &Request) -> Result<Response> {
        let (mut upload, from) = (Upload::of(request)?, request.optional("from")?.unwrap_or(0));
        let target = self.find(&upload.path).await?;
        if request.text("restart").is_some() {
            // This stores nothing, so it does not matter what has become of the place.
            upload.options = upload.options.replace(true).parents(true);
            self.resume(&upload).await?.0.abort().await?;
            return Ok(response::json(StatusCode::OK, &json!({})));
        }
        if let Some(length) = upload.obstacle(&target) {
            if length != upload.length || !self.may(target.entry()?, gabion_protocol::permissions::READ) {
                return Ok(conflict(length, None));
            }
            let (reader, opened) = self.open(&target, Source::Present).await?;
            let stored = self.describe(&reader, opened.version().to_string(), length, from);
            return Ok(conflict(length, Some(stored.await?)));
        }
        self.replacement(&target)?;
        let (mut writer, offset) = self.resume(&upload).await?;
        let mut stored = None;
        if let Some(reader) = Box::pin(writer.stored()).await? {
            stored = Some(self.describe(&reader, upload_id(&writer), offset, from).await?);
        }
        Ok(response::json(StatusCode::OK, &json!({"stored": stored})))
    }

    /// Describes `length` stored bytes. As long as `id` stays the same, they can grow but not change.
    async fn describe(&self, reader: &FileReader, id: String, length: u64, from: u64) -> Result<Value> {
        let piece = length.saturating_sub(from).min(PIECE_BYTES);
        let _turn = self.transfers.begin(piece).await;
        let (mut stream, mut hash) = (
            reader.stream_range(from.min(length), piece),
            digest::Context::new(&digest::SHA256),
        );
        while let Some(bytes) = Box::pin(stream.next()).await? {
            hash.update(&bytes);
        }
        Ok(json!({"id": id, "length": length, "digest": BASE64_STANDARD.encode(hash.finish())}))
    }

    /// Takes over the upload, or begins it. Also returns how many bytes it has stored.
    async fn resume(&self, upload: &Upload) -> Result<(FileWriter, u64)> {
        let resumed = self
            .client
            .resume_writer(&upload.path, upload.options.clone(), upload.length);
        let (writer, stored) = Box::pin(resumed).await?;
        Ok((writer, stored.len()))
    }

    /// Stores the body of `request` as a file, or as the rest of one.
    pub(crate) async fn upload(&self, request: &mut Request) -> Result<Response> {
        let upload = Upload::of(request)?;
        let target = self.find(&upload.path).await?;
        if let Some(length) = upload.obstacle(&target) {
            return Ok(conflict(length, None));
        }
        self.replacement(&target)?;
        let _turn = self.transfers.begin(upload.length).await;
        let (mut writer, mut received) = match upload.length > RESUMABLE_BYTES {
            true => self.resume(&upload).await?,
            false => (
                Box::pin(self.client.create(&upload.path, upload.options.clone())).await?,
                0,
            ),
        };
        let is_compared = received == 0 || request.text("id") == Some(&upload_id(&writer));
        if !is_compared || received != request.optional("offset")?.unwrap_or(0) {
            return Err(Problem::unavailable("The upload does not continue what is stored."));
        }
        while received <= upload.length {
            let bytes = match request.next_bytes().await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => break,
                // So little is not worth the quota that it reserves. This request may also have begun after its cancellation.
                Err(problem) if received <= RESUMABLE_BYTES => {
                    Box::pin(writer.abort()).await?;
                    return Err(problem);
                }
                Err(problem) => return Err(problem),
            };
            received += bytes.len() as u64;
            Box::pin(writer.write(bytes)).await?;
        }
        if received != upload.length {
            return Err(Problem::invalid("The file has changed its length during the upload."));
        }
        // An upload can take hours, and the permissions count when the file appears.
        let target = self.find(&upload.path).await?;
        if let Some(length) = upload.obstacle(&target) {
            return Ok(conflict(length, None));
        }
        let change = match target.entry() {
            Ok(_) => self.replacement(&target)?,
            Err(_) => self.as_owner(self.replacement(&target)?),
        };
        self.keep_in_trash(&target).await?;
        Box::pin(writer.finish_with(change)).await?;
        Ok(response::json(StatusCode::CREATED, &json!({})))
    }
}
