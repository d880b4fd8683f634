//! The metrics that every server has. Those of the process are named as in all of Prometheus' own libraries.

use std::time::{Duration, SystemTime};

use gabion_protocol::keys::Role;
use gabion_protocol::net::ConnectionLimiter;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::scrape::Scrape;

/// Adds the metrics of this process, which began at `started`. What `/proc` does not tell is left out.
pub(crate) fn measure(scrape: &mut Scrape, started: SystemTime) {
    scrape
        .gauge("gabion_build_info", "Always 1, with the server's version as a label")
        .with(&[("version", env!("CARGO_PKG_VERSION"))], true);
    scrape
        .gauge(
            "process_start_time_seconds",
            "Start time of the process, in seconds since the Unix epoch",
        )
        .seconds(started.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    scrape
        .counter("process_cpu_seconds", "Total CPU time used by the process, in seconds")
        .seconds(Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default());
    for (name, help, value) in [
        (
            "process_resident_memory_bytes",
            "Resident memory size in bytes",
            resident_bytes(),
        ),
        ("process_open_fds", "Number of open file descriptors", open_files()),
        (
            "process_max_fds",
            "Maximum number of open file descriptors",
            getrlimit(Resource::Nofile).current,
        ),
    ] {
        if let Some(value) = value {
            scrape.gauge(name, help).is(value);
        }
    }
}

/// Adds the number of connections that `limiter` has permitted and that are still open, and of those it has refused.
pub fn measure_connections(scrape: &mut Scrape, limiter: &ConnectionLimiter) {
    let family = scrape.gauge("gabion_connections", "Number of open connections, by the peer's role");
    for role in [Role::Client, Role::Operator, Role::Chunkserver] {
        family.with(&[("role", &role.to_string())], limiter.in_use(role) as u64);
    }
    let family = scrape.counter("gabion_refused_connections", "Number of refused connections, by reason");
    for (reason, count) in limiter.refusals() {
        family.with(&[("reason", reason)], count);
    }
}

fn resident_bytes() -> Option<u64> {
    let sizes = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = sizes.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

fn open_files() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    // Since Linux 6.2 the size of the directory is the number, which saves listing thousands of them.
    match std::fs::metadata(DIRECTORY).ok()?.len() {
        0 => Some(std::fs::read_dir(DIRECTORY).ok()?.count() as u64),
        count => Some(count),
    }
}
