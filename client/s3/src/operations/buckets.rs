//! Creates, describes, lists and deletes buckets.

use std::pin::pin;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use gabion_client::terminal::people::stored_name;
use gabion_client::versions::Governance;
use gabion_client::{
    AttributeChange, AttributeFilter, DirOptions, Error, ErrorCode, KeyQuery, Metadata, Precondition, objects,
};
use gabion_protocol::access::s3::{BUCKET_ID, CREATED, POLICY};
use gabion_protocol::keys::{Delegate, split_delegate, split_guest};
use gabion_protocol::messages::master::Computed;
use gabion_protocol::permissions::{NewEntry, NewMode};
use hyper::header::LOCATION;
use hyper::{HeaderMap, StatusCode};
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::keys::{AccessKey, FIRST_KEY};
use crate::access::rights::bound_elsewhere;
use crate::command::args::DEFAULT_REGION;
use crate::documents::xml_output::Xml;
use crate::errors::from_cluster;
use crate::http::headers::value;
use crate::http::response;
use crate::objects::{attributes, payload};
use crate::operations::{configuration, listing, versioning};
use crate::pipeline::verified::Verified;
use crate::settings::{Kind, Stored};
use crate::store::empty_directories::{self, WithSettings};
use crate::store::{self, Bucket, PRIVATE_MODE, uploads};

/// The most buckets in one answer, as in S3.
const PAGE_BUCKETS_MAX: i32 = 10_000;

pub(crate) async fn create(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::document(request, "CreateBucketConfiguration").await?;
    let (gateway, asked) = (&request.gateway, document.unwrap_or_default());
    if let Some(region) = asked.word("LocationConstraint")?
        && gateway.is_region_fixed
        && region != gateway.region
    {
        return Err(s3_error!(
            IllegalLocationConstraintException,
            "This endpoint serves only the region {}.",
            gateway.region
        ));
    }
    let settings = configuration::initial_settings(&request.rights(), &request.headers, asked.optional("Tags")?)?;
    let versioning = versioning::initial(request)?;
    let creator = request.requester.key.as_ref();
    let owner = creator.and_then(|key| owner_for(key, &gateway.first_key));
    let bucket = gateway.store.bucket(&request.bucket)?;
    create_directory(&bucket, creator, owner, settings, versioning).await?;
    let location = value(format!("/{}", request.bucket))?;
    Ok(response::with_headers(HeaderMap::from_iter([(LOCATION, location)])))
}

/// Returns the user who owns the buckets that `key` creates. The gateway's `first_key` is nobody's in particular, so its buckets have no
/// owner, and belong to whoever mounts them.
fn owner_for(key: &AccessKey, first_key: &str) -> Option<String> {
    let holder = key
        .person()
        .filter(|_| key.name != FIRST_KEY && key.name != first_key)?;
    Some(stored_name(match split_delegate(holder) {
        Some((_, Delegate::Person(name) | Delegate::Group(name))) => name,
        None => split_guest(holder).map_or(holder, |(name, _)| name),
    }))
}

/// Creates `bucket` for the key `creator` and the user `owner`, with the documents `settings` and the changes `versioning`. Fails with
/// `BucketAlreadyOwnedByYou` if it exists.
pub(crate) async fn create_directory(
    bucket: &Bucket,
    creator: Option<&AccessKey>,
    owner: Option<String>,
    settings: Vec<(Kind, String)>,
    versioning: Vec<AttributeChange>,
) -> S3Result {
    let has_settings = !settings.is_empty() || !versioning.is_empty();
    let mut changes = Stored::creation(bucket, &settings, creator);
    // Several buckets can have the same time of creation.
    let identity = store::random_hex::<8>().map_err(from_cluster)?;
    changes.push(attributes::set(BUCKET_ID, identity));
    if owner.is_some() {
        changes.push(AttributeChange::Owner { owner, group: None });
    }
    changes.extend(versioning);
    let change = store::change(None, changes);
    // Objects get the usual modes, so this one decides who can read them through a mount. A default ACL overrides it like a umask.
    let mode = NewMode::create(NewEntry::Directory, 0o777 & !PRIVATE_MODE);
    match bucket
        .names()
        .create_dir(&bucket.path, DirOptions::default().mode(mode), change)
        .await
    {
        Err(error) if error.is_already_exists() => Err(match bucket.lookup(&bucket.path).await? {
            Some(found) if !found.entry.is_directory() => {
                s3_error!(
                    BucketAlreadyExists,
                    "{} already exists and is not a directory.",
                    bucket.path
                )
            }
            _ => s3_error!(BucketAlreadyOwnedByYou, "The bucket {} already exists.", bucket.name),
        }),
        Err(error) if error.code() == ErrorCode::PreconditionFailed => Err(bound_elsewhere(&bucket.name)),
        Err(error) => Err(from_cluster(error)),
        Ok(_) => {
            if has_settings {
                configuration::wait_for_gateways().await;
            }
            Ok(())
        }
    }
}

