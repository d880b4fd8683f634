//! GetObject and HeadObject.

use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_client::{FileReader, Metadata};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderName, HeaderValue, LAST_MODIFIED};
use hyper::{HeaderMap, StatusCode};
use s3s::dto::{self, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput, TimestampFormat};
use s3s::{Body, S3Error, S3Request, S3Response, S3Result, s3_error};

use crate::attributes;
use crate::conditions::{self, Decision};
use crate::errors::{self, from_cluster};
use crate::headers::{header, parameters};
use crate::store::Store;

pub(crate) async fn get(store: &Store, request: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
    let input = &request.input;
    let (reader, found) = store.object(&input.bucket, &input.key)?.open().await?;
    let (mut headers, range) = describe(&found, &request.headers, input.range, input.part_number)?;
    // s3s sets the headers that the query overrides, and these would replace them.
    for (name, _) in parameters(&request.uri) {
        if let Some(name) = name
            .strip_prefix("response-")
            .filter(|name| attributes::STORED_HEADERS.contains(name))
        {
            headers.remove(name);
        }
    }
    let output = GetObjectOutput {
        body: match reader {
            Some(reader) => Some(body(&reader, range).await?.into()),
            None => None,
        },
        metadata: Some(attributes::user_metadata(&found)),
        ..Default::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

pub(crate) async fn head(store: &Store, request: S3Request<HeadObjectInput>) -> S3Result<S3Response<HeadObjectOutput>> {
    let input = &request.input;
    let found = store.object(&input.bucket, &input.key)?.require().await?;
    let (headers, _) = describe(&found, &request.headers, input.range, input.part_number)?;
    let output = HeadObjectOutput {
        metadata: Some(attributes::user_metadata(&found)),
        ..Default::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

/// Returns a `range` of a file as a body. Its first bytes are read here, while a failure can still be told by a status.
/// A later one breaks the connection before the announced length is reached.
async fn body(reader: &FileReader, range: Range<u64>) -> S3Result<Body> {
    let mut rest = reader
        .stream_range(range.start, range.end - range.start)
        .into_bytes_stream();
    let Some(first) = rest.try_next().await.map_err(from_cluster)? else {
        return Ok(Body::empty());
    };
    Ok(Body::http_body_unsync(StreamBody::new(
        stream::iter([Ok(first)]).chain(rest).map_ok(Frame::data),
    )))
}

/// Returns the headers of the answer to a `request` for `object`, and the bytes that it selects. Fails if a condition
/// does not hold or the range lies outside the object.
fn describe(
    object: &Metadata,
    request: &HeaderMap,
    range: Option<dto::Range>,
    part: Option<i32>,
) -> S3Result<(HeaderMap, Range<u64>)> {
    let (digests, length) = (attributes::digests(object), attributes::length(object));
    let modified = attributes::timestamp(object.entry.modified_ms);
    let mut date = Vec::new();
    modified
        .format(TimestampFormat::HttpDate, &mut date)
        .map_err(S3Error::internal_error)?;
    let mut headers = attributes::headers(object);
    headers.insert(LAST_MODIFIED, value(date)?);
    headers.insert(ETAG, value(format!("\"{}\"", digests.etag))?);
    match conditions::decide(request, "", &digests.etag, &modified) {
        Decision::Proceed => {}
        Decision::Failed => return Err(errors::precondition_failed()),
        Decision::NotModified => return Err(with_headers(s3_error!(NotModified), headers)),
    }
    let range = match (range, part) {
        (range, None) => range.filter(|_| conditions::is_range_valid(request, &digests.etag, &modified)),
        (Some(_), Some(_)) => {
            return Err(s3_error!(
                InvalidRequest,
                "A request cannot name both a range and a part."
            ));
        }
        // A file does not remember its parts. Clients are told of none, and take it for a single one.
        (None, Some(1)) => (length > 0).then_some(dto::Range::Int { first: 0, last: None }),
        (None, Some(_)) => {
            let message = "A finished object has only the part 1. Ask for a range instead.";
            return Err(errors::custom(
                "InvalidPartNumber",
                StatusCode::RANGE_NOT_SATISFIABLE,
                message,
            ));
        }
    };
    let Ok(selected) = range.map_or(Ok(0..length), |range| range.check(length)) else {
        let headers = HeaderMap::from_iter([(CONTENT_RANGE, value(format!("bytes */{length}"))?)]);
        return Err(with_headers(
            s3_error!(InvalidRange, "The object has {length} bytes."),
            headers,
        ));
    };
    if range.is_some() && !selected.is_empty() {
        headers.insert(
            CONTENT_RANGE,
            value(format!("bytes {}-{}/{length}", selected.start, selected.end - 1))?,
        );
    } else if let Some(checksum) = digests.checksum
        && header(request, "x-amz-checksum-mode") == Some("ENABLED")
    {
        let name = HeaderName::try_from(format!("x-amz-checksum-{}", checksum.algorithm.name()));
        headers.insert("x-amz-checksum-type", value(checksum.kind().as_str())?);
        headers.insert(name.map_err(S3Error::internal_error)?, value(checksum.value)?);
    }
    if let tags @ 1.. = attributes::tags(object).len() {
        headers.insert("x-amz-tagging-count", tags.into());
    }
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CONTENT_LENGTH, (selected.end - selected.start).into());
    Ok((headers, selected))
}

fn value(text: impl AsRef<[u8]>) -> S3Result<HeaderValue> {
    HeaderValue::from_bytes(text.as_ref()).map_err(S3Error::internal_error)
}

fn with_headers(mut error: S3Error, headers: HeaderMap) -> S3Error {
    error.set_headers(headers);
    error
}
