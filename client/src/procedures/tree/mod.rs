//! Where a tree of files is, on this machine or on the cluster, and what it contains.

pub(super) mod details;
pub(super) mod hidden;
pub(super) mod jobs;
pub(super) mod list_local;
pub(super) mod list_remote;
pub(super) mod listing;
pub(super) mod local;
pub(super) mod lookup;
pub(super) mod metadata;
pub(super) mod names;
pub(super) mod place;
pub(super) mod remote_root;
