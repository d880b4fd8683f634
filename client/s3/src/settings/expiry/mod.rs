//! Applies the lifecycle rules of all buckets.
//!
//! Every gateway does this without knowing of the others. That is safe, because an object is removed only under the
//! condition that it has not changed since it was found to be expired. A pass holds one page of keys at a time.
//!
//! The masters measure every age. A date has passed only if their clock and the gateway's agree on that.

mod versions;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use gabion_client::objects::{self, TAGS, UPLOAD_KEY};
use gabion_client::{FsPath, KeyQuery, Metadata, Precondition, on_behalf_of};
use s3s::S3Result;

use crate::errors::from_cluster;
use crate::objects::attributes;
use crate::settings::lifecycle::{Candidate, Lifecycle};
use crate::settings::{Kind, Settings, SettingsCache, Stored};
use crate::store::removal::Removal;
use crate::store::{self, Bucket, Object, Store, uploads};

/// The user of these removals in the audit trail. No access key can have this name.
const AUDITED_USER: &str = "(lifecycle)";
/// The keys that are read with one query.
const PAGE_KEYS: u32 = 500;
/// The objects that are removed at the same time. Requests share the sessions of the gateway, and must not wait.
const IN_FLIGHT: usize = 8;

/// Removes what has expired.
pub(crate) struct Expiry {
    pub(crate) store: Arc<Store>,
    pub(crate) settings: Arc<SettingsCache>,
    pub(crate) removal: Removal,
}

impl Expiry {
    /// Passes over all buckets, with a pause of `interval` after each pass. This never returns.
    pub(crate) async fn run(self, interval: Duration) {
        loop {
            if let Err(error) = on_behalf_of(AUDITED_USER, self.pass()).await {
                tracing::warn!(
                    error = error.message(),
                    "failed to list the buckets for their lifecycle rules"
                );
            }
            tokio::time::sleep(interval).await;
        }
    }

    async fn pass(&self) -> S3Result {
        let mut entries = pin!(store::entries(self.store.client(), &self.store.root, Stored::filter()));
        while let Some(entry) = entries.try_next().await.map_err(from_cluster)? {
            let Some(stored) =
                Stored::of(entry, &self.store.stamps).filter(|stored| stored.document(Kind::Lifecycle).is_some())
            else {
                continue;
            };
            let (bucket, settings) = (self.store.bucket(stored.bucket())?, Settings::new(&stored));
            if settings.unreadable.contains(&Kind::Lifecycle) {
                tracing::warn!(
                    bucket = bucket.name,
                    "ignoring lifecycle rules that this release cannot read"
                );
            } else if let Err(error) = Box::pin(self.apply(&bucket, &settings)).await {
                tracing::warn!(
                    bucket = bucket.name,
                    error = error.message(),
                    "failed to apply lifecycle rules"
                );
            }
        }
        Ok(())
    }

    /// Looks for what has expired by `settings`. A pass can take long, so each removal is checked against the current rules.
    async fn apply(&self, bucket: &Bucket, settings: &Settings) -> S3Result {
        let (rules, mut removed) = (&settings.lifecycle, 0);
        let now_ms = bucket.client.agreed_time_ms().await.map_err(from_cluster)?;
        for prefix in rules.prefixes() {
            removed += self.expire_below(bucket, rules, prefix, now_ms).await?;
        }
        if settings.is_versioned() {
            for prefix in rules.version_prefixes() {
                removed += self.expire_versions_below(bucket, rules, prefix, now_ms).await?;
            }
        }
        if removed > 0 {
            tracing::info!(bucket = bucket.name, objects = removed, "removed expired objects");
        }
        let mut uploads = pin!(uploads::directories(bucket));
        while let Some(upload) = uploads.try_next().await.map_err(from_cluster)? {
            if is_overdue(rules, &upload, now_ms)
                && is_overdue(&self.settings.find(&bucket.name).await?.lifecycle, &upload, now_ms)
            {
                let key = attributes::text(&upload, UPLOAD_KEY);
                tracing::info!(bucket = bucket.name, key, "aborting an expired multipart upload");
                let path = store::child(&bucket.uploads, &upload.entry.name)?;
                bucket.delete_tree(&path).await?;
            }
        }
        Ok(())
    }

