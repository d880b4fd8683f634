//! The content and the metadata of objects, as S3 defines them.

pub(crate) mod attributes;
pub(crate) mod checksums;
pub(crate) mod conditions;
pub(crate) mod hashing;
pub(crate) mod imported;
pub(crate) mod locks;
pub(crate) mod part_checksums;
pub(crate) mod part_sizes;
pub(crate) mod payload;
pub(crate) mod versions;
