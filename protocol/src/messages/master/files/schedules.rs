//! Schedules, which take snapshots of a directory regularly.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::path::FsPath;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
/// The first Monday of 1970.
const MONDAY_MS: i64 = 4 * DAY_MS as i64;

/// How often a rule takes a snapshot. Periods follow the calendar in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Period {
    /// A number of minutes, at least [`crate::limits::SCHEDULE_MINUTES_MIN`].
    Minutes(u32),
    /// A calendar month.
    Month,
}

impl Period {
    /// A period that begins on the hour.
    pub const HOUR: Self = Self::Minutes(60);
    /// A period that begins at midnight.
    pub const DAY: Self = Self::Minutes(24 * 60);
    /// A period that begins on Monday.
    pub const WEEK: Self = Self::Minutes(7 * 24 * 60);

    /// Returns the length in milliseconds. For a month, that is the length of the shortest one.
    #[must_use]
    pub fn millis(self) -> u64 {
        match self {
            Self::Minutes(minutes) => u64::from(minutes.max(1)) * MINUTE_MS,
            Self::Month => 28 * DAY_MS,
        }
    }

    /// Returns when the first period after `wall_ms` begins. Both are in milliseconds since 1970.
    #[must_use]
    pub fn next_after(self, wall_ms: i64) -> i64 {
        if self == Self::Month
            && let Some(next) = next_month(wall_ms)
        {
            return next;
        }
        let length = self.millis() as i64;
        wall_ms.saturating_add(length - wall_ms.saturating_sub(MONDAY_MS).rem_euclid(length))
    }
}

fn utc(wall_ms: i64) -> Option<DateTime> {
    Some(Offset::UTC.to_datetime(Timestamp::from_millisecond(wall_ms).ok()?))
}

fn next_month(wall_ms: i64) -> Option<i64> {
    let first = utc(wall_ms)?.last_of_month().tomorrow().ok()?.start_of_day();
    Some(Offset::UTC.to_timestamp(first).ok()?.as_millisecond())
}

/// Returns the name of a snapshot that a schedule takes at `wall_ms` **[format]**. It has no colon, which Windows would refuse.
/// It names its zone once the cluster `is_upgraded`.
#[must_use]
pub fn scheduled_name(wall_ms: i64, is_upgraded: bool) -> String {
    let zone = if is_upgraded { "-UTC" } else { "" };
    let time = utc(wall_ms).unwrap_or_default();
    let (year, month, day, hour, minute) = (time.year(), time.month(), time.day(), time.hour(), time.minute());
    format!("auto-{year:04}-{month:02}-{day:02}-{hour:02}{minute:02}{zone}")
}

/// One rule of a schedule, such as "daily for 30 days".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRule {
    /// How often a snapshot is taken.
    pub period: Period,
    /// How long each snapshot is kept, in milliseconds. This must be at least one period.
    pub keep_ms: u64,
    /// Whether each snapshot is locked for that time.
    pub locked: bool,
}

/// The schedule of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleInfo {
    /// The path of the directory.
    pub directory: FsPath,
    /// The inode of the directory.
    pub root: Ino,
    /// The rules, each with the time at which its next snapshot is due, in milliseconds since 1970.
    pub rules: Vec<(ScheduleRule, i64)>,
}
