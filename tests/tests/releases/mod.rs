//! The data, programs and scripts of earlier releases keep working.

pub(crate) mod levels;
pub(crate) mod programs;
pub(crate) mod stored_data;
pub(crate) mod upgrade;
