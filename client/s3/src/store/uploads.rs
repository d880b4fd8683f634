//! Unfinished multipart uploads, as they are kept in the cluster.
//!
//! An upload is the directory `ROOT/.uploads/BUCKET/ID`, outside its bucket. Its attributes are those of the future
//! object, and the ones below. A part is a file in it, named by its number in five digits. `ROOT/.uploads` also holds
//! the files that [`crate::store::destination`] stages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt as _, future};
use gabion_client::objects::{self, UPLOAD_KEY, new_upload_id, salvaged_part_path, upload_began_ms};
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, CreateOptions, DirOptions, Error, ErrorCode, FileVersion, FsPath,
    Ino, Metadata, Precondition, SourceRange,
};
use gabion_protocol::messages::master::EditAction;
use gabion_protocol::permissions::{AskedMode, NewEntry, NewMode, USUAL_UMASK};
use gabion_protocol::process::wall_ms;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::errors::{self, from_cluster};
use crate::objects::attributes;
use crate::objects::checksums::{Digests, Scheme};
use crate::objects::hashing::HashThreads;
use crate::objects::part_sizes::{PARTS_MAX, check_part_number};
use crate::objects::payload::Payload;
use crate::operations::copy::Source;
use crate::store::destination::Destination;
use crate::store::{self, ATTEMPTS_MAX, Bucket, Object, STAGED_PREFIX, Store};

/// The number of replicas of all parts. Files are joined only if they agree in it, and the default may change.
const REPLICAS: &str = "s3.upload.replicas";
/// The inode of the bucket's directory, in decimal. A later bucket of the same name must not get at the upload.
const BUCKET: &str = "s3.upload.bucket";
/// The encoded mode that the source of a copied part allows, in decimal. This is an attribute of the part.
const SOURCE_MODE: &str = "s3.upload.source-mode";
const CHECKSUM_ALGORITHM: &str = "s3.upload.checksum-algorithm";
const CHECKSUM_TYPE: &str = "s3.upload.checksum-type";

/// Parts that are joined by one command.
const GROUP_PARTS: usize = 250;
const SCAN_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// The age at which a staged file counts as abandoned. A running gateway renames it within moments.
const STAGED_TIME_MAX: Duration = Duration::from_secs(60 * 60);

/// An upload that existed a moment ago.
pub(crate) struct Upload<'a> {
    bucket: &'a Bucket,
    object: &'a FsPath,
    path: FsPath,
    pub(crate) directory: Metadata,
}

impl<'a> Upload<'a> {
    /// Begins an upload after which `object` has the attributes `changes`, and returns its id.
    pub(crate) async fn create(
        object: &Object,
        scheme: Option<Scheme>,
        mut changes: Vec<AttributeChange>,
    ) -> S3Result<String> {
        let bucket = &object.bucket;
        let directory = bucket.require().await?;
        let replicas = bucket.client.defaults().await.map_err(from_cluster)?.replicas;
        changes.extend([
            attributes::set(UPLOAD_KEY, object.key.as_str()),
            attributes::set(BUCKET, directory.0.to_string()),
            attributes::set(REPLICAS, replicas.to_string()),
        ]);
        if let Some(scheme) = scheme {
            changes.push(attributes::set(CHECKSUM_ALGORITHM, scheme.algorithm.name()));
            changes.push(attributes::set(CHECKSUM_TYPE, scheme.kind()));
        }
        let id = new_upload_id();
        let (path, options) = (
            store::child(&bucket.uploads, &id)?,
            DirOptions::default().parents(true).mode(store::PRIVATE_MODE),
        );
        bucket
            .names()
            .create_dir(&path, options, store::change(None, changes))
            .await
            .map_err(from_cluster)?;
        // DeleteBucket removes the uploads after the bucket. If it has missed this one, the bucket is gone by now.
        if bucket.directory(&bucket.path).await? != Some(directory) {
            bucket.delete_tree(&path).await?;
            return Err(bucket.missing());
        }
        Ok(id)
    }

