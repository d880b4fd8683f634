//! Snapshots: what a directory held at one moment, readable at `DIRECTORY/.snapshot/NAME/…`.

use gabion_protocol::FsPath;
use gabion_protocol::limits::{LIST_PAGE_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::master::mirrors::Displacement;
use gabion_protocol::messages::master::{
    Call, Freshness, HistoryPage, HistoryPart, LockEnd, Op, Query, Response, ScheduleInfo, ScheduleRule, SnapshotAfter,
    SnapshotAnswer, SnapshotChange, SnapshotDetails, SnapshotInfo, SnapshotQuery,
};

use crate::base::error::{Context as _, unpack};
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
        let answer = self.state.masters.command(op).await;
        unpack!(answer, Response::Snapshot(info) => info)
            .context(|| format!("cannot create the snapshot {directory}@{name}"))
    }

    /// Removes the snapshot `name` of a directory. The space that only this snapshot took is freed in the background.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such directory or snapshot, `ErrorCode::ReadOnly` if it is locked, and any error of
    /// reaching the masters ([`Error`]).
    pub async fn remove_snapshot(&self, directory: &FsPath, name: &str) -> Result<(), Error> {
        let op = Op::RemoveSnapshot {
            path: directory.clone(),
            name: name.to_owned(),
        };
        let answer = self.state.masters.command(op).await;
        unpack!(answer, Response::Done => ()).context(|| format!("cannot remove the snapshot {directory}@{name}"))
    }

    /// Returns all snapshots of `directory`, or of all directories if that is `None`.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such directory, and any error of reaching the masters ([`Error`]).
    pub async fn snapshots(&self, directory: Option<&FsPath>) -> Result<Vec<SnapshotInfo>, Error> {
        let request = |last: Option<&SnapshotInfo>| {
            let (path, after, limit) = (directory.cloned(), last.map(SnapshotAfter::from), LIST_PAGE_MAX as u32);
            Call::query(Query::Snapshots { path, after, limit }, Freshness::Linearizable)
        };
        let page = |answer| unpack!(answer, Response::Snapshots(page) => (page.snapshots, page.more));
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| cannot_list("snapshots", directory))
    }

    /// Returns the page of the history of `path` that begins at `part`, and that path without symlinks.
    pub(crate) async fn history_page(&self, path: &FsPath, part: HistoryPart) -> Result<(FsPath, HistoryPage), Error> {
        self.history_under(path, None, part).await
    }

    /// As [`Self::history_page`], for the states under the name to which a `lead` points.
    pub(crate) async fn history_under(
        &self,
        path: &FsPath,
        lead: Option<&gabion_protocol::messages::master::Lead>,
        part: HistoryPart,
    ) -> Result<(FsPath, HistoryPage), Error> {
        let query = Query::History {
            path: path.clone(),
            part,
            lead: lead.cloned().map(Box::new),
        };
        let answer = self.state.masters.query(query).await;
        unpack!(answer, Response::History { path, page } => (path, page))
            .context(|| format!("cannot list the history of {path}"))
    }

    /// Returns the same snapshots as [`Self::snapshots`], each with its expiry and its lock.
    ///
    /// # Errors
    /// As [`Self::snapshots`].
    pub async fn snapshot_details(&self, directory: Option<&FsPath>) -> Result<Vec<SnapshotDetails>, Error> {
        let request = |last: Option<&SnapshotDetails>| {
            let (path, after) = (directory.cloned(), last.map(|last| SnapshotAfter::from(&last.info)));
            about(SnapshotQuery::Details { path, after })
        };
        let page = |answer| unpack!(answer, Response::AboutSnapshots(SnapshotAnswer::Details { snapshots, more }) => (snapshots, more));
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| cannot_list("snapshots", directory))
    }

    /// Locks a snapshot, or extends its lock. Nobody can then remove it before `end`, and this cannot be undone.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without an operator's key, `ErrorCode::ReadOnly` if the snapshot is already locked for longer,
    /// `ErrorCode::InvalidArgument` unless `end` is within the next ten years, `ErrorCode::NotFound` if there is no such snapshot,
    /// any error of reaching the masters ([`Error`]).
    pub async fn lock_snapshot(&self, directory: &FsPath, name: &str, end: LockEnd) -> Result<(), Error> {
        let (path, change) = (
            directory.clone(),
            SnapshotChange::Lock {
                name: name.to_owned(),
                end,
            },
        );
        let answer = self.state.masters.command(Op::KeepSnapshots { path, change }).await;
        unpack!(answer, Response::Done => ()).context(|| format!("cannot lock the snapshot {directory}@{name}"))
    }

    /// Replaces the snapshot schedule of a directory, or removes it if there are no `rules`. A new rule takes its first snapshot
    /// within seconds. Existing snapshots keep their expiry and their locks.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` if an old or a new rule is locked and the key is not an operator's, `ErrorCode::InvalidArgument` for
    /// an invalid rule, `ErrorCode::LimitExceeded` if the schedules would keep too many snapshots, `ErrorCode::NotFound` if there
    /// is no such directory, and any error of reaching the masters ([`Error`]).
    pub async fn set_snapshot_schedule(&self, directory: &FsPath, rules: &[ScheduleRule]) -> Result<(), Error> {
        let (path, change) = (directory.clone(), SnapshotChange::Schedule(rules.to_vec()));
        let answer = self.state.masters.command(Op::KeepSnapshots { path, change }).await;
        let verb = if rules.is_empty() { "clear" } else { "set" };
        unpack!(answer, Response::Done => ()).context(|| format!("cannot {verb} the schedule of {directory}"))
    }

    /// Returns the snapshot schedule of `directory` if it has one, or those of all directories if that is `None`.
    ///
    /// # Errors
    /// As [`Self::snapshots`].
    pub async fn snapshot_schedules(&self, directory: Option<&FsPath>) -> Result<Vec<ScheduleInfo>, Error> {
        let request = |last: Option<&ScheduleInfo>| {
            let (path, after) = (directory.cloned(), last.map(|last| last.root));
            about(SnapshotQuery::Schedules { path, after })
        };
        let page = |answer| unpack!(answer, Response::AboutSnapshots(SnapshotAnswer::Schedules { schedules, more }) => (schedules, more));
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| cannot_list("schedules", directory))
    }

    /// Returns the schedules whose directories have moved, and have been replaced by directories without a schedule.
    ///
    /// # Errors
    /// Any error of reaching the masters.
    #[doc(hidden)]
    pub async fn displaced_schedules(&self) -> Result<Vec<Displacement>, Error> {
        let answer = self.state.masters.ask(about(SnapshotQuery::Displaced)).await;
        unpack!(answer, Response::AboutSnapshots(SnapshotAnswer::Displaced(found)) => found)
            .context(|| cannot_list("schedules", None))
    }
}

fn about(query: SnapshotQuery) -> Call {
    Call::query(Query::AboutSnapshots(query), Freshness::Linearizable)
}

fn cannot_list(what: &str, directory: Option<&FsPath>) -> String {
    match directory {
        Some(directory) => format!("cannot list the {what} of {directory}"),
        None => format!("cannot list the {what}"),
    }
}

/// Returns the path at which the snapshot `name` of a directory can be read.
///
/// # Errors
/// `ErrorCode::InvalidPath` if `name` cannot be part of a path or the path would be too long.
pub fn snapshot_path(directory: &FsPath, name: &str) -> Result<FsPath, Error> {
    Ok(directory.join(SNAPSHOT_DIRECTORY)?.join(name)?)
}
