//! Chunkservers, events, settings and the feature level.

mod conditions;
pub(crate) mod events;
mod level;
mod servers;
pub(crate) mod settings;
