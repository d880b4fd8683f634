//! Checks that mirrors have their snapshots, and that their directories are read-only where they must be.

use std::collections::BTreeSet;

use gabion_protocol::messages::master::mirrors::MirrorRole;

use super::{Loaded, Report};
use crate::key::{MirrorKey, ReadOnlyTreesKey, SnapshotKey};

impl Loaded {
    pub(super) fn check_mirrors(&self, report: &mut Report) {
        let mut read_only = BTreeSet::new();
        for (MirrorKey { root, .. }, row) in self.all() {
            let state = row.state;
            for needed in state.snapshots() {
                let found = self.get(&SnapshotKey {
                    root,
                    name: needed.name.clone(),
                });
                if found.is_none_or(|found| found.moment.0 != needed.revision) {
                    report.find(format!("mirror {} has lost its snapshot {}", state.name, needed.name));
                }
            }
            if state.round.is_some() && state.role != MirrorRole::Target {
                report.find(format!("mirror {} is in a round, but is not a target", state.name));
            }
            read_only.extend((state.role != MirrorRole::Source).then_some(root));
        }
        let stored = self.get(&ReadOnlyTreesKey).unwrap_or_default().0;
        if stored != read_only {
            report.find(format!(
                "the directories {read_only:?} should be read-only, but {stored:?} are"
            ));
        }
    }
}
