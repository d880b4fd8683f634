//! Whether a cluster encrypts its connections, and how servers remember that **[format]**.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::Timeline;

/// Which connections of a cluster use TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    /// Only those of clients that insist on it.
    #[default]
    Off,
    /// All, except those of programs that are too old for it.
    Prefer,
    /// All. Programs that are too old for it are refused.
    Require,
}

impl FromStr for TlsMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Off, Self::Prefer, Self::Require]
            .into_iter()
            .find(|mode| mode.to_string().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| "the TLS mode must be off, prefer or require".to_owned())
    }
}

/// A cluster's mode with its place in the cluster's history, so that an outdated master cannot undo a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsSetting {
    /// The mode.
    pub mode: TlsMode,
    /// The timeline of the masters. After a restore, their setting replaces all earlier ones.
    pub timeline: Timeline,
    /// The version of the cluster's settings; 0 if the mode was never set.
    pub version: u64,
}

impl TlsSetting {
    /// The setting of a cluster whose mode was never set. It is not stored, and masters normally announce it by silence.
    pub const UNSET: Self = Self {
        mode: TlsMode::Off,
        timeline: Timeline::FIRST,
        version: 0,
    };

    /// The name of the file in which a server stores its setting.
    pub const FILE: &str = "tls";

    /// Returns this setting or `other`, whichever is newer.
    #[must_use]
    pub fn newest(self, other: Self) -> Self {
        if (other.timeline, other.version) > (self.timeline, self.version) {
            other
        } else {
            self
        }
    }

    /// Returns the content of [`Self::FILE`]. The CRC keeps a damaged version from outranking all later settings.
    #[must_use]
    pub fn to_file(self) -> String {
        let line = format!("{} {} {}", self.mode, self.timeline.0, self.version);
        format!("{line} {:08x}\n", crc32fast::hash(line.as_bytes()))
    }

    /// Parses the content of [`Self::FILE`]. Returns `None` if it is damaged.
    #[must_use]
    pub fn from_file(content: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(content).ok()?.split(' ');
        let setting = Self {
            mode: words.next()?.parse().ok()?,
            timeline: Timeline(words.next()?.parse().ok()?),
            version: words.next()?.parse().ok()?,
        };
        (setting.to_file().as_bytes() == content).then_some(setting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTING: TlsSetting = TlsSetting {
        mode: TlsMode::Require,
        timeline: Timeline(2),
        version: 7,
    };

    #[test]
    fn golden_setting() {
        assert_eq!(crate::messages::encode(&SETTING), [2, 2, 7]);
        assert_eq!(SETTING.to_file(), "require 2 7 5a9d9f24\n");
    }

    #[test]
    fn every_flipped_bit_of_the_file_is_noticed() {
        let file = SETTING.to_file().into_bytes();
        assert_eq!(TlsSetting::from_file(&file), Some(SETTING));
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(TlsSetting::from_file(&damaged), None, "bit {bit}");
        }
    }

    #[test]
    fn a_later_timeline_outranks_a_higher_version() {
        let former = TlsSetting {
            version: 100,
            ..TlsSetting::UNSET
        };
        assert_eq!((former.newest(SETTING), SETTING.newest(former)), (SETTING, SETTING));
        assert_eq!(TlsSetting::UNSET.newest(former), former);
    }
}
