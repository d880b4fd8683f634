//! What the mount remembers, so that it asks the cluster less often.

pub(crate) mod files_ahead;
pub(crate) mod history;
pub(crate) mod metadata;
pub(crate) mod recent_content;
pub(crate) mod weighted_lru;
