//! An operator moves the tree between SSDs and hard disks. No file changes, and the policy is the one that was set last.

use gabion_protocol::StorageClass::{Hdd, Ssd};
use gabion_protocol::StoragePolicy::{self, Age, Keep};

use super::large_files::large_file;
use crate::operators::upgrade;
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::site::{at, must, top};
use crate::tree::state::Tree;
use crate::workload::pause;

const POLICIES: [Option<StoragePolicy>; 4] = [None, Some(Keep(Ssd)), Some(Keep(Hdd)), Some(Age { after_ms: 8000 })];

#[derive(Default)]
pub(super) struct StorageClasses(Option<StoragePolicy>);

impl Feature for StorageClasses {
    const NAME: &'static str = "storage classes";

    async fn step(&mut self, tree: &mut Tree) {
        if upgrade::is_pending() {
            return;
        }
        let operator = tree.site.admin.operator();
        let Some(file) = large_file(tree).await else { return };
        // After the faults, the cluster's writes are compared with those of programs. That finds moves that never end.
        let policy = if tree.is_calm {
            Some(Keep(Ssd))
        } else {
            POLICIES[fastrand::usize(..POLICIES.len())]
        };
        must(async || operator.set_storage_policy(&top(), policy).await).await;
        tree.conversions += u64::from(policy != self.0);
        self.0 = policy;
        pause(3000).await;
        let (_, usage) = must(async || operator.storage_usage(&at(&file)).await).await;
        if usage.ssd > 0 {
            tree.meet(Self::NAME, &file);
        }
        tree.call(&Action::Read.at(&file)).await;
        self.check(tree).await;
    }

    async fn check(&mut self, tree: &mut Tree) {
        let (found, _) = must(async || tree.site.admin.operator().storage_usage(&top()).await).await;
        assert_eq!(
            found.map(|found| found.policy),
            self.0,
            "the tree has the wrong storage policy"
        );
    }
}
