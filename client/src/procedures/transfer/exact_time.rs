//! Modification times to the nanosecond.
//!
//! The masters store a time in milliseconds. `--preserve` adds an extended attribute with the exact time. It counts
//! only while the masters have the same millisecond, so that clients which change the file or its time later need not
//! know about it.

use gabion_protocol::messages::master::FileTime;

use crate::Attributes;

/// Name of the extended attribute. Its value is the number of nanoseconds since 1970, in decimal digits.
pub(crate) const ATTRIBUTE: &str = "gabion.modified";

const NANOS_OF_MILLI: i128 = 1_000_000;

/// Returns a modification time in nanoseconds since 1970: the exact one if `attributes` has it and it belongs to
/// `modified_ms`, else that.
pub(crate) fn known(modified_ms: i64, attributes: &Attributes) -> i128 {
    let kept = attributes.extended.iter().find(|(name, _)| name == ATTRIBUTE);
    let exact = kept.and_then(|(_, value)| std::str::from_utf8(value).ok()?.parse().ok());
    exact
        .filter(|exact| millis(*exact) == modified_ms)
        .unwrap_or_else(|| i128::from(modified_ms) * NANOS_OF_MILLI)
}

/// Converts nanoseconds to milliseconds, as the masters store them.
pub(crate) fn millis(nanos: i128) -> i64 {
    // No file system stores a time outside of this range.
    i64::try_from(nanos / NANOS_OF_MILLI).unwrap_or_default()
}

/// Converts nanoseconds to a time as a mount stores it.
pub(crate) fn file_time(nanos: i128) -> FileTime {
    let ms = i64::try_from(nanos.div_euclid(NANOS_OF_MILLI)).unwrap_or_default();
    FileTime::new(ms, nanos.rem_euclid(NANOS_OF_MILLI) as u32)
}

/// Rounds a time down to whole milliseconds.
pub(crate) fn cut_to_millis(nanos: i128) -> i128 {
    nanos - nanos % NANOS_OF_MILLI
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_counts_only_with_its_own_millisecond() {
        let with = |value: &str| Attributes {
            extended: vec![(ATTRIBUTE.to_owned(), value.as_bytes().to_vec())],
            ..Attributes::default()
        };
        let exact = 1_700_000_000_123_456_789;
        let ms = 1_700_000_000_123;
        assert_eq!(known(ms, &with("1700000000123456789")), exact);
        assert_eq!(
            known(ms + 1, &with("1700000000123456789")),
            i128::from(ms + 1) * 1_000_000
        );
        assert_eq!(known(ms, &with("no number")), cut_to_millis(exact));
        assert_eq!(known(ms, &Attributes::default()), cut_to_millis(exact));
        // Before 1970.
        assert_eq!((millis(-1_500_001), known(-1, &with("-1500001"))), (-1, -1_500_001));
    }
}
