//! The operations of S3. Each is a function that takes a verified request, and has a line in [`crate::pipeline::routes`].

pub(crate) mod buckets;
pub(crate) mod configuration;
pub(crate) mod copy;
pub(crate) mod delete;
pub(crate) mod encryption;
pub(crate) mod listing;
pub(crate) mod multipart;
pub(crate) mod object_attributes;
pub(crate) mod object_lock;
pub(crate) mod read;
pub(crate) mod tags;
pub(crate) mod versioning;
pub(crate) mod write;
