//! What every server process does at its start: logs to stderr, aborts on panic, raises its file limit, handles
//! signals.

use std::time::Duration;

pub use super::logging::init_logging;
use crate::error::ErrorCode;

/// The exit code of a server that would fail in the same way if it were started again without any change.
const NOT_AGAIN: u8 = 4;

/// Returns the exit code of a server that ends with `code`. It is that of [`ErrorCode::exit_code`], except for errors
/// after which the directory must not be used again, or not by this release: these have a code that no crash has, so
/// that a supervisor that restarts servers can tell them apart.
#[must_use]
pub fn exit_code(code: ErrorCode) -> u8 {
    match code {
        ErrorCode::StaleDirectory | ErrorCode::WrongVersion | ErrorCode::Corrupt => NOT_AGAIN,
        other => other.exit_code(),
    }
}

/// Makes any panic abort the process: a server with a dead task would not keep its promises.
pub fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

/// Logs a warning if this program was compiled without the processor's CRC instructions. On x86-64, `.cargo/config.toml`
/// enables them, but `cargo install --git` does not read that file.
pub fn warn_of_slow_checksums() {
    if cfg!(all(target_arch = "x86_64", not(target_feature = "sse4.2"))) {
        tracing::warn!(
            "this build computes RocksDB's checksums in software, which is slow; build it with \
             RUSTFLAGS=\"-C target-cpu=x86-64-v2 -C target-feature=+pclmulqdq\""
        );
    }
    if cfg!(all(
        target_arch = "aarch64",
        not(all(target_feature = "crc", target_feature = "aes"))
    )) {
        tracing::warn!(
            "this build computes RocksDB's checksums in software, which is slow; if /proc/cpuinfo lists crc32 and aes, \
             build it with RUSTFLAGS=\"-C target-feature=+crc,+aes\""
        );
    }
}

/// Raises the soft limit of open files to the hard limit, and returns the resulting limit.
pub fn raise_file_limit() -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum.unwrap_or(u64::MAX),
        Err(_) => limit.current.unwrap_or(u64::MAX),
    }
}

/// Returns the number of threads for a runtime that moves bytes: half of the cores, at least one.
///
/// The other half is for disk threads, the kernel's network work, and, on a small machine, the processes at the other
/// ends. A second thread on two cores mostly wakes the first one up; it cost random reads a third and uploads a tenth.
/// `TOKIO_WORKER_THREADS` overrides it.
#[must_use]
pub fn byte_threads() -> usize {
    let asked = std::env::var("TOKIO_WORKER_THREADS").ok();
    let asked = asked
        .and_then(|threads| threads.parse().ok())
        .filter(|threads| *threads > 0);
    asked.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1)))
}

/// Waits for SIGTERM or SIGINT: the request to stop gracefully.
///
/// # Errors
/// The error of the operating system if the signals cannot be received.
pub async fn stop_requested() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}

/// Returns the monotonic time, which stands still while the machine is suspended.
#[must_use]
pub fn monotonic() -> Duration {
    clock(rustix::time::ClockId::Monotonic)
}

/// Returns the wall clock in milliseconds since 1970. It may jump, so no lease or timeout relies on it.
#[must_use]
pub fn wall_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Returns the monotonic time that includes suspends. Its distance from [`monotonic`] grows by each suspend.
#[must_use]
pub fn boottime() -> Duration {
    clock(rustix::time::ClockId::Boottime)
}

fn clock(id: rustix::time::ClockId) -> Duration {
    let now = rustix::time::clock_gettime(id);
    Duration::new(
        u64::try_from(now.tv_sec).unwrap_or(0),
        u32::try_from(now.tv_nsec).unwrap_or(0),
    )
}

/// Returns whether `text` is the message of an error for lack of disk space, exhausted quotas included. RocksDB, and
/// other code that wraps an error into a text, reports the condition in words only: those of the operating system, or
/// of [`std::io::ErrorKind`].
#[must_use]
pub fn is_disk_full_message(text: &str) -> bool {
    [
        "No space left on device",
        "Disk quota exceeded",
        "no storage space",
        "quota exceeded",
    ]
    .iter()
    .any(|words| text.contains(words))
}

/// Returns the wall clock in microseconds since 1970. It grows with each call, even if the clock is set back a little. Clients follow
/// the leader's reading of it, for the hints of writes and for expiry.
#[must_use]
pub fn write_time_us() -> u64 {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    /// A clock that is set back further was wrong, and its error must not outlast the correction.
    const SETBACK_MAX_US: u64 = 60_000_000;
    static LAST: AtomicU64 = AtomicU64::new(0);
    let now_us = u64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()).unwrap_or(0);
    let after = |last_us: u64| match last_us.checked_sub(now_us) {
        Some(..SETBACK_MAX_US) => last_us + 1,
        _ => now_us,
    };
    after(LAST.update(Relaxed, Relaxed, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_forbids_another_start_is_no_crash() {
        use ErrorCode::{Corrupt, Internal, InvalidArgument, StaleDirectory, WrongCluster, WrongKey, WrongVersion};
        for forbids in [
            Corrupt,
            StaleDirectory,
            WrongVersion,
            WrongCluster,
            WrongKey,
            InvalidArgument,
        ] {
            assert!([2, 3, 4, 6].contains(&exit_code(forbids)), "{forbids}");
        }
        assert_eq!(exit_code(Internal), 1);
    }

    #[test]
    fn a_full_disk_is_known_by_its_words() {
        use rustix::io::Errno;
        use std::io::{Error, ErrorKind};
        for errno in [Errno::NOSPC, Errno::DQUOT] {
            let text = Error::from_raw_os_error(errno.raw_os_error()).to_string();
            assert!(
                is_disk_full_message(&format!("IO error: while appending: {text}")),
                "{text}"
            );
        }
        for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded] {
            assert!(is_disk_full_message(&Error::from(kind).to_string()), "{kind}");
        }
        assert!(!is_disk_full_message(
            &Error::from_raw_os_error(Errno::IO.raw_os_error()).to_string()
        ));
    }
}
