//! The tree is copied by reference. The copy has exactly what listings of the tree show, and later calls do not change it.

use gabion_client::{CopyOptions, FsPath};

use crate::tree::feature::Feature;
use crate::tree::model::image::Image;
use crate::tree::site::{elsewhere, must, top};
use crate::tree::state::Tree;

#[derive(Default)]
pub(super) struct Copies(Option<(FsPath, Image)>);

impl Feature for Copies {
    const NAME: &'static str = "copies";

    async fn step(&mut self, tree: &mut Tree) {
        if self.0.is_some() {
            return self.check(tree).await;
        }
        let copy = elsewhere();
        must(async || tree.site.admin.copy_tree(&top(), &copy, CopyOptions::default()).await).await;
        tree.meet(Self::NAME, "");
        self.0 = Some((copy, tree.image.clone()));
    }

    async fn check(&mut self, tree: &mut Tree) {
        if let Some((copy, image)) = self.0.take() {
            tree.site
                .read(&copy)
                .await
                .check(&image, &tree.facts(["copy the tree"]));
            must(async || tree.site.admin.delete_all(&copy).await).await;
        }
    }
}
