//! Finds the versions that Object Lock retains in compliance mode, and that a round harms.
//!
//! A round may harm such a version: in a rollback, or because the source has broken its own lock. Refusing would stop the mirror for
//! years. Instead, `rescue` copies the version at the end of the round. If there is no place for the copy, the snapshot that the round
//! starts from is locked until the retention ends.

use std::cell::Cell;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::MirrorSnapshot;
use gabion_protocol::messages::master::{RetentionMode, VersionState};
use gabion_protocol::path::FsPath;

use super::bases::Bases;
use super::rescue;
use crate::cluster::events;
use crate::features::versions::{self, folders};
use crate::history::slot::Slot;
use crate::history::{self, version_index};
use crate::store::key::{
    Deadline, Inode, InodeKey, RescueKey, RescueTask, Revision, SnapshotKey, Total, TotalKey, Version,
};
use crate::store::rows::RowsError;
use crate::store::tx::Tx;

/// The snapshot that a round starts from.
pub(super) struct Start {
    row: SnapshotKey,
    pub(super) revision: Revision,
    wall_ms: i64,
    can_rescue: bool,
    /// No version that this command has left to the rescue is retained beyond this deadline.
    pub(super) harmed_until: Cell<Option<Deadline>>,
}

/// Returns the later of two optional deadlines.
pub(super) fn later(one: Option<Deadline>, other: Option<Deadline>) -> Option<Deadline> {
    one.into_iter().chain(other).reduce(Deadline::extended_to)
}

pub(super) fn retained_until(version: &Version) -> Option<Deadline> {
    version
        .retention
        .filter(|(mode, _)| *mode == RetentionMode::Compliance)
        .map(|(_, until)| until)
}

impl Start {
    pub(super) fn new(snapshot: &MirrorSnapshot, Bases { root, wall_ms }: Bases, can_rescue: bool) -> Self {
        Self {
            row: SnapshotKey {
                root,
                name: snapshot.name.clone(),
            },
            revision: Revision(snapshot.revision),
            wall_ms,
            can_rescue,
            harmed_until: Cell::new(None),
        }
    }

    /// Requests the rescue `task` for the inode `ino`, or else locks the snapshot.
    fn protect(&self, tx: &mut Tx<'_>, (task, ino): (u8, Ino), until: Option<Deadline>) -> Result<(), RowsError> {
        if !self.can_rescue || until.is_none_or(|until| until.has_passed(tx.clocks(self.wall_ms))) {
            return self.lock(tx, until);
        }
        self.harmed_until.set(later(self.harmed_until.get(), until));
        let (root, revision) = (self.row.root, self.revision);
        rescue::request(
            tx,
            &RescueKey {
                root,
                revision,
                task,
                ino,
            },
        )
    }

    /// Locks the snapshot, unless `until` has passed.
    pub(super) fn lock(&self, tx: &mut Tx<'_>, until: Option<Deadline>) -> Result<(), RowsError> {
        if let Some(until) = until.filter(|until| !until.has_passed(tx.clocks(self.wall_ms))) {
            let mut snapshot = tx.require(&self.row)?;
            if snapshot.deadlines.lock.is_none() {
                let text = format!("locked the snapshot {} to keep retained versions", self.row.name);
                events::record_for_sender(tx, &text, self.wall_ms)?;
            }
            snapshot.deadlines.lock = Some(snapshot.deadlines.lock.unwrap_or(until).extended_to(until));
            tx.put(&self.row, &snapshot);
        }
        Ok(())
    }

    /// Keeps all retained versions of the mirror.
    pub(super) fn keep_all(&self, tx: &mut Tx<'_>) -> Result<(), RowsError> {
        let until = versions::compliance_until(tx.rows(), self.row.root)?;
        self.protect(tx, (RescueTask::SEARCH, self.row.root), until)
    }

    /// Keeps the file `ino` if it is retained, before it is overwritten or deleted. A file that this round has created needs no keeping.
    pub(super) fn keep(&self, tx: &mut Tx<'_>, ino: Ino) -> Result<(), RowsError> {
        let until = tx
            .require(&InodeKey(ino))?
            .stored_version()
            .as_ref()
            .and_then(retained_until);
        if until.is_some()
            && let Some(old) = history::get(tx.base(), &InodeKey(ino), Some(self.revision))?
        {
            self.protect(
                tx,
                (RescueTask::COPY, ino),
                old.stored_version().as_ref().and_then(retained_until),
            )?;
        }
        Ok(())
    }

    /// Keeps what would lose its protection because the inode `ino` has got the name `path`.
    pub(super) fn check_place(&self, tx: &mut Tx<'_>, ino: Ino, path: &FsPath) -> Result<(), RowsError> {
        if !version_index::contains_versioned(tx.rows(), self.row.root)? || Slot::of(tx.rows(), path)?.is_some() {
            return Ok(());
        }
        let at = Some(self.revision);
        let has_versions = |total: Total| total.files > 0 || total.directories > 0 && folders::can_be_locked(tx);
        if !history::get(tx.base(), &TotalKey(ino), at)?.is_some_and(has_versions) {
            return self.keep(tx, ino);
        }
        let mut directory = ino;
        while directory != self.row.root {
            directory = history::require(tx.base(), &InodeKey(directory), at)?.parent.ino;
            if history::require(tx.base(), &InodeKey(directory), at)?
                .versioning()
                .is_some()
            {
                return self.keep_all(tx);
            }
        }
        Ok(())
    }

    /// Keeps what would lose its protection if the inode `ino` got the state `new`.
    pub(super) fn check_state(
        &self,
        tx: &mut Tx<'_>,
        (ino, inode): (Ino, &Inode),
        new: Option<VersionState>,
    ) -> Result<(), RowsError> {
        if inode.versioning().is_some_and(|old| old.has_object_lock)
            && !matches!(new, Some(VersionState::Directory(new)) if new.has_object_lock && !new.is_suspended)
        {
            return self.keep_all(tx);
        }
        let Some((old, until)) = inode
            .stored_version()
            .and_then(|old| Some((old, retained_until(&old)?)))
        else {
            return Ok(());
        };
        match new {
            Some(VersionState::File(new))
                if (new.number, new.is_marker) == (old.number, old.is_marker)
                    && new
                        .retention
                        .is_some_and(|new| new.mode == RetentionMode::Compliance && new.until_ms >= until.wall_ms) =>
            {
                Ok(())
            }
            _ => self.keep(tx, ino),
        }
    }
}
