//! The refusals that concern schedules and locked snapshots **[format]**.

use std::time::Duration;

use gabion_protocol::error::ErrorCode;
use gabion_protocol::limits::{SCHEDULE_MINUTES_MIN, SCHEDULE_RULES_MAX, SNAPSHOTS_MAX};
use gabion_protocol::text::rough_span;
use serde::{Deserialize, Serialize};

/// Why a snapshot or a schedule cannot be changed. Append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SnapshotRefusal {
    /// The cluster has too many snapshots.
    #[error("the cluster has reached the limit of {SNAPSHOTS_MAX} manual snapshots")]
    TooMany,
    /// The snapshot is locked.
    #[error("it is locked for another {}", span(.left_ms))]
    Locked {
        /// The milliseconds until the lock ends.
        left_ms: u64,
    },
    /// A lock would end too early or too late.
    #[error("a lock must end in the future, and within ten years")]
    LockEnd,
    /// A client has tried to change a schedule that has a locked rule.
    #[error("only an operator may change a schedule that locks its snapshots")]
    OperatorsSchedule,
    /// A schedule has too many rules.
    #[error("a schedule can have at most {SCHEDULE_RULES_MAX} rules")]
    TooManyRules,
    /// A period is too short.
    #[error("a period must be at least {SCHEDULE_MINUTES_MIN} minutes long")]
    Period,
    /// A lifetime is too short or too long.
    #[error("a rule must keep its snapshots for at least one period, and for at most ten years")]
    Lifetime,
    /// The schedules together would keep too many snapshots.
    #[error(
        "it would keep up to {needed} snapshots, but the limits of the cluster and the key leave room for only {free}"
    )]
    NoShare {
        /// The number of snapshots that this schedule would keep.
        needed: u64,
        /// The number that the other schedules leave.
        free: u64,
    },
}

fn span(ms: &u64) -> String {
    rough_span(Duration::from_secs(ms.div_ceil(1000)))
}

impl SnapshotRefusal {
    pub(super) fn code(self) -> ErrorCode {
        match self {
            Self::TooMany | Self::TooManyRules | Self::NoShare { .. } => ErrorCode::LimitExceeded,
            Self::Locked { .. } => ErrorCode::ReadOnly,
            Self::OperatorsSchedule => ErrorCode::WrongRole,
            Self::LockEnd | Self::Period | Self::Lifetime => ErrorCode::InvalidArgument,
        }
    }

    pub(super) fn help(self) -> Option<&'static str> {
        Some(match self {
            Self::TooMany => {
                "list the snapshots with `gabion snapshot list`, and remove some with `gabion snapshot rm`"
            }
            Self::Locked { .. } => "no key can lift or shorten a lock; `gabion snapshot list` shows when it ends",
            Self::NoShare { .. } => {
                "keep fewer snapshots, remove those of former schedules, schedule a common parent directory, or ask an operator"
            }
            Self::OperatorsSchedule | Self::TooManyRules | Self::LockEnd | Self::Period | Self::Lifetime => {
                return None;
            }
        })
    }
}
