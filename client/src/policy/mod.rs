//! The decisions of the client, apart from how they are carried out: no socket, no clock, no task. Time and randomness
//! are arguments, so that every decision can be tested by calling a function.

pub(crate) mod chain;
pub(crate) mod damage;
pub(crate) mod fast_link;
pub(crate) mod latency;
pub(crate) mod long_link;
pub(crate) mod placement;
pub(crate) mod replicas;
pub(crate) mod route;
pub(crate) mod time_split;
pub(crate) mod token_bucket;
pub(crate) mod troubles;
pub(crate) mod window;
pub(crate) mod write_ahead;
