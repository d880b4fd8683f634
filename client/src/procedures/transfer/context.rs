//! What all steps of one transfer share.

use std::collections::HashMap;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Options;
use super::permissions::Cautions;
use crate::Client;
use crate::procedures::Control;
use crate::procedures::compare::hashes::Hashes;
use crate::procedures::tree::details::{Details, InodeId};
use crate::procedures::tree::metadata::FileMetadata;
use crate::procedures::tree::names::ATTRIBUTE_PREFIX;
use crate::procedures::tree::place::Place;
use crate::procedures::tree::remote_root::RemoteRoot;

#[derive(Debug)]
pub(super) struct Context {
    /// The client that makes the changes.
    pub(super) client: Client,
    pub(super) control: Control,
    pub(super) options: Options,
    /// The hashes of files on the cluster, if the transfer skips equal files.
    pub(super) hashes: Option<Arc<Hashes>>,
    pub(super) cautions: Mutex<Cautions>,
    /// The new metadata of the files that have changed between the listing and their transfer.
    pub(super) changed_sources: Mutex<HashMap<InodeId, FileMetadata>>,
    /// What could not be read of that new metadata.
    pub(super) late_losses: Mutex<Vec<String>>,
    /// The target that the user has named. Nothing is written through a symlink below it.
    pub(super) named: Place,
    /// Where the named target leads, if it is on the cluster.
    pub(super) remote_root: RemoteRoot,
}

impl Context {
    /// Notes for a warning if `target`, which has the mode `found`, has other permissions than the user may expect from its `source`.
    pub(super) fn review(
        &self,
        (mode, has_foreign_acl): (u32, bool),
        found: u32,
        source: &dyn Display,
        target: &dyn Display,
    ) {
        // A transfer that preserves permissions reports its own losses.
        if !self.options.preserve {
            let mut cautions = self.cautions.lock();
            cautions.compare((mode, found), || target.to_string());
            if has_foreign_acl {
                cautions.add_foreign_acl(|| source.to_string());
            }
        }
    }

    /// Returns the `listed` details of a local entry, with the metadata that it had when its upload began.
    pub(super) fn as_uploaded(&self, listed: &Details) -> Details {
        let mut details = listed.clone();
        if let Some(metadata) = self.changed_sources.lock().get(&listed.inode) {
            // These attributes record unusual names, and only the listing knows them.
            let mut names = std::mem::take(&mut details.metadata.attributes.extended);
            names.retain(|(name, _)| name.starts_with(ATTRIBUTE_PREFIX));
            details.metadata.clone_from(metadata);
            details.metadata.attributes.extended.extend(names);
        }
        details
    }

    /// Returns the local path that the user has named as the target.
    pub(super) fn root(&self) -> &Path {
        match &self.named {
            Place::Local(root) => root,
            Place::Cluster(_) => Path::new(""),
        }
    }
}
