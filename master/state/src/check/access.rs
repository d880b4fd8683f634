//! Keys, the sessions and servers that refer to them, and their audit trails.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::history_of;
use gabion_protocol::ids::Ino;

use super::{Loaded, Report, is_upload};
use crate::access::granted_directories;
use crate::namespace::audit;
use crate::store::key::{
    AccessPolicyKey, AuditCounterKey, AuditKey, AuditTrailKey, Binding, Charge, ChargeKey, DentryKey, GapKey,
    GrantedPathKey, Held, Holdings, HoldingsKey, KeyRestrictionKey, OwnedLinkKey, PassingLinkKey, PublicLinkKey,
    ServerKey, ServerRootKey, SessionKey, SessionOwnerKey, UpgradeKey,
};

impl Loaded {
    /// Checks that the access policy covers every restricted key, and that the keys of sessions and servers belong to existing ones.
    pub(super) fn check_keys(&self, report: &mut Report) {
        let restricted: Vec<_> = self.all::<KeyRestrictionKey>().map(|(_, row)| row).collect();
        let confined = restricted.iter().filter(|row| row.grants.is_some()).count() as u64;
        let is_counted = match self.get(&AccessPolicyKey) {
            Some(policy) => policy.confined_keys == confined,
            None => restricted.is_empty(),
        };
        if !is_counted {
            report.find("the access policy does not match the restrictions on keys".to_owned());
        }
        self.check_bindings(report);
        let (mut owned, mut passing) = (BTreeSet::new(), BTreeSet::new());
        for (_, stored) in self.all::<PublicLinkKey>() {
            let (of_owner, of_inodes) = stored.index_keys();
            owned.insert(of_owner);
            passing.extend(of_inodes);
        }
        if owned != self.all::<OwnedLinkKey>().map(|(row, _)| row).collect()
            || passing != self.all::<PassingLinkKey>().map(|(row, _)| row).collect()
        {
            report.find("the public links do not match their indexes".to_owned());
        }
        for (SessionOwnerKey(session), _) in self.all() {
            if !self.has(&SessionKey(session)) {
                report.find(format!("session {session} has an owner, but is missing"));
            }
        }
        let mut charged = BTreeMap::<_, Holdings>::new();
        for (ChargeKey(held), Charge(key)) in self.all() {
            *charged.entry(HoldingsKey(key)).or_default().count_of(held) += 1;
            let exists = match held {
                Held::Session(session) => self.has(&SessionKey(session)),
                Held::Upload(upload) => self.inodes.get(&upload).is_some_and(is_upload),
            };
            if !exists {
                report.find(format!("{held:?} counts for a key, but has ended"));
            }
        }
        if charged != self.all().collect() {
            report.find("the keys' numbers of sessions and uploads are wrong".to_owned());
        }
        for (ServerRootKey(server), _) in self.all() {
            if !self.has(&ServerKey(server)) {
                report.find(format!("chunkserver number {server} has a root key, but is missing"));
            }
        }
    }

    /// Checks that exactly the grants below the root are bound, and that those are suspended and in a gap whose directories are
    /// not there.
    fn check_bindings(&self, report: &mut Report) {
        let mut granted = BTreeMap::new();
        for (KeyRestrictionKey(holder), row) in self.all::<KeyRestrictionKey>().filter(|_| self.has(&UpgradeKey)) {
            for path in granted_directories::bound_paths(&row) {
                let directory = history_of(&path).unwrap_or_else(|| path.clone());
                let present = directory.names().try_fold(Ino::ROOT, |above, name| {
                    let dentry = self.get(&DentryKey::new(above, name))?;
                    dentry.directory.then_some(dentry.ino)
                });
                let place = (GrantedPathKey::of(&path).0, holder.id.clone());
                granted.insert(place, (present, row.suspended.contains(&path)));
            }
        }
        let mut last_gaps = BTreeMap::new();
        for (GapKey { grant, last }, gap) in self.all::<GapKey>() {
            let previous = last_gaps.insert(grant, last.0);
            if gap.first > last.0 || previous.is_some_and(|previous| previous > gap.first) {
                report.find(format!(
                    "the gap of a grant from revision {} is out of order",
                    gap.first
                ));
            }
        }
        for (GrantedPathKey(path), holders) in self.all() {
            for (name, binding) in holders.0 {
                let found = granted.remove(&(path.clone(), name.clone()));
                if binding != Binding::Awaited {
                    let last = last_gaps.remove(&GapKey::grant_of(path.trim_end_matches('/'), &name));
                    if found.is_some_and(|(_, is_suspended)| is_suspended != (last == Some(u64::MAX))) {
                        report.find(format!("the grant of {name} on {path} does not match its gaps"));
                    }
                }
                if found.is_none_or(|(present, is_suspended)| binding.admits(present) == is_suspended) {
                    report.find(format!("the grant of {name} on {path} does not match its directory"));
                }
            }
        }
        if !last_gaps.is_empty() {
            report.find("there are gaps that belong to no bound grant".to_owned());
        }
        for (path, name) in granted.into_keys() {
            report.find(format!("the grant of {name} on {path} is bound to no directory"));
        }
    }

    /// Checks that each audit record belongs to a trail, and that each trail knows its size.
    pub(super) fn check_audit(&self, report: &mut Report) {
        let newest = self.get(&AuditCounterKey).unwrap_or_default().0;
        let mut stored = BTreeMap::<u64, u64>::new();
        for (AuditKey { trail, number }, record) in self.all() {
            *stored.entry(trail).or_default() += audit::size(&record.entry);
            if number > newest {
                report.find(format!(
                    "audit record {number} is newer than the last one, which is {newest}"
                ));
            }
        }
        let trails = self.all::<AuditTrailKey>().map(|(_, trail)| (trail.id, trail.bytes));
        if stored != trails.collect() {
            report.find("the audit records do not match the sizes of the keys' audit trails".to_owned());
        }
    }
}
