//! PutObject, tags, and the repetition of conditional writes.

use std::sync::Arc;

use gabion_client::Metadata;
use hyper::HeaderMap;
use hyper::header::ETAG;
use s3s::dto::Tag;
use s3s::{S3ErrorCode, S3Response, S3Result};

use crate::access::acl::Acl;
use crate::errors::precondition_failed;
use crate::http::headers::{header, value};
use crate::objects::attributes::{self, ORIGIN};
use crate::objects::checksums::Digests;
use crate::objects::payload::Payload;
use crate::pipeline::verified::Verified;
use crate::store::destination::Destination;
use crate::store::{Object, Store, object_changes};

/// Stores the body of `request` as an object, and returns the headers of the response.
pub(crate) async fn put(store: &Store, (bucket, key): (&str, &str), request: &Arc<Verified>) -> S3Result<HeaderMap> {
    let (payload, headers) = (Payload::of_request(request, None)?, &request.headers);
    let object = store.object(bucket, key)?;
    let mut changes = attributes::for_metadata(headers)?;
    changes.extend(attributes::for_tagging_header(headers)?);
    changes.extend(object_changes::initial_acl(&object, Acl::of_headers(headers)?).await?);
    let origin = origin(headers);
    changes.extend(origin.map(|id| attributes::set(ORIGIN, id)));

    let (made, digests) = match Destination::prepare(&object, headers, payload.length).await {
        Ok(destination) => match Box::pin(destination.write(payload, changes)).await {
            Err(error) if *error.code() == S3ErrorCode::PreconditionFailed => {
                made_by(&object, origin).await?.ok_or(error)?
            }
            written => written?,
        },
        Err(error) => {
            let (made, digests) = made_by(&object, origin).await?.ok_or(error)?;
            if payload.digest().await?.etag != digests.etag {
                return Err(precondition_failed());
            }
            (made, digests)
        }
    };
    let mut headers = expiration_headers(request, &object, &made);
    headers.insert(ETAG, value(format!("\"{}\"", digests.etag))?);
    if let Some(checksum) = digests.checksum {
        checksum.add_to(&mut headers)?;
    }
    Ok(headers)
}

/// Returns the response to a `request` that has stored `object` as `made`. Besides `output`, it says when the object expires.
pub(crate) fn respond<T>(output: T, request: &Verified, object: &Object, made: &Metadata) -> S3Response<T> {
    S3Response::with_headers(output, expiration_headers(request, object, made))
}

fn expiration_headers(request: &Verified, object: &Object, made: &Metadata) -> HeaderMap {
    let settings = &request.rights().settings;
    settings.lifecycle.expiration_headers(&object.key, made)
}

/// Returns the id that all attempts of a conditional write share. An SDK repeats a request whose answer was lost, and
/// must not be told then that another client has won.
pub(crate) fn origin(headers: &HeaderMap) -> Option<&str> {
    let is_conditional = headers.contains_key("if-match") || headers.contains_key("if-none-match");
    header(headers, "amz-sdk-invocation-id").filter(|id| is_conditional && !id.is_empty())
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

/// Replaces the tags of `object`. Fails if there is no such object, or the tags are invalid.
pub(crate) async fn set_tags(object: &Object, tags: &[Tag]) -> S3Result {
    Box::pin(object_changes::update(object, vec![attributes::for_tags(tags)?])).await
}
