//! Creates the directories of a transfer. A directory that exists keeps its permissions.

use std::os::unix::fs::MetadataExt as _;

use gabion_protocol::permissions::NewEntry;

use super::context::Context;
use super::permissions;
use super::plan::Step;
use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::local::pinned_path::PinnedPath;
use crate::procedures::tree::local;
use crate::procedures::tree::place::{Place, Route};
use crate::{DirOptions, Error};

/// Creates the directory of `step`, unless it exists.
pub(super) async fn create(context: &Context, step: &Step) -> Result<(), Error> {
    let Route { source, target, .. } = step.places()?;
    // The directory that takes several sources has no source of its own.
    let preserves = context.options.preserve && source != target;
    let (mode, has_foreign_acl) = match &source {
        Place::Local(path) if source != target => {
            let path = path.clone();
            let found = on_disk_thread(move || Ok(acls::foreign(&path))).await?;
            (step.node.mode, found.is_some())
        }
        Place::Local(_) | Place::Cluster(_) => (step.node.mode, step.node.has_foreign_acl),
    };
    let asked = |umask| permissions::for_copy((mode, has_foreign_acl), NewEntry::Directory, preserves, umask);
    let found = match &target {
        Place::Cluster(path) => {
            let client = &context.client;
            // A tree brings its directories with it. Any other target directory is created only if its parent exists.
            let options = DirOptions::default()
                .parents(context.options.parents || context.options.recursive)
                .mode(asked(client.state.config.umask));
            client
                .create_dir_with(&context.remote_root.locate(path)?, options)
                .await?
                .mode
        }
        Place::Local(path) => {
            // The system applies the umask or a default ACL.
            let (root, path, mode) = (context.root().to_owned(), path.clone(), asked(0).mode);
            let creating = on_disk_thread(move || {
                let pinned = PinnedPath::below(&root, &path)?;
                // A symlink that the user has named is followed.
                if path != root || !pinned.is_dir() {
                    local::make_directory(&pinned, mode)?;
                }
                Ok(pinned.metadata().map_err(local::cannot("stat", &path))?.mode())
            });
            creating.await?
        }
    };
    context.review((step.node.mode, has_foreign_acl), found, &source, &target);
    Ok(())
}
