//! Names and directories: symlinks, search, the trash, quotas, snapshots, and commands from many clients at once.

pub(crate) mod destinations;
pub(crate) mod exactly_once;
pub(crate) mod large_directory;
pub(crate) mod linearizability;
pub(crate) mod quotas;
pub(crate) mod restored_versions;
pub(crate) mod restores;
pub(crate) mod search;
pub(crate) mod snapshots;
pub(crate) mod symlinks;
pub(crate) mod trash;
pub(crate) mod trees;
pub(crate) mod undo_costs;
pub(crate) mod undone_removals;
