//! The umask of this process.

use rustix::fs::Mode;
use rustix::process::umask;

/// Returns the umask of this process.
#[must_use]
pub fn process_umask() -> u32 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let shown = status.lines().find_map(|line| line.strip_prefix("Umask:"));
    let parsed = shown.and_then(|octal| u32::from_str_radix(octal.trim(), 8).ok());
    parsed.unwrap_or_else(|| {
        // The system call can only exchange it. A file that another thread creates meanwhile is private.
        let found = umask(Mode::RWXG | Mode::RWXO);
        umask(found);
        found.bits()
    })
}
