//! Runs an ordinary test on the simulated kernel.
//!
//! A process can hold only one simulation. The test therefore starts its own program again, and selects only itself. [`parent`] is
//! the side that waits, and [`child`] is the side that simulates.

mod child;
mod parent;
#[cfg(test)]
mod tests;

use std::pin::Pin;

pub use parent::scratch_directory;

/// The variable in which a child receives its seed.
const CHILD_SEED: &str = "GABION_SIMULATED_TEST_SEED";
/// The exit code of a child whose test has returned. A program that finds no test to run exits with 0.
const PASSED: i32 = 42;
/// The child's name for its directory. The real name is random, and would make runs differ.
const ROOT: &str = "/proc/self/cwd";
/// The real time after which a child is taken to spin, or to wait for something that is not simulated.
const REAL_SECONDS_MAX: u32 = 600;

/// Runs `body` in virtual time. `path` is the full name of the calling test, including its crate.
///
/// # Panics
/// If any thread of the test panics, or if the test does not end.
#[track_caller]
pub fn run_test(path: &str, body: fn()) {
    if let Err(report) = try_test(path, body) {
        panic!("{report}");
    }
}

/// Returns the output of the test, or a report of its failure.
fn try_test(path: &str, body: fn()) -> Result<String, String> {
    let seed_in = |variable| Some(std::env::var(variable).ok()?.parse().expect("the seed is a number"));
    if let Some(seed) = seed_in(CHILD_SEED) {
        child::simulate(seed, body);
    }
    let (_, name) = path.split_once("::").expect("the path begins with a crate");
    parent::supervise(name, seed_in("GABION_TEST_SEED").unwrap_or(1))
}

/// Runs `main` on a new single-threaded tokio runtime.
pub fn block_on(main: Pin<Box<dyn Future<Output = ()> + '_>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime can be built").block_on(main);
}
