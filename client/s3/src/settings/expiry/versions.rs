//! Removes the old versions and delete markers that have expired. The masters refuse to remove a locked version.

use futures_util::FutureExt as _;
use gabion_client::versions::{Governance, VersionId};
use gabion_client::{ErrorCode, Precondition};
use s3s::S3Result;

use super::{Expiry, page_query, remove_all};
use crate::errors::from_cluster;
use crate::objects::locks::Lock;
use crate::objects::versions;
use crate::settings::lifecycle::versions::{Removable, Sweep};
use crate::settings::lifecycle::{Candidate, Lifecycle};
use crate::store::{self, Bucket, Object};

impl Expiry {
    /// Removes the expired versions whose keys begin with `prefix`, and returns their number.
    pub(super) async fn expire_versions_below(
        &self,
        bucket: &Bucket,
        rules: &Lifecycle,
        prefix: &str,
        now_ms: i64,
    ) -> S3Result<u64> {
        let (mut sweep, mut after, mut removed) = (Sweep::default(), None, 0);
        loop {
            let query = page_query(prefix, after);
            let page = bucket
                .client
                .list_versions(&bucket.path, query)
                .await
                .map_err(from_cluster)?;
            let mut chosen = Vec::from_iter(page.versions.into_iter().filter_map(|listed| sweep.visit(listed)));
            after = page.next;
            if after.is_none() {
                chosen.extend(sweep.finish());
            }
            chosen.retain(|version| has_expired(rules, version, now_ms));
            let removals = Vec::from_iter(
                chosen
                    .into_iter()
                    .map(|version| self.expire_version(bucket, version, now_ms).boxed()),
            );
            removed += remove_all(bucket, removals).await;
            if after.is_none() {
                return Ok(removed);
            }
        }
    }

    /// Removes `version` if it has expired by the current rules, and returns whether it did.
    async fn expire_version(&self, bucket: &Bucket, version: Removable, now_ms: i64) -> S3Result<bool> {
        let settings = self.settings.find(&bucket.name).await?;
        if !has_expired(&settings.lifecycle, &version, now_ms) {
            return Ok(false);
        }
        let Object { mut bucket, path, .. } = bucket.clone().object(&version.key)?;
        bucket.allowed_by = Some(settings);
        // The revision changes if the version gets other tags, or becomes current again.
        let found = &version.found;
        let change = bucket
            .change(Some(Precondition::Inode(found.entry.ino)), Vec::new())
            .if_unchanged(found);
        let id = VersionId::Number(versions::info(found).number);
        match bucket
            .names()
            .delete_version(&path, id, Governance::Respect, change)
            .await
        {
            Err(error) if error.code() == ErrorCode::Retained => Ok(false),
            deleted => Ok(store::unless_outdated(deleted).map_err(from_cluster)?.is_some()),
        }
    }
}

/// A version that is evidently locked does not count, which spares the masters a refused command in every pass.
fn has_expired(rules: &Lifecycle, Removable { key, found, standing }: &Removable, now_ms: i64) -> bool {
    let lock = Lock::of(found);
    let is_locked = lock.has_legal_hold || lock.retention.is_some_and(|retention| retention.until_ms > now_ms);
    !is_locked && Candidate::new(key, found, now_ms).is_some_and(|version| rules.removes(&version, *standing, now_ms))
}
