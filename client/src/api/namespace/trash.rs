//! The trash: removals that can be undone for a while.

use std::time::Duration;

use gabion_protocol::ErrorCode;
use gabion_protocol::limits::{BATCH_ROWS_MAX, LIST_PAGE_MAX};
use gabion_protocol::messages::master::{
    EditAction, Op, Query, Response, TrashAfter, TrashEntry, TrashId, TrashLoss, TrashPage, TrashRef,
};
use gabion_protocol::{FsPath, Ino, previous};

use crate::api::client::Disposal;
use crate::base::error::{Context as _, unpack};
use crate::{ChangeOptions, Client, Error, Removed};

/// What a removal moved to the trash, and how it can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trashed {
    /// What is no longer at its path.
    pub removed: Removed,
    /// Its id in the trash. `None` if the cluster keeps no trash: then it is gone for good. Versioned files have no id either.
    pub id: Option<Ino>,
    /// For how long it can be restored.
    pub keep: Duration,
}

impl Client {
    /// Returns a client for which the trash keeps what it replaces or truncates, or does not. Bypassing it needs the `manage` right.
    ///
    /// The new client has its own session and its own bandwidth limit, so create it once and clone it.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    #[must_use]
    pub fn with_trash(&self, uses_trash: bool) -> Self {
        Self::run(self.state.with_terms(|terms| terms.bypasses_trash = !uses_trash))
    }

    /// Moves the file, symlink or empty directory at `path` to the trash, from where [`Client::restore`] brings it
    /// back. If the cluster keeps no trash, it is deleted for good.
    ///
    /// # Errors
    /// As [`Client::delete`].
    pub async fn move_to_trash(&self, path: &FsPath) -> Result<Trashed, Error> {
        self.trash_at(path, false).await
    }

    /// Moves what is at `path` to the trash in one step, a directory with all it holds. [`Client::restore`] brings it
    /// back. If the cluster keeps no trash, everything is deleted for good.
    ///
    /// A tree with [versioned](crate::versions) files is removed file by file. Those become old versions instead. While
    /// versioning is suspended, they do go to the trash.
    ///
    /// # Errors
    /// As [`Client::delete_all`].
    pub async fn move_all_to_trash(&self, path: &FsPath) -> Result<Trashed, Error> {
        match self.trash_at(path, true).await {
            Err(error) if error.code() == ErrorCode::Versioned => Ok(Trashed {
                removed: self.remove_file_by_file(path, Disposal::Trash).await?,
                id: None,
                keep: Duration::ZERO,
            }),
            trashed => trashed,
        }
    }

    /// Deletes temporary files as [`Client::delete_all`] does, or moves them to the trash if the key may not bypass that.
    ///
    /// # Errors
    /// As [`Client::move_all_to_trash`].
    #[doc(hidden)]
    pub async fn discard_all(&self, path: &FsPath) -> Result<(), Error> {
        match self.delete_all(path).await {
            Err(error) if error.code() == ErrorCode::WrongRole => self.move_all_to_trash(path).await.map(drop),
            deleted => deleted.map(drop),
        }
    }

    pub(super) async fn trash_at(&self, path: &FsPath, recursive: bool) -> Result<Trashed, Error> {
        let what = || format!("cannot remove {path}");
        let action = EditAction::Trash { recursive };
        match self.send_edit(path, action, ChangeOptions::default()).await {
            Ok(Response::Trashed {
                ino,
                files,
                directories,
                bytes,
                keep_ms,
            }) => Ok(Trashed {
                removed: Removed {
                    files,
                    directories,
                    bytes,
                },
                id: Some(ino),
                keep: Duration::from_millis(keep_ms),
            }),
            answer => Ok(Trashed {
                removed: Removed::of(answer).context(what)?,
                id: None,
                keep: Duration::ZERO,
            }),
        }
    }

