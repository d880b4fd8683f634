//! The content of files: every way of writing and changing it returns the right bytes.

pub(crate) mod append;
pub(crate) mod compaction;
pub(crate) mod concurrent_appends;
pub(crate) mod disk_cache;
pub(crate) mod edits;
pub(crate) mod file_copies;
pub(crate) mod holes;
pub(crate) mod leases;
pub(crate) mod renamed_while_open;
pub(crate) mod sizes;
pub(crate) mod small_file_batches;
pub(crate) mod unknown_checksums;
