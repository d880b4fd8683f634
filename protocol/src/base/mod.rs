//! The values that all messages are made of.

pub mod error;
pub mod ids;
pub mod limits;
pub mod locks;
pub mod path;
pub mod text;
mod timeline;
