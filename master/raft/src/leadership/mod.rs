//! Decides how long a leader may lead, and replaces a leader that has stopped or cannot do its job.

pub(crate) mod fitness;
pub(crate) mod succession;
pub(crate) mod suspend;
pub(crate) mod timings;
pub(crate) mod truce;
