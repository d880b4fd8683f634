//! A directory of a Gabion cluster as an [`ObjectStore`](object_store::ObjectStore), the interface through which
//! DataFusion, the Parquet crate and others read and write. Bytes go straight to and from the chunkservers, without a
//! gateway.
//!
//! [`GabionStore`] says what is promised. Objects are plain files, and have the same ETags and attributes as through the
//! S3 gateway.

mod convert;
mod listing;
mod multipart;
mod store;
mod upload;

/// The release of `object_store` whose traits [`GabionStore`] implements.
pub use object_store;
pub use store::GabionStore;

/// Compiles the examples of the manual as documentation tests of this crate.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/use/object-store.md")]
struct Manual;
