//! Samples of the messages about files and the namespace.

pub(super) mod changes;
pub(super) mod edits;
pub(super) mod holes;
pub(super) mod key_listing;
pub(super) mod links;
pub(super) mod merges;
pub(super) mod mirrors;
pub(super) mod options;
pub(super) mod posix;
pub(super) mod quotas;
pub(super) mod reclaim;
pub(super) mod records;
pub(super) mod resume;
pub(super) mod schedules;
pub(super) mod sharing;
mod upload_changes;
pub(super) mod versions;