pub(crate) async fn head(request: &Verified) -> S3Result<HttpResponse> {
    request.locate_bucket()?.require().await?;
    let mut headers = HeaderMap::new();
    headers.insert("x-amz-access-point-alias", value("false")?);
    headers.insert("x-amz-bucket-region", value(&request.gateway.region)?);
    Ok(response::with_headers(headers))
}

pub(crate) async fn location(request: &Verified) -> S3Result<HttpResponse> {
    request.locate_bucket()?.require().await?;
    let region = &request.gateway.region;
    let region = if region == DEFAULT_REGION { "" } else { region };
    let constraint = Xml::default().content(region).into_root("LocationConstraint");
    Ok(response::xml(&constraint, HeaderMap::new()))
}

/// Returns whether the requester's key may use the bucket that a listing has `found`.
async fn may_use(request: &Verified, found: &Metadata) -> S3Result<bool> {
    let (requester, name) = (&request.requester, &found.entry.name);
    let state = found.s3_bucket.as_deref();
    let is_closed = state.is_some_and(|state| requester.is_among(&state.closed_keys));
    if requester.is_member(name) && !is_closed && !requester.is_narrowed() {
        return Ok(true);
    }
    // Only the settings tell whether a mention counts, but this saves reading them for most buckets.
    let settings = state.and_then(|state| state.settings.as_ref());
    let is_named = requester.key.as_ref().is_some_and(|key| match settings {
        Some(settings) => settings.named_keys.contains(&key.name),
        None => attributes::text(found, POLICY).is_some_and(|text| text.contains(&format!(":user/{}\"", key.name))),
    });
    match is_named {
        true => Ok(Box::pin(request.rights_in(name)).await?.is_granted()),
        false => Ok(!is_closed && requester.is_granted(name, None)),
    }
}

/// Returns a page of the buckets that the requester's key may use or see.
pub(crate) async fn list(request: &Verified) -> S3Result<HttpResponse> {
    let (store, region) = (&request.gateway.store, &request.gateway.region);
    let limit = match request.number("max-buckets")?.unwrap_or(PAGE_BUCKETS_MAX) {
        limit @ 1..=PAGE_BUCKETS_MAX => limit as usize,
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "max-buckets must be between 1 and {PAGE_BUCKETS_MAX}."
            ));
        }
    };
    // S3 reports regions only if the request has a parameter.
    let names = ["bucket-region", "continuation-token", "max-buckets", "prefix"];
    let has_parameter = names.iter().any(|name| matches!(request.parameter(name), Ok(Some(_))));
    let is_in_region = request
        .parameter("bucket-region")?
        .is_none_or(|asked| asked.is_empty() || asked == *region);
    let prefix = request.parameter("prefix")?;
    let sees_all = request.requester.check_listing_buckets()?;
    let filter = match sees_all {
        true => AttributeFilter::Named(vec![CREATED.to_owned()]),
        false => AttributeFilter::computed(&[Computed::S3Bucket], [CREATED, POLICY]),
    };
    let mut entries = pin!(store::entries_after(
        store.client(),
        &store.root,
        request.parameter("continuation-token")?,
        filter.and(Computed::Complete)
    ));
    let (mut buckets, mut last, mut continuation_token) = (Vec::new(), None, None);
    while is_in_region && let Some(found) = entries.try_next().await.map_err(from_cluster)? {
        let name = &found.entry.name;
        if !(found.entry.is_directory()
            && s3s::path::check_bucket_name(name)
            && name.starts_with(prefix.as_deref().unwrap_or_default())
            && (sees_all || may_use(request, &found).await?))
        {
            continue;
        }
        if buckets.len() == limit {
            continuation_token = last;
            break;
        }
        let created = attributes::text(&found, CREATED).and_then(|text| text.parse().ok());
        let created = attributes::xml_time(created.unwrap_or(found.entry.modified_ms));
        let bucket = Xml::default().optional("BucketRegion", has_parameter.then_some(region));
        buckets.push(bucket.text("CreationDate", created).text("Name", name));
        last = Some(found.entry.name);
    }
    let result = Xml::default()
        .child("Buckets", Xml::default().children("Bucket", buckets))
        .optional("ContinuationToken", continuation_token)
        .child("Owner", listing::owner())
        .optional("Prefix", prefix)
        .into_root("ListAllMyBucketsResult");
    Ok(response::xml(&result, HeaderMap::new()))
}

