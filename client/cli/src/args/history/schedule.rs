//! The arguments of `gabion snapshot schedule`.

use clap::{Args, Subcommand};
use gabion_client::{Period, ScheduleRule};
use gabion_protocol::FsPath;
use gabion_protocol::config::Span;

use crate::args::common::{Printing, remote_path};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const PERIODS: [(&str, Period); 4] = [
    ("hourly", Period::HOUR),
    ("daily", Period::DAY),
    ("weekly", Period::WEEK),
    ("monthly", Period::Month),
];

#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// Set or replace the snapshot schedule of a directory
    Set(ScheduleSet),
    /// List the schedule of one directory, or of all directories
    #[command(visible_alias = "ls")]
    List(ScheduleList),
    /// Stop taking snapshots of a directory
    Clear(ScheduleClear),
}

#[derive(Debug, Args)]
#[command(after_help = "\
PERIOD is hourly, daily, weekly, monthly, or a duration of at least 5m. Periods follow the calendar
in UTC. KEEP is how long each snapshot is kept, such as 36h, 30d, 8w or 1y. With `:locked`, nobody
can delete the snapshot during that time. Only an operator can set or change such a schedule.

A new rule takes its first snapshot immediately. Existing snapshots keep their expiry.

Examples:
  # Keep hourly snapshots for a day, and daily ones for a month
  gabion snapshot schedule set /photos hourly:1d daily:30d
  # Also keep weekly snapshots that nobody can delete for eight weeks
  gabion snapshot schedule set /photos hourly:1d daily:30d weekly:8w:locked")]
pub(crate) struct ScheduleSet {
    /// Directory to take snapshots of
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Rules of the form PERIOD:KEEP or PERIOD:KEEP:locked
    #[arg(value_name = "RULE", required = true, value_delimiter = ',', value_parser = rule)]
    pub(crate) rules: Vec<ScheduleRule>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List all schedules
  gabion snapshot schedule list")]
pub(crate) struct ScheduleList {
    /// Directory to list the schedule for [default: all directories]
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: Option<FsPath>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Existing snapshots still expire as planned. The newest one stays until you delete it.

Examples:
  # Stop taking snapshots of /photos
  gabion snapshot schedule clear /photos")]
pub(crate) struct ScheduleClear {
    /// Directory whose schedule to remove
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
}

/// Parses a duration that may also be in weeks or in years of 365 days, and returns its milliseconds.
pub(super) fn long_span(text: &str) -> Result<u64, String> {
    let text = text.trim();
    // Other tools use this letter for months.
    if text.ends_with('M') {
        return Err(format!(
            "{text:?} is ambiguous; use m for minutes, and write months as days, such as 90d"
        ));
    }
    let lower = text.to_lowercase();
    let in_days = |unit: char, days: u64| {
        lower
            .strip_suffix(unit)?
            .trim()
            .parse::<u64>()
            .ok()?
            .checked_mul(days * DAY_MS)
    };
    let ms = in_days('w', 7)
        .or_else(|| in_days('y', 365))
        .or_else(|| lower.parse().ok().map(Span::millis));
    ms.ok_or_else(|| format!("{text:?} is not a duration; expected a value such as 36h, 30d, 8w or 1y"))
}

fn period(text: &str) -> Result<Period, String> {
    if let Some((_, period)) = PERIODS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
        return Ok(*period);
    }
    let ms = long_span(text).ok().filter(|ms| ms.is_multiple_of(MINUTE_MS));
    let minutes = ms.and_then(|ms| u32::try_from(ms / MINUTE_MS).ok());
    let expected = "hourly, daily, weekly, monthly, or a duration in whole minutes such as 15m or 6h";
    minutes
        .map(Period::Minutes)
        .ok_or_else(|| format!("{text:?} is not a period; expected {expected}"))
}

fn rule(text: &str) -> Result<ScheduleRule, String> {
    let (every, keep, locked) = match text.split(':').map(str::trim).collect::<Vec<_>>()[..] {
        [every, keep] => (every, keep, false),
        [every, keep, lock] if lock.eq_ignore_ascii_case("locked") => (every, keep, true),
        _ => return Err("expected PERIOD:KEEP or PERIOD:KEEP:locked, for example daily:30d".to_owned()),
    };
    let (period, keep_ms) = (period(every)?, long_span(keep)?);
    Ok(ScheduleRule {
        period,
        keep_ms,
        locked,
    })
}

/// Returns `period` as it is written in a rule.
pub(crate) fn period_text(period: Period) -> String {
    match PERIODS.iter().find(|(_, named)| *named == period) {
        Some((name, _)) => (*name).to_owned(),
        None => Span::from_millis(period.millis()).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_parsed_or_the_error_names_the_wrong_part() {
        let parsed = |text| rule(text).map(|rule| (period_text(rule.period), rule.keep_ms / DAY_MS, rule.locked));
        assert_eq!(parsed("60m:24h"), Ok(("hourly".to_owned(), 1, false)));
        assert_eq!(parsed("15m:2w"), Ok(("15m".to_owned(), 14, false)));
        assert_eq!(
            parsed(" Monthly : 1Y : LOCKED\r"),
            Ok(("monthly".to_owned(), 365, true))
        );
        for (text, cause) in [
            ("daily", "PERIOD:KEEP"),
            ("daily:1d:lock", "PERIOD:KEEP"),
            ("daily:30", "not a duration"),
            ("daily:99999999999999y", "not a duration"),
            ("daily:6M", "ambiguous"),
            ("90s:1d", "not a period"),
        ] {
            assert!(rule(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
