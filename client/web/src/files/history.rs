//! Finds the earlier states of a file or folder that a person may read. A file in a snapshot has a path of its own.

use gabion_client::procedures::history::{self, History};
use gabion_client::versions::VersionId;
use gabion_client::{FsPath, Ino, Metadata, TrashRef};
use gabion_protocol::permissions::{READ, SEARCH};

use super::{Files, Found, filter};
use crate::problem::{Problem, Result};

/// The most states that a page shows, and the most that are searched for them.
const SHOWN_MAX: usize = 300;
const EXAMINED_MAX: usize = 20_000;

/// Which state of a path is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Present,
    Version(VersionId),
    Trash(Ino),
    /// What went to the trash inside the folder with this number.
    Removed(Ino),
}

impl Files {
    /// Returns the history of the path of `found`, where nothing need be now.
    pub(crate) async fn history(&self, found: &Found) -> Result<History> {
        if let Some(folder) = found.entry().ok().filter(|folder| folder.entry.is_directory()) {
            self.require((&found.path, folder), READ | SEARCH, "list it")?;
        }
        let options = history::Options {
            reader: self.user.as_ref().map(|user| user.account.clone()),
            limit: SHOWN_MAX,
            examined_max: EXAMINED_MAX,
        };
        match Box::pin(history::list(&self.client, &found.path, &options)).await {
            // The person may only pass through this folder.
            Err(error) if error.is_permission_denied() && found.entry().is_ok() => Ok(History::default()),
            listed => Ok(listed?),
        }
    }

    /// Returns the state `source` of the path of `found`, if the person may read it.
    pub(super) async fn earlier(&self, found: &Found, source: Source) -> Result<Metadata> {
        let in_trash = async |what| {
            let removed = self.client.trash_entry(&what).await?;
            match removed.path == found.path {
                true => Ok(self.at(removed.id.ino).stat(&FsPath::root(), filter()).await?),
                false => Err(Problem::not_found(&found.path)),
            }
        };
        let state = match source {
            Source::Present => found.entry()?.clone(),
            Source::Version(id) => {
                self.at(Ino::ROOT)
                    .find_version(&found.path, Some(id), filter().and_symlinks())
                    .await?
                    .1
            }
            Source::Trash(ino) => in_trash(TrashRef::Ino(ino)).await?,
            Source::Removed(ino) => {
                let path = found.path.clone();
                in_trash(TrashRef::Through { path, ino }).await?
            }
        };
        self.require_state(found, source, &state).map(|()| state)
    }

    /// Fails unless the person may read `state`, which was found as the state `source` of `found`.
    pub(super) fn require_state(&self, found: &Found, source: Source, state: &Metadata) -> Result<()> {
        let is_marker = state.version_info().is_some_and(|info| info.is_marker);
        // Without the permissions of the past, only the file that is at the path may be read.
        let is_checked = source == Source::Present
            || self.user.is_none()
            || state.past.is_some()
            || found.entry().is_ok_and(|present| present.entry.ino == state.entry.ino);
        match is_checked && !is_marker {
            true => self.require((&found.path, state), READ, "read it"),
            false => Err(Problem::not_found(&found.path)),
        }
    }
}
