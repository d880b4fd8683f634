//! PutObject, and the repetition of conditional writes.

use std::sync::Arc;

use gabion_client::{AttributeChange, Metadata};
use hyper::HeaderMap;
use hyper::header::ETAG;

use s3s::{HttpResponse, S3ErrorCode, S3Result};

use crate::access::acl::Acl;
use crate::errors::precondition_failed;
use crate::http::headers::{header, value};
use crate::http::response;
use crate::objects::attributes::{self, ORIGIN};
use crate::objects::checksums::Digests;
use crate::objects::payload::Payload;
use crate::objects::versions;
use crate::pipeline::verified::Verified;
use crate::store::destination::{Destination, SHORT_BYTES_MAX};
use crate::store::{Bucket, Object, object_changes};

pub(crate) async fn put(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let (payload, headers) = (Payload::of_request(request, None)?, &request.headers);
    let object = request.locate_new_object()?;
    let mut changes = attributes::for_metadata(headers)?;
    changes.extend(attributes::for_tagging_header(headers)?);
    let length = payload.length;
    let is_simple = !object.is_directory() && !is_conditional(headers) && Acl::of_headers(headers)? == Acl::Private;
    // Only a body that is held in memory can be written a second time.
    let (made, digests) = if is_simple && length.is_some_and(|length| length <= SHORT_BYTES_MAX) {
        let (content, changes) = (&payload.into_bytes().await?, &changes);
        let write = |bucket: Bucket| async move {
            let object = bucket.object(&request.key)?;
            let destination = Destination::prepare(&object, headers, length).await?;
            destination.write_short(content, changes.clone()).await
        };
        Box::pin(request.optimistically(object.bucket, write)).await?
    } else {
        Box::pin(confirm_and_write(request, payload, changes)).await?
    };
    let mut headers = stored_headers(request, &made);
    headers.insert(ETAG, value(format!("\"{}\"", digests.etag))?);
    if let Some(checksum) = digests.checksum {
        checksum.add_to(&mut headers)?;
    }
    Ok(response::with_headers(headers))
}

/// Checks the bucket and the conditions of `request` before it reads `payload`, and then stores the object.
async fn confirm_and_write(
    request: &Verified,
    payload: Payload,
    mut changes: Vec<AttributeChange>,
) -> S3Result<(Metadata, Digests)> {
    request.confirm_bucket().await?;
    let (object, headers) = (request.locate_new_object()?, &request.headers);
    changes.extend(object_changes::initial_acl(&object, 0, Acl::of_headers(headers)?).await?);
    let origin = origin(headers);
    changes.extend(origin.map(|id| attributes::set(ORIGIN, id)));
    match Destination::prepare(&object, headers, payload.length).await {
        Ok(destination) => match Box::pin(destination.write(payload, changes)).await {
            Err(error) if *error.code() == S3ErrorCode::PreconditionFailed => {
                made_by(&object, origin).await?.ok_or(error)
            }
            written => written,
        },
        Err(error) => {
            let (made, digests) = made_by(&object, origin).await?.ok_or(error)?;
            if payload.digest().await?.etag != digests.etag {
                return Err(precondition_failed());
            }
            Ok((made, digests))
        }
    }
}

/// Returns the headers with the version and the expiry of the object that `request` has stored as `made`.
pub(crate) fn stored_headers(request: &Verified, made: &Metadata) -> HeaderMap {
    let settings = &request.rights().settings;
    // As in S3, a write reports no version while versioning is suspended.
    let is_enabled = settings.versioning.is_some_and(|versioning| !versioning.is_suspended);
    let mut headers = versions::headers(made, is_enabled);
    headers.extend(settings.lifecycle.expiration_headers(&request.key, made));
    headers
}

fn is_conditional(headers: &HeaderMap) -> bool {
    headers.contains_key("if-match") || headers.contains_key("if-none-match")
}

/// Returns the id that all attempts of a conditional write share. An SDK repeats a request whose answer was lost, and
/// must not be told then that another client has won.
pub(crate) fn origin(headers: &HeaderMap) -> Option<&str> {
    header(headers, "amz-sdk-invocation-id").filter(|id| is_conditional(headers) && !id.is_empty())
}

/// Returns `object` and its digests if the request or upload `origin` has made it.
pub(crate) async fn made_by(object: &Object, origin: Option<&str>) -> S3Result<Option<(Metadata, Digests)>> {
    if origin.is_none() {
        return Ok(None);
    }
    let found = object
        .find()
        .await?
        .filter(|found| attributes::text(found, ORIGIN) == origin);
    Ok(found.map(|found| {
        let digests = attributes::digests(&found);
        (found, digests)
    }))
}
