//! [`crate::Client`] and its calls, grouped by topic. The root of the crate exports their types.

pub(crate) mod admin;
pub mod buffered;
pub(crate) mod builder;
pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod file;
pub(crate) mod mount;
pub(crate) mod namespace;
pub mod objects;
mod public_links;
mod readers;
mod s3_keys;
pub(crate) mod unlinked_file;
pub mod versions;
