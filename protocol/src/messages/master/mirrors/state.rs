//! What a cluster stores about its end of a mirror.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::changes::Cursor;
use crate::ids::{ClusterId, Ino};
use crate::path::FsPath;

/// Identifies one end of a mirror in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorEnd {
    /// The directory.
    pub root: Ino,
    /// A random number that both ends share.
    pub id: u64,
}

/// The other end of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPeer {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its directory.
    pub root: Ino,
}

/// What one end of a mirror does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorRole {
    /// The directory is writable, and offers snapshots.
    Source,
    /// The directory is read-only, and still offers snapshots. A planned switch passes through this role.
    Demoted,
    /// Only the mirror can change the directory.
    Target,
}

impl MirrorRole {
    /// Returns the word for this role in output and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Demoted => "demoted",
            Self::Target => "target",
        }
    }
}

/// A snapshot that a mirror has taken. Compare all fields, because a restored cluster could reuse a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSnapshot {
    /// The name.
    pub name: String,
    /// The revision that it shows.
    pub revision: u64,
    /// When it was taken, in milliseconds since 1970.
    pub created_ms: i64,
    /// The numbers of its files, directories and bytes.
    pub totals: [u64; 3],
}

impl MirrorSnapshot {
    /// Returns whether it shows an empty directory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.totals == [0; 3]
    }
}

/// One end of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorState {
    /// The name in findings and metrics.
    pub name: String,
    /// The role.
    pub role: MirrorRole,
    /// The other end.
    pub peer: MirrorPeer,
    /// The lag above which health reports the mirror, in milliseconds.
    pub max_lag_ms: u64,
    /// This end's snapshot of the last complete round. Until there is one, it is a snapshot from the mirror's creation.
    pub base: MirrorSnapshot,
    /// The other end's snapshot that `base` is a copy of. A promoted end keeps it until the other end has followed.
    pub received: Option<MirrorSnapshot>,
    /// The snapshot that a source offers for the next round.
    pub offered: Option<MirrorSnapshot>,
    /// The round that a target is in.
    pub round: Option<Round>,
    /// Identifies the process that has attached last. Only that process can change a target.
    pub writer: u64,
}

impl MirrorState {
    /// Returns when the state was current that both ends are known to have, in milliseconds since 1970. A wrong clock at the
    /// other site cannot make this later than the last round.
    #[must_use]
    pub fn synced_ms(&self) -> i64 {
        let received = self.received.as_ref().unwrap_or(&self.base);
        received.created_ms.min(self.base.created_ms)
    }

    /// Returns the lag at the time `wall_ms`.
    #[must_use]
    pub fn lag(&self, wall_ms: i64) -> Duration {
        Duration::from_millis(u64::try_from(wall_ms.saturating_sub(self.synced_ms())).unwrap_or(0))
    }

    /// Returns whether the lag exceeds its limit at the time `wall_ms`.
    #[must_use]
    pub fn is_behind(&self, wall_ms: i64) -> bool {
        self.lag(wall_ms) > Duration::from_millis(self.max_lag_ms)
    }

    /// Returns whether a round is in progress that has begun with an earlier round's state, or with adopted files.
    #[must_use]
    pub fn can_roll_back(&self) -> bool {
        self.round.is_some() && (self.received.is_some() || !self.base.is_empty())
    }

    /// Returns the snapshot that a rollback in progress has started from.
    #[must_use]
    pub fn rolls_back_from(&self) -> Option<&MirrorSnapshot> {
        match &self.round.as_ref()?.kind {
            RoundKind::Undo(from) | RoundKind::Rejoin(from) => Some(from),
            RoundKind::Receive(_) => None,
        }
    }

    /// Returns the snapshots of this end that the mirror needs.
    pub fn snapshots(&self) -> impl Iterator<Item = &MirrorSnapshot> {
        std::iter::once(&self.base)
            .chain(&self.offered)
            .chain(self.rolls_back_from())
    }
}

/// A round in progress, which takes a target's directory from one snapshot to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// Where the changes come from.
    pub kind: RoundKind,
    /// The revision at which the round began.
    pub began: u64,
    /// The position after the last applied change.
    pub cursor: Option<Cursor>,
    /// Whether all changes are applied, so that only the displaced entries are left to delete.
    pub is_applied: bool,
    /// The number of entries that were changed so far.
    pub entries: u64,
    /// The bytes of file data that were written so far.
    pub bytes: u64,
}

/// Where the changes of a round come from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoundKind {
    /// The directory goes from the base to this snapshot of the source.
    Receive(MirrorSnapshot),
    /// The directory goes back to the base, from this snapshot of an unfinished round.
    Undo(MirrorSnapshot),
    /// A former source goes back to the base, from this snapshot of its own. The snapshot is kept if it differs from the base.
    Rejoin(MirrorSnapshot),
}

/// One end of a mirror, with its place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorInfo {
    /// The cluster.
    pub cluster: ClusterId,
    /// The end.
    pub end: MirrorEnd,
    /// The current path of the directory.
    pub path: FsPath,
    /// The state.
    pub state: MirrorState,
}
