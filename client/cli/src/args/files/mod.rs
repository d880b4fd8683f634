//! The arguments of the commands that find, change and transfer files.

pub(crate) mod attributes;
pub(crate) mod change;
pub(crate) mod copy;
pub(crate) mod find;
pub(crate) mod links;
pub(crate) mod patterns;
pub(crate) mod transfer;