    /// Returns the upload `id` of `object`. Fails with `NoSuchUpload` or `NoSuchBucket` if there is none.
    pub(crate) async fn open(object: &'a Object, id: &str) -> S3Result<Self> {
        let bucket = &object.bucket;
        if let Some(path) = upload_began_ms(id).and_then(|_| bucket.uploads.join(id).ok())
            && let (Some(directory), owner) = tokio::try_join!(bucket.lookup(&path), bucket.require())?
            && belongs_to(&directory, owner)
            && attributes::text(&directory, UPLOAD_KEY) == Some(&object.key)
        {
            return Ok(Self {
                bucket,
                object: &object.path,
                path,
                directory,
            });
        }
        Err(no_such_upload(bucket).await)
    }

    /// Returns the kind of checksum with which the upload was begun.
    pub(crate) fn scheme(&self) -> Option<Scheme> {
        scheme(&self.directory)
    }

    /// Returns the path of a part. Fails as [`check_part_number`].
    fn part_path(&self, number: i32) -> S3Result<FsPath> {
        store::child(&self.path, &part_name(check_part_number(number)?))
    }

    /// Stores a part with the attributes `changes`, in place of an earlier one with its `number`. Fails as [`Payload::store`], or if
    /// the upload has ended meanwhile.
    pub(crate) async fn store_part(
        &self,
        number: i32,
        mut payload: Payload,
        changes: Vec<AttributeChange>,
    ) -> S3Result<(Metadata, Digests)> {
        let path = self.part_path(number)?;
        self.apply_quota(&mut payload).await?;
        let options = CreateOptions {
            replicas: self.replicas(),
            ..Default::default()
        };
        let salvaged_as = salvaged_part_path(self.object, &self.directory.entry.name, number);
        let paths = (&path, salvaged_as.as_ref().unwrap_or(&path));
        match payload
            .store(&self.bucket.client, paths, options, store::change(None, changes))
            .await
        {
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => Err(no_such_upload(self.bucket).await),
            stored => self.acknowledge(stored?).await,
        }
    }

    /// Makes a `range` of `source` a part, which shares its chunks if the masters allow that. The bytes are read anyway,
    /// because clients expect their MD5. Fails as [`Self::store_part`].
    pub(crate) async fn copy_part(
        &self,
        number: i32,
        source: Source,
        range: Range<u64>,
        threads: &HashThreads,
    ) -> S3Result<(Metadata, Digests)> {
        let (path, algorithm) = (self.part_path(number)?, self.scheme().map(|scheme| scheme.algorithm));
        let bytes = || Payload::of_object(source.reader.clone(), range.clone(), algorithm, threads);
        let mode = Vec::from_iter(
            source
                .mode()
                .map(|mode| attributes::set(SOURCE_MODE, u32::from(AskedMode::Full(mode)).to_string())),
        );
        if self.replicas() == Some(source.found.entry.replicas) {
            let (offset, length) = (range.start, range.end - range.start);
            let mut payload = bytes()?;
            self.apply_quota(&mut payload).await?;
            let (digests, crc) = payload.read_into(None).await?;
            let shared = SourceRange {
                path: source.object.stored_path(&source.found)?,
                version: source.found.version(),
                offset,
                length,
                crc,
            };
            let change = store::copy_change(
                &source.found,
                [attributes::for_digests(&digests, length, crc), mode.clone()].concat(),
            );
            match store::optional(self.bucket.names().copy_range(shared, &path, change).await) {
                Ok(Some(part)) => return self.acknowledge((part, digests)).await,
                Err(error) if !matches!(error.code(), ErrorCode::InvalidArgument | ErrorCode::Conflict) => {
                    return Err(from_cluster(error));
                }
                // If the source has just been replaced or removed, the reader still has the version that was checked.
                Ok(None) | Err(_) => {}
            }
        }
        self.store_part(number, bytes()?, mode).await
    }

