//! What exists only for the logs of earlier releases.

pub(super) mod journal;
