//! CopyObject. The copy shares the chunks of its source, so no byte is moved.

use gabion_client::objects::{self, ETAG, TAGS};
use gabion_client::{AttributeChange, ErrorCode, FileReader, Metadata, Precondition};
use gabion_protocol::process::wall_ms;
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopySource, ETag};
use s3s::{S3Request, S3Result, s3_error};

use crate::attributes::{self, CHECKSUM, ORIGIN};
use crate::checksums::{Algorithm, Digests, with_checksum};
use crate::conditions::{self, Decision};
use crate::errors::{from_cluster, precondition_failed};
use crate::headers::header;
use crate::payload::Payload;
use crate::store::{self, Object, Store};
use crate::{access, write};

/// The object that is copied.
pub(crate) struct Source {
    pub(crate) object: Object,
    pub(crate) reader: Option<FileReader>,
    pub(crate) found: Metadata,
}

impl Source {
    /// Opens `source`. Fails if it is missing, the signer of `request` may not read it, or a condition on it is false.
    pub(crate) async fn open<T>(store: &Store, source: &CopySource, request: &S3Request<T>) -> S3Result<Self> {
        let object = match source {
            CopySource::Bucket {
                bucket,
                key,
                version_id,
            } if matches!(version_id.as_deref(), None | Some("null")) => {
                access::check_bucket(access::signer(&request.extensions), bucket)?;
                store.object(bucket, key)?
            }
            _ => {
                return Err(s3_error!(
                    NotImplemented,
                    "The source of a copy must be BUCKET/KEY, without a version."
                ));
            }
        };
        let (reader, found) = object.open().await?;
        let (etag, modified) = (attributes::etag(&found), attributes::timestamp(found.entry.modified_ms));
        match conditions::decide(&request.headers, "x-amz-copy-source-", etag.value(), &modified) {
            Decision::Proceed => Ok(Self { object, reader, found }),
            Decision::NotModified | Decision::Failed => Err(precondition_failed()),
        }
    }
}

pub(crate) async fn copy(store: &Store, request: S3Request<CopyObjectInput>) -> S3Result<CopyObjectOutput> {
    let target = store.object(&request.input.bucket, &request.input.key)?;
    let (made, digests) = match Box::pin(copy_to(store, &target, &request)).await {
        Ok(copied) => copied,
        Err(error) => {
            let made = write::made_by(&target, write::origin(&request.headers))
                .await?
                .ok_or(error)?;
            let digests = attributes::digests(&made);
            (made, digests)
        }
    };
    let result = CopyObjectResult {
        e_tag: Some(ETag::Strong(digests.etag)),
        last_modified: Some(attributes::timestamp(made.entry.modified_ms)),
        ..Default::default()
    };
    Ok(CopyObjectOutput {
        copy_object_result: Some(with_checksum!(result, digests.checksum)),
        ..Default::default()
    })
}

async fn copy_to(
    store: &Store,
    target: &Object,
    request: &S3Request<CopyObjectInput>,
) -> S3Result<(Metadata, Digests)> {
    let input = &request.input;
    let source = Source::open(store, &input.copy_source, request).await?;
    let precondition = write::precondition(target, &request.headers).await?;
    let change = store::change(precondition, new_attributes(&source.found, request)?);
    let digests = attributes::digests(&source.found);
    let algorithm = input
        .checksum_algorithm
        .as_ref()
        .map(|name| Algorithm::parse(name.as_str()))
        .transpose()?;
    let needs_checksum = algorithm.is_some() && algorithm != digests.checksum.as_ref().map(|sum| sum.algorithm);
    let whole = Payload::of_object(source.reader, 0..attributes::length(&source.found), algorithm)?;
    if needs_checksum || target.is_directory() || source.object.is_directory() {
        return write::write(target, whole, change).await;
    }

    let mut by_reference = change.clone();
    let has_digests = objects::stored_etag(&source.found).is_some();
    let stored = attributes::copied(&source.found, |name| has_digests && [ETAG, CHECKSUM].contains(&name));
    by_reference.attributes.changes.extend(stored);
    let version = source.found.version();
    let copied = if source.object.path == target.path {
        if !is_replaced(request, "x-amz-metadata-directive")? && input.storage_class.is_none() {
            return Err(s3_error!(
                InvalidRequest,
                "An object can be copied to itself only to replace its metadata."
            ));
        }
        if ![None, Some(Precondition::Exists), Some(Precondition::Version(version))].contains(&precondition) {
            return Err(precondition_failed());
        }
        by_reference.precondition = Some(Precondition::Version(version));
        by_reference.attributes.modified_ms = Some(wall_ms());
        by_reference.attributes.changes = attributes::replacing(&source.found, by_reference.attributes.changes);
        target
            .bucket
            .names()
            .update(&target.path, by_reference)
            .await
            .map_err(|error| match error.code() {
                ErrorCode::NotFound | ErrorCode::PreconditionFailed => {
                    s3_error!(SlowDown, "The object was changed meanwhile. Try again.")
                }
                _ => from_cluster(error),
            })?
    } else {
        match target
            .bucket
            .client
            .copy_version(&source.object.path, &source.found, &target.path, by_reference)
            .await
        {
            // The source has just been replaced or removed. The reader still has the version that was checked.
            Err(error) if error.is_conflict() || error.is_not_found() => {
                return write::write(target, whole, change).await;
            }
            copied => copied.map_err(from_cluster)?,
        }
    };
    let digests = if has_digests {
        digests
    } else {
        attributes::digests(&copied)
    };
    Ok((copied, digests))
}

/// Returns the metadata and tags of the copy, each from `source` or from `request`, as its directives say.
fn new_attributes(source: &Metadata, request: &S3Request<CopyObjectInput>) -> S3Result<Vec<AttributeChange>> {
    let S3Request {
        input, headers, uri, ..
    } = request;
    let mut changes = match is_replaced(request, "x-amz-metadata-directive")? {
        true => attributes::for_metadata(headers, uri, input.metadata.as_ref())?,
        false => attributes::copied(source, attributes::is_metadata),
    };
    match is_replaced(request, "x-amz-tagging-directive")? {
        true => changes.extend(attributes::for_tagging_header(headers, uri)?),
        false => changes.extend(attributes::copied(source, |name| name == TAGS)),
    }
    changes.extend(write::origin(headers).map(|id| attributes::set(ORIGIN, id)));
    Ok(changes)
}

fn is_replaced(request: &S3Request<CopyObjectInput>, directive: &str) -> S3Result<bool> {
    match header(&request.headers, directive) {
        None | Some("" | "COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "{directive} must be COPY or REPLACE.")),
    }
}
