//! CopyObject. The copy shares the chunks of its source, so no byte is moved.

use gabion_client::objects::{self, ETAG, HEADER_PREFIX, TAGS};
use gabion_client::{AttributeChange, AttributeFilter, FileReader, KeyQuery, Metadata, Precondition};
use gabion_protocol::permissions::{
    self, ACCESS_ACL, Intent, NewEntry, NewMode, Permissions, USUAL_UMASK, WINDOWS_ACL, decide,
};
use gabion_protocol::process::wall_ms;
use hyper::HeaderMap;
use hyper::header::HeaderName;
use s3s::dto::CopySource;
use s3s::{HttpResponse, S3ErrorCode, S3Result, s3_error};

use crate::access::acl::Acl;
use crate::access::policy::{Action, Target};
use crate::access::records;
use crate::access::rights::Rights;
use crate::documents::xml_output::Xml;
use crate::errors::{self, from_cluster, precondition_failed};
use crate::http::headers::{ENCRYPTION, header};
use crate::http::response;
use crate::objects::attributes::{self, CHECKSUM, METADATA_GENERATION, ORIGIN, REDIRECT_HEADER};
use crate::objects::checksums::{Algorithm, Checksum, Digests};
use crate::objects::conditions::{self, Decision};
use crate::objects::imported::NamedId;
use crate::objects::part_checksums::PART_CHECKSUMS;
use crate::objects::part_sizes::PART_SIZES;
use crate::objects::payload::Payload;
use crate::objects::versions;
use crate::operations::read::{self, Need};
use crate::operations::write;
use crate::pipeline::verified::Verified;
use crate::store::destination::Destination;
use crate::store::{self, ATTEMPTS_MAX, Object, object_changes};

/// The object that is copied.
pub(crate) struct Source {
    pub(crate) object: Object,
    pub(crate) reader: Option<FileReader>,
    pub(crate) found: Metadata,
    /// The rights of the requester in the bucket of the source.
    rights: Rights,
}

impl Source {
    /// Returns the mode that a copy asks for. A directory has no bytes to protect.
    pub(crate) fn mode(&self) -> Option<NewMode> {
        let mode = NewMode::copy(&Permissions::of(&self.found), NewEntry::File, USUAL_UMASK);
        self.found.entry.is_file().then_some(mode)
    }

    /// Opens the source that `request` names. Fails if it is missing, the requester may not read it, or a condition on it is false.
    pub(crate) async fn open(request: &Verified) -> S3Result<Self> {
        let source = CopySource::parse(header(&request.headers, "x-amz-copy-source").unwrap_or_default());
        let source =
            source.map_err(|_| s3_error!(InvalidArgument, "x-amz-copy-source must have the form BUCKET/KEY."))?;
        let CopySource::Bucket {
            bucket,
            key,
            version_id,
        } = &source
        else {
            return Err(s3_error!(
                NotImplemented,
                "The copy source must have the form BUCKET/KEY."
            ));
        };
        let (version, rights) = (
            versions::parse_id(version_id.as_deref())?,
            request.rights_in(bucket).await?,
        );
        let opened = read::find_allowed(&request.gateway.store, &rights, key, version, Need::Bytes).await;
        request.confirm_read(&rights).await?;
        let (object, reader, found) = opened.map_err(|error| match error.code() {
            S3ErrorCode::MethodNotAllowed => {
                s3_error!(InvalidRequest, "The source of a copy cannot be a delete marker.")
            }
            _ => error,
        })?;
        let (etag, modified) = (attributes::etag(&found), attributes::timestamp(found.entry.modified_ms));
        match conditions::decide(&request.headers, "x-amz-copy-source-", &etag, &modified) {
            Decision::Proceed => Ok(Self {
                object,
                reader,
                found,
                rights,
            }),
            Decision::NotModified | Decision::Failed => Err(precondition_failed()),
        }
    }

    /// Returns the header that names the version which is copied.
    pub(crate) fn version_headers(&self) -> HeaderMap {
        let id = versions::headers(&self.found, self.object.bucket.is_versioned).remove(versions::ID_HEADER);
        HeaderMap::from_iter(id.map(|id| (HeaderName::from_static("x-amz-copy-source-version-id"), id)))
    }
}

pub(crate) async fn copy(request: &Verified) -> S3Result<HttpResponse> {
    let target = request.locate_new_object()?;
    let ((made, digests), mut headers) = match Box::pin(copy_to(&target, request)).await {
        Ok(copied) => copied,
        Err(error) => {
            let earlier = write::made_by(&target, write::origin(&request.headers)).await?;
            (earlier.ok_or(error)?, HeaderMap::new())
        }
    };
    let result = Xml::default()
        .etag(&digests.etag)
        .text("LastModified", attributes::xml_time(made.entry.modified_ms))
        .optional("ChecksumType", digests.checksum.as_ref().map(Checksum::kind))
        .checksum(digests.checksum.as_ref());
    headers.extend(write::stored_headers(request, &made));
    Ok(response::plain_xml(&result.into_root("CopyObjectResult"), headers))
}

