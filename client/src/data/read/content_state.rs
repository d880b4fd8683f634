//! Tells whether a file was overwritten between two answers of the masters, which report no generation with extents.

use gabion_protocol::messages::master::Entry;

/// What an entry says about the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ContentState {
    length: u64,
    crc: Option<u32>,
    modified_ms: i64,
}

impl ContentState {
    pub(super) fn of(entry: &Entry) -> Self {
        Self {
            length: entry.length,
            crc: entry.known_crc(),
            modified_ms: entry.modified_ms,
        }
    }

    /// Returns whether `later` looks like the same content, or like the same content after appends. Only the CRC of the whole
    /// file can tell an append from a longer rewrite.
    pub(super) fn is_continued_by(self, later: Self) -> bool {
        // An overwrite makes the checksum unknown. Other content can have an equal checksum, so the time must be equal too.
        self == later || (self.crc.and(later.crc).is_some() && later.length > self.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_with_a_checksum_may_grow() {
        let state = |length, crc, modified_ms| ContentState {
            length,
            crc,
            modified_ms,
        };
        let (known, unknown) = (state(5, Some(1), 0), state(5, None, 0));
        for later in [known, state(6, Some(2), 9)] {
            assert!(known.is_continued_by(later), "{later:?}");
        }
        for later in [
            unknown,
            state(5, Some(1), 9),
            state(5, Some(2), 0),
            state(4, Some(2), 9),
            state(6, None, 9),
        ] {
            assert!(!known.is_continued_by(later), "{later:?}");
        }
        assert!(unknown.is_continued_by(unknown));
        for later in [known, state(5, None, 9), state(6, None, 0)] {
            assert!(!unknown.is_continued_by(later), "{later:?}");
        }
    }
}
