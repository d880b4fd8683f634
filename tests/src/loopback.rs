//! Addresses for servers that a test starts.
//!
//! A port that was free a moment ago can be another's by the time a server listens: the system gives it to a connection, or
//! to the test beside this one. Every address of 127.0.0.0/8 is this machine, and connections leave from 127.0.0.1: on
//! another one all ports are free and stay so.

use std::sync::atomic::{AtomicU32, Ordering};

/// A loopback address that nothing else on this machine uses, until a process has asked for 2,000 more. Clusters that tests
/// borrow may live as long as the process, so a whole run must need fewer.
pub(crate) fn own_loopback() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let process = std::process::id();
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    format!(
        "127.{}.{}.{}",
        64 + process % 128,
        (process / 128) % 32 * 8 + (count / 250) % 8,
        1 + count % 250
    )
}
