//! Metrics for Prometheus.
//!
//! Most values are read from a server's own state when a scrape asks for them. Only durations, bytes and failures are counted on
//! the paths of requests, with atomic additions and no lock.
//!
//! Names have base units, and moments are timestamps, not ages. Labels come from fixed sets and from the configured disks, and
//! every series is there from the start, so that rates are right from the first event on.

pub(crate) mod cluster;
mod durations;
mod failures;
pub(crate) mod process;
mod scrape;

pub use durations::Durations;
pub use failures::Failures;
pub use process::measure_connections;
pub use scrape::{Family, Scrape};
