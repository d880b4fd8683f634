//! What release 887636e (0.3.0) added to `gabion-client`. It added nothing to `gabion-object-store`.
//!
//! The lists were made from the sources of that release. They leave out items that are marked `#[doc(hidden)]`.

pub mod calls;
pub mod health;
pub mod procedures;
pub mod values;
pub mod versions;
