//! The times of files.

use serde::{Deserialize, Serialize};

const NANOS_PER_MS: u32 = 1_000_000;

/// A point in time, to the nanosecond **[format]**. It is split at the millisecond, which is all that older clients see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "(i64, u32)")]
pub struct FileTime {
    ms: i64,
    nanos: u32,
}

impl FileTime {
    /// Returns the time `ms` milliseconds and `nanos` nanoseconds after the start of 1970. `nanos` is capped below a millisecond.
    #[must_use]
    pub fn new(ms: i64, nanos: u32) -> Self {
        let nanos = nanos.min(NANOS_PER_MS - 1);
        Self { ms, nanos }
    }

    /// Returns the time `ms` milliseconds after the start of 1970.
    #[must_use]
    pub fn from_ms(ms: i64) -> Self {
        Self::new(ms, 0)
    }

    /// Returns the milliseconds since 1970, rounded down.
    #[must_use]
    pub fn ms(self) -> i64 {
        self.ms
    }

    /// Returns the nanoseconds that [`Self::ms`] leaves out.
    #[must_use]
    pub fn nanos(self) -> u32 {
        self.nanos
    }
}

impl TryFrom<(i64, u32)> for FileTime {
    type Error = &'static str;

    fn try_from((ms, nanos): (i64, u32)) -> Result<Self, Self::Error> {
        match nanos {
            ..NANOS_PER_MS => Ok(Self { ms, nanos }),
            _ => Err("the nanoseconds of a time exceed a millisecond"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{decode, encode};

    #[test]
    fn a_time_has_only_one_encoding() {
        let last = FileTime::new(-1, 999_999);
        assert_eq!(decode(&encode(&last)), Ok(last));
        assert!(decode::<FileTime>(&encode(&(-1i64, 1_000_000u32))).is_err());
        assert!(last < FileTime::from_ms(0));
    }
}
