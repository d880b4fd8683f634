//! The files and users of the machine on which the client runs.

pub(crate) mod acls;
pub(crate) mod blocking;
pub(crate) mod cache;
pub(crate) mod content_hash;
pub mod name_encoding;
pub(crate) mod permissions;
pub(crate) mod pinned_path;
#[cfg_attr(not(feature = "terminal"), allow(unreachable_pub, reason = "`terminal` exports it"))]
pub(crate) mod user_names;
