//! The timer of tasks that do something in every period.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

/// Returns a timer that ticks at once and then every `period`. Ticks that were missed are not made up for.
pub fn every(period: Duration) -> Interval {
    let mut timer = tokio::time::interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}
