//! Files get further names. The model then expects each write under all of them.

use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, file_path};
use crate::tree::state::{Record, Tree};

#[derive(Default)]
pub(super) struct HardLinks;

impl Feature for HardLinks {
    const NAME: &'static str = "hard links";

    async fn step(&mut self, tree: &mut Tree) {
        let mut paths = (0..5).map(|_| file_path(&tree.image, ""));
        if let Some(free) = paths.find(|path| !tree.image.0.contains_key(path))
            && let Some(file) = tree.image.any_file("")
            && tree.call(&Action::Link(free).at(&file)).await
        {
            tree.meet(Self::NAME, &file);
        }
    }

    fn notice(&mut self, tree: &mut Tree, record: &Record) {
        for (_, node) in record.after.files("") {
            if record.after.names(node.id).count() == 1 {
                tree.pairs.remove(node.id, Self::NAME);
            }
        }
    }
}
