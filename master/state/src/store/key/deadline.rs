//! Deadlines that no wrong clock can end early.

use gabion_protocol::ids::StateTime;
use serde::{Deserialize, Serialize};

/// A date together with a state time. It has passed only when both have.
///
/// State time never runs faster than real time, so a wall clock that jumps ahead cannot end a deadline early. State time stands
/// still while the masters are down, so an outage prolongs a deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// The date, in milliseconds since 1970.
    pub wall_ms: i64,
    /// The state time.
    pub state: StateTime,
}

/// The present on both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// The leader's wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
    /// The state time.
    pub state: StateTime,
}

impl Deadline {
    /// How far state time can be behind when a command is logged. Two ticks may be outstanding, and each can make up for three
    /// periods, which last at most a second **[format]**.
    pub const LAG_MS: u64 = 6000;

    /// Returns the deadline for a lock that must last until the date `wall_ms`, even if state time catches up after it has begun.
    #[must_use]
    pub fn of_lock(now: Now, wall_ms: i64) -> Self {
        let margin_ms = if wall_ms > now.wall_ms { Self::LAG_MS } else { 0 };
        let state = Self::at(now, wall_ms).state.plus(margin_ms);
        Self { wall_ms, state }
    }

    /// Returns the deadline that lies `ms` milliseconds in the future.
    #[must_use]
    pub fn after(now: Now, ms: u64) -> Self {
        Self {
            wall_ms: now.wall_ms.saturating_add_unsigned(ms),
            state: now.state.plus(ms),
        }
    }

    /// Returns the deadline for the date `wall_ms`.
    #[must_use]
    pub fn at(now: Now, wall_ms: i64) -> Self {
        let state = now.state.plus(ms_until(now, wall_ms));
        Self { wall_ms, state }
    }

    /// Returns the first deadline that passes before neither `self` nor `other`.
    #[must_use]
    pub fn extended_to(self, other: Self) -> Self {
        Self {
            wall_ms: self.wall_ms.max(other.wall_ms),
            state: self.state.max(other.state),
        }
    }

    /// Returns the milliseconds until the deadline has passed on both clocks.
    #[must_use]
    pub fn remaining_ms(self, now: Now) -> u64 {
        ms_until(now, self.wall_ms).max(self.state.0.saturating_sub(now.state.0))
    }

    /// Returns whether the deadline has passed on both clocks.
    #[must_use]
    pub fn has_passed(self, now: Now) -> bool {
        self.remaining_ms(now) == 0
    }
}

/// Returns the milliseconds until the date `wall_ms`, or 0 if it is in the past.
fn ms_until(now: Now, wall_ms: i64) -> u64 {
    wall_ms.max(now.wall_ms).abs_diff(now.wall_ms)
}
