//! CopyObject. The copy shares the chunks of its source, so no byte is moved.

use gabion_client::objects::{self, ETAG, HEADER_PREFIX, TAGS};
use gabion_client::{AttributeChange, Error, ErrorCode, FileReader, Metadata, Precondition};
use gabion_protocol::process::wall_ms;
use hyper::HeaderMap;
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopySource, ETag};
use s3s::{S3ErrorCode, S3Response, S3Result, s3_error};

use crate::acl::Acl;
use crate::attributes::{self, CHECKSUM, METADATA_GENERATION, ORIGIN, REDIRECT_HEADER};
use crate::checksums::{Algorithm, Checksum, Digests, with_checksum};
use crate::conditions::{self, Decision};
use crate::destination::Destination;
use crate::errors::{from_cluster, precondition_failed};
use crate::headers::header;
use crate::part_sizes::PART_SIZES;
use crate::payload::Payload;
use crate::policy::{Action, Target};
use crate::rights::Rights;
use crate::store::{self, Object, Store};
use crate::verified::Verified;
use crate::write;

/// The object that is copied.
pub(crate) struct Source {
    pub(crate) object: Object,
    pub(crate) reader: Option<FileReader>,
    pub(crate) found: Metadata,
    /// The rights of the requester in the bucket of the source.
    rights: Rights,
}

impl Source {
    /// Opens `source`. Fails if it is missing, the signer of `request` may not read it, or a condition on it is false.
    pub(crate) async fn open(store: &Store, source: &CopySource, request: &Verified) -> S3Result<Self> {
        let (bucket, key, names_version) = match source {
            CopySource::Bucket {
                bucket,
                key,
                version_id,
            } if matches!(version_id.as_deref(), None | Some("null")) => (bucket, key, version_id.is_some()),
            _ => {
                return Err(s3_error!(
                    NotImplemented,
                    "The copy source must have the form BUCKET/KEY, without a version ID."
                ));
            }
        };
        let open = async {
            let object = store.readable(bucket, key).await?;
            object.open().await.map(|(reader, found)| (object, reader, found))
        };
        let rights = request.rights_in(bucket).await?;
        if names_version {
            rights.check(Action::GetObjectVersion, Target::Object(key))?;
        }
        let (object, reader, found) = rights.read(key, open, |(.., found)| found).await?;
        let (etag, modified) = (attributes::etag(&found), attributes::timestamp(found.entry.modified_ms));
        match conditions::decide(&request.headers, "x-amz-copy-source-", etag.value(), &modified) {
            Decision::Proceed => Ok(Self {
                object,
                reader,
                found,
                rights,
            }),
            Decision::NotModified | Decision::Failed => Err(precondition_failed()),
        }
    }
}

pub(crate) async fn copy(
    store: &Store,
    input: CopyObjectInput,
    request: &Verified,
) -> S3Result<S3Response<CopyObjectOutput>> {
    let target = store.object(&input.bucket, &input.key)?;
    let (made, digests) = match Box::pin(copy_to(store, &input.copy_source, &target, request)).await {
        Ok(copied) => copied,
        Err(error) => write::made_by(&target, write::origin(&request.headers))
            .await?
            .ok_or(error)?,
    };
    let result = CopyObjectResult {
        e_tag: Some(ETag::Strong(digests.etag)),
        last_modified: Some(attributes::timestamp(made.entry.modified_ms)),
        checksum_type: digests.checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    let output = CopyObjectOutput {
        copy_object_result: Some(with_checksum!(result, digests.checksum)),
        ..Default::default()
    };
    Ok(write::respond(output, request, &target, &made))
}

async fn copy_to(
    store: &Store,
    source: &CopySource,
    target: &Object,
    request: &Verified,
) -> S3Result<(Metadata, Digests)> {
    let headers = &request.headers;
    let source = Source::open(store, source, request).await?;
    check_copied_tags(&source, target, request)?;
    let destination = Destination::prepare(target, headers, None).await?;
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
    let mut copied = if source.object.path == target.path {
        copy_to_itself(destination, &source.found, by_reference, request).await?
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
    copied.attributes.extended.extend(attributes::tags_among(&changes));
    let digests = if has_digests {
        digests
    } else {
        attributes::digests(&copied)
    };
    Ok((copied, digests))
}

/// Fails with `AccessDenied` if the copy would get tags from `source` that the requester may not read there, or may not set
/// on `target`. As in S3, a source without tags needs neither right.
fn check_copied_tags(source: &Source, target: &Object, request: &Verified) -> S3Result {
    if is_replaced(&request.headers, "x-amz-tagging-directive")? || attributes::tags(&source.found).is_empty() {
        return Ok(());
    }
    let (from, to) = (Target::Object(&source.object.key), Target::Object(&target.key));
    source.rights.check(Action::GetObjectTagging, from)?;
    request.rights().check(Action::PutObjectTagging, to)
}

/// Copies the object `found` to itself, which only replaces its attributes with `changes`.
async fn copy_to_itself(
    mut destination: Destination<'_>,
    found: &Metadata,
    mut changes: Vec<AttributeChange>,
    request: &Verified,
) -> S3Result<Metadata> {
    let headers = &request.headers;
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
    let Object { bucket, path, .. } = destination.object;
    let modified = || s3_error!(SlowDown, "The object was modified during the request. Try again.");
    let failed = |error: Error| match error.code() {
        ErrorCode::NotFound | ErrorCode::PreconditionFailed | ErrorCode::Conflict => modified(),
        _ => from_cluster(error),
    };
    // Such a copy is the usual way to keep an object from expiring. It needs a new version then, or a gateway that has
    // just found the object expired would still remove it.
    if request.rights().settings.lifecycle.expires_objects() {
        let (staged, change) = (bucket.new_staging_path()?, store::copy_change(found, changes));
        bucket
            .client
            .copy_version(path, found, &staged, change)
            .await
            .map_err(failed)?;
        destination.precondition = unchanged;
        return match Box::pin(destination.move_in(&staged, Vec::new())).await {
            Err(error) if *error.code() == S3ErrorCode::PreconditionFailed => Err(modified()),
            moved => moved,
        };
    }
    if found.generation != 0 {
        changes.push(attributes::set(METADATA_GENERATION, found.generation.to_string()));
    }
    let mut change = store::change(unchanged, attributes::replacing(found, changes));
    change.attributes.modified_ms = Some(wall_ms());
    bucket.names().update(path, change).await.map_err(failed)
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
    // As in S3, a copy is private unless the request says otherwise.
    changes.extend(Acl::of_headers(headers)?.attribute());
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
