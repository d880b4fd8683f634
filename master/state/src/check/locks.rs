//! File locks and their holders.

use std::collections::{BTreeMap, BTreeSet};

use super::{Loaded, Report};
use crate::features::locks::grants::{self, Grants};
use crate::store::key::{HolderGrantKey, KeyRestrictionKey, LockGrantKey, LockHolderKey, SessionHolderKey, SessionKey};

impl Loaded {
    /// Checks that no two grants conflict, that each grant is indexed and counted by its holder, and that no revoked key has a
    /// holder.
    pub(super) fn check_locks(&self, report: &mut Report) {
        let (mut by_target, mut counts) = (BTreeMap::<_, Grants>::new(), BTreeMap::<_, u64>::new());
        let mut index = BTreeSet::new();
        for (LockGrantKey { target, holder }, grant) in self.all() {
            let mut find =
                |what: &str| report.find(format!("the locks of holder {holder} on file {} {what}", target.file));
            index.insert(HolderGrantKey { holder, target });
            *counts.entry(holder).or_default() += 1;
            if grant.ranges.is_empty() || !grant.ranges.is_valid() {
                find("are malformed");
                continue;
            }
            let earlier = by_target.entry(target).or_default();
            if grant
                .ranges
                .as_slice()
                .iter()
                .any(|range| grants::is_blocked(earlier, holder, range))
            {
                find("conflict with those of another holder");
            }
            earlier.push((holder, grant));
        }
        if !self.all::<HolderGrantKey>().map(|(row, _)| row).eq(index) {
            report.find("the index of locks by holder does not match the locks".to_owned());
        }
        for (LockHolderKey(id), holder) in self.all() {
            if counts.remove(&id).unwrap_or(0) != holder.grants {
                report.find(format!("holder {id} has a wrong count of its locks"));
            }
            if self
                .get(&KeyRestrictionKey(holder.key))
                .is_some_and(|key| key.is_revoked)
            {
                report.find(format!("holder {id} belongs to a revoked key"));
            }
        }
        for id in counts.keys() {
            report.find(format!("holder {id} has locks, but is missing"));
        }
        for (SessionHolderKey(session), _) in self.all() {
            if !self.has(&SessionKey(session)) {
                report.find(format!("session {session} has joined a holder, but is missing"));
            }
        }
    }
}
