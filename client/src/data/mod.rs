//! Reads and writes the content of files, within the limits on memory and bandwidth.

mod bandwidth;
pub(crate) mod disk_cache;
pub(crate) mod edit;
pub(crate) mod memory;
pub(crate) mod read;
pub(crate) mod state;
pub(crate) mod write;