/// Returns the copy, and the headers that describe its source.
async fn copy_to(target: &Object, request: &Verified) -> S3Result<((Metadata, Digests), HeaderMap)> {
    for _ in 0..ATTEMPTS_MAX {
        let source = Source::open(request).await?;
        let headers = source.version_headers();
        if let Some(copied) = Box::pin(try_copy(source, target, request)).await? {
            return Ok((copied, headers));
        }
        target.bucket.require().await?;
    }
    Err(errors::contended())
}

/// Returns `None` if an object is copied to itself, and another client has changed it meanwhile.
async fn try_copy(source: Source, target: &Object, request: &Verified) -> S3Result<Option<(Metadata, Digests)>> {
    let headers = &request.headers;
    check_copied_tags(&source, target, request)?;
    let mut destination = Destination::prepare(target, headers, None).await?;
    destination.source_mode = source.mode();
    let mut changes = new_attributes(&source.found, headers)?;
    // As in S3, a copy is private unless the request says otherwise.
    changes.extend(object_changes::initial_acl(target, 0, Acl::of_headers(headers)?).await?);
    let permissions = Box::pin(restored_permissions(&source.object, &source.found, target)).await?;
    changes.extend_from_slice(&permissions);
    let digests = attributes::digests(&source.found);
    let algorithm = header(headers, "x-amz-checksum-algorithm").filter(|name| !name.is_empty());
    let algorithm = algorithm.map(Algorithm::parse).transpose()?;
    let needs_checksum = algorithm.is_some() && algorithm != digests.checksum.as_ref().map(|sum| sum.algorithm);
    let range = 0..attributes::length(&source.found);
    let whole = Payload::of_object(source.reader, range, algorithm, &request.gateway.hash_threads)?;
    let is_itself = source.object.path == target.path && source.object.version.is_none();
    let has_directory = target.is_directory() || source.object.is_directory();
    // An object that is rewritten from its own bytes must not replace a newer one.
    let is_guarded = is_itself && !has_directory && destination.precondition.is_none();
    if is_guarded {
        destination.precondition = Some(Precondition::Version(source.found.version()));
    }
    let unless_overtaken = |written: S3Result<(Metadata, Digests)>| match written {
        Err(error) if is_guarded && *error.code() == S3ErrorCode::PreconditionFailed => Ok(None),
        written => written.map(Some),
    };
    if needs_checksum || has_directory {
        return unless_overtaken(Box::pin(destination.write(whole, changes)).await);
    }
    if is_itself {
        check_changes_something(headers)?;
    }

    let has_digests = objects::stored_etag(&source.found).is_some();
    let mut by_reference = attributes::copied(&source.found, |name| {
        has_digests && [ETAG, CHECKSUM, PART_SIZES, PART_CHECKSUMS].contains(&name)
    });
    by_reference.extend_from_slice(&changes);
    let mut copied = if is_itself && !target.bucket.is_versioned {
        match Box::pin(copy_to_itself(&destination, &source.found, by_reference, request)).await? {
            Some(copied) => copied,
            None => return Ok(None),
        }
    } else {
        destination.clear().await?;
        let staged = target.bucket.new_staging_path().await.map_err(from_cluster)?;
        let change = store::copy_change(&source.found, by_reference);
        let client = &target.bucket.client;
        match client
            .copy_version(
                &source.object.stored_path(&source.found)?,
                &source.found,
                &staged,
                change,
            )
            .await
        {
            // The source has just been replaced or removed. The reader still has the version that was checked.
            Err(error) if error.is_conflict() || error.is_not_found() => {
                return unless_overtaken(Box::pin(destination.write(whole, changes)).await);
            }
            Err(error) => return Err(from_cluster(error)),
            Ok(_) => match destination
                .move_in(
                    &staged,
                    destination.source_mode,
                    [records::stamps_among(&changes), permissions].concat(),
                )
                .await
            {
                Ok(moved) => moved,
                Err(error) => return unless_overtaken(Err(error)),
            },
        }
    };
    copied.attributes.extended.extend(attributes::tags_among(&changes));
    let digests = if has_digests {
        digests
    } else {
        attributes::digests(&copied)
    };
    Ok(Some((copied, digests)))
}

