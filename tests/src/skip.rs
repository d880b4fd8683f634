//! Tests that cannot run on this machine: they say so where the test runner does not hide it.

use std::io::Write as _;

/// Says that `test` did not run, and why. `ops/test` compares the lines that begin with `skipped:` with `tests/lists/skips.txt`.
pub fn skip(test: &str, why: &str) {
    // The test runner would hide the output of `eprintln!`, and may be in the middle of a line.
    let _ = std::io::stderr().write_all(format!("\nskipped: {test}: {why}\n").as_bytes());
}

/// Whether this process is root.
#[must_use]
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Why `tools` cannot be used as root, if so.
#[must_use]
pub fn missing(tools: &[&str]) -> Option<String> {
    if !is_root() {
        return Some("needs root".to_owned());
    }
    let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
    let found = |tool: &str| path.split(':').any(|dir| std::path::Path::new(dir).join(tool).exists());
    tools
        .iter()
        .find(|tool| !found(tool))
        .map(|tool| format!("needs {tool}, which is not installed"))
}
