//! The answers about space.

mod history;
mod model;
mod quotas;
