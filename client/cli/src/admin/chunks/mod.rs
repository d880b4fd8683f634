//! Commands that find and repair damaged chunks.

pub(super) mod chunk;
pub(super) mod missing_files;
pub(super) mod scrub;
mod stripe;
