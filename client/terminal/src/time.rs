//! Times that people type and read. They are in the local zone, and show their offset. JSON has them in UTC.

use std::fmt;

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};
use serde::{Serialize, Serializer};

/// A time in milliseconds since 1970, written as one word in RFC 3339. People see it in the local zone, and JSON has it in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment(pub i64);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = clamped(self.0);
        match TimeZone::system().to_offset(time) {
            offset if offset.is_zero() => write!(f, "{time}"),
            offset => write!(f, "{}", time.display_with_offset(offset)),
        }
    }
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&clamped(self.0))
    }
}

/// Returns the milliseconds since 1970 of a date or time in ISO 8601. Without an offset, it is in the local zone.
///
/// # Errors
/// A message for the user if `text` is not a time, or does not name exactly one moment.
pub fn parse(text: &str) -> Result<i64, String> {
    parse_in(text.trim(), local_zone).map(Timestamp::as_millisecond)
}

/// Formats a time to the second, in a form that [`parse`] accepts: `2026-11-22 14:04:06+01:00`.
#[must_use]
pub fn local(millis_since_1970: i64) -> String {
    format_in(millis_since_1970, TimeZone::system())
}

/// Formats a time as [`local`] does, but in UTC.
#[must_use]
pub fn utc(millis_since_1970: i64) -> String {
    format_in(millis_since_1970, TimeZone::UTC)
}

/// A machine without a configured zone, such as a container, runs in UTC. A `TZ` that names no zone is a mistake.
fn local_zone() -> Result<TimeZone, String> {
    TimeZone::try_system().or_else(|_| match std::env::var_os("TZ") {
        Some(name) => Err(format!(
            "TZ is {name:?}, which is not a known time zone; correct it, or add an offset such as +01:00"
        )),
        None => Ok(TimeZone::UTC),
    })
}

fn parse_in(text: &str, zone: impl FnOnce() -> Result<TimeZone, String>) -> Result<Timestamp, String> {
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    // A civil time would ignore a zone in brackets, as in 2026-11-22T14:04[Europe/Paris].
    let (civil, zone) = match text.split_once('[') {
        Some((civil, name)) => (
            civil,
            TimeZone::get(name.trim_end_matches(']')).map_err(|error| error.to_string()),
        ),
        None => (text, zone()),
    };
    let civil: DateTime = civil
        .parse()
        .map_err(|_| "expected a time such as 2026-11-22T14:04, 2026-11-22T14:04:06+01:00 or 2026-11-22")?;
    match zone?.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset.to_timestamp(civil).map_err(|error| error.to_string()),
        AmbiguousOffset::Fold { before, after } => Err(format!(
            "this time occurs twice, because the clocks go back; write {civil}{before} or {civil}{after}"
        )),
        AmbiguousOffset::Gap { before, after } => Err(format!(
            "this time is skipped, because the clocks go forward; write {civil}{before} or {civil}{after}"
        )),
    }
}

fn format_in(millis_since_1970: i64, zone: TimeZone) -> String {
    ZonedDateTime::new(clamped(millis_since_1970), zone)
        .strftime("%F %T%:z")
        .to_string()
}

/// A time that no calendar holds can only come from a peer. It is shown as the limit that it exceeds.
pub(crate) fn clamped(millis_since_1970: i64) -> Timestamp {
    let limit = if millis_since_1970 < 0 {
        Timestamp::MIN
    } else {
        Timestamp::MAX
    };
    Timestamp::from_millisecond(millis_since_1970).unwrap_or(limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn new_york() -> TimeZone {
        TimeZone::posix("EST5EDT,M3.2.0,M11.1.0").unwrap()
    }

    fn parsed(text: &str) -> Result<String, String> {
        parse_in(text, || Ok(new_york())).map(|time| time.to_string())
    }

    #[test]
    fn only_a_time_without_an_offset_is_local() {
        for (text, expected) in [
            ("2026-01-31T14:00", "2026-01-31T19:00:00Z"),
            ("2026-07-31 14:00:05", "2026-07-31T18:00:05Z"),
            ("2026-07-31", "2026-07-31T04:00:00Z"),
            ("2026-07-31t14:00z", "2026-07-31T14:00:00Z"),
            ("2026-07-31 14:00+09:00", "2026-07-31T05:00:00Z"),
            ("2026-07-31T14:00[UTC]", "2026-07-31T14:00:00Z"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(parse(" 1970-01-01T00:00:01Z\r\n"), Ok(1000));
        for text in ["31.07.2026", "2026-07-31T14:00[Nowhere/Else]", ""] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_that_is_not_one_moment_is_refused_with_both_choices() {
        for (text, reason, choices) in [
            (
                "2026-11-01T01:30",
                "twice",
                ["2026-11-01T05:30:00Z", "2026-11-01T06:30:00Z"],
            ),
            (
                "2026-03-08T02:30",
                "skipped",
                ["2026-03-08T07:30:00Z", "2026-03-08T06:30:00Z"],
            ),
        ] {
            let message = parsed(text).unwrap_err();
            assert!(message.contains(reason), "{message}");
            let offered = message.split_once("write ").unwrap().1.split(" or ");
            assert_eq!(Vec::from_iter(offered.map(|time| parsed(time).unwrap())), choices);
        }
    }

    #[test]
    fn a_printed_time_shows_its_offset() {
        assert_eq!(utc(1_500), "1970-01-01 00:00:01+00:00");
        assert_eq!(format_in(-1, new_york()), "1969-12-31 18:59:59-05:00");
    }

    proptest! {
        #[test]
        fn a_printed_time_means_the_same_in_another_zone(seconds in 0..4_000_000_000_i64) {
            let printed = format_in(seconds * 1000, new_york());
            prop_assert_eq!(parse_in(&printed, || Ok(TimeZone::UTC)).map(Timestamp::as_second), Ok(seconds));
        }

        #[test]
        fn any_time_can_be_printed(millis: i64) {
            prop_assert!(format_in(millis, new_york()).ends_with(":00"));
        }
    }
}
