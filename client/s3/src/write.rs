//! PutObject, tags, and the conditions of all writes.

use gabion_client::objects::DIRECTORY_MARKER;
use gabion_client::{ChangeOptions, CreateOptions, DirOptions, Metadata, Precondition};
use hyper::HeaderMap;
use s3s::dto::{ETag, PutObjectInput, PutObjectOutput, Tag};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use crate::attributes::{self, ORIGIN};
use crate::checksums::{Checksum, Digests, with_checksum};
use crate::conditions;
use crate::errors::{from_cluster, precondition_failed};
use crate::headers::header;
use crate::payload::Payload;
use crate::store::{self, Object, Store};

pub(crate) async fn put(store: &Store, mut request: S3Request<PutObjectInput>) -> S3Result<PutObjectOutput> {
    let payload = Payload::of_request(request.input.body.take(), &request, None)?;
    let S3Request {
        input, headers, uri, ..
    } = &request;
    let object = store.object(&input.bucket, &input.key)?;
    let mut changes = attributes::for_metadata(headers, uri, input.metadata.as_ref())?;
    changes.extend(attributes::for_tagging_header(headers, uri)?);
    let origin = origin(headers);
    changes.extend(origin.map(|id| attributes::set(ORIGIN, id)));

    let digests = match precondition(&object, headers).await {
        Ok(precondition) => match write(&object, payload, store::change(precondition, changes)).await {
            Ok((_, digests)) => digests,
            Err(error) if *error.code() == S3ErrorCode::PreconditionFailed => {
                attributes::digests(&made_by(&object, origin).await?.ok_or(error)?)
            }
            Err(error) => return Err(error),
        },
        Err(error) => {
            let earlier = attributes::digests(&made_by(&object, origin).await?.ok_or(error)?);
            if payload.digest().await?.etag != earlier.etag {
                return Err(precondition_failed());
            }
            earlier
        }
    };
    let output = PutObjectOutput {
        e_tag: Some(ETag::Strong(digests.etag)),
        checksum_type: digests.checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    Ok(with_checksum!(output, digests.checksum))
}

/// Returns the id that all attempts of a conditional write share. An SDK repeats a request whose answer was lost, and
/// must not be told then that another client has won.
pub(crate) fn origin(headers: &HeaderMap) -> Option<&str> {
    let is_conditional = headers.contains_key("if-match") || headers.contains_key("if-none-match");
    header(headers, "amz-sdk-invocation-id").filter(|id| is_conditional && !id.is_empty())
}

/// Returns `object` if the request or upload `origin` has made it.
pub(crate) async fn made_by(object: &Object, origin: Option<&str>) -> S3Result<Option<Metadata>> {
    if origin.is_none() {
        return Ok(None);
    }
    Ok(object
        .find()
        .await?
        .filter(|found| attributes::text(found, ORIGIN) == origin))
}

/// Returns what the masters must check when `object` is written with `headers`. Fails if the bucket is missing or a
/// condition is false already, so that no bytes are sent in vain.
pub(crate) async fn precondition(object: &Object, headers: &HeaderMap) -> S3Result<Option<Precondition>> {
    let condition = |name| header(headers, name).filter(|text| !text.is_empty());
    match (condition("if-match"), condition("if-none-match")) {
        (None, None) => object.bucket.require().await.map(|_| None),
        (None, Some("*")) => match tokio::try_join!(object.bucket.require(), object.find())? {
            (_, None) => Ok(Some(Precondition::Absent)),
            (_, Some(_)) => Err(precondition_failed()),
        },
        (Some(etags), None) => if_match(&object.require().await?, etags).map(Some),
        _ => Err(s3_error!(
            NotImplemented,
            "A write takes either If-Match, or If-None-Match with the value *."
        )),
    }
}

/// Returns the precondition under which `found` still matches `etags`. Fails if it does not match them now.
pub(crate) fn if_match(found: &Metadata, etags: &str) -> S3Result<Precondition> {
    match etags {
        "*" => Ok(Precondition::Exists),
        _ if conditions::matches(etags, attributes::etag(found).value()) => Ok(Precondition::Version(found.version())),
        _ => Err(precondition_failed()),
    }
}

/// Makes `payload` the content of `object`. Fails as [`Payload::store`], or if a directory is to get bytes.
pub(crate) async fn write(
    object: &Object,
    payload: Payload,
    mut change: ChangeOptions,
) -> S3Result<(Metadata, Digests)> {
    let Object { bucket, path, .. } = object;
    if !object.is_directory() {
        return payload
            .store(&bucket.client, path, CreateOptions::default().parents(true), change)
            .await;
    }
    if payload.length > 0 {
        return Err(directory_with_bytes());
    }
    let digests = payload.digest().await?;
    change.attributes.changes.push(attributes::set(DIRECTORY_MARKER, ""));
    if let Some(old) = bucket.lookup(path).await? {
        change.attributes.changes = attributes::replacing(&old, change.attributes.changes);
        // The key is absent although the directory is not.
        if old.attribute(DIRECTORY_MARKER).is_none() && change.precondition == Some(Precondition::Absent) {
            change.precondition = None;
        }
    }
    let created = bucket
        .names()
        .create_dir(path, DirOptions::default().parents(true), change)
        .await;
    Ok((created.map_err(from_cluster)?, digests))
}

pub(crate) fn directory_with_bytes() -> S3Error {
    s3_error!(
        InvalidArgument,
        "A key that ends in a slash is a directory, and cannot hold bytes."
    )
}

/// Replaces the tags of `object`. Fails if there is no such object, or the tags are invalid.
pub(crate) async fn set_tags(object: &Object, tags: &[Tag]) -> S3Result {
    let changes = vec![attributes::for_tags(tags)?];
    let change = store::change(Some(Precondition::Inode(object.require().await?.entry.ino)), changes);
    store::unless_superseded(object.bucket.names().update(&object.path, change).await)
}
