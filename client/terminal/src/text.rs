//! Numbers, times and names as text for people.

use std::time::Duration;

pub use gabion_protocol::text::{count, printable, size, span};

/// Formats a number of bytes for a table: in a suitable unit, or exactly.
#[must_use]
pub fn size_or_bytes(bytes: u64, exact: bool) -> String {
    if exact { bytes.to_string() } else { size(bytes) }
}

/// Formats a rate in bytes per second: `300 MiB/s`.
#[must_use]
pub fn rate(bytes: u64, took: Duration) -> String {
    let seconds = took.as_secs_f64().max(1e-3);
    format!("{}/s", size((bytes as f64 / seconds) as u64))
}

/// Formats a time in RFC 3339, in UTC: `2026-11-22T13:04:06.5Z`.
#[must_use]
pub fn rfc3339(millis_since_1970: i64) -> String {
    crate::time::clamped(millis_since_1970).to_string()
}

/// Returns the name in a chunkserver's label such as `c1 127.0.0.1:7201`. A label without an address is returned as it
/// is.
#[must_use]
pub fn server_name(label: &str) -> &str {
    match label.split_once(' ') {
        Some((name, address)) if address.contains(':') => name,
        _ => label,
    }
}

/// Formats permission bits as `ls` does: `rwxr-xr-x`.
#[must_use]
pub fn mode(bits: u32) -> String {
    (0..9)
        .rev()
        .map(|bit| {
            // Setuid, setgid and the sticky bit each share a place with the right to execute.
            let is_special = bit % 3 == 0 && bits & (0o1000 << (bit / 3)) != 0;
            match (is_special, bits & (1 << bit) != 0) {
                (true, true) => ['t', 's', 's'][bit / 3],
                (true, false) => ['T', 'S', 'S'][bit / 3],
                (false, true) => ['x', 'w', 'r'][bit % 3],
                (false, false) => '-',
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sizes_read_well() {
        let cases = [
            (0, "0 B"),
            (1, "1 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (65_536, "64 KiB"),
            (1_048_575, "1.0 MiB"),
            (64 << 20, "64 MiB"),
            (1_288_490_189, "1.2 GiB"),
            (10 << 30, "10 GiB"),
            (u64::MAX, "16 EiB"),
        ];
        for (bytes, text) in cases {
            assert_eq!(size(bytes), text);
        }
        assert_eq!(size_or_bytes(2048, true), "2048");
        assert_eq!(rate(300 << 20, Duration::from_secs(1)), "300 MiB/s");
        assert_eq!(rate(5, Duration::ZERO), "4.9 KiB/s");
    }

    #[test]
    fn spans_counts_and_modes_read_well() {
        for (millis, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (4_199, "4.1 s"),
            (59_999, "59.9 s"),
            (125_000, "2 min 5 s"),
            (10_925_000, "3 h 2 min"),
        ] {
            assert_eq!(span(Duration::from_millis(millis)), text);
        }
        assert_eq!(count(1, "file"), "1 file");
        assert_eq!(count(0, "file"), "0 files");
        assert_eq!(count(2, "directory"), "2 directories");
        assert_eq!(server_name("c1 [::1]:7201"), "c1");
        assert_eq!(server_name("chunkserver 3"), "chunkserver 3");
        assert_eq!(mode(0o644), "rw-r--r--");
        assert_eq!(mode(0o755), "rwxr-xr-x");
        assert_eq!(mode(0o7745), "rwsr-Sr-t");
    }

    #[test]
    fn times_are_utc() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(1_500), "1970-01-01T00:00:01.5Z");
    }

    #[test]
    fn names_cannot_command_the_terminal() {
        assert_eq!(printable("größe.txt"), "größe.txt");
        assert_eq!(printable("a\u{1b}[2Jb\n"), "a\\u{1b}[2Jb\\n");
        assert_eq!(printable("a\u{202e}gpj.exe"), "a\\u{202e}gpj.exe");
    }

    proptest! {
        #[test]
        fn any_number_and_name_can_be_shown(bytes: u64, millis: i64, name: String) {
            prop_assert!(size(bytes).len() <= 8);
            prop_assert!(!rfc3339(millis).is_empty());
            prop_assert!(!printable(&name).chars().any(char::is_control));
        }
    }
}
