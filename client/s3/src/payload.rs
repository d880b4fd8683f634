//! The bytes of a new object or part, on their way from a request or from another object into a file.

use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_client::{ChangeOptions, Client, CreateOptions, FileReader, FileWriter, FsPath, Metadata};
use hyper::HeaderMap;
use s3s::dto::StreamingBlob;
use s3s::{S3Request, S3Result, TrailingHeaders, s3_error};

use crate::attributes;
use crate::checksums::{Algorithm, Digests, Verifier};
use crate::errors::{from_body, from_cluster};
use crate::headers::header;

/// The longest body. S3 takes 5 GiB in one request; nothing here needs a limit below the 5 TiB of its objects.
const BYTES_MAX: u64 = 5 << 40;

/// Bytes of a known length that have not been read yet.
pub(crate) struct Payload {
    pub(crate) length: u64,
    bytes: BoxStream<'static, S3Result<Bytes>>,
    verifier: Verifier,
    trailers: Option<TrailingHeaders>,
}

impl Payload {
    /// Returns the `body` of `request`, for which the checksum `required` will be computed. Fails if its length is
    /// unknown or too great, and as [`Verifier::new`].
    pub(crate) fn of_request<T>(
        body: Option<StreamingBlob>,
        request: &S3Request<T>,
        required: Option<Algorithm>,
    ) -> S3Result<Self> {
        let headers = &request.headers;
        let length = header(headers, "x-amz-decoded-content-length").or_else(|| header(headers, "content-length"));
        let Some(Ok(length)) = length.map(str::parse) else {
            return Err(s3_error!(
                MissingContentLength,
                "Send a Content-Length, or use a multipart upload."
            ));
        };
        if length > BYTES_MAX {
            return Err(s3_error!(
                EntityTooLarge,
                "A request may carry at most {BYTES_MAX} bytes."
            ));
        }
        Ok(Self {
            length,
            bytes: stream::iter(body).flatten().map_err(|error| from_body(&error)).boxed(),
            verifier: Verifier::new(headers, required)?,
            trailers: request.trailing_headers.clone(),
        })
    }

    /// Returns a `range` of an object, for which the checksum `required` will be computed. A directory has no `reader`.
    pub(crate) fn of_object(
        reader: Option<FileReader>,
        range: Range<u64>,
        required: Option<Algorithm>,
    ) -> S3Result<Self> {
        let length = range.end - range.start;
        let bytes = reader.map(|reader| reader.stream_range(range.start, length).into_bytes_stream());
        Ok(Self {
            length,
            bytes: stream::iter(bytes).flatten().map_err(from_cluster).boxed(),
            verifier: Verifier::new(&HeaderMap::new(), required)?,
            trailers: None,
        })
    }

    /// Makes the bytes the file `path` with their digests as attributes, and returns both. If length or checksums are
    /// not the announced ones, this fails and what is at `path` stays.
    pub(crate) async fn store(
        self,
        client: &Client,
        path: &FsPath,
        options: CreateOptions,
        mut change: ChangeOptions,
    ) -> S3Result<(Metadata, Digests)> {
        let options = options.replace(true).length_hint(self.length);
        if self.length == 0 {
            let digests = self.digest().await?;
            change
                .attributes
                .changes
                .extend(attributes::for_digests(&digests, 0, 0));
            let created = client
                .at(gabion_client::Ino::ROOT)
                .create_empty(path, options, change)
                .await;
            return Ok((created.map_err(from_cluster)?, digests));
        }
        let mut file = client.create(path, options).await.map_err(from_cluster)?;
        let (digests, crc) = self.read_into(Some(&mut file)).await?;
        change
            .attributes
            .changes
            .extend(attributes::for_digests(&digests, file.written(), crc));
        Ok((file.finish_with(change).await.map_err(from_cluster)?, digests))
    }

    /// Verifies the bytes and returns their digests, without storing them.
    pub(crate) async fn digest(self) -> S3Result<Digests> {
        Ok(self.read_into(None).await?.0)
    }

    /// Writes the bytes to `file` if there is one, and returns their digests and the CRC that a file of them has.
    pub(crate) async fn read_into(mut self, mut file: Option<&mut FileWriter>) -> S3Result<(Digests, u32)> {
        let mut crc = crc32fast::Hasher::new();
        let wrong_length = || {
            s3_error!(
                IncompleteBody,
                "The body does not have the announced {} bytes.",
                self.length
            )
        };
        let mut left = self.length;
        while let Some(bytes) = self.bytes.try_next().await? {
            left = left.checked_sub(bytes.len() as u64).ok_or_else(wrong_length)?;
            self.verifier.update(&bytes);
            crc.update(&bytes);
            if let Some(file) = &mut file {
                file.write(bytes).await.map_err(from_cluster)?;
            }
        }
        if left > 0 {
            return Err(wrong_length());
        }
        let trailers = self.trailers.and_then(|trailers| trailers.take());
        Ok((self.verifier.finish(trailers)?, crc.finalize()))
    }
}
