//! The times of files.
//!
//! The cluster stores times to the nanosecond, and the mount stamps its changes with its own clock.
//!
//! A file is stamped when a flush is stored, which is what other machines need. On this machine, a program such as
//! `tar` may have seen the time of the write itself, and would take the later stamp for another change. [`SeenTimes`] hides it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gabion_client::Metadata;
use gabion_protocol::messages::master::FileTime;

const NANOS_PER_MS: i128 = 1_000_000;

pub(crate) fn now() -> FileTime {
    to_file_time(SystemTime::now())
}

pub(crate) fn to_file_time(time: SystemTime) -> FileTime {
    let nanos = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos().cast_signed(),
        Err(before) => -before.duration().as_nanos().cast_signed(),
    };
    let ms = nanos
        .div_euclid(NANOS_PER_MS)
        .clamp((-i64::MAX).into(), i64::MAX.into()) as i64;
    FileTime::new(ms, nanos.rem_euclid(NANOS_PER_MS) as u32)
}

pub(crate) fn to_system_time(time: FileTime) -> SystemTime {
    let (span, rest) = (
        Duration::from_millis(time.ms().unsigned_abs()),
        Duration::from_nanos(time.nanos().into()),
    );
    if time.ms() < 0 {
        UNIX_EPOCH - span + rest
    } else {
        UNIX_EPOCH + span + rest
    }
}

/// The modification time and the change time of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) modified: FileTime,
    pub(crate) changed: FileTime,
}

impl Times {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        let (modified, changed) = match metadata.posix {
            Some(posix) => (posix.modified, posix.changed),
            None => (
                FileTime::from_ms(metadata.entry.modified_ms),
                FileTime::from_ms(metadata.changed_ms),
            ),
        };
        Self { modified, changed }
    }
}

/// Times that programs saw before a flush. They stand in for the times that the flush has stored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SeenTimes {
    pub(crate) seen: Times,
    /// The generation that the flush has produced.
    pub(crate) generation: u32,
    /// The times that it has stored.
    pub(crate) stored: Times,
}

impl SeenTimes {
    /// Returns the times to show for a file that has the given `generation` and the `actual` times.
    pub(crate) fn shown(&self, generation: u32, actual: Times) -> Times {
        if generation != self.generation || actual.modified != self.stored.modified {
            actual
        } else if actual.changed == self.stored.changed {
            self.seen
        } else {
            Times {
                modified: self.seen.modified,
                ..actual
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_on_both_sides_of_1970_are_kept() {
        for ms in [-i64::MAX, -1001, -1, 0, 1, i64::MAX] {
            for time in [0, 1, 999_999].map(|nanos| FileTime::new(ms, nanos)) {
                assert_eq!(to_file_time(to_system_time(time)), time);
            }
        }
    }

    #[test]
    fn only_the_flush_itself_is_hidden() {
        let times = |modified, changed| Times {
            modified: FileTime::from_ms(modified),
            changed: FileTime::from_ms(changed),
        };
        let appended = SeenTimes {
            seen: times(10, 10),
            generation: 4,
            stored: times(15, 15),
        };
        assert_eq!(appended.shown(4, times(15, 15)), times(10, 10));
        assert_eq!(appended.shown(4, times(15, 20)), times(10, 20), "after a chmod");
        assert_eq!(appended.shown(4, times(30, 30)), times(30, 30), "after a touch");
        assert_eq!(appended.shown(5, times(15, 15)), times(15, 15), "after another write");
    }
}
