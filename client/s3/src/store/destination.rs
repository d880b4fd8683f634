//! Gives a new object its key.
//!
//! A command that creates missing directories would also bring back a bucket that was deleted during the request. So no
//! file is created with such a command. Its directories are created by a separate command that starts at the bucket's
//! inode, and fails if the bucket is gone.
//!
//! Another request may remove those directories again while they are empty, so the step that makes the file appear must
//! be repeatable. A short object is held in memory for that. Any other is first staged outside the bucket, and then
//! renamed.

use bytes::Bytes;
use gabion_client::objects::DIRECTORY_MARKER;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, CreateOptions, Error, ErrorCode, FsPath, Ino, Metadata,
    Precondition,
};
use gabion_protocol::permissions::{AskedMode, NewEntry, NewMode, USUAL_UMASK};
use gabion_protocol::process::wall_ms;
use hyper::HeaderMap;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::access::records;
use crate::errors::{self, from_cluster, precondition_failed};
use crate::http::headers::header;
use crate::memory::REQUEST_BYTES;
use crate::objects::checksums::Digests;
use crate::objects::locks::Lock;
use crate::objects::payload::Payload;
use crate::objects::{attributes, conditions};
use crate::store::empty_directories::{self, WithSettings};
use crate::store::{self, ATTEMPTS_MAX, Object};

/// The longest object that is held in memory instead of being staged.
pub(crate) const SHORT_BYTES_MAX: u64 = REQUEST_BYTES / 2;

/// An object that is about to be written.
pub(crate) struct Destination<'a> {
    pub(crate) object: &'a Object,
    /// What the masters check in the step that makes the object appear.
    pub(crate) precondition: Option<Precondition>,
    /// What protects the object from that step on.
    pub(crate) lock: Lock,
    /// What the source of a copy allows, however its bytes arrive.
    pub(crate) source_mode: Option<NewMode>,
    parent: FsPath,
    /// Whether `parent` existed when the request began, or shortly before.
    has_parent: bool,
}

impl<'a> Destination<'a> {
    /// Prepares to write `object` under the conditions in `headers`. Fails if the bucket is missing or a condition is
    /// false already, so that the client need not send its bytes. If the `length` of the payload is known and short, a
    /// missing bucket may be noticed only by the write.
    pub(crate) async fn prepare(object: &'a Object, headers: &HeaderMap, length: Option<u64>) -> S3Result<Self> {
        let lock = requested_lock(object, headers)?;
        let (parent, _) = object.path.parent_and_name().expect("an object is in a bucket");
        let has_parent = async {
            let known = &object.bucket.known_directories;
            if length.is_some_and(|length| length <= SHORT_BYTES_MAX) && known.contains(&parent) {
                return Ok(true);
            }
            if object.bucket.directory(&parent).await?.is_none() {
                return object.bucket.require().await.map(|_| false);
            }
            known.insert(&parent);
            Ok(true)
        };
        let (has_parent, precondition) = tokio::try_join!(has_parent, precondition(object, headers))?;
        Ok(Self {
            object,
            precondition,
            lock,
            source_mode: None,
            parent,
            has_parent,
        })
    }

    /// Makes `payload` the content of the object, with the attributes `changes`. Fails as [`Payload::store`], or if the
    /// key ends in a slash and the payload is not empty.
    pub(crate) async fn write(
        &self,
        mut payload: Payload,
        changes: Vec<AttributeChange>,
    ) -> S3Result<(Metadata, Digests)> {
        if self.object.is_directory() {
            return self.write_marker(payload, changes).await;
        }
        if self.source_mode.is_none() && payload.has_at_most(SHORT_BYTES_MAX).await? {
            return self.write_short(&payload.into_bytes().await?, changes).await;
        }
        let tags = attributes::tags_among(&changes);
        // The masters count a staged file against the bucket's quota only when it is renamed.
        let bucket = &self.object.bucket;
        let (replaced, free) = tokio::try_join!(self.clear(), bucket.free_bytes(&self.parent))?;
        payload.limit(free.saturating_add(replaced), errors::over_quota)?;
        let (staged, options) = (
            bucket.new_staging_path().await.map_err(from_cluster)?,
            CreateOptions::default().parents(true),
        );
        let (paths, stamps) = ((&staged, &self.object.path), records::stamps_among(&changes));
        let stored = payload.store(&bucket.client, paths, options, store::change(None, changes));
        let (_, digests) = Box::pin(stored).await?;
        let mut file = self.move_in(&staged, self.source_mode, stamps).await?;
        file.attributes.extended.extend(tags);
        Ok((file, digests))
    }

