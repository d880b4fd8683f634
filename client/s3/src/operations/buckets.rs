//! Creating, listing and deleting buckets.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use gabion_client::{AttributeFilter, DirOptions};
use gabion_protocol::process::wall_ms;
use s3s::dto::{self, ListBucketsInput, ListBucketsOutput};
use s3s::{S3Result, s3_error};

use crate::access::keys::AccessKey;
use crate::errors::from_cluster;
use crate::objects::attributes;
use crate::operations::{configuration, listing};
use crate::settings::{Kind, Stored};
use crate::store::empty_directories::{self, WithQuota};
use crate::store::{self, Bucket, Store, uploads};

/// The attribute with the time at which a bucket was created, in milliseconds since 1970.
const CREATED: &str = "s3.created";
/// The most buckets in one answer, as in S3.
const PAGE_BUCKETS_MAX: i32 = 10_000;

/// Creates `bucket` with the documents `settings`. Fails with `BucketAlreadyOwnedByYou` if it exists.
pub(crate) async fn create(bucket: &Bucket, settings: Vec<(Kind, String)>) -> S3Result {
    let has_settings = !settings.is_empty();
    let mut changes = vec![attributes::set(CREATED, wall_ms().to_string())];
    if has_settings {
        let (root, _) = bucket.path.parent_and_name().expect("a bucket is in a directory");
        let can_record = store::can_record(&bucket.client, &root).await.map_err(from_cluster)?;
        for (kind, document) in &settings {
            changes.extend(kind.changes(&bucket.name, Some(document), can_record));
        }
    }
    let change = store::change(None, changes);
    match bucket
        .names()
        .create_dir(&bucket.path, DirOptions::default(), change)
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
        Err(error) => Err(from_cluster(error)),
        Ok(_) => {
            if has_settings {
                configuration::wait_for_gateways().await;
            }
            Ok(())
        }
    }
}

/// Returns a page of the buckets that `key` reaches. All of them are in `region`.
pub(crate) async fn list(
    store: &Store,
    key: &AccessKey,
    region: &str,
    input: ListBucketsInput,
) -> S3Result<ListBucketsOutput> {
    let limit = match input.max_buckets.unwrap_or(PAGE_BUCKETS_MAX) {
        limit @ 1..=PAGE_BUCKETS_MAX => limit as usize,
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "max-buckets must be between 1 and {PAGE_BUCKETS_MAX}."
            ));
        }
    };
    // S3 reports regions only if the request has a parameter.
    let bucket_region = (input != ListBucketsInput::default()).then(|| region.to_owned());
    let is_in_region = input
        .bucket_region
        .is_none_or(|asked| asked.is_empty() || asked == region);
    let prefix = input.prefix.as_deref().unwrap_or_default();
    let filter = AttributeFilter::Named(vec![CREATED.to_owned()]);
    let mut entries = pin!(store::entries_after(
        store.client(),
        &store.root,
        input.continuation_token,
        filter
    ));
    let (mut buckets, mut continuation_token) = (Vec::<dto::Bucket>::new(), None);
    while is_in_region && let Some(found) = entries.try_next().await.map_err(from_cluster)? {
        let name = &found.entry.name;
        if !(found.entry.is_directory()
            && s3s::path::check_bucket_name(name)
            && key.reaches(name)
            && name.starts_with(prefix))
        {
            continue;
        }
        if buckets.len() == limit {
            continuation_token = buckets.last().and_then(|last| last.name.clone());
            break;
        }
        let created = attributes::text(&found, CREATED).and_then(|text| text.parse().ok());
        buckets.push(dto::Bucket {
            creation_date: Some(attributes::timestamp(created.unwrap_or(found.entry.modified_ms))),
            name: Some(found.entry.name),
            bucket_region: bucket_region.clone(),
        });
    }
    Ok(ListBucketsOutput {
        buckets: Some(buckets),
        continuation_token,
        owner: Some(listing::owner()),
        prefix: input.prefix,
    })
}

/// Deletes `bucket` with its unfinished uploads. Fails with `BucketNotEmpty` if it holds more than empty directories,
/// which S3's clients can neither see nor remove.
pub(crate) async fn delete(bucket: &Bucket) -> S3Result {
    let stored = Stored::read(bucket).await?;
    let removed = empty_directories::remove(bucket, &bucket.path, stored.directory(), WithQuota::Remove).await;
    if let Some(why) = removed.map_err(from_cluster)? {
        return Err(s3_error!(
            BucketNotEmpty,
            "The bucket {} is not empty: {why}.",
            bucket.name
        ));
    }
    uploads::remove_orphans(bucket).await?;
    // No gateway may apply the settings to a bucket that is created next under the same name.
    if stored.bytes() > 0 {
        configuration::wait_for_gateways().await;
    }
    Ok(())
}