    /// Returns the mode and the attributes of the directory that was at `path` at the time `at_ms`, if the masters know them.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn former_directory(
        &self,
        path: &FsPath,
        kept_in: crate::KeptIn,
        at_ms: i64,
    ) -> Result<Option<crate::Metadata>, Error> {
        let query = Query::FormerDirectory {
            path: path.clone(),
            kept_in,
            at_ms,
        };
        match self.state.masters.query(query).await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            answer => {
                unpack!(answer, Response::Metadata(found) => Some(*found)).context(|| format!("cannot find {path}"))
            }
        }
    }

    /// Returns a page of the trash, beginning with what will be deleted first: at most `limit` entries that follow
    /// `after`, and never more than 1000.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub(crate) async fn trash_page(&self, after: Option<TrashAfter>, limit: u32) -> Result<TrashPage, Error> {
        let query = Query::Trash { after, limit };
        let answer = self.state.masters.query(query).await.map(previous::trash::unpack);
        unpack!(answer, Response::Trash(page) => page).context(|| "cannot list the trash")
    }

    /// Returns the settings and totals of the trash, in a page without entries.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn trash_summary(&self) -> Result<TrashPage, Error> {
        let (goes, ino) = (gabion_protocol::ids::StateTime(u64::MAX), Ino(u64::MAX));
        self.trash_page(Some(TrashAfter { goes, ino }), 1).await
    }

    /// Returns what the masters have deleted from the trash for lack of space, as far as it may have been at or below `path`.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn trash_losses(&self, path: &FsPath) -> Result<Vec<TrashLoss>, Error> {
        let mut losses = self.trash_summary().await?.given_up;
        losses.retain(|loss| path.holds(&loss.directory) || loss.directory.holds(path));
        Ok(losses)
    }

    /// Returns the whole trash. Settings and totals are those of the last page. Each page is consistent in itself;
    /// changes between two pages may or may not be included.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn trash_all(&self) -> Result<TrashPage, Error> {
        let mut entries: Vec<TrashEntry> = Vec::new();
        loop {
            let after = entries.last().map(|last| TrashAfter {
                goes: last.goes,
                ino: last.id.ino,
            });
            let mut page = self.trash_page(after, LIST_PAGE_MAX as u32).await?;
            // A page without entries is the end, whatever it says about more.
            let more = page.more && !page.entries.is_empty();
            entries.append(&mut page.entries);
            if !more {
                return Ok(TrashPage { entries, ..page });
            }
        }
    }

    /// Returns the entries of the trash that were removed from one of `paths` or from below it, in no particular order. Symlinks in the
    /// paths are not followed.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn trash_below(&self, paths: &[&FsPath]) -> Result<Vec<TrashEntry>, Error> {
        let mut entries = Vec::new();
        for path in paths {
            let Some(below) = self.trash_below_one(path).await? else {
                entries = self.trash_all().await?.entries;
                entries.retain(|entry| paths.iter().any(|path| path.holds(&entry.path)));
                break;
            };
            entries.extend(below);
        }
        Ok(entries)
    }

    /// Returns `None` if the key may read only parts of the tree.
    async fn trash_below_one(&self, path: &FsPath) -> Result<Option<Vec<TrashEntry>>, Error> {
        let mut entries: Vec<TrashEntry> = Vec::new();
        loop {
            let after = entries.last().map(|last| (last.path.clone(), last.id.removed));
            let query = Query::TrashBelow {
                path: path.clone(),
                after,
            };
            let answer = self.state.masters.query(query).await.map(previous::trash::unpack);
            let page = match unpack!(answer, Response::Trash(page) => page) {
                Err(error) if matches!(error.code, ErrorCode::WrongRole | ErrorCode::NotFound) => {
                    return Ok(None);
                }
                page => page.context(|| format!("cannot list the trash of {path}"))?,
            };
            entries.extend(page.entries);
            if !page.more {
                return Ok(Some(entries));
            }
        }
    }

    /// Returns one entry of the trash.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if it is not in the trash, and any error of reaching the masters ([`Error`]).
    pub async fn trash_entry(&self, of: &TrashRef) -> Result<TrashEntry, Error> {
        let query = Query::Trashed { what: of.clone() };
        let answer = self.state.masters.query(query).await.map(previous::trash::unpack);
        unpack!(answer, Response::TrashEntry(entry) => entry).context(|| format!("cannot find {of} in the trash"))
    }

    /// Deletes entries of the trash for good and returns what was deleted. Entries that are not in the trash any more
    /// are skipped, and so are those that were restored and removed again since they were listed.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]). Some of the entries may be deleted by then.
    pub async fn empty_trash(&self, entries: &[TrashId]) -> Result<Removed, Error> {
        let what = || "cannot empty the trash";
        let mut removed = Removed::default();
        for batch in entries.chunks(BATCH_ROWS_MAX) {
            let op = Op::EmptyTrash {
                entries: batch.to_vec(),
            };
            let more = Removed::of(self.state.masters.command(op).await).context(what)?;
            removed.files += more.files;
            removed.directories += more.directories;
            removed.bytes += more.bytes;
        }
        Ok(removed)
    }
}