/// Deletes the old versions of symlinks and special files, which S3's clients cannot see, unless the bucket holds anything else.
async fn delete_hidden_versions(bucket: &Bucket) -> Result<(), Error> {
    let (mut old, mut after) = (Vec::new(), None);
    loop {
        let query = KeyQuery {
            after,
            attributes: AttributeFilter::None.and_symlinks().and(Computed::Posix),
            ..KeyQuery::default()
        };
        let page = bucket.client.list_versions(&bucket.path, query).await?;
        for listed in page.versions {
            let hidden = listed.metadata.filter(|found| {
                found.entry.target().is_some() || found.posix.is_some_and(|posix| posix.special.is_some())
            });
            match hidden.and_then(|found| found.version_info()) {
                Some(version) if version.is_old => old.push((listed.key, version.id())),
                Some(_) | None => return Ok(()),
            }
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    // The oldest go first, so that none becomes current again.
    for (key, id) in old.into_iter().rev() {
        let (path, options) = (objects::path_of(&bucket.path, &key)?, bucket.change(None, Vec::new()));
        bucket
            .names()
            .delete_version(&path, id, Governance::Respect, options)
            .await?;
    }
    Ok(())
}

/// Deletes the unfinished parts of stores inside the bucket, which S3's clients cannot see, unless the bucket holds any object.
async fn delete_hidden_parts(bucket: &Bucket) -> Result<(), Error> {
    let (mut parts, mut after) = (Vec::new(), None);
    loop {
        let query = KeyQuery {
            after,
            marker_attribute: Some(objects::DIRECTORY_MARKER.to_owned()),
            attributes: AttributeFilter::Named(vec![objects::ETAG.to_owned()]),
            ..KeyQuery::default()
        };
        let page = bucket.client.list_keys(&bucket.path, query).await?;
        for listed in page.keys {
            match listed.metadata.filter(|file| objects::is_part(&listed.key, file)) {
                Some(file) => parts.push((objects::path_of(&bucket.path, &listed.key)?, file.entry.ino)),
                None => return Ok(()),
            }
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    for (path, ino) in parts {
        let change = bucket.change(Some(Precondition::Inode(ino)), Vec::new());
        store::unless_outdated(bucket.names().discard(&path, change).await)?;
    }
    Ok(())
}

/// Deletes a bucket with its unfinished uploads. Fails with `BucketNotEmpty` if it holds more than empty directories,
/// which S3's clients can neither see nor remove.
pub(crate) async fn delete(request: &Verified) -> S3Result<HttpResponse> {
    let bucket = &request.locate_bucket()?;
    let stored = Stored::read(bucket).await?;
    if stored.versioning().is_some() {
        let query = KeyQuery {
            limit: 1,
            ..KeyQuery::default()
        };
        let page = store::optional(bucket.client.list_versions(&bucket.path, query).await).map_err(from_cluster)?;
        if page.is_some_and(|page| !page.versions.is_empty()) {
            return Err(s3_error!(
                BucketNotEmpty,
                "The bucket {} is not empty. Delete all its versions and delete markers first.",
                bucket.name
            ));
        }
        store::optional(Box::pin(delete_hidden_versions(bucket)).await).map_err(from_cluster)?;
    } else {
        store::optional(Box::pin(delete_hidden_parts(bucket)).await).map_err(from_cluster)?;
    }
    let removed = empty_directories::remove(bucket, &bucket.path, stored.directory(), WithSettings::Remove).await;
    if let Some(why) = removed.map_err(from_cluster)? {
        return Err(s3_error!(
            BucketNotEmpty,
            "The bucket {} is not empty: {why}.",
            bucket.name
        ));
    }
    uploads::remove_orphans(bucket).await?;
    // No gateway may apply the settings to a bucket that is created next under the same name.
    if stored.bytes() > 0 || stored.versioning().is_some() {
        configuration::wait_for_gateways().await;
    }
    Ok(response::empty(StatusCode::NO_CONTENT))
}
