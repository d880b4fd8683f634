//! The data of every release opens, and the previous release works beside this one.

pub(crate) mod levels;
pub(crate) mod programs;
pub(crate) mod stored_data;
pub(crate) mod upgrade;
