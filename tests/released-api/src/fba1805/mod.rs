//! What release fba1805 added to `gabion-client`, and all of `gabion-object-store`, which was new in it.
//!
//! The lists were made from the sources of that release. They leave out items that are marked `#[doc(hidden)]`.

pub mod calls;
pub mod health;
pub mod objects;
pub mod traits;
pub mod values;
