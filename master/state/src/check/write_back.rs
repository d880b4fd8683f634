//! Delegated directories.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;

use super::{Loaded, Report};
use crate::store::key::{BacklogKey, Delegation, DelegationKey, LockHolderKey};

impl Loaded {
    /// Checks that each delegated directory has a path, that those above it and its holder count it, and that no reserved inode
    /// number is in use.
    pub(super) fn check_write_back(&self, report: &mut Report) {
        let (mut below, mut by_holder) = (BTreeMap::<Ino, u64>::new(), BTreeMap::<_, u64>::new());
        let mut counted = BTreeMap::new();
        for (DelegationKey(directory), row) in self.all() {
            let holder = match row {
                Delegation::Here { holder, .. } => holder,
                Delegation::Below(count) => {
                    counted.insert(directory, count);
                    continue;
                }
            };
            *by_holder.entry(holder).or_default() += 1;
            let parent = |at: &Ino| Some(self.inodes.get(at).filter(|_| *at != Ino::ROOT)?.parent.ino);
            let above: Vec<_> = std::iter::successors(parent(&directory), parent)
                .take(DEPTH_MAX)
                .collect();
            if above.last() != Some(&Ino::ROOT) {
                report.find(format!("the delegated directory {directory} has no path"));
            }
            for ancestor in above {
                *below.entry(ancestor).or_default() += 1;
            }
        }
        if below != counted {
            report.find("the counts of delegations below directories do not match the delegations".to_owned());
        }
        for (LockHolderKey(id), holder) in self.all() {
            let state = holder.write_back;
            if by_holder.remove(&id).unwrap_or(0) != state.delegations {
                report.find(format!("holder {id} has a wrong count of its delegations"));
            }
            let next = self.inodes.range(Ino(state.inodes.start)..).next();
            if let Some((ino, _)) = next.filter(|(ino, _)| state.inodes.contains(&ino.0)) {
                report.find(format!(
                    "inode {ino} exists, but its number is reserved for holder {id}"
                ));
            }
        }
        for (BacklogKey(id), _) in self.all() {
            if !self.has(&LockHolderKey(id)) {
                report.find(format!("holder {id} has a backlog, but is missing"));
            }
        }
        for id in by_holder.keys() {
            report.find(format!("holder {id} has delegations, but is missing"));
        }
    }
}
