//! CopyObject. The copy shares the chunks of its source, so no byte is moved.

use gabion_client::objects::{self, ETAG, HEADER_PREFIX, TAGS};
use gabion_client::{AttributeChange, ErrorCode, FileReader, Metadata, Precondition};
use gabion_protocol::process::wall_ms;
use hyper::HeaderMap;
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopySource, ETag};
use s3s::{S3Result, s3_error};

use crate::attributes::{self, CHECKSUM, METADATA_GENERATION, ORIGIN, REDIRECT_HEADER};
use crate::checksums::{Algorithm, Checksum, Digests, with_checksum};
use crate::conditions::{self, Decision};
use crate::destination::Destination;
use crate::errors::{from_cluster, precondition_failed};
use crate::headers::header;
use crate::part_sizes::PART_SIZES;
use crate::payload::Payload;
use crate::store::{self, Object, Store};
use crate::verified::Verified;
use crate::{access, write};

/// The object that is copied.
pub(crate) struct Source {
    pub(crate) object: Object,
    pub(crate) reader: Option<FileReader>,
    pub(crate) found: Metadata,
}

impl Source {
    /// Opens `source`. Fails if it is missing, the signer of `request` may not read it, or a condition on it is false.
    pub(crate) async fn open(store: &Store, source: &CopySource, request: &Verified) -> S3Result<Self> {
        let object = match source {
            CopySource::Bucket {
                bucket,
                key,
                version_id,
            } if matches!(version_id.as_deref(), None | Some("null")) => {
                access::check_bucket(&request.key, bucket)?;
                store.readable(bucket, key).await?
            }
            _ => {
                return Err(s3_error!(
                    NotImplemented,
                    "The copy source must have the form BUCKET/KEY, without a version ID."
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

pub(crate) async fn copy(store: &Store, input: CopyObjectInput, request: &Verified) -> S3Result<CopyObjectOutput> {
    let target = store.object(&input.bucket, &input.key)?;
    let (made, digests) = match Box::pin(copy_to(store, &input.copy_source, &target, request)).await {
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
        checksum_type: digests.checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    Ok(CopyObjectOutput {
        copy_object_result: Some(with_checksum!(result, digests.checksum)),
        ..Default::default()
    })
}

async fn copy_to(
    store: &Store,
    source: &CopySource,
    target: &Object,
    request: &Verified,
) -> S3Result<(Metadata, Digests)> {
    let headers = &request.headers;
    let source = Source::open(store, source, request).await?;
    let destination = Destination::prepare(target, headers).await?;
    let changes = new_attributes(&source.found, headers)?;
    let digests = attributes::digests(&source.found);
    let algorithm = header(headers, "x-amz-checksum-algorithm").filter(|name| !name.is_empty());
    let algorithm = algorithm.map(Algorithm::parse).transpose()?;
    let needs_checksum = algorithm.is_some() && algorithm != digests.checksum.as_ref().map(|sum| sum.algorithm);
    let whole = Payload::of_object(source.reader, 0..attributes::length(&source.found), algorithm)?;
    if needs_checksum || target.is_directory() || source.object.is_directory() {
        return Box::pin(destination.write(whole, changes)).await;
    }

    let has_digests = objects::stored_etag(&source.found).is_some();
    let mut by_reference = attributes::copied(&source.found, |name| {
        has_digests && [ETAG, CHECKSUM, PART_SIZES].contains(&name)
    });
    by_reference.extend_from_slice(&changes);
    let copied = if source.object.path == target.path {
        if source.found.generation != 0 {
            by_reference.push(attributes::set(
                METADATA_GENERATION,
                source.found.generation.to_string(),
            ));
        }
        update_in_place(&destination, &source.found, by_reference, headers).await?
    } else {
        destination.clear().await?;
        let staged = target.bucket.new_staging_path()?;
        let change = store::copy_change(&source.found, by_reference);
        let client = &target.bucket.client;
        match client
            .copy_version(&source.object.path, &source.found, &staged, change)
            .await
        {
            // The source has just been replaced or removed. The reader still has the version that was checked.
            Err(error) if error.is_conflict() || error.is_not_found() => {
                return Box::pin(destination.write(whole, changes)).await;
            }
            Err(error) => return Err(from_cluster(error)),
            Ok(_) => destination.move_in(&staged, Vec::new()).await?,
        }
    };
    let digests = if has_digests {
        digests
    } else {
        attributes::digests(&copied)
    };
    Ok((copied, digests))
}

/// Copies the object `found` to itself, which only replaces its attributes with `changes`.
async fn update_in_place(
    destination: &Destination<'_>,
    found: &Metadata,
    changes: Vec<AttributeChange>,
    headers: &HeaderMap,
) -> S3Result<Metadata> {
    let changes_something = ["x-amz-storage-class", "x-amz-checksum-algorithm", REDIRECT_HEADER]
        .iter()
        .any(|name| headers.contains_key(*name));
    if !is_replaced(headers, "x-amz-metadata-directive")? && !changes_something {
        return Err(s3_error!(
            InvalidRequest,
            "You cannot copy an object to itself unless you replace its metadata."
        ));
    }
    let unchanged = Some(Precondition::Version(found.version()));
    if ![None, Some(Precondition::Exists), unchanged].contains(&destination.precondition) {
        return Err(precondition_failed());
    }
    let mut change = store::change(unchanged, attributes::replacing(found, changes));
    change.attributes.modified_ms = Some(wall_ms());
    let Object { bucket, path, .. } = destination.object;
    let updated = bucket.names().update(path, change).await;
    updated.map_err(|error| match error.code() {
        ErrorCode::NotFound | ErrorCode::PreconditionFailed => {
            s3_error!(SlowDown, "The object was modified during the request. Try again.")
        }
        _ => from_cluster(error),
    })
}

/// Returns the metadata and tags of the copy, each from `source` or from `headers`, as the directives say.
fn new_attributes(source: &Metadata, headers: &HeaderMap) -> S3Result<Vec<AttributeChange>> {
    let mut changes = Vec::new();
    if is_replaced(headers, "x-amz-metadata-directive")? {
        changes.extend(attributes::for_metadata(headers)?);
    } else {
        let redirect = format!("{HEADER_PREFIX}{REDIRECT_HEADER}");
        changes.extend(attributes::copied(source, |name| {
            attributes::is_metadata(name) && name != redirect
        }));
        let location = headers.get(REDIRECT_HEADER).filter(|location| !location.is_empty());
        changes.extend(location.map(|location| attributes::set(redirect, location.as_bytes())));
    }
    match is_replaced(headers, "x-amz-tagging-directive")? {
        true => changes.extend(attributes::for_tagging_header(headers)?),
        false => changes.extend(attributes::copied(source, |name| name == TAGS)),
    }
    changes.extend(write::origin(headers).map(|id| attributes::set(ORIGIN, id)));
    Ok(changes)
}

fn is_replaced(headers: &HeaderMap, directive: &str) -> S3Result<bool> {
    match header(headers, directive) {
        None | Some("" | "COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "{directive} must be COPY or REPLACE.")),
    }
}
