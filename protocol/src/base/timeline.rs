//! Timelines: each restore of the masters begins a new one, whose numbers lie above all that were issued before **[format]**.
//!
//! A restore cannot ask what was issued after its backup, because the masters that knew are gone and chunkservers may be down.
//! So the number of a new timeline is the wall clock in seconds, and its Raft terms, inode numbers, replica numbers and
//! revisions start at that number times 2^24. No cluster uses 16 million numbers a second, so these ranges never overlap. A
//! Raft term therefore tells its timeline, and chunkservers, which store the highest term that they obeyed, remember it.

use crate::ids::{Epoch, Timeline};

/// The bits by which a timeline is shifted to get its first number.
const SHIFT: u32 = 24;
/// The start of 2026, in seconds since 1970. Timelines count from here, which keeps their numbers below 2^53 until 2043.
const ORIGIN_SECONDS: i64 = 1_767_225_600;
/// How far a timeline lies after the one before if the clock is behind that one. This leaves room for 2^40 numbers.
const STEP_WITHOUT_CLOCK: u32 = 1 << 16;

impl Timeline {
    /// The timeline of a cluster that was never restored.
    pub const FIRST: Self = Self(1);

    /// Returns the timeline that a restore of a state of this timeline begins at the wall clock `wall_ms`.
    #[must_use]
    pub fn next_at(self, wall_ms: i64) -> Self {
        let seconds = u32::try_from((wall_ms / 1000 - ORIGIN_SECONDS).max(0)).unwrap_or(u32::MAX);
        if seconds > self.0.max(STEP_WITHOUT_CLOCK) {
            Self(seconds)
        } else {
            Self(self.0.saturating_add(STEP_WITHOUT_CLOCK))
        }
    }

    /// Returns the first Raft term, inode number, replica number and revision of a timeline that a restore has begun.
    #[must_use]
    pub fn first_number(self) -> u64 {
        u64::from(self.0) << SHIFT
    }

    /// Returns the timeline in which a Raft term, or another of its numbers, was issued.
    #[must_use]
    pub fn of_number(number: u64) -> Self {
        match u32::try_from(number >> SHIFT).unwrap_or(u32::MAX) {
            // No restore begins a timeline as low as that.
            ..STEP_WITHOUT_CLOCK => Self::FIRST,
            timeline => Self(timeline),
        }
    }

    /// Returns the number from which the timeline of `number` counts; 0 in a cluster that was never restored.
    #[must_use]
    pub fn base_of(number: u64) -> u64 {
        match Self::of_number(number) {
            Self::FIRST => 0,
            timeline => timeline.first_number(),
        }
    }
}

impl Epoch {
    /// Returns the timeline of the leader.
    #[must_use]
    pub fn timeline(self) -> Timeline {
        Timeline::of_number(self.term)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_numbers_are_frozen() {
        let timeline = Timeline::FIRST.next_at(1_798_761_600_999);
        assert_eq!(timeline, Timeline(365 * 24 * 60 * 60));
        assert_eq!(timeline.first_number(), 529_086_283_776_000);
        assert_eq!(Timeline::of_number(0), Timeline::FIRST);
        assert_eq!(Timeline::of_number((1 << 40) - 1), Timeline::FIRST);
    }

    proptest! {
        #[test]
        fn a_restore_moves_forward_whatever_the_clock_says(clocks in prop::collection::vec(-1_000i64..4_000_000_000_000, 1..9)) {
            let mut timeline = Timeline::FIRST;
            for wall_ms in clocks {
                let next = timeline.next_at(wall_ms);
                prop_assert!(next > timeline);
                prop_assert_eq!(Timeline::of_number(next.first_number()), next);
                prop_assert_eq!(Timeline::of_number(next.first_number() + 1_000_000), next);
                timeline = next;
            }
        }
    }
}