    /// As [`Self::write`], for the result of [`Payload::into_bytes`] and a key that does not end in a slash.
    pub(crate) async fn write_short(
        &self,
        (bytes, digests, crc): &(Bytes, Digests, u32),
        mut changes: Vec<AttributeChange>,
    ) -> S3Result<(Metadata, Digests)> {
        let tags = attributes::tags_among(&changes);
        changes.extend(attributes::for_digests(digests, bytes.len() as u64, *crc));
        let change = self.change(changes);
        let mut file = self.publish(|| Box::pin(self.create(bytes, change.clone()))).await?;
        file.attributes.extended.extend(tags);
        Ok((file, digests.clone()))
    }

    /// Makes the file `staged` the object, and applies `changes` in the same step. It inherits permissions as a new file
    /// does, within the `mode` of its source. The file is deleted if that fails.
    /// Call [`Self::clear`] before the file is staged, because a rename would replace a symlink.
    pub(crate) async fn move_in(
        &self,
        staged: &FsPath,
        mode: Option<NewMode>,
        mut changes: Vec<AttributeChange>,
    ) -> S3Result<Metadata> {
        let bucket = &self.object.bucket;
        let mode = mode.unwrap_or_else(|| NewMode::create(NewEntry::File, USUAL_UMASK));
        changes.push(AttributeChange::Inherit {
            mode: AskedMode::Full(mode),
        });
        let (names, change) = (bucket.names(), self.change(changes));
        let rename = || async {
            match names
                .move_over(staged, Ino::ROOT, &self.object.path, change.clone())
                .await
            {
                // Another attempt cannot help if the staged file is missing rather than the directory.
                Err(error) if error.is_not_found() => {
                    match store::optional(names.stat(staged, AttributeFilter::None).await)? {
                        Some(_) => Err(error),
                        None => Err(Error::new(
                            ErrorCode::Busy,
                            "the upload was completed or aborted by another request",
                        )),
                    }
                }
                moved => moved,
            }
        };
        let moved = self.publish(rename).await;
        if moved.is_err()
            && let Err(error) = store::optional(names.discard(staged, ChangeOptions::default()).await)
        {
            tracing::warn!(%error, "cannot delete the temporary file of a failed upload");
        }
        moved
    }

    /// Removes empty directories that occupy the key, and returns the length of the file that the object will replace.
    /// Fails if anything else blocks the key.
    pub(crate) async fn clear(&self) -> S3Result<u64> {
        let Object { bucket, path, .. } = self.object;
        let found = match bucket.names().stat(path, AttributeFilter::All).await {
            Err(error) if error.is_not_found() => return Ok(0),
            found => found.map_err(from_cluster)?,
        };
        let obstacle = if found.entry.is_file() {
            return Ok(found.entry.length);
        } else if !found.entry.is_directory() {
            Some(format!("{:?} is a symlink", path.as_str()))
        } else if found.attribute(DIRECTORY_MARKER).is_some() {
            Some("the same key already exists with a trailing slash".to_owned())
        } else {
            let removed = empty_directories::remove(bucket, path, found.entry.ino, WithSettings::Keep).await;
            // The exact reason names another key, and the writer may have no right to list the bucket.
            let why = "it names a directory that is not empty, was created outside S3, or has snapshots or settings";
            removed.map_err(from_cluster)?.map(|_| why.to_owned())
        };
        obstacle.map_or(Ok(0), |why| {
            Err(s3_error!(
                InvalidRequest,
                "The key cannot be written, because {why}. {}",
                errors::KEY_RULE
            ))
        })
    }

    /// Returns the options of the step that makes the object appear.
    fn change(&self, mut changes: Vec<AttributeChange>) -> ChangeOptions {
        changes.extend(self.lock.changes());
        self.object.bucket.change(self.precondition, changes)
    }

    async fn create(&self, bytes: &Bytes, change: ChangeOptions) -> Result<Metadata, Error> {
        let Object { bucket, path, .. } = self.object;
        let options = CreateOptions::default().replace(true).length_hint(bytes.len() as u64);
        if bytes.is_empty() {
            return bucket.names().create_empty(path, options, change).await;
        }
        let mut file = bucket.client.create(path, options).await?;
        file.write(bytes).await?;
        file.finish_with(change).await
    }

    /// Runs `attempt`, which makes the file appear in an existing directory, until it finds its directory and its name
    /// free. If the object is refused, the directories that were created for it are removed.
    async fn publish<F>(&self, attempt: impl Fn() -> F) -> S3Result<Metadata>
    where
        F: Future<Output = Result<Metadata, Error>>,
    {
        let Object { bucket, path, .. } = self.object;
        let (mut has_parent, mut has_created_parent) = (self.has_parent, false);
        let attempts = async {
            for _ in 0..ATTEMPTS_MAX {
                if !has_parent && self.parent != bucket.path {
                    bucket.create_directory(&self.parent, ChangeOptions::default()).await?;
                    has_created_parent = true;
                }
                let error = match attempt().await {
                    Ok(file) => return Ok(file),
                    Err(error) => error,
                };
                bucket.known_directories.remove(&self.parent);
                // Nothing may be cleared in another bucket that has taken the name.
                if error.is_not_found() {
                    bucket.require().await?;
                }
                has_parent = !error.is_not_found();
                if !self.may_be_about_directories(&error).await? {
                    return Err(errors::from_creation(error, path));
                }
                self.clear().await?;
            }
            Err(s3_error!(
                SlowDown,
                "The key's parent directories are being changed by concurrent requests. Try again."
            ))
        };
        let published = Box::pin(attempts).await;
        if published.is_err()
            && has_created_parent
            && let Err(error) = bucket.remove_empty_parents(path).await
        {
            tracing::warn!(%error, "failed to remove the empty parent directories after a failed write");
        }
        published
    }

