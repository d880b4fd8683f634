//! Receives a file. It appears when its last byte is stored, and not before.
//!
//! A large file is one of the masters' resumable uploads, so nothing is staged, and they delete it if it is abandoned. The browser asks
//! how much is stored, compares the checksum with its own file, and sends the rest.

use gabion_client::{CreateOptions, FileWriter, FsPath};
use hyper::StatusCode;
use serde_json::json;

use super::{Files, Found, is_regular};
use crate::http::request::Request;
use crate::http::response::{self, Response};
use crate::problem::{Problem, Result};

/// A longer file can be resumed. The script has the same number.
pub(crate) const RESUMABLE_BYTES: u64 = 16 << 20;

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

    /// Returns the answer if a file is in the way. With its checksum, the browser recognises a file that it has sent before.
    fn obstacle(&self, files: &Files, target: &Found) -> Option<Response> {
        let old = target
            .entry()
            .ok()
            .filter(|old| is_regular(old) && !self.options.replace)?;
        let is_readable = files.may(old, gabion_protocol::permissions::READ);
        let crc = old
            .entry
            .known_crc()
            .or_else(|| (old.entry.length == 0).then_some(0))
            .filter(|_| is_readable);
        Some(response::json(
            StatusCode::CONFLICT,
            &json!({"existing": {"length": old.entry.length, "crc": crc}}),
        ))
    }
}

impl Files {
    /// Tells the browser how much of a large file is stored. With the parameter `restart`, that is discarded first.
    pub(crate) async fn prepare_upload(&self, request: &Request) -> Result<Response> {
        let upload = Upload::of(request)?;
        let target = self.find(&upload.path).await?;
        if let Some(obstacle) = upload.obstacle(self, &target) {
            return Ok(obstacle);
        }
        self.replacement(&target)?;
        let (writer, offset, crc) = self.resume(&upload).await?;
        if request.text("restart").is_some() {
            writer.abort().await?;
            return Ok(response::json(StatusCode::OK, &json!({"offset": 0, "crc": 0})));
        }
        Ok(response::json(StatusCode::OK, &json!({"offset": offset, "crc": crc})))
    }

    async fn resume(&self, upload: &Upload) -> Result<(FileWriter, u64, u32)> {
        let (writer, stored) = Box::pin(
            self.client
                .resume_writer(&upload.path, upload.options.clone(), upload.length),
        )
        .await?;
        Ok((writer, stored.len(), stored.crc()))
    }

    /// Stores the body of `request` as a file, or as the rest of one.
    pub(crate) async fn upload(&self, request: &mut Request) -> Result<Response> {
        let upload = Upload::of(request)?;
        let target = self.find(&upload.path).await?;
        if let Some(obstacle) = upload.obstacle(self, &target) {
            return Ok(obstacle);
        }
        self.replacement(&target)?;
        let _turn = self.transfers.begin(upload.length).await;
        let (mut writer, mut received, crc) = match upload.length > RESUMABLE_BYTES {
            true => self.resume(&upload).await?,
            false => (
                Box::pin(self.client.create(&upload.path, upload.options.clone())).await?,
                0,
                0,
            ),
        };
        if (received, crc)
            != (
                request.optional("offset")?.unwrap_or(0),
                request.optional("crc")?.unwrap_or(0),
            )
        {
            return Err(Problem::unavailable("The upload does not continue what is stored."));
        }
        while received <= upload.length
            && let Some(bytes) = request.next_bytes().await?
        {
            received += bytes.len() as u64;
            Box::pin(writer.write(bytes)).await?;
        }
        if received != upload.length {
            return Err(Problem::invalid("The file has changed its length during the upload."));
        }
        // An upload can take hours, and the permissions count when the file appears.
        let target = self.find(&upload.path).await?;
        if let Some(obstacle) = upload.obstacle(self, &target) {
            return Ok(obstacle);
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
