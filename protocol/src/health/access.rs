//! The check that a cluster is closed. It needs facts that an overview does not contain.

use super::checks::GRANTS_UNPROTECTED;
use super::wording::finding;
use crate::hello::LEVEL_MAX;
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
    /// The default access in the master's configuration.
    pub configured_default: DefaultAccess,
    /// The TLS mode in the master's configuration.
    pub configured_tls: TlsMode,
    /// The cluster's feature level.
    pub level: u32,
}

impl AccessFacts {
    /// Returns the finding that follows from the facts, if there is one. A gap that the configuration asks for is not reported.
    #[must_use]
    pub fn finding(&self) -> Option<Finding> {
        // A rolling upgrade waits for good health before each step, so a cluster without grants is told only once it has finished.
        if self.confined_keys == 0 && self.level < LEVEL_MAX {
            return None;
        }
        let gaps = [
            (self.default != DefaultAccess::None && self.configured_default == DefaultAccess::None)
                .then_some(("keys without a grant can access everything", "admin key default none")),
            (self.tls != TlsMode::Require && self.configured_tls == TlsMode::Require)
                .then_some(("TLS is not required", "admin tls require")),
        ];
        let (gaps, commands): (Vec<_>, Vec<_>) = gaps.into_iter().flatten().unzip();
        let summary = format!("the cluster is open: {}", gaps.join(", and "));
        finding(
            &GRANTS_UNPROTECTED,
            gaps.len() as u64,
            summary,
            Vec::new(),
            commands.first()?,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An upgraded cluster with the default configuration.
    const OPEN: AccessFacts = AccessFacts {
        confined_keys: 0,
        default: DefaultAccess::Full,
        tls: TlsMode::Prefer,
        configured_default: DefaultAccess::None,
        configured_tls: TlsMode::Require,
        level: LEVEL_MAX,
    };

    fn gaps(change: impl FnOnce(&mut AccessFacts)) -> Option<[bool; 2]> {
        let mut facts = OPEN;
        change(&mut facts);
        let summary = facts.finding()?.summary;
        Some(["without a grant", "TLS"].map(|gap| summary.contains(gap)))
    }

    #[test]
    fn each_gap_is_reported_until_it_is_closed_or_configured() {
        assert_eq!(gaps(|_| ()), Some([true, true]));
        assert_eq!(gaps(|facts| facts.tls = TlsMode::Require), Some([true, false]));
        assert_eq!(
            gaps(|facts| facts.configured_tls = TlsMode::Prefer),
            Some([true, false])
        );
        assert_eq!(gaps(|facts| facts.default = DefaultAccess::None), Some([false, true]));
        assert_eq!(
            gaps(|facts| facts.configured_default = DefaultAccess::Full),
            Some([false, true])
        );
        assert_eq!(
            gaps(|facts| (facts.default, facts.tls) = (DefaultAccess::None, TlsMode::Require)),
            None
        );
    }

    #[test]
    fn an_unfinished_upgrade_is_told_only_if_it_has_grants() {
        assert_eq!(gaps(|facts| facts.level = 5), None);
        assert_eq!(
            gaps(|facts| (facts.level, facts.confined_keys) = (5, 1)),
            Some([true, true])
        );
    }
}
