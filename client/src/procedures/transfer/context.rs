//! What all steps of one transfer share.

use std::path::Path;

use gabion_protocol::permissions::OverFile;

use super::Options;
use crate::Client;
use crate::procedures::Control;
use crate::procedures::tree::place::Place;
use crate::procedures::tree::remote_root::RemoteRoot;

#[derive(Debug)]
pub(super) struct Context {
    /// The client that makes the changes.
    pub(super) client: Client,
    pub(super) control: Control,
    pub(super) options: Options,
    /// Whether an upload sets the mode of a file that it replaces.
    pub(super) over_file: OverFile,
    /// The target that the user has named. Nothing is written through a symlink below it.
    pub(super) named: Place,
    /// Where the named target leads, if it is on the cluster.
    pub(super) remote_root: RemoteRoot,
}

impl Context {
    /// Returns the local path that the user has named as the target.
    pub(super) fn root(&self) -> &Path {
        match &self.named {
            Place::Local(root) => root,
            Place::Cluster(_) => Path::new(""),
        }
    }
}