    /// Removes the expired objects whose keys begin with `prefix`, and returns their number.
    async fn expire_below(&self, bucket: &Bucket, rules: &Lifecycle, prefix: &str, now_ms: i64) -> S3Result<u64> {
        let (mut after, mut removed) = (None, 0);
        loop {
            let query = page_query(prefix, after);
            let page = store::optional(bucket.client.list_keys(&bucket.path, query).await);
            let page = page.map_err(from_cluster)?.unwrap_or_default();
            let mut chosen = Vec::new();
            for listed in page.keys {
                if listed
                    .metadata
                    .is_some_and(|found| has_expired(rules, &listed.key, &found, now_ms))
                {
                    chosen.push(self.expire(bucket, listed.key, now_ms).boxed());
                }
            }
            removed += remove_all(bucket, chosen).await;
            after = page.next;
            if after.is_none() {
                return Ok(removed);
            }
        }
    }

    /// Removes the object `key` if it has expired by the current rules, and returns whether it did.
    async fn expire(&self, bucket: &Bucket, key: String, now_ms: i64) -> S3Result<bool> {
        let settings = self.settings.find(&bucket.name).await?;
        let paths = objects::path_of(&bucket.path, &key).ok();
        let paths = paths.zip(FsPath::parse(&format!("/{key}")).ok());
        let (Some(directory), Some((path, relative))) = (settings.directory, paths) else {
            return Ok(false);
        };
        // The path starts at the directory that has these rules, and so cannot lead into a new bucket of the same name.
        let names = bucket.client.at(directory).no_symlinks();
        // The tags or the age may have changed since the page was read.
        let filter = store::with_age([TAGS]);
        let found = store::optional(names.stat(&relative, filter).await).map_err(from_cluster)?;
        let Some(found) = found.filter(|found| has_expired(&settings.lifecycle, &key, found, now_ms)) else {
            return Ok(false);
        };
        let change = store::change(Some(Precondition::Version(found.version())), Vec::new()).if_unchanged(&found);
        let mut bucket = bucket.clone();
        bucket.allowed_by = Some(settings);
        let object = Object {
            bucket,
            key,
            path,
            version: None,
        };
        let removed = self.removal.apply(&object, change).await;
        if store::unless_outdated(removed).map_err(from_cluster)?.is_none() {
            return Ok(false);
        }
        tracing::debug!(
            bucket = object.bucket.name,
            key = object.key,
            "removed an expired object"
        );
        let tidied = object.bucket.remove_empty_parents(&object.path).await;
        tidied.map(|()| true).map_err(from_cluster)
    }
}

/// Runs the `removals`, and returns how many removed something. One that fails must not keep those after it for ever.
async fn remove_all(bucket: &Bucket, removals: Vec<BoxFuture<'_, S3Result<bool>>>) -> u64 {
    let mut outcomes = stream::iter(removals).buffer_unordered(IN_FLIGHT).boxed();
    let (mut removed, mut failure) = (0, None);
    while let Some(outcome) = outcomes.next().await {
        match outcome {
            Ok(is_removed) => removed += u64::from(is_removed),
            Err(error) => failure = Some(error),
        }
    }
    if let Some(error) = failure {
        tracing::warn!(
            bucket = bucket.name,
            error = error.message(),
            "failed to remove an expired object"
        );
    }
    removed
}

fn has_expired(rules: &Lifecycle, key: &str, object: &Metadata, now_ms: i64) -> bool {
    let expiry = Candidate::new(key, object, now_ms).and_then(|object| rules.expiry(&object));
    expiry.is_some_and(|(ms, _)| ms <= now_ms)
}

fn is_overdue(rules: &Lifecycle, upload: &Metadata, now_ms: i64) -> bool {
    let known = attributes::text(upload, UPLOAD_KEY).zip(objects::upload_began_ms(&upload.entry.name));
    // The time in the id is that of the gateway which began the upload.
    let abortion = known.and_then(|(key, began_ms)| rules.abortion(key, began_ms.max(upload.arrived_ms(now_ms))));
    abortion.is_some_and(|(ms, _)| ms <= now_ms)
}

fn page_query(prefix: &str, after: Option<String>) -> KeyQuery {
    KeyQuery {
        prefix: prefix.to_owned(),
        after,
        attributes: store::with_age([TAGS]),
        limit: PAGE_KEYS,
        ..KeyQuery::default()
    }
}
