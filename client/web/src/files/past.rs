//! Opens a file as it is, or as it was in an old version or in the trash. A file in a snapshot has a path of its own.
//!
//! A mount shows neither old versions nor the trash to other users. Here a person can read one if they could have read it where it
//! was, can still reach that place, and can read the file that is there now.

use gabion_client::versions::{VersionId, existed_since_ms};
use gabion_client::{AttributeFilter, FileReader, FsPath, Ino, KeptIn, Metadata, TrashEntry, TrashRef};
use gabion_protocol::messages::master::Computed;
use gabion_protocol::permissions::{READ, SEARCH};

use super::{Files, Found, beginning, filter, is_regular};
use crate::problem::{Problem, Result};

/// Which state of a path is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Present,
    Version(VersionId),
    Trash(Ino),
}

impl Files {
    /// Opens a state of the file at `found`, if the person may read it.
    pub(crate) async fn open(&self, found: &Found, source: Source) -> Result<(FileReader, Metadata)> {
        let (reader, opened) = match source {
            Source::Present => {
                let (base, rest) = found.handle()?;
                Box::pin(self.at(base).open(&rest, filter())).await?
            }
            Source::Version(id) => {
                let (reader, version) = Box::pin(self.at(Ino::ROOT).open_version(&found.path, id, filter())).await?;
                self.require_version(found, &version, None).await?;
                (reader, version)
            }
            Source::Trash(ino) => {
                self.trashed(found, ino).await?;
                Box::pin(self.at(ino).open(&FsPath::root(), filter())).await?
            }
        };
        self.require((&found.path, &opened), READ, "read it")?;
        match is_regular(&opened) {
            true => Ok((reader, opened)),
            false => Err(Problem::invalid(format!(
                "{} is a special file, and has no content.",
                found.path
            ))),
        }
    }

    /// Fails unless the person may read the old `version` of the file at `found`. If its name is shown below the directory `listed`,
    /// they must also have been allowed to list the directories in between.
    pub(super) async fn require_version(
        &self,
        found: &Found,
        version: &Metadata,
        listed: Option<&FsPath>,
    ) -> Result<()> {
        if version.version_info().is_none_or(|info| info.is_marker) {
            return Err(Problem::not_found(&found.path));
        }
        self.require((&found.path, version), READ, "read this version")?;
        self.require_present_readable(found)?;
        self.require_former(found, (KeptIn::Versions, existed_since_ms(version)), listed)
            .await
    }

    /// Returns the entry `ino` of the trash, if it was removed from the path of `found` and the person could see it there.
    ///
    /// The trash remembers only the path, and another directory can take that by a rename. So unless the entry's own directory is
    /// still there, only its owner gets it.
    pub(super) async fn trashed(&self, found: &Found, ino: Ino) -> Result<TrashEntry> {
        let removed = self.client.trash_entry(&TrashRef::Ino(ino)).await?;
        let (true, Some((above, _))) = (removed.path == found.path, found.path.parent_and_name()) else {
            return Err(Problem::not_found(&found.path));
        };
        if self.user.is_none() {
            return Ok(removed);
        }
        self.require_present_readable(found)?;
        if let Ok((parent, _)) = found.parent() {
            let revisions = AttributeFilter::computed::<&str>(&[Computed::PathRevisions], []);
            let named = self.at(Ino::ROOT).stat(&above, revisions).await?;
            let has_stayed = named
                .path_revisions
                .into_iter()
                .all(|arrival| arrival <= removed.id.removed);
            if has_stayed && named.entry.ino == parent.entry.ino {
                return self
                    .require((&above, parent), READ | SEARCH, "see what it held")
                    .map(|()| removed);
            }
        }
        if !self.owns(&self.at(ino).stat(&FsPath::root(), filter()).await?) {
            return Err(Problem::denied("see what it held", &above));
        }
        self.require_former(found, (KeptIn::Trash, removed.removed_ms), None)
            .await
            .map(|()| removed)
    }

    fn require_present_readable(&self, found: &Found) -> Result<()> {
        let present = found.entry().ok().filter(|present| present.entry.is_file());
        present.map_or(Ok(()), |present| self.require((&found.path, present), READ, "read it"))
    }

    /// Fails unless the directories above `found` let the person pass at the time `at_ms`, and list those from `listed` down.
    async fn require_former(
        &self,
        found: &Found,
        (kept_in, at_ms): (KeptIn, i64),
        listed: Option<&FsPath>,
    ) -> Result<()> {
        if self.user.is_none() {
            return Ok(());
        }
        let (depth, rights) = (found.path.names().count(), self.client.rights().await?.rights);
        for above in (1..depth).map(|depth| beginning(&found.path, depth)) {
            // The directories above a grant show no permissions, and let everybody pass.
            if !rights.allows(gabion_client::Right::Read, &above) {
                continue;
            }
            let former = self.client.former_directory(&above, kept_in, at_ms).await?;
            let wanted = if listed.is_some_and(|top| top.holds(&above)) {
                READ | SEARCH
            } else {
                SEARCH
            };
            if !former.is_some_and(|former| self.may(&former, wanted)) {
                return Err(Problem::denied("see what it held", &above));
            }
        }
        Ok(())
    }
}
