//! Keeps the times of a file from moving when its buffered writes are flushed.
//!
//! The masters stamp a file when a flush arrives, which is what other machines need. On this machine, a program such as
//! `tar` may have seen the time of the write itself, and would take the later stamp for another change.

use gabion_client::Metadata;

/// The modification time and the change time of a file, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) modified_ms: i64,
    pub(crate) changed_ms: i64,
}

impl Times {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self {
            modified_ms: metadata.entry.modified_ms,
            changed_ms: metadata.changed_ms,
        }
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
        if generation != self.generation || actual.modified_ms != self.stored.modified_ms {
            actual
        } else if actual.changed_ms == self.stored.changed_ms {
            self.seen
        } else {
            Times {
                modified_ms: self.seen.modified_ms,
                ..actual
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flush_itself_is_hidden() {
        let times = |modified_ms, changed_ms| Times {
            modified_ms,
            changed_ms,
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