    /// Whether a missing directory, or a directory in the object's place, may have caused `error`.
    async fn may_be_about_directories(&self, error: &Error) -> S3Result<bool> {
        match error.code() {
            ErrorCode::NotFound | ErrorCode::IsDirectory => Ok(true),
            ErrorCode::PreconditionFailed => match self.object.bucket.lookup(&self.object.path).await? {
                Some(found) if !found.entry.is_directory() => Ok(false),
                _ => {
                    self.object.bucket.require().await?;
                    Ok(self.precondition == Some(Precondition::Absent))
                }
            },
            _ => Ok(false),
        }
    }

    async fn write_marker(
        &self,
        mut payload: Payload,
        mut changes: Vec<AttributeChange>,
    ) -> S3Result<(Metadata, Digests)> {
        let Object { bucket, path, .. } = self.object;
        if !payload.has_at_most(0).await? {
            return Err(directory_with_bytes());
        }
        let digests = payload.digest().await?;
        changes.push(attributes::set(DIRECTORY_MARKER, ""));
        changes.extend(self.lock.changes());
        for _ in 0..ATTEMPTS_MAX {
            let old = bucket.inspect(path).await?;
            // The conditions of the request are about the marker, which a directory can lack.
            let exists = old
                .as_ref()
                .is_some_and(|old| old.attribute(DIRECTORY_MARKER).is_some());
            if self
                .precondition
                .is_some_and(|condition| exists == (condition == Precondition::Absent))
            {
                return Err(precondition_failed());
            }
            let change = match &old {
                Some(old) => {
                    let same = Some(Precondition::Inode(old.entry.ino));
                    let replacing = attributes::replacing(old, changes.clone());
                    if exists && old.entry.is_directory() {
                        let change = bucket.change(same, replacing).if_unchanged(old);
                        match store::optional(Box::pin(self.object.change_marker(change)).await) {
                            Ok(Some(replaced)) => return Ok((replaced, digests)),
                            Err(error) if error.code() != ErrorCode::PreconditionFailed => {
                                return Err(from_cluster(error));
                            }
                            _ => bucket.require().await?,
                        };
                        continue;
                    }
                    store::change(same, replacing).if_unchanged(old)
                }
                None => store::change(Some(Precondition::Absent), changes.clone()),
            };
            match bucket.create_directory(path, change).await {
                Err(error) if *error.code() == S3ErrorCode::PreconditionFailed => {}
                created => return Ok((created?, digests)),
            }
        }
        Err(errors::contended())
    }
}

/// Returns the lock that `headers` ask for. Fails if they are invalid, or `object` cannot be locked.
pub(crate) fn requested_lock(object: &Object, headers: &HeaderMap) -> S3Result<Lock> {
    let lock = Lock::of_headers(headers, wall_ms())?;
    if lock != Lock::default() {
        check_lockable(object)?;
    }
    Ok(lock)
}

/// Fails with `InvalidRequest` unless a change can lock `object`.
pub(crate) fn check_lockable(object: &Object) -> S3Result {
    object
        .bucket
        .allowed_by
        .clone()
        .unwrap_or_default()
        .require_object_lock()
}

/// Returns what the masters must check when `object` is written with `headers`. Fails if a condition is false already.
pub(crate) async fn precondition(object: &Object, headers: &HeaderMap) -> S3Result<Option<Precondition>> {
    let condition = |name| header(headers, name).filter(|text| !text.is_empty());
    match (condition("if-match"), condition("if-none-match")) {
        (None, None) => Ok(None),
        (None, Some("*")) => match object.find().await? {
            None => Ok(Some(Precondition::Absent)),
            Some(_) => Err(precondition_failed()),
        },
        (Some(etags), None) => conditions::if_match(&object.require().await?, etags).map(Some),
        _ => Err(s3_error!(
            NotImplemented,
            "A conditional write must use either 'If-Match' or 'If-None-Match: *', but not both."
        )),
    }
}

pub(crate) fn directory_with_bytes() -> S3Error {
    s3_error!(
        InvalidArgument,
        "A key that ends with a slash represents a directory and cannot contain data."
    )
}
