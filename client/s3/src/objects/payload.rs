//! The bytes of a new object, a part or a document, on their way from a request or from another object.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_client::{ChangeOptions, Client, CreateOptions, FileReader, FileWriter, FsPath, Metadata};
use hyper::HeaderMap;
use hyper::header::TRANSFER_ENCODING;
use s3s::{S3Error, S3Result, s3_error};

use crate::documents::xml_input;
use crate::documents::xml_tree::Element;
use crate::errors::from_cluster;
use crate::http::headers::{body_length, parameter};
use crate::http::request::RequestState;
use crate::objects::attributes;
use crate::objects::checksums::{Algorithm, Checksum, Digests, Verifier};
use crate::objects::hashing::HashThreads;
use crate::pipeline::verified::Verified;

/// The longest body. S3 takes 5 GiB in one request; nothing here needs a limit below the 5 TiB of its objects.
const BYTES_MAX: u64 = 5 << 40;
const SMALL_DOCUMENT_BYTES_MAX: u64 = 4 << 10;

/// Bytes that have not been read yet.
pub(crate) struct Payload {
    /// `None` for a body with `Transfer-Encoding: chunked`, whose length is known only at its end.
    pub(crate) length: Option<u64>,
    bytes_max: u64,
    /// Returns the error for a payload that is longer than its argument.
    too_long: fn(u64) -> S3Error,
    bytes: BoxStream<'static, S3Result<Bytes>>,
    bytes_read: u64,
    crc: crc32fast::Hasher,
    verifier: Verifier,
    threads: HashThreads,
    /// The state of the request that the bytes come from, which receives their trailer.
    request: Option<Arc<RequestState>>,
}

impl Payload {
    fn new(
        length: Option<u64>,
        bytes: BoxStream<'static, S3Result<Bytes>>,
        verifier: Verifier,
        threads: &HashThreads,
    ) -> Self {
        Self {
            length,
            bytes_max: u64::MAX,
            too_long: too_large,
            bytes,
            bytes_read: 0,
            crc: crc32fast::Hasher::new(),
            verifier,
            threads: threads.clone(),
            request: None,
        }
    }

    /// Returns the body of `request`. Its bytes end with an error if the request is not allowed any more by then.
    fn of_body(request: &Arc<Verified>, verifier: Verifier) -> S3Result<Self> {
        let confirmation = stream::once(Arc::clone(request).authorize_again()).map_ok(|()| Bytes::new());
        let bytes = request.take_body().chain(confirmation).boxed();
        let threads = &request.gateway.hash_threads;
        Ok(Self {
            request: Some(Arc::clone(&request.state)),
            ..Self::new(body_length(&request.headers)?, bytes, verifier, threads)
        })
    }

    /// Returns the object or part in `request`, for which the checksum `required` will be computed. Fails if the request
    /// announces no body or one that is too long, and as [`Verifier::new`].
    pub(crate) fn of_request(request: &Arc<Verified>, required: Option<Algorithm>) -> S3Result<Self> {
        let mut payload = Self::of_body(request, Verifier::new(&request.headers, required)?)?;
        if payload.length.is_none() && !request.headers.contains_key(TRANSFER_ENCODING) {
            return Err(s3_error!(
                MissingContentLength,
                "The request must have a Content-Length header or use chunked transfer encoding."
            ));
        }
        payload.limit(BYTES_MAX, too_large)?;
        Ok(payload)
    }

    /// Returns the document in `request`. Fails with `too_long` if it has more than `bytes_max` bytes, and as
    /// [`Verifier::new`].
    pub(crate) fn of_document(request: &Arc<Verified>, bytes_max: u64, too_long: fn(u64) -> S3Error) -> S3Result<Self> {
        let mut headers = request.headers.clone();
        // The checksum header of CompleteMultipartUpload describes the object, not the document.
        if parameter(&request.uri, "uploadId").is_some()
            && let Some(checksum) = Checksum::from_headers(&headers)?
        {
            headers.remove(checksum.algorithm.header_name());
        }
        let mut payload = Self::of_body(request, Verifier::new(&headers, None)?)?;
        payload.limit(bytes_max, too_long)?;
        Ok(payload)
    }

    /// Returns a `range` of an object, for which the checksum `required` will be computed. A directory has no `reader`.
    pub(crate) fn of_object(
        reader: Option<FileReader>,
        range: Range<u64>,
        required: Option<Algorithm>,
        threads: &HashThreads,
    ) -> S3Result<Self> {
        let length = range.end - range.start;
        let bytes = reader.map(|reader| reader.stream_range(range.start, length).into_bytes_stream());
        let bytes = stream::iter(bytes).flatten().map_err(from_cluster).boxed();
        let verifier = Verifier::new(&HeaderMap::new(), required)?;
        Ok(Self::new(Some(length), bytes, verifier, threads))
    }

