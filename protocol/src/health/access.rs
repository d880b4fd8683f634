//! The check that grants are effective. It needs facts that an overview does not contain.

use super::checks::GRANTS_UNPROTECTED;
use super::rules::finding;
use crate::messages::master::{DefaultAccess, Finding};
use crate::tls::TlsMode;

/// What a master knows about access to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AccessFacts {
    /// The number of keys that have been granted a directory.
    pub confined_keys: u64,
    /// What all other client keys may do.
    pub default: DefaultAccess,
    /// The TLS mode.
    pub tls: TlsMode,
}

impl AccessFacts {
    /// Returns the finding that follows from the facts, if there is one.
    #[must_use]
    pub fn finding(&self) -> Option<Finding> {
        let gaps = [
            (self.default != DefaultAccess::None)
                .then_some(("keys without a grant can access everything", "admin key list")),
            (self.tls != TlsMode::Require).then_some(("TLS is not required", "admin tls status")),
        ];
        let (gaps, commands): (Vec<_>, Vec<_>) = gaps.into_iter().flatten().unzip();
        let command = commands.first().filter(|_| self.confined_keys > 0)?;
        let summary = format!("some keys are confined to directories, but {}", gaps.join(", and "));
        finding(&GRANTS_UNPROTECTED, gaps.len() as u64, summary, Vec::new(), command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_need_both_the_default_none_and_required_tls() {
        let gaps = |confined_keys, default, tls| {
            let finding = AccessFacts {
                confined_keys,
                default,
                tls,
            }
            .finding();
            finding.map(|finding| ["without a grant", "TLS"].map(|gap| finding.summary.contains(gap)))
        };
        assert_eq!(gaps(0, DefaultAccess::Full, TlsMode::Off), None);
        assert_eq!(gaps(1, DefaultAccess::None, TlsMode::Require), None);
        assert_eq!(gaps(1, DefaultAccess::Full, TlsMode::Require), Some([true, false]));
        assert_eq!(gaps(1, DefaultAccess::None, TlsMode::Prefer), Some([false, true]));
        assert_eq!(gaps(1, DefaultAccess::Full, TlsMode::Off), Some([true, true]));
    }
}