    /// Returns a `part` that has been stored, unless the upload has ended. A new entry does not change the revision of a directory, so
    /// this changes it explicitly. [`remove_if_unchanged`] then either sees the part, or has already removed the upload.
    async fn acknowledge<T>(&self, part: T) -> S3Result<T> {
        let mut change = store::change(None, Vec::new());
        change.attributes.modified_ms = Some(wall_ms());
        match store::optional(self.bucket.names().update(&self.path, change).await).map_err(from_cluster)? {
            Some(_) => Ok(part),
            None => Err(no_such_upload(self.bucket).await),
        }
    }

    fn replicas(&self) -> Option<u8> {
        attributes::text(&self.directory, REPLICAS)?.parse().ok()
    }

    /// Refuses a part for which the bucket has no room. The masters count parts only when they become an object.
    async fn apply_quota(&self, payload: &mut Payload) -> S3Result {
        let mut free = self.bucket.free_bytes(&self.bucket.path).await?;
        if free < u64::MAX {
            // The object that the upload replaces makes room for it.
            let replaced = self.bucket.lookup(self.object).await?;
            let replaced = replaced.filter(|found| found.entry.is_file());
            free = free.saturating_add(replaced.map_or(0, |found| found.entry.length));
        }
        payload.limit(free, errors::over_quota)
    }

    /// Returns the parts whose numbers are greater than `after`, in order.
    pub(crate) fn parts(&self, after: i32) -> impl Stream<Item = S3Result<(i32, Metadata)>> {
        let after = Some(part_name(after.clamp(0, PARTS_MAX)));
        store::entries_after(&self.bucket.client, &self.path, after, AttributeFilter::All)
            .map_err(from_cluster)
            .try_filter_map(|part| future::ok(part.entry.name.parse().ok().map(|number| (number, part))))
    }

    /// Joins `parts`, each given by number and version, into the object `to` with the attributes `changes`. Fails if a
    /// part has another version by now, or another request has created the current version from this upload.
    pub(crate) async fn publish(
        &self,
        parts: &[(i32, FileVersion)],
        mut to: Destination<'_>,
        changes: Vec<AttributeChange>,
    ) -> S3Result<Metadata> {
        // A repeated request must not add a second version, which might be locked for years.
        let is_guarded = to.object.has_versions() && to.precondition.is_none();
        for _ in 0..ATTEMPTS_MAX {
            if is_guarded {
                to.precondition = Some(self.guard().await?);
            }
            match Box::pin(self.try_publish(parts, &to, changes.clone())).await {
                Err(error) if is_guarded && *error.code() == S3ErrorCode::PreconditionFailed => {}
                published => return published,
            }
        }
        Err(errors::contended())
    }

    /// Returns the precondition that the key keeps its current file. Fails with `NoSuchUpload` if this upload has created that file.
    async fn guard(&self) -> S3Result<Precondition> {
        let id = self.directory.entry.name.as_str();
        match self.bucket.lookup(self.object).await? {
            Some(found) if attributes::text(&found, attributes::ORIGIN) == Some(id) => {
                Err(no_such_upload(self.bucket).await)
            }
            Some(found) if found.entry.is_file() => Ok(Precondition::Inode(found.entry.ino)),
            Some(_) | None => Ok(Precondition::Absent),
        }
    }

