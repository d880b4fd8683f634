//! The operations of S3.

pub(crate) mod buckets;
pub(crate) mod configuration;
pub(crate) mod copy;
pub(crate) mod delete;
pub(crate) mod listing;
pub(crate) mod multipart;
pub(crate) mod object_attributes;
pub(crate) mod read;
pub(crate) mod write;
