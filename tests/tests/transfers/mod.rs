//! The commands that move files between a local disk and the cluster.

pub(crate) mod bad_input;
pub(crate) mod downloads;
pub(crate) mod equal_crc;
pub(crate) mod filters;
pub(crate) mod interrupt;
pub(crate) mod library;
pub(crate) mod permissions;
pub(crate) mod resume;
pub(crate) mod slow_and_changing;
pub(crate) mod sync;

/// Runs a bash `script` in the scratch directory `work`, and fails the test if any of its commands fails. Returns what it has printed.
#[track_caller]
fn shell(cluster: &gabion_tests::Cluster, script: &str) -> String {
    let work = cluster.scratch("work");
    std::fs::create_dir_all(&work).expect("the scratch directory is writable");
    let script = format!("set -eux -o pipefail; umask 022; gabion() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
    let bash = cluster.access().tool(std::path::Path::new("bash")).directory(&work);
    let bash = bash
        .env("PROGRAM", cluster.program("gabion"))
        .env("XDG_CACHE_HOME", work.join("cache"));
    bash.args(["-c", &script]).run().ok().text()
}
