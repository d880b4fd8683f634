//! Sizes, spans of time and names as text for people.

use std::borrow::Cow;
use std::time::Duration;

const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/// Formats a number of bytes in the unit that suits it: `512 B`, `1.2 GiB`, `64 MiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut unit = 0;
    // 1023.6 KiB would be shown as 1024 KiB: the next unit is better.
    while value >= 1023.5 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let decimals = usize::from(unit > 0 && value < 9.95);
    format!("{value:.decimals$} {}", UNITS[unit])
}

/// Formats a span of time: `35 ms`, `4.1 s`, `2 min 5 s`, `3 h 2 min`.
#[must_use]
pub fn span(took: Duration) -> String {
    let seconds = took.as_secs();
    match seconds {
        0 => format!("{} ms", took.as_millis()),
        1..60 => format!("{:.1} s", (took.as_secs_f64() * 10.0).floor() / 10.0),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// Formats a time in UTC, to the millisecond: `2027-01-31T14:00:00.123Z`.
#[must_use]
pub fn exact_time(millis_since_1970: i64) -> String {
    jiff::Timestamp::from_millisecond(millis_since_1970)
        .unwrap_or_default()
        .to_string()
}

/// Formats a number with its noun, whose plural must be regular: `1 file`, `3 files`, `2 directories`.
#[must_use]
pub fn count(number: u64, noun: &str) -> String {
    if number == 1 {
        return format!("1 {noun}");
    }
    match noun.strip_suffix('y').filter(|stem| !stem.ends_with(['a', 'e'])) {
        Some(stem) => format!("{number} {stem}ies"),
        None => format!("{number} {noun}s"),
    }
}

/// Returns a name that is safe to show on a terminal: control characters and those that change the direction of text
/// are replaced by escapes, because names are chosen by whoever stored the file.
#[must_use]
pub fn printable(name: &str) -> Cow<'_, str> {
    if !name.chars().any(is_treacherous) {
        return Cow::Borrowed(name);
    }
    let mut shown = String::with_capacity(name.len() + 8);
    for c in name.chars() {
        if is_treacherous(c) {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

fn is_treacherous(c: char) -> bool {
    c.is_control() || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Formats a long span of time roughly, in its largest unit: `40 s`, `12 min`, `30 h`, `9 days`.
#[must_use]
pub fn rough_span(span: Duration) -> String {
    match span.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Returns `text`, cut to at most `bytes_max` bytes between two characters.
#[must_use]
pub fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
