//! Exhausted quotas: the file system has free space, but this master may not use it.
//!
//! RocksDB continues after a full disk once there is space. But it treats an exhausted quota as a broken disk, and the
//! database refuses every write until it is opened again. So the master waits for space, and then restarts itself from
//! what is on its disk, as after a crash.

use std::io::{Error, ErrorKind};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open};
use rustix::io::Errno;

use super::has_cause;

/// Interval between two checks whether there is space.
const LOOK: Duration = Duration::from_secs(1);
/// Bytes that are allocated at a time to find out whether there is space: a failing step allocates nothing, so another
/// process that needs less finds that space meanwhile.
const STEP_BYTES: u64 = 8 << 20;

/// Returns whether `error`, or one of its causes, says that a quota is exhausted.
pub(super) fn is_exhausted(error: &(dyn std::error::Error + 'static)) -> bool {
    has_cause(error, |cause, text| {
        // RocksDB passes on the system's text.
        cause.is_some_and(|error| error.kind() == ErrorKind::QuotaExceeded) || text.contains(&words())
    })
}

/// Returns the system's text for an exhausted quota.
fn words() -> String {
    let text = Error::from(Errno::DQUOT).to_string();
    // Without the error number, which Rust adds.
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

/// Tries to allocate `bytes` in `dir`, and returns the error if that much is not available: space that the file system
/// reports as free may be out of reach for this process. Returns `None` if there is enough, or where it cannot be
/// tried.
pub(super) fn lack(dir: &Path, bytes: u64) -> Option<Errno> {
    // The file has no name, so nothing of it stays, however this ends.
    let Ok(file) = open(dir, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR) else {
        return None;
    };
    let mut offset = 0;
    while offset < bytes {
        let step = STEP_BYTES.min(bytes - offset);
        match rustix::io::retry_on_intr(|| fallocate(&file, FallocateFlags::empty(), offset, step)) {
            Ok(()) => offset += step,
            Err(error @ (Errno::DQUOT | Errno::NOSPC)) => return Some(error),
            Err(_) => return None,
        }
    }
    None
}

/// Waits until `bytes` can be allocated in `dir`, then runs this program again in the same process, with the same
/// arguments. Returns only if that fails.
pub(super) fn begin_anew(dir: &Path, bytes: u64) -> Error {
    let mut waited = false;
    while lack(dir, bytes).is_some() {
        if !waited {
            tracing::error!(
                dir = %dir.display(),
                "this master's disk quota is exhausted; waiting until you raise the quota or delete other files that \
                 count towards it"
            );
        }
        waited = true;
        std::thread::sleep(LOOK);
    }
    tracing::warn!("space is available under the disk quota again; restarting the master");
    replace_process()
}

#[cfg(not(test))]
fn replace_process() -> Error {
    use std::os::unix::process::CommandExt as _;

    // A package upgrade removes the file of the running program. The link in /proc still works then, but renames the process.
    let installed = std::env::current_exe().ok().filter(|program| program.exists());
    let program = installed.unwrap_or_else(|| "/proc/self/exe".into());
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(program);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    // All files and locks of this process are closed by that.
    command.args(arguments).exec()
}

/// A test must not replace its process, in which other tests run.
#[cfg(test)]
fn replace_process() -> Error {
    Error::other("a test is not run anew")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreError;

    #[test]
    fn it_is_told_from_a_full_disk() {
        let quota = || Error::from(Errno::DQUOT);
        assert!(is_exhausted(&quota()));
        assert!(is_exhausted(&StoreError::file("write", "/x")(quota())));
        assert!(is_exhausted(&Error::other(format!(
            "IO error: while appending to file: {}",
            words()
        ))));
        assert_eq!(words(), "Disk quota exceeded");
        assert!(!is_exhausted(&Error::from(Errno::NOSPC)));
    }

    #[test]
    fn room_is_what_can_be_had() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(lack(dir.path(), STEP_BYTES + 1), None);
        assert!(std::fs::read_dir(dir.path()).unwrap().next().is_none());
    }
}
