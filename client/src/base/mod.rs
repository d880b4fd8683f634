//! The configuration, the error type and the utilities that every other layer uses.

pub(crate) mod clock;
pub(crate) mod config;
mod errno;
pub(crate) mod error;
pub(crate) mod options;
pub(crate) mod umask;

/// Returns a random number for jitter and session ids. If the system has none to give, the process id is good enough: a
/// session id also contains the time at which the session was opened.
pub(crate) fn random() -> u64 {
    getrandom::u64().unwrap_or_else(|_| u64::from(std::process::id()))
}
