//! An operator has the tree encoded and decoded. No content changes, and the policy is the one that was set last.

use std::time::Duration;

use gabion_protocol::erasure::Scheme;

use super::large_files::large_file;
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::site::{at, insist, must, top};
use crate::tree::state::Tree;
use crate::workload::{one_in, pause};

/// The fact that the operator has asked for the tree to be decoded.
pub(super) const DECODED: &str = "the tree was decoded";

#[derive(Default)]
pub(super) struct Erasure(Option<Scheme>);

impl Feature for Erasure {
    const NAME: &'static str = "erasure coding";

    async fn step(&mut self, tree: &mut Tree) {
        let operator = tree.site.admin.operator();
        let Some(file) = large_file(tree).await else { return };
        if self.0.is_none() {
            let scheme = Scheme::try_from((2, 2)).ok();
            match insist(async || operator.set_erasure_policy(&top(), scheme, Duration::ZERO, true).await).await {
                Ok(_) => {
                    self.0 = scheme;
                    tree.conversions += 1;
                }
                // Too few chunkservers may be alive.
                Err(error) => assert!(!tree.is_calm, "{}", error.report()),
            }
        }
        pause(2000).await;
        let (_, extents) = must(async || tree.site.admin.locate_stored(&at(&file)).await).await;
        if extents.iter().any(|extent| extent.is_encoded) {
            tree.meet(Self::NAME, &file);
            tree.call(&Action::Read.at(&file)).await;
            if one_in(3) && self.0.take().is_some() {
                must(async || operator.clear_erasure_policy(&top()).await).await;
                must(async || operator.decode(&top()).await).await;
                tree.conversions += 1;
                tree.settings.insert(DECODED);
                tree.pairs.remove(tree.image.0[&file].id, Self::NAME);
                tracing::info!("tree: files were decoded");
            }
        }
        self.check(tree).await;
    }

    async fn check(&mut self, tree: &mut Tree) {
        let (found, _) = must(async || tree.site.admin.operator().erasure_usage(&top()).await).await;
        assert_eq!(
            found.map(|found| found.policy.scheme),
            self.0,
            "the tree has the wrong policy"
        );
    }
}
