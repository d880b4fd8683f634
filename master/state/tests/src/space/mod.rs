//! The answers about space.

mod quotas;