    async fn try_publish(
        &self,
        parts: &[(i32, FileVersion)],
        to: &Destination<'_>,
        changes: Vec<AttributeChange>,
    ) -> S3Result<Metadata> {
        to.clear().await?;
        // A late repetition of a part causes this. The client's next attempt finds out whether its list still holds.
        let changed = || {
            s3_error!(
                SlowDown,
                "A part was replaced or removed while the upload was being completed. Try again."
            )
        };
        let failed = |error: Error| {
            if error.is_conflict() || error.is_not_found() {
                changed()
            } else {
                from_cluster(error)
            }
        };
        // The masters take sources by name. So the parts first go into files that no other request knows; if they have
        // their versions afterwards, those files hold the bytes for which the object's digests were computed.
        let client = &self.bucket.client;
        let attempt = store::random_hex::<8>().map_err(from_cluster)?;
        let mut groups = Vec::new();
        for group in parts.chunks(GROUP_PARTS) {
            let sources: S3Result<Vec<_>> = group.iter().map(|(number, _)| self.part_path(*number)).collect();
            let path = store::child(&self.path, &format!("group-{attempt}-{}", groups.len()))?;
            client
                .compose(&sources?, &path, store::change(None, Vec::new()))
                .await
                .map_err(failed)?;
            groups.push(path);
        }
        let stored: BTreeMap<_, _> = self
            .parts(0)
            .map_ok(|(number, part)| (number, (part.version(), mode_of_part(&part))))
            .try_collect()
            .await?;
        let mut mode: Option<NewMode> = None;
        for (number, version) in parts {
            let (_, allowed) = stored
                .get(number)
                .filter(|(found, _)| found == version)
                .ok_or_else(changed)?;
            mode = Some(mode.unwrap_or(*allowed).common(*allowed));
        }
        let staged = match groups.as_slice() {
            [only] => only.clone(),
            _ => {
                let path = store::child(&self.path, &format!("object-{attempt}"))?;
                let joined = client.compose(&groups, &path, store::change(None, Vec::new())).await;
                joined.map(|_| path).map_err(failed)?
            }
        };
        to.move_in(&staged, mode, changes).await
    }

    /// Deletes the upload and its parts permanently.
    pub(crate) async fn remove(&self) -> S3Result {
        self.bucket.delete_tree(&self.path).await
    }
}

/// Returns the most that an object may allow if it contains `part`. A part that was uploaded has the usual mode.
fn mode_of_part(part: &Metadata) -> NewMode {
    let copied = attributes::text(part, SOURCE_MODE).and_then(|text| text.parse().ok());
    AskedMode::from(copied.unwrap_or(part.entry.mode & 0o777)).resolve(NewEntry::File, USUAL_UMASK)
}

/// Whether `upload` was begun in the bucket whose directory is `bucket`. Earlier releases and the `object_store` adapter do not store
/// that, but an upload is always newer than its bucket.
pub(crate) fn belongs_to(upload: &Metadata, bucket: Ino) -> bool {
    attributes::text(upload, BUCKET).map_or(upload.entry.ino > bucket, |stored| stored == bucket.0.to_string())
}

/// Deletes the uploads of a bucket that has been deleted. A new bucket of the same name keeps its own.
pub(crate) async fn remove_orphans(bucket: &Bucket) -> S3Result {
    let mut all = pin!(directories(bucket));
    while let Some(upload) = all.try_next().await.map_err(from_cluster)? {
        let successor = bucket.directory(&bucket.path).await?;
        if !successor.is_some_and(|successor| belongs_to(&upload, successor)) {
            bucket
                .delete_tree(&store::child(&bucket.uploads, &upload.entry.name)?)
                .await?;
        }
    }
    match store::optional(bucket.names().delete(&bucket.uploads, ChangeOptions::default()).await) {
        Err(error) if error.code() != ErrorCode::NotEmpty => Err(from_cluster(error)),
        _ => Ok(()),
    }
}

/// Returns the kind of checksum with which the upload in `directory` was begun.
pub(crate) fn scheme(directory: &Metadata) -> Option<Scheme> {
    let text = |name| attributes::text(directory, name);
    Scheme::parse(text(CHECKSUM_ALGORITHM)?, text(CHECKSUM_TYPE)).ok()
}

/// Returns the directories of the uploads in `bucket`, each with its bucket, the key of its object and its kind of checksum.
pub(crate) fn directories(bucket: &Bucket) -> impl Stream<Item = Result<Metadata, Error>> {
    let filter = store::with_age([UPLOAD_KEY, BUCKET, CHECKSUM_ALGORITHM, CHECKSUM_TYPE]);
    store::entries(&bucket.client, &bucket.uploads, filter)
}

fn part_name(number: i32) -> String {
    format!("{number:05}")
}

