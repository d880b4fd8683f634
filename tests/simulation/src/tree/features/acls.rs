//! Files get ACLs. The model then expects each one to survive uploads, `chmod`, restores and a failover, and to appear nowhere else.

use crate::faults::choose;
use crate::operators::upgrade;
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::state::Tree;

#[derive(Default)]
pub(super) struct Acls;

impl Feature for Acls {
    const NAME: &'static str = "ACLs";

    async fn step(&mut self, tree: &mut Tree) {
        if !upgrade::is_pending()
            && let Some(file) = tree.image.any_file("")
            && tree
                .call(&Action::SetAcl(choose(&[0o600, 0o644, 0o666])).at(&file))
                .await
        {
            tree.meet(Self::NAME, &file);
        }
    }
}
