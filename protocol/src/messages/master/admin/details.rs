//! The details of an [`Overview`](super::overview::Overview): the facts that a master collects only on request.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::erasure::Scheme;
use crate::ids::StateTime;
use crate::messages::fields::tagged_fields;
use crate::messages::master::mirrors::MirrorState;
use crate::messages::master::{Capacity, ErasureSavings, Programs, SpaceBreakdown};
use crate::tls::TlsMode;

tagged_fields! {
    /// Selects the fields of [`OverviewDetails`]. A master leaves out the parts that the key may not see.
    pub struct OverviewParts skips OddTags {
        /// The field `programs`, for operators. The master asks the other masters, and waits a second for those that hang.
        1 => programs: bool,
        /// The fields `copying` and `compaction`, for keys that may read everything.
        3 => work: bool,
        /// The fields `reclaimable` and `savings`.
        5 => space: bool,
        /// The other fields, which the status page and the metrics show, for operators.
        7 => monitoring: bool,
    }
}

tagged_fields! {
    /// The facts that [`OverviewParts`] has selected. The others have their default values.
    pub struct OverviewDetails skips OddTags {
        /// The programs that the servers run.
        1 => programs: Programs,
        /// The number of replicas that repair and balance are making.
        3 => copying: u64,
        /// The state of compaction.
        5 => compaction: CompactionStatus,
        /// The approximate bytes of the replicas that are being removed, or will be when no client reads them any more.
        7 => reclaimable: u64,
        /// What erasure coding saves.
        9 => savings: ErasureSavings,
        /// The space for new files with the default number of replicas.
        11 => capacity: Capacity,
        /// The age of the last backup; `None` if the cluster was never backed up.
        13 => backup_age: Option<Duration>,
        /// The TLS mode.
        15 => tls: TlsMode,
        /// The scheme of each erasure-coding policy.
        17 => schemes: Vec<Scheme>,
        /// The ends of mirrors.
        19 => mirrors: Vec<MirrorState>,
        /// What fills the disks; `None` until the first count has ended.
        21 => breakdown: Option<SpaceBreakdown>,
        /// The bytes in use, once a day, the oldest first.
        23 => usage_history: Vec<(StateTime, u64)>,
    }
}

/// The state of compaction, which replaces the small chunks of a file with large ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CompactionStatus {
    /// Large chunks that have replaced small ones since this leader was elected.
    pub done: u64,
    /// Large chunks that are being made.
    pub under_way: u64,
    /// Files that may consist of small chunks and wait for a scan, counted up to a thousand.
    pub waiting: u64,
}