/// Returns the changes for a copy of an `old` version to its own key. That is a restore, so it allows only what both this version and
/// the newest one allow.
async fn restored_permissions(source: &Object, old: &Metadata, target: &Object) -> S3Result<Vec<AttributeChange>> {
    let is_restore = source.path == target.path && old.version_info().is_some_and(|version| version.is_old);
    let Some((directory, name)) = target.path.parent_and_name().filter(|_| is_restore) else {
        return Ok(Vec::new());
    };
    let (prefix, attributes) = (name.to_owned(), AttributeFilter::all_with_versions());
    let query = KeyQuery {
        prefix,
        attributes,
        is_recursive: false,
        limit: 100,
        ..KeyQuery::default()
    };
    let page = target
        .bucket
        .client
        .list_versions(&directory, query)
        .await
        .map_err(from_cluster)?;
    let mut versions = page
        .versions
        .iter()
        .filter(|listed| listed.key == name)
        .filter_map(|listed| listed.metadata.as_ref());
    let newest = versions.find(|found| !found.version_info().is_some_and(|version| version.is_marker));
    let (old, last) = (&Permissions::of(old), &Permissions::of(newest.unwrap_or(old)));
    let both = decide(
        Intent::Restore {
            old,
            last,
            is_exposed: false,
        },
        NewEntry::File,
    );
    // An ACL sets the mode too, and replaces the one that the copy would inherit.
    let acl = both
        .acl()
        .cloned()
        .unwrap_or_else(|| permissions::Acl::of_mode(both.mode()));
    let (owner, group) = (Some(both.owner), Some(both.group));
    let mut changes = vec![
        attributes::set(ACCESS_ACL, acl.to_string()),
        AttributeChange::Owner { owner, group },
    ];
    changes.extend(both.windows_acl.map(|acl| attributes::set(WINDOWS_ACL, acl)));
    Ok(changes)
}

/// Fails with `AccessDenied` if the copy would get tags from `source` that the requester may not read there, or may not set
/// on `target`. As in S3, a source without tags needs neither right.
fn check_copied_tags(source: &Source, target: &Object, request: &Verified) -> S3Result {
    if is_replaced(&request.headers, "x-amz-tagging-directive")? || attributes::tags(&source.found).is_empty() {
        return Ok(());
    }
    let Object { key, version, .. } = &source.object;
    source.rights.check_object(
        Action::GetObjectTagging,
        key,
        version.map(|_| NamedId::of(&source.found)),
    )?;
    request
        .rights()
        .check(Action::PutObjectTagging, Target::Object(&target.key))
}

/// Fails if a copy of an object to itself with these `headers` would change nothing.
fn check_changes_something(headers: &HeaderMap) -> S3Result {
    let names = [
        "x-amz-storage-class",
        "x-amz-checksum-algorithm",
        ENCRYPTION,
        REDIRECT_HEADER,
    ];
    match is_replaced(headers, "x-amz-metadata-directive")? || names.iter().any(|name| headers.contains_key(*name)) {
        true => Ok(()),
        false => Err(s3_error!(
            InvalidRequest,
            "You cannot copy an object to itself unless you replace its metadata."
        )),
    }
}

/// Copies the object `found` to itself, which only replaces its attributes with `changes`. Returns `None` if the object has
/// changed since it was read.
async fn copy_to_itself(
    destination: &Destination<'_>,
    found: &Metadata,
    mut changes: Vec<AttributeChange>,
    request: &Verified,
) -> S3Result<Option<Metadata>> {
    let unchanged = Some(Precondition::Version(found.version()));
    let object = destination.object;
    let ordinary = |file: &Metadata| {
        let mut all = file.attributes.extended.clone();
        all.retain(|(name, _)| !name.contains('\0'));
        all
    };
    let is_same = |current: &Metadata| current.version() == found.version() && ordinary(current) == ordinary(found);
    let Some(current) = object.inspect().await?.filter(is_same) else {
        return Ok(None);
    };
    if ![None, Some(Precondition::Exists), unchanged].contains(&destination.precondition) {
        return Err(precondition_failed());
    }
    // Such a copy is the usual way to keep an object from expiring. It then needs a new version, or a gateway that
    // has just found the object expired would still remove it.
    let needs_version = request.rights().settings.lifecycle.expires_objects();
    let copied = if needs_version || object_changes::has_other_names(&current) {
        object_changes::replace_by_copy(object, &current, changes, wall_ms()).await
    } else {
        if current.generation != 0 {
            changes.push(attributes::set(METADATA_GENERATION, current.generation.to_string()));
            let acl = Acl::of_headers(&request.headers)?;
            changes.extend(object_changes::initial_acl(object, current.generation, acl).await?);
        }
        let changes = attributes::replacing(&current, changes);
        let mut change = object.bucket.change(unchanged, changes).if_unchanged(&current);
        change.attributes.modified_ms = Some(wall_ms());
        object.bucket.names().update(&object.path, change).await
    };
    store::unless_outdated(copied).map_err(from_cluster)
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
