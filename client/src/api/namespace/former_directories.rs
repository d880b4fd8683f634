//! Creates removed directories again, with the owners and permissions that they had.

use gabion_protocol::messages::master::{KeptIn, Query, Response};
use gabion_protocol::previous::removed_directories;

use super::file_by_file::setting;
use crate::base::error::{Context as _, unpack};
use crate::connections::masters::verbatim;
use crate::{ChangeOptions, Client, DirOptions, Error, ErrorCode, FsPath, Ino, Metadata};

impl Client {
    /// Creates `directory` and the missing directories above it as they were at the time `at_ms`. The masters know this as long as
    /// files from them are `kept_in` the trash or as versions, provided that they were removed by release 0.4.0 or later.
    ///
    /// Returns the directories of which nothing is known. They get the default permissions, and no owner.
    ///
    /// # Errors
    /// As [`Self::create_dir`].
    pub async fn recreate_directories(
        &self,
        directory: &FsPath,
        kept_in: KeptIn,
        at_ms: i64,
    ) -> Result<Vec<FsPath>, Error> {
        let mut unknown = Vec::new();
        for path in self.missing_directories(directory).await? {
            let former = self.former_directory(&path, kept_in, at_ms).await?;
            if self.create_dir_like(&path, former.as_ref()).await? && former.is_none() {
                unknown.push(path);
            }
        }
        Ok(unknown)
    }

    /// Creates the directories again that were removed from below `from` at `removed_since_ms` or later, and that the trash remembers.
    /// They get the same paths below `to`, unless those are taken or lack a parent. Directories that were created after
    /// `created_until_ms` are left out. Returns the number of new directories.
    ///
    /// # Errors
    /// As [`Self::create_dir`].
    pub async fn recreate_empty_directories(
        &self,
        (from, to): (&FsPath, &FsPath),
        removed_since_ms: i64,
        created_until_ms: i64,
    ) -> Result<u64, Error> {
        let (mut after, mut created) = (None, 0);
        loop {
            let query = Query::RemovedDirectories {
                path: from.clone(),
                at_ms: removed_since_ms,
                after: after.take(),
            };
            let answer = self.state.masters.query(query).await.map(removed_directories::upgrade);
            let page = unpack!(answer, Response::RemovedDirectories { directories, more } => (directories, more));
            let (directories, more) = page.context(|| format!("cannot list {from}"))?;
            for removed in directories {
                let old = after.insert(removed.path);
                if removed.removed_ms < removed_since_ms || removed.created_ms > created_until_ms {
                    continue;
                }
                let mut below = old.names().skip(from.names().count());
                let path = below.try_fold(to.clone(), |path, name| path.join(name))?;
                if let Some(former) = self.former_directory(old, KeptIn::Trash, removed.removed_ms).await? {
                    match self.create_dir_like(&path, Some(&former)).await {
                        Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::NotDirectory) => {}
                        is_new => created += u64::from(is_new?),
                    }
                }
            }
            if !more {
                return Ok(created);
            }
        }
    }

    /// Returns those of `directory` and its parents that do not exist, from the top down.
    pub(crate) async fn missing_directories(&self, directory: &FsPath) -> Result<Vec<FsPath>, Error> {
        let (mut missing, mut next) = (Vec::new(), Some(directory.clone()));
        while let Some(path) = next {
            match self.stat(&path).await {
                Err(error) if error.is_not_found() => next = path.parent_and_name().map(|(above, _)| above),
                found => {
                    found?;
                    break;
                }
            }
            missing.insert(0, path);
        }
        Ok(missing)
    }

    /// Returns the mode and the attributes of the directory that was at `path` at the time `at_ms`, if the masters know them.
    #[doc(hidden)]
    pub async fn former_directory(
        &self,
        path: &FsPath,
        kept_in: KeptIn,
        at_ms: i64,
    ) -> Result<Option<Metadata>, Error> {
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

    /// Creates the directory `path` with the mode and the attributes of `former`, in one step. Returns `false` if the path is taken.
    pub(crate) async fn create_dir_like(&self, path: &FsPath, former: Option<&Metadata>) -> Result<bool, Error> {
        let created = match former {
            Some(former) => {
                let mut options = ChangeOptions::default();
                options.attributes.changes = setting(former.attributes.clone());
                let directory = DirOptions::default().mode(former.entry.mode);
                verbatim(self.at(Ino::ROOT).create_dir(path, directory, options))
                    .await
                    .map(drop)
            }
            None => self.create_dir(path).await.map(drop),
        };
        match created {
            Err(error) if error.code() == ErrorCode::Exists => Ok(false),
            created => created.map(|()| true),
        }
    }
}
