//! Decides which old versions and delete markers have expired.

use gabion_client::Metadata;
use gabion_client::versions::ListedVersion;

use super::{Candidate, Expiration, Lifecycle, Rule, midnight_after};
use crate::objects::versions;

/// Why a rule can apply to a version.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Standing {
    /// It was superseded at `since_ms`, and so many old versions are `newer`. Delete markers do not count among those.
    Noncurrent { since_ms: i64, newer: u32 },
    /// It is a delete marker, and its key has no other version.
    LoneMarker,
}

/// A version that a rule may remove.
#[derive(Debug)]
pub(crate) struct Removable {
    pub(crate) key: String,
    pub(crate) found: Metadata,
    pub(crate) standing: Standing,
}

/// Follows a listing of versions across its pages. It holds one version at a time.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    key: String,
    /// When the previous entry was created.
    since_ms: i64,
    newer: u32,
    /// The newest version of `key`, if it is a delete marker and nothing has followed it yet.
    marker: Option<Removable>,
}

impl Sweep {
    /// Takes the next entry. Returns that entry if it is an old version, or the previous one if that turns out to be a lone marker.
    pub(crate) fn visit(
        &mut self,
        ListedVersion {
            key,
            metadata,
            is_latest,
        }: ListedVersion,
    ) -> Option<Removable> {
        let found = metadata?;
        let is_marker = versions::info(&found).is_marker;
        let since_ms = std::mem::replace(&mut self.since_ms, versions::created_ms(&found));
        let lone = self.marker.take().filter(|marker| marker.key != key);
        if is_latest || key != self.key {
            (self.key, self.newer) = (key.clone(), 0);
            let standing = Standing::LoneMarker;
            self.marker = is_marker.then_some(Removable { key, found, standing });
            return lone;
        }
        let standing = Standing::Noncurrent {
            since_ms,
            newer: self.newer,
        };
        self.newer = self.newer.saturating_add(u32::from(!is_marker));
        Some(Removable { key, found, standing })
    }

    /// Ends the listing, and returns its last entry if that is a lone marker.
    pub(crate) fn finish(&mut self) -> Option<Removable> {
        self.marker.take()
    }
}

impl Lifecycle {
    /// Returns prefixes that together cover each version that can expire exactly once.
    pub(crate) fn version_prefixes(&self) -> Vec<&str> {
        self.prefixes_of(|rule| rule.noncurrent.is_some() || rule.removes_markers || rule.expiration.is_some())
    }

    /// Returns whether a rule removes `version` at `now_ms`.
    pub(crate) fn removes(&self, version: &Candidate<'_>, standing: Standing, now_ms: i64) -> bool {
        let is_older = |ms, days| midnight_after(ms, days) <= now_ms;
        let is_due = |rule: &Rule| match (standing, rule.expiration) {
            (Standing::Noncurrent { since_ms, newer }, _) => rule.noncurrent.is_some_and(|limit| {
                let since_ms = since_ms.max(version.arrived_ms);
                newer >= limit.newer && limit.days.is_none_or(|days| is_older(since_ms, days))
            }),
            // As in S3, a rule that adds markers after some days also removes them after as many.
            (Standing::LoneMarker, Some(Expiration::AfterDays(days))) => is_older(version.since_ms, days),
            (Standing::LoneMarker, _) => rule.removes_markers,
        };
        self.rules
            .iter()
            .any(|rule| rule.filter.selects(version) && is_due(rule))
    }
}

#[cfg(test)]
mod tests {
    use super::super::DAY_MS;
    use super::super::tests::parse;
    use super::*;

    #[test]
    fn an_old_version_ages_from_the_day_on_which_it_was_superseded() {
        let rules = parse(&[
            "<Prefix>a</Prefix><Expiration><Days>5</Days></Expiration><NoncurrentVersionExpiration>\
            <NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions>\
            </NoncurrentVersionExpiration>",
        ])
        .unwrap();
        let first_day = |key, standing| {
            let version = Candidate {
                key,
                length: 0,
                arrived_ms: 1,
                since_ms: 1,
                tags: Vec::new(),
            };
            (0..100).find(|day| rules.removes(&version, standing, day * DAY_MS))
        };
        let old = |newer| Standing::Noncurrent {
            since_ms: 10 * DAY_MS + 1,
            newer,
        };
        assert_eq!(first_day("a", old(1)), Some(13));
        assert_eq!([first_day("a", old(0)), first_day("b", old(1))], [None; 2]);
        assert_eq!(first_day("a", Standing::LoneMarker), Some(6));
    }

    #[test]
    fn a_version_that_has_just_arrived_stays_however_old_its_successor_claims_to_be() {
        let action = "<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>";
        let rules = parse(&[&format!("<Filter/>{action}")]).unwrap();
        let version = Candidate {
            key: "a",
            length: 0,
            arrived_ms: 40 * DAY_MS,
            since_ms: 40 * DAY_MS,
            tags: Vec::new(),
        };
        let standing = Standing::Noncurrent { since_ms: 0, newer: 0 };
        let first_day = (0..100).find(|day| rules.removes(&version, standing, day * DAY_MS));
        assert_eq!(first_day, Some(71));
    }

    #[test]
    fn an_invalid_action_that_was_stored_removes_nothing() {
        let rules = parse(&["<Filter/><NoncurrentVersionExpiration/>"]).unwrap();
        assert!(rules.version_prefixes().is_empty());
    }
}
