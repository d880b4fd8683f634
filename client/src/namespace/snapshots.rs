//! Snapshots: what a directory held at one moment, readable at `DIRECTORY/.snapshot/NAME/…`.

use gabion_protocol::FsPath;
use gabion_protocol::limits::{LIST_PAGE_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::master::{Op, Query, Response, SnapshotAfter, SnapshotInfo};

use crate::error::{Context as _, unpack};
use crate::{Client, Error};

impl Client {
    /// Creates the snapshot `name` of a directory and returns it. That takes the same short time whatever the directory
    /// holds, and later changes do not show in the snapshot.
    ///
    /// # Errors
    /// `ErrorCode::Exists` if the directory has a snapshot of that name, `ErrorCode::InvalidPath` if `name` cannot name
    /// a snapshot, `ErrorCode::LimitExceeded` if there are too many snapshots, `ErrorCode::NotFound` or
    /// `ErrorCode::NotDirectory` if `directory` is none, `ErrorCode::ReadOnly` in a snapshot, and any error of reaching
    /// the masters ([`Error`]).
    pub async fn create_snapshot(&self, directory: &FsPath, name: &str) -> Result<SnapshotInfo, Error> {
        let op = Op::CreateSnapshot {
            path: directory.clone(),
            name: name.to_owned(),
        };
        let answer = self.inner.masters.command(op).await;
        unpack!(answer, Response::Snapshot(info) => info)
            .context(|| format!("cannot create the snapshot {directory}@{name}"))
    }

    /// Removes the snapshot `name` of a directory. The space that only this snapshot took is freed in the background.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such directory or snapshot, and any error of reaching the masters
    /// ([`Error`]).
    pub async fn remove_snapshot(&self, directory: &FsPath, name: &str) -> Result<(), Error> {
        let op = Op::RemoveSnapshot {
            path: directory.clone(),
            name: name.to_owned(),
        };
        let answer = self.inner.masters.command(op).await;
        unpack!(answer, Response::Done => ()).context(|| format!("cannot remove the snapshot {directory}@{name}"))
    }

    /// Returns all snapshots of `directory`, or of all directories if that is `None`.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such directory, and any error of reaching the masters ([`Error`]).
    pub async fn snapshots(&self, directory: Option<&FsPath>) -> Result<Vec<SnapshotInfo>, Error> {
        let what = || match directory {
            Some(directory) => format!("cannot list the snapshots of {directory}"),
            None => "cannot list the snapshots".to_owned(),
        };
        let mut all: Vec<SnapshotInfo> = Vec::new();
        loop {
            let query = Query::Snapshots {
                path: directory.cloned(),
                after: all.last().map(|last| SnapshotAfter {
                    root: last.root,
                    name: last.name.clone(),
                }),
                limit: LIST_PAGE_MAX as u32,
            };
            let answer = self.inner.masters.query(query).await;
            let mut page = unpack!(answer, Response::Snapshots(page) => page).context(what)?;
            let more = page.more && !page.snapshots.is_empty();
            all.append(&mut page.snapshots);
            if !more {
                return Ok(all);
            }
        }
    }
}

/// Returns the path at which the snapshot `name` of a directory can be read.
///
/// # Errors
/// `ErrorCode::InvalidPath` if `name` cannot be part of a path or the path would be too long.
pub fn snapshot_path(directory: &FsPath, name: &str) -> Result<FsPath, Error> {
    Ok(directory.join(SNAPSHOT_DIRECTORY)?.join(name)?)
}
