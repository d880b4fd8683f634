//! Finds one version of an object.

use std::future::ready;

use futures_util::{Stream, TryStreamExt as _, stream};
use gabion_client::objects::{DIRECTORY_MARKER, ETAG};
use gabion_client::versions::{VERSIONS_DIRECTORY, VersionId, archived_path};
use gabion_client::{AttributeFilter, Error, FileReader, FsPath, KeyQuery, Metadata};
use gabion_protocol::limits::LIST_PAGE_MAX;
use hyper::header::{ALLOW, HeaderValue, LAST_MODIFIED};
use s3s::{S3Error, S3Result, s3_error};

use super::{ATTEMPTS_MAX, Bucket, Object, optional};
use crate::errors::{self, from_cluster};
use crate::http::headers::date_value;
use crate::objects::imported::{NamedId, SOURCE};
use crate::objects::{attributes, versions};

/// An id that no version has.
const NO_VERSION: VersionId = VersionId::Number(u64::MAX);
/// The length of the first page of a key's history.
const FIRST_PAGE: u32 = 16;

impl Object {
    /// Returns the place of `version`. A directory and an object in an unversioned bucket have only the null version, which is
    /// the current one.
    pub(super) async fn with_version(mut self, version: Option<NamedId>) -> S3Result<Self> {
        match version {
            Some(id) if self.has_versions() => {
                self.version = Some(Box::pin(self.own_id(id)).await?.unwrap_or(NO_VERSION));
                Ok(self)
            }
            None | Some(NamedId::NULL) => Ok(self),
            Some(_) => Err(s3_error!(
                InvalidArgument,
                "This key is not versioned, so its only version ID is null."
            )),
        }
    }

    /// Returns the cluster's id for the version that `named` stands for; `None` if that is an imported id which no version has.
    ///
    /// An imported id costs a query for each thousand versions of the key. The oldest version with the id counts, so no writer can
    /// take it over.
    pub(crate) async fn own_id(&self, named: NamedId) -> S3Result<Option<VersionId>> {
        if let NamedId::Own(id) = named {
            return Ok(Some(id));
        }
        let history =
            history(&self.bucket, &self.key, &[SOURCE, ETAG]).try_filter(|found| ready(NamedId::of(found) == named));
        let oldest = history
            .try_fold(None, |_, found| ready(Ok(Some(versions::info(&found).id()))))
            .await;
        Ok(optional(oldest).map_err(from_cluster)?.flatten())
    }

    pub(crate) fn has_versions(&self) -> bool {
        self.bucket.is_versioned && !self.is_directory()
    }

    /// Returns the version `id` or else the newest one, even if it is a delete marker.
    pub(crate) async fn find_version(&self, id: Option<VersionId>) -> S3Result<Option<Metadata>> {
        let found = self
            .bucket
            .names()
            .find_version(&self.path, id, AttributeFilter::all_with_versions())
            .await;
        Ok(optional(found).map_err(from_cluster)?.map(|(_, found)| dated(found)))
    }

    /// Returns the version `id`, unless it is a delete marker.
    pub(super) async fn find_content(&self, id: VersionId) -> S3Result<Option<Metadata>> {
        Ok(self
            .find_version(Some(id))
            .await?
            .filter(|found| !versions::info(found).is_marker))
    }

    /// As [`Self::find_content`]. The current version gets the additions of [`super::Bucket::inspect`].
    pub(super) async fn inspect_version(&self, id: VersionId) -> S3Result<Option<Metadata>> {
        for _ in 0..ATTEMPTS_MAX {
            let wanted = match self.find_content(id).await? {
                Some(found) if !versions::info(&found).is_old => found.version(),
                found => return Ok(found),
            };
            if let Some(current) = self.bucket.inspect(&self.path).await?
                && current.version() == wanted
            {
                return Ok(Some(current));
            }
        }
        Err(errors::contended())
    }

    pub(super) async fn open_version(&self, id: VersionId) -> S3Result<(Option<FileReader>, Metadata)> {
        let opened = self
            .bucket
            .names()
            .open_version(&self.path, id, AttributeFilter::all_with_versions())
            .await;
        match optional(opened).map_err(from_cluster)? {
            Some((reader, found)) if !versions::info(&found).is_marker => Ok((Some(reader), dated(found))),
            _ => Err(self.missing().await),
        }
    }

    /// Returns the path of the file that held the version `found` when it was read.
    pub(crate) fn stored_path(&self, found: &Metadata) -> S3Result<FsPath> {
        let Some(version) = found.version_info().filter(|version| version.is_old) else {
            return Ok(self.path.clone());
        };
        let position = archived_path(&self.key, version.number);
        FsPath::parse(&format!("{}/{VERSIONS_DIRECTORY}/{position}", self.bucket.path)).map_err(S3Error::internal_error)
    }

    /// Returns the error for an object that was not found. It says whether the bucket, the key or the version is missing, and its
    /// headers name any delete marker.
    pub(crate) async fn missing(&self) -> S3Error {
        self.explain_absence().await.unwrap_or_else(|failure| failure)
    }

    async fn explain_absence(&self) -> S3Result<S3Error> {
        if !self.has_versions() {
            return Ok(self.bucket.lacks(&self.key).await);
        }
        let marker = self
            .find_version(self.version)
            .await?
            .filter(|found| versions::info(found).is_marker);
        let mut headers = marker
            .as_ref()
            .map(|marker| versions::headers(marker, true))
            .unwrap_or_default();
        let mut error = match (self.version, marker) {
            (None, _) => self.bucket.lacks(&self.key).await,
            (Some(_), None) => {
                self.bucket.require().await?;
                s3_error!(NoSuchVersion, "The key {:?} has no such version.", self.key)
            }
            (Some(_), Some(marker)) => {
                headers.insert(ALLOW, HeaderValue::from_static("DELETE"));
                headers.insert(
                    LAST_MODIFIED,
                    date_value(&attributes::timestamp(marker.entry.modified_ms))?,
                );
                s3_error!(
                    MethodNotAllowed,
                    "The version {} is a delete marker.",
                    NamedId::of(&marker)
                )
            }
        };
        error.set_headers(headers);
        Ok(error)
    }
}

/// Returns the versions of `key` in a versioned `bucket` from the newest to the oldest, with the attributes `names`.
pub(crate) fn history<'a>(
    bucket: &'a Bucket,
    key: &'a str,
    names: &'a [&str],
) -> impl Stream<Item = Result<Metadata, Error>> + Send + 'a {
    // Most keys have few versions, and the rest of a page would be filled with the keys that begin alike.
    let pages = stream::try_unfold(Some((None, FIRST_PAGE)), move |next| async move {
        let Some((after, limit)) = next else { return Ok(None) };
        let query = KeyQuery {
            prefix: key.to_owned(),
            after,
            is_recursive: true,
            marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
            attributes: AttributeFilter::Named(names.iter().map(|name| (*name).to_owned()).collect()),
            limit,
        };
        let page = bucket.client.list_versions(&bucket.path, query).await?;
        let next = page
            .next
            .filter(|_| page.versions.last().is_some_and(|last| last.key == key));
        let own = page.versions.into_iter().filter(|listed| listed.key == key);
        let found = Vec::from_iter(own.filter_map(|listed| listed.metadata).map(Ok));
        Ok::<_, Error>(Some((
            stream::iter(found),
            next.map(|after| (Some(after), LIST_PAGE_MAX as u32)),
        )))
    });
    pages.try_flatten()
}

/// Gives `found` the time that it has in a listing of versions.
fn dated(mut found: Metadata) -> Metadata {
    found.entry.modified_ms = versions::created_ms(&found);
    found
}
