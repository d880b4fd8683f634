//! Finds out why a thread walks a path, and which path that is.
//!
//! FUSE does not say why a name is looked up, and the kernel tells us nothing at all about a `chdir` or an `O_PATH` open
//! along names that it has cached. So the kernel caches no names, and the mount saves queries only if `/proc` shows the thread's
//! system call. In any doubt, the masters are asked for each name. [`proc_files`] reads `/proc`, [`call`] interprets what it shows, and
//! [`walk`] keeps answers for the rest of a call.
//!
//! A program can change its path after the kernel has copied it. It then misleads only its own lookups, whose answers are still no
//! older than the cache time.

mod call;
mod notes;
mod proc_files;
mod walk;

use std::sync::Arc;
use std::time::Duration;

use nix::unistd::geteuid;
use tokio::sync::Semaphore;

use crate::kernel;
pub(crate) use call::{Call, Removal};
pub(crate) use notes::ThreadNotes;
use proc_files::ProcFiles;
pub(crate) use walk::{PathCall, Walk};

/// How long a request waits for a read of `/proc` that may block, for example until the request has been answered.
const TIMEOUT: Duration = Duration::from_millis(10);

/// The bit of `CAP_SYS_PTRACE` in a set of capabilities.
const CAP_SYS_PTRACE: u64 = 1 << 19;

/// The most threads that may be left waiting for the memory of programs.
const MEMORY_READERS: usize = 8;

/// A thread that waits for the answer to its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    pub(crate) thread: u32,
    pub(crate) user: Option<u32>,
}

/// The threads that send requests.
#[derive(Debug)]
pub(crate) struct Callers {
    are_visible: bool,
    /// The user who runs the mount.
    owner: u32,
    files: Arc<ProcFiles>,
    memory_readers: Arc<Semaphore>,
}

impl Callers {
    pub(crate) fn new() -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self {
            are_visible: are_visible(&read("/proc/sys/kernel/yama/ptrace_scope"), &read("/proc/self/status")),
            owner: geteuid().as_raw(),
            files: Arc::default(),
            memory_readers: Arc::new(Semaphore::new(MEMORY_READERS)),
        }
    }

    /// Returns the system call of `caller`.
    pub(crate) async fn call(&self, caller: Caller) -> Option<Call> {
        if !self.are_visible {
            return None;
        }
        let files = Arc::clone(&self.files);
        inspect(false, move || files.call(caller.thread)).await
    }

    /// Returns the `call` of `caller` with its path, if it walks exactly one.
    pub(crate) async fn with_path(&self, caller: Caller, call: Call) -> Option<PathCall> {
        call.path_address()?;
        let turn = match self.may_block_here(caller) {
            true => None,
            false => Some(Arc::clone(&self.memory_readers).try_acquire_owned().ok()?),
        };
        let files = Arc::clone(&self.files);
        let reading = inspect(turn.is_some(), move || {
            let _turn = turn;
            files.with_path(caller.thread, call)
        });
        reading.await
    }

    /// Returns whether this thread may wait for the memory of `caller`. Another thread of that program may have locked it, perhaps for a
    /// write to this mount. A task must not block the runtime, which that write needs. Other users must not be able to block the mount's
    /// threads at all.
    fn may_block_here(&self, caller: Caller) -> bool {
        caller.user.is_some_and(|user| user == 0 || user == self.owner) && tokio::task::try_id().is_none()
    }
}

/// Returns whether any read of a thread's files in `/proc` may block. The oldest kernels block during `execve`, and the others if the
/// thread sleeps in a throttled cgroup.
fn may_proc_block() -> bool {
    matches!(*kernel::VERSION, (..=4, _) | (5, ..=9) | (6, 12..=17))
}

/// Runs `read`, which reads `/proc`. If that `may_block`, it runs on another thread, and is given up after [`TIMEOUT`].
async fn inspect<T: Send + 'static>(may_block: bool, read: impl FnOnce() -> Option<T> + Send + 'static) -> Option<T> {
    if may_block || may_proc_block() {
        let reading = tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(read));
        return reading.await.ok()?.ok()?;
    }
    read()
}

/// Returns whether the threads of other programs can be inspected, given Yama's `ptrace_scope` and this process's status.
fn are_visible(ptrace_scope: &str, status: &str) -> bool {
    let field = |name| {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .unwrap_or_default()
    };
    // Yama would log every attempt that it refuses.
    let is_allowed = match ptrace_scope.trim() {
        "" | "0" => true,
        "1" | "2" => u64::from_str_radix(field("CapEff:").trim(), 16).is_ok_and(|set| set & CAP_SYS_PTRACE != 0),
        _ => false,
    };
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    is_allowed && field("NSpid:").split_whitespace().count() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forbidden_or_foreign_proc_is_not_used() {
        let (user, root) = ("NSpid:\t7\nCapEff:\t0000\n", "NSpid:\t7\nCapEff:\t01ffffffffff\n");
        assert!(are_visible("", user) && are_visible("0\n", user) && are_visible("1\n", root));
        assert!(!are_visible("1\n", user) && !are_visible("3\n", root));
        assert!(!are_visible("", "NSpid:\t4711\t7\n") && !are_visible("", ""));
    }
}