    /// Refuses more than `bytes_max` bytes with the error `too_long`: now if the length is known, or else when they
    /// arrive.
    pub(crate) fn limit(&mut self, bytes_max: u64, too_long: fn(u64) -> S3Error) -> S3Result {
        if bytes_max < self.bytes_max {
            (self.bytes_max, self.too_long) = (bytes_max, too_long);
        }
        match self.length {
            Some(length) if length > bytes_max => Err(too_long(bytes_max)),
            _ => Ok(()),
        }
    }

    /// Whether the payload has at most `bytes_max` bytes. If its length is unknown, that many bytes are read ahead.
    pub(crate) async fn has_at_most(&mut self, bytes_max: u64) -> S3Result<bool> {
        if let Some(length) = self.length {
            return Ok(length <= bytes_max);
        }
        let mut ahead = BytesMut::new();
        let mut rest = std::mem::replace(&mut self.bytes, stream::empty().boxed()).fuse();
        while ahead.len() as u64 <= bytes_max
            && let Some(bytes) = rest.try_next().await?
        {
            ahead.extend_from_slice(&bytes);
        }
        let is_short = ahead.len() as u64 <= bytes_max;
        self.bytes = stream::iter([Ok(ahead.freeze())]).chain(rest).boxed();
        Ok(is_short)
    }

    /// Makes the bytes the file `path` with their digests as attributes, and returns both. If length or checksums are
    /// not the announced ones, this fails and what is at `path` stays.
    pub(crate) async fn store(
        self,
        client: &Client,
        (path, salvaged_as): (&FsPath, &FsPath),
        options: CreateOptions,
        mut change: ChangeOptions,
    ) -> S3Result<(Metadata, Digests)> {
        let options = CreateOptions {
            length_hint: self.length,
            ..options.replace(true)
        };
        if self.length == Some(0) {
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
        file.salvage_as(salvaged_as.clone());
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
        while let Some(bytes) = self.next().await? {
            if let Some(file) = &mut file {
                file.write(bytes).await.map_err(from_cluster)?;
            }
        }
        self.finish().await
    }

    /// Returns all bytes, with their digests and their CRC. The caller must have made sure that they are few.
    pub(crate) async fn into_bytes(mut self) -> S3Result<(Bytes, Digests, u32)> {
        let mut all = BytesMut::with_capacity(self.length.unwrap_or(0) as usize);
        while let Some(bytes) = self.next().await? {
            match all.capacity() {
                // What was read ahead is taken over, because a copy would exceed the memory of the request.
                0 => all = bytes.into(),
                _ => all.extend_from_slice(&bytes),
            }
        }
        let (digests, crc) = self.finish().await?;
        Ok((all.freeze(), digests, crc))
    }

    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        let bytes = self.bytes.try_next().await?;
        if let Some(bytes) = &bytes {
            self.bytes_read += bytes.len() as u64;
            self.verifier.update(bytes, &self.threads).await;
            self.crc.update(bytes);
        }
        match self.length {
            Some(length) if self.bytes_read > length || (bytes.is_none() && self.bytes_read < length) => {
                Err(s3_error!(
                    IncompleteBody,
                    "The body does not match its declared length of {length} bytes."
                ))
            }
            _ if self.bytes_read > self.bytes_max => Err((self.too_long)(self.bytes_max)),
            _ => Ok(bytes),
        }
    }

    async fn finish(self) -> S3Result<(Digests, u32)> {
        let trailers = self.request.and_then(|request| request.trailer.get().cloned());
        Ok((self.verifier.finish(trailers).await?, self.crc.finalize()))
    }
}

/// Returns the element `root` in the body of `request`, if that has an element. The route of the request must announce a document.
pub(crate) async fn document(request: &Arc<Verified>, root: &str) -> S3Result<Option<Element>> {
    let body = Payload::of_document(request, xml_input::BYTES_MAX, xml_input::too_long)?;
    xml_input::parse(&body.into_bytes().await?.0, root)
}

/// As [`document`], but fails if there is none.
pub(crate) async fn required_document(request: &Arc<Verified>, root: &str) -> S3Result<Element> {
    document(request, root).await?.ok_or_else(|| {
        s3_error!(
            MissingRequestBodyError,
            "This operation needs an XML document in the request body."
        )
    })
}

/// Returns the element `root` in the body of `request`, which has only a few fields. Fails if it is missing or malformed.
pub(crate) async fn small_document(request: &Arc<Verified>, root: &str) -> S3Result<Element> {
    let body = Payload::of_document(request, SMALL_DOCUMENT_BYTES_MAX, xml_input::too_long)?;
    Element::parse(&body.into_bytes().await?.0, root)
}

fn too_large(bytes_max: u64) -> S3Error {
    s3_error!(
        EntityTooLarge,
        "The request body cannot be larger than {bytes_max} bytes."
    )
}
