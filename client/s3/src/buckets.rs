//! Creating, listing and deleting buckets.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use gabion_client::objects::DIRECTORY_MARKER;
use gabion_client::{AttributeFilter, DirOptions, KeyQuery, Precondition};
use gabion_protocol::process::wall_ms;
use s3s::dto::{self, ListBucketsInput, ListBucketsOutput};
use s3s::{S3Result, s3_error};

use crate::errors::from_cluster;
use crate::keys::AccessKey;
use crate::store::{self, Bucket, Store};
use crate::{attributes, listing};

/// The attribute with the time at which a bucket was created, in milliseconds since 1970.
const CREATED: &str = "s3.created";
/// The most buckets in one answer, as in S3.
const PAGE_BUCKETS_MAX: i32 = 10_000;

/// Creates `bucket`. Fails with `BucketAlreadyOwnedByYou` if it exists.
pub(crate) async fn create(bucket: &Bucket) -> S3Result {
    let change = store::change(None, vec![attributes::set(CREATED, wall_ms().to_string())]);
    match bucket
        .names()
        .create_dir(&bucket.path, DirOptions::default(), change)
        .await
    {
        Err(error) if error.is_already_exists() => Err(match bucket.lookup(&bucket.path).await? {
            Some(found) if !found.entry.is_directory() => {
                s3_error!(BucketAlreadyExists, "{} exists and is no directory.", bucket.path)
            }
            _ => s3_error!(BucketAlreadyOwnedByYou, "The bucket {} exists already.", bucket.name),
        }),
        created => created.map(drop).map_err(from_cluster),
    }
}

/// Returns a page of the buckets that `key` reaches.
pub(crate) async fn list(store: &Store, key: &AccessKey, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let limit = input.max_buckets.unwrap_or(PAGE_BUCKETS_MAX).clamp(1, PAGE_BUCKETS_MAX) as usize;
    let prefix = input.prefix.as_deref().unwrap_or_default();
    let filter = AttributeFilter::Named(vec![CREATED.to_owned()]);
    let mut entries = pin!(store::entries_after(
        store.client(),
        &store.root,
        input.continuation_token,
        filter
    ));
    let (mut buckets, mut continuation_token) = (Vec::<dto::Bucket>::new(), None);
    while let Some(found) = entries.try_next().await.map_err(from_cluster)? {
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
            bucket_region: None,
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
    let directory = bucket.require().await?;
    let not_empty = |what: &str| s3_error!(BucketNotEmpty, "The bucket {} still holds {what:?}.", bucket.name);
    let query = KeyQuery {
        limit: 1,
        marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
        ..Default::default()
    };
    if let Some(first) = bucket
        .client
        .list_keys(&bucket.path, query)
        .await
        .map_err(from_cluster)?
        .keys
        .first()
    {
        return Err(not_empty(&first.key));
    }
    // One by one, and never recursively: the masters refuse a directory into which an object was put meanwhile.
    let names = bucket.names();
    let mut ancestors = vec![(bucket.path.clone(), directory.entry.ino)];
    while let Some((path, ino)) = ancestors.last() {
        let page = names
            .list(path, None, 1, AttributeFilter::All)
            .await
            .map_err(from_cluster)?;
        let Some(first) = page.entries.first() else {
            let change = store::change(Some(Precondition::Inode(*ino)), Vec::new());
            names.delete(path, change).await.map_err(from_cluster)?;
            ancestors.pop();
            continue;
        };
        let path = store::child(path, &first.entry.name)?;
        if !first.entry.is_directory() || first.attribute(DIRECTORY_MARKER).is_some() {
            return Err(not_empty(path.as_str()));
        }
        ancestors.push((path, first.entry.ino));
    }
    bucket.delete_tree(&bucket.uploads).await
}
