//! What all steps of one transfer share.

use std::path::Path;

use crate::procedures::Control;
use crate::procedures::tree::jobs::Jobs;
use crate::procedures::tree::place::Place;
use crate::procedures::tree::remote_root::RemoteRoot;
use crate::{Client, CreateOptions, Precondition};

/// The client that makes the changes, and the caller's control.
#[derive(Debug, Clone)]
pub(super) struct Context {
    pub(super) client: Client,
    pub(super) control: Control,
}

/// How a plan is carried out.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// The target that the user has named. Nothing is written through a symlink below it.
    pub(crate) named: Place,
    /// Where the named target leads, if it is on the cluster.
    pub(crate) remote_root: RemoteRoot,
    /// Options for new files. `replace` also applies to local files and symlinks.
    pub(crate) create: CreateOptions,
    /// What must be at the target of an uploaded file.
    pub(crate) precondition: Option<Precondition>,
    /// Whether directories of the cluster are created with their parents.
    pub(crate) parents: bool,
    /// Whether downloaded files are synced to the local disk.
    pub(crate) sync: bool,
    /// Whether bytes that an earlier run has transferred are kept.
    pub(crate) is_resumed: bool,
    /// Whether the source `-` is standard input.
    pub(crate) dash_is_stdin: bool,
    pub(crate) jobs: Jobs,
}

impl Options {
    /// Returns the options for a plain transfer to `named`.
    pub(crate) fn new(named: Place, jobs: Jobs) -> Self {
        Self {
            named,
            remote_root: RemoteRoot::default(),
            create: CreateOptions::default(),
            precondition: None,
            parents: false,
            sync: false,
            is_resumed: false,
            dash_is_stdin: false,
            jobs,
        }
    }

    /// Returns the local path that the user has named as the target.
    pub(super) fn root(&self) -> &Path {
        match &self.named {
            Place::Local(root) => root,
            Place::Cluster(_) => Path::new(""),
        }
    }
}
