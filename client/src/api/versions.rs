//! The versions of files, and Object Lock.
//!
//! In a versioned directory, the masters keep the previous content whenever any client replaces, changes or removes a file. To
//! enable that, pass [`VersionChange::Enable`] to [`At::update`]. Then use [`Client::list_versions`] and the calls of [`At`] that
//! take a [`VersionId`].

use gabion_protocol::limits::LIST_PAGE_MAX;
pub use gabion_protocol::messages::master::{
    DefaultRetention, ListedVersion, RETENTION_MAX, Retention, RetentionMode, RetentionPeriod, VERSIONS_DIRECTORY,
    VersionChange, VersionId, VersionInfo, VersionPage, Versioning, archived_path, split_version_position,
    version_position,
};
use gabion_protocol::messages::master::{EditAction, MetadataRead, Query, Response, VersionAction};

use crate::base::error::{Context as _, unpack};
use crate::{
    At, AttributeFilter, ChangeOptions, Client, Error, ErrorCode, FileReader, FsPath, Ino, KeyQuery, Metadata,
};

/// How often a call looks for a version that other clients keep moving.
const ATTEMPTS_MAX: usize = 16;

/// How a deletion treats a retention in governance mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Governance {
    /// The deletion fails.
    Respect,
    /// The deletion succeeds if the key has the `manage` right.
    Bypass,
}

/// Returns when a version was created, in milliseconds since 1970. A file that predates versioning counts as having always existed,
/// because programs can set its modification time at will.
#[must_use]
pub(crate) fn existed_since_ms(version: &Metadata) -> i64 {
    let numbered = version.version_info().filter(|info| info.number > 0);
    numbered.map_or(i64::MIN, |info| info.created_ms)
}

impl At {
    /// Returns the version `id` at `path`, or the newest one, which may be a delete marker. Also returns the absolute path at which
    /// that version is stored now. Outside versioned directories, each file is its own null version.
    pub async fn find_version(
        &self,
        path: &FsPath,
        id: Option<VersionId>,
        filter: AttributeFilter,
    ) -> Result<(FsPath, Metadata), Error> {
        let answer = self.query(path, filter, MetadataRead::Version { id }).await;
        unpack!(answer, Response::Version { path, metadata } => (path, *metadata))
            .context(|| format!("cannot find {path}"))
    }

    /// Opens the version `id` at `path` for reading. A delete marker reads as an empty file.
    pub async fn open_version(
        &self,
        path: &FsPath,
        id: VersionId,
        filter: AttributeFilter,
    ) -> Result<(FileReader, Metadata), Error> {
        let (filter, root) = (filter.and_versions(), self.rebased(Ino::ROOT));
        for _ in 0..ATTEMPTS_MAX {
            let (stored, found) = self.find_version(path, Some(id), AttributeFilter::None).await?;
            match root.open(&stored, filter.clone()).await {
                Ok((reader, opened)) if opened.version() == found.version() => return Ok((reader, opened)),
                Err(error) if !error.is_not_found() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Err(Error::new(
            ErrorCode::Conflict,
            format!("cannot open {path}: other clients keep changing it"),
        ))
    }

    /// Applies `options` to the version `id` at `path`. This sets attributes, a retention or a legal hold.
    pub async fn update_version(
        &self,
        path: &FsPath,
        id: VersionId,
        options: ChangeOptions,
    ) -> Result<Metadata, Error> {
        self.change("change", path, EditAction::Version(VersionAction::Update(id)), options)
            .await
    }

    /// Permanently deletes the version `id` at `path`, and returns it. If it was the newest, the next one becomes current. A
    /// symlink or special file does so only after another of those.
    ///
    /// # Errors
    /// [`ErrorCode::Retained`] if it is locked, and [`ErrorCode::Conflict`] if another entry blocks the path of the next version.
    pub async fn delete_version(
        &self,
        path: &FsPath,
        id: VersionId,
        governance: Governance,
        options: ChangeOptions,
    ) -> Result<Metadata, Error> {
        let bypass_governance = governance == Governance::Bypass;
        let action = EditAction::Version(VersionAction::Delete { id, bypass_governance });
        self.change("delete a version of", path, action, options).await
    }

    /// Removes the file at `path` if there is one, and returns the new delete marker. Without `uses_trash`, a null version that the
    /// marker replaces is deleted permanently.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if `path` is not in a versioned directory.
    pub async fn add_delete_marker(
        &self,
        path: &FsPath,
        uses_trash: bool,
        options: ChangeOptions,
    ) -> Result<Metadata, Error> {
        let action = match uses_trash {
            true => VersionAction::AddMarker,
            false => VersionAction::AddMarkerWithoutTrash,
        };
        self.change("remove", path, EditAction::Version(action), options).await
    }

    /// Checks that the cluster's limit allows retaining a new version at `path` until `until_ms` milliseconds since 1970.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if it does not.
    #[doc(hidden)]
    pub async fn check_retention(&self, path: &FsPath, until_ms: i64) -> Result<(), Error> {
        let action = EditAction::Version(VersionAction::CheckRetention { until_ms });
        let answer = self.send(self.base, path, action, ChangeOptions::default()).await;
        answer.map(drop).context(|| format!("cannot lock {path}"))
    }
}

impl Client {
    /// Returns a page of the versions below `directory`, in the order of [`Self::list_keys`] and then from the newest to the oldest.
    /// [`KeyQuery::after`] is a [`version_position`], whose version need not exist. Every page but the last is full.
    ///
    /// # Errors
    /// As [`Self::list_keys`].
    pub async fn list_versions(&self, directory: &FsPath, mut query: KeyQuery) -> Result<VersionPage, Error> {
        let mut versions = Vec::new();
        query.limit = query.limit.clamp(1, LIST_PAGE_MAX as u32);
        loop {
            let answer = self
                .state
                .masters
                .query(Query::Versions {
                    path: directory.clone(),
                    keys: query.clone(),
                })
                .await;
            let page =
                unpack!(answer, Response::Versions(page) => page).context(|| format!("cannot list {directory}"))?;
            query.limit = query.limit.saturating_sub(page.versions.len() as u32);
            versions.extend(page.versions);
            if page.next.is_none() || query.limit == 0 {
                let next = versions
                    .last()
                    .filter(|_| page.next.is_some())
                    .map(ListedVersion::position);
                return Ok(VersionPage { versions, next });
            }
            query.after = page.next;
        }
    }
}
