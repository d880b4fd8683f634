//! The verbs that list or change names, attributes and directories.

pub(crate) mod attributes;
pub(crate) mod copy;
pub(crate) mod find;
pub(crate) mod glob;
pub(crate) mod history;
pub(crate) mod links;
pub(crate) mod list;
pub(crate) mod names;
pub(crate) mod quota;
pub(crate) mod restore;
pub(crate) mod schedule;
pub(crate) mod snapshot;
pub(crate) mod trash;
mod tree_size;
pub(crate) mod usage;
pub(crate) mod versions;
pub(crate) mod xattr;