/// Returns the error for an upload that was not found: `NoSuchUpload`, or `NoSuchBucket` if that is the reason.
pub(crate) async fn no_such_upload(bucket: &Bucket) -> S3Error {
    bucket.require().await.err().unwrap_or_else(|| {
        s3_error!(
            NoSuchUpload,
            "The multipart upload does not exist. It may have been completed or aborted, or it may have expired."
        )
    })
}

/// Removes uploads that have received no part for the time `keep`, and the staged files of gateways that were killed. Every
/// gateway runs this, and it never returns.
pub(crate) async fn remove_idle_periodically(store: Arc<Store>, keep: Duration) {
    loop {
        if let Err(error) = remove_idle(&store, keep).await {
            tracing::warn!(error = error.message(), "failed to remove idle multipart uploads");
        }
        tokio::time::sleep(SCAN_INTERVAL.min(keep)).await;
    }
}

/// Returns the time since `found` arrived. It must have been read with its age.
fn age(found: &Metadata, now_ms: i64) -> Duration {
    Duration::from_millis(now_ms.saturating_sub(found.arrived_ms(now_ms)).max(0) as u64)
}

/// Returns whether `upload` and all its parts are older than `keep`.
async fn is_idle(bucket: &Bucket, upload: &Metadata, keep: Duration, now_ms: i64) -> S3Result<bool> {
    if age(upload, now_ms) <= keep {
        return Ok(false);
    }
    let path = store::child(&bucket.uploads, &upload.entry.name)?;
    let parts = store::entries(&bucket.client, &path, store::with_age([]));
    let are_old = parts.try_all(|part| future::ready(age(&part, now_ms) > keep));
    are_old.await.map_err(from_cluster)
}

async fn remove_idle(store: &Store, keep: Duration) -> S3Result {
    let all = store.uploads()?;
    let now_ms = store.client().agreed_time_ms().await.map_err(from_cluster)?;
    let mut buckets = pin!(store::entries(store.client(), &all, store::with_age([])));
    while let Some(found) = buckets.try_next().await.map_err(from_cluster)? {
        let bucket = &store.bucket(&found.entry.name)?;
        if found.entry.name.starts_with(STAGED_PREFIX) {
            if age(&found, now_ms) > STAGED_TIME_MAX {
                tracing::info!(
                    name = found.entry.name,
                    "removing the temporary file of an abandoned upload"
                );
                bucket.delete_tree(&store::child(&all, &found.entry.name)?).await?;
            }
            continue;
        }
        let mut uploads = pin!(directories(bucket));
        while let Some(directory) = uploads.try_next().await.map_err(from_cluster)? {
            if let Some(key) = attributes::text(&directory, UPLOAD_KEY)
                && is_idle(bucket, &directory, keep, now_ms).await?
                && remove_if_unchanged(bucket, &directory).await?
            {
                tracing::info!(bucket = bucket.name, key, "removed an idle multipart upload");
            }
        }
    }
    Ok(())
}

/// Deletes `upload` unless a part has been acknowledged since it was read, and returns whether it did. The deletion of a tree takes no
/// condition, so a conditional rename ends the upload first.
async fn remove_if_unchanged(bucket: &Bucket, upload: &Metadata) -> S3Result<bool> {
    let path = store::child(&bucket.uploads, &upload.entry.name)?;
    let staged = bucket.new_staging_path().await.map_err(from_cluster)?;
    let rename = EditAction::Rename {
        from_base: Ino::ROOT,
        from: path.clone(),
        replace: false,
    };
    let edits = [
        (&path, EditAction::Update, ChangeOptions::default().if_unchanged(upload)),
        (&staged, rename, ChangeOptions::default()),
    ];
    let ended = match store::unless_outdated(objects::edit_together(&bucket.client, edits).await) {
        Ok(None) => return Ok(false),
        Ok(Some(())) => &staged,
        // Masters whose disks are full refuse the rename, but they refuse new parts too.
        Err(error) if error.code() == ErrorCode::NoSpace => &path,
        Err(error) => return Err(from_cluster(error)),
    };
    bucket.delete_tree(ended).await.map(|()| true)
}
