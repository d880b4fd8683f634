//! Checks that mirrors have their snapshots, and that their directories are read-only where they must be.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::messages::master::mirrors::MirrorRole;

use super::{Loaded, Report};
use crate::store::key::{MirrorKey, ReadOnlyTreesKey, SnapshotKey, TakenKey, TakeoverKey};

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
        self.check_takeovers(report);
        let stored = self.get(&ReadOnlyTreesKey).unwrap_or_default().0;
        if stored != read_only {
            report.find(format!(
                "the directories {read_only:?} should be read-only, but {stored:?} are"
            ));
        }
    }

    fn check_takeovers(&self, report: &mut Report) {
        let mut items = BTreeMap::<_, u64>::new();
        for (TakenKey { root, tag, .. }, _) in self.all() {
            *items.entry((root, tag)).or_default() += 1;
        }
        for (TakeoverKey { root, tag }, takeover) in self.all() {
            if items.remove(&(root, tag)).unwrap_or(0) != takeover.items {
                report.find(format!("the takeover of inode {root} has miscounted its items"));
            }
            let Some((id, _)) = takeover.pairing else {
                continue;
            };
            match self.get(&MirrorKey { root, id }) {
                None => report.find(format!("the takeover of inode {root} has lost its mirror")),
                Some(mirror) if mirror.state.role == MirrorRole::Target && takeover.is_active => {
                    report.find(format!(
                        "the other site's keys work in the target of mirror {}",
                        mirror.state.name
                    ));
                }
                Some(_) => {}
            }
        }
        if !items.is_empty() {
            report.find("some items belong to no takeover".to_owned());
        }
    }
}
