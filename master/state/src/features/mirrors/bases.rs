//! Takes and releases the snapshots of one end.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::MirrorSnapshot;

use crate::access::room;
use crate::history;
use crate::history::pins::Origin;
use crate::namespace::snapshots;
use crate::store::key::{Revision, SnapshotDeadlines, SnapshotKey, TotalKey};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The purposes of the snapshots that stay until somebody removes them.
const KEPT_PURPOSES: [&str; 2] = ["diverged", "unfinished"];

/// The directory of an end, and the leader's time.
#[derive(Clone, Copy)]
pub(super) struct Bases {
    pub(super) root: Ino,
    pub(super) wall_ms: i64,
}

impl Bases {
    /// Takes a snapshot of the live tree. Its name consists of `purpose`, the name of the `mirror` and a number.
    pub(super) fn take(self, tx: &mut Tx<'_>, purpose: &str, mirror: &str) -> Result<MirrorSnapshot, ApplyError> {
        self.take_at(tx, purpose, mirror, None)
    }

    /// Takes a snapshot of a source, which may be in a round as the target of another mirror.
    pub(super) fn take_consistent(self, tx: &mut Tx<'_>, mirror: &str) -> Result<MirrorSnapshot, ApplyError> {
        let at = snapshots::last_complete_round(tx.rows(), self.root)?;
        self.take_at(tx, "mirror", mirror, at)
    }

    /// As [`Self::take`], for one of the [`KEPT_PURPOSES`].
    pub(super) fn take_to_keep(
        self,
        tx: &mut Tx<'_>,
        purpose: &str,
        mirror: &str,
    ) -> Result<MirrorSnapshot, ApplyError> {
        debug_assert!(KEPT_PURPOSES.contains(&purpose));
        room::require_for_kept_snapshot(tx, |name| KEPT_PURPOSES.iter().any(|kept| name.starts_with(kept)))?;
        self.take(tx, purpose, mirror)
    }

    fn take_at(
        self,
        tx: &mut Tx<'_>,
        purpose: &str,
        mirror: &str,
        at: Option<Revision>,
    ) -> Result<MirrorSnapshot, ApplyError> {
        let row = free_row(tx, self.root, format!("{purpose}-{mirror}-{}", tx.moment().0))?;
        let snapshot = snapshots::insert_as_of(
            tx,
            &row,
            (at, Origin::Mirror),
            self.wall_ms,
            SnapshotDeadlines::default(),
        )?;
        let total = history::require(tx.rows(), &TotalKey(self.root), at)?;
        Ok(MirrorSnapshot {
            name: row.name,
            revision: snapshot.moment.0,
            created_ms: self.wall_ms,
            totals: [total.files, total.directories, total.bytes],
        })
    }

    /// Removes a snapshot. If it is locked, it stays as an ordinary one.
    pub(super) fn release(self, tx: &mut Tx<'_>, snapshot: &MirrorSnapshot) -> Result<(), ApplyError> {
        let row = SnapshotKey {
            root: self.root,
            name: snapshot.name.clone(),
        };
        if let Some(found) = tx.get(&row)? {
            if_allowed(snapshots::delete(tx, &row, found, self.wall_ms))?;
        }
        Ok(())
    }
}

/// Returns the key for a new snapshot of `root`. Its name is `name`, with as many zeros added as it takes to make it unique.
pub(super) fn free_row(tx: &Tx<'_>, root: Ino, name: String) -> Result<SnapshotKey, RowsError> {
    let mut row = SnapshotKey { root, name };
    while tx.get(&row)?.is_some() {
        row.name.push('0');
    }
    Ok(row)
}
