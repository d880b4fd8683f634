//! The answers about space.

mod model;
mod quotas;
