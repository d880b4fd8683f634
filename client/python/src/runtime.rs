//! The runtime of this copy of the extension. A copy serves one process, and a forked child loads a new one.

use std::os::fd::{AsRawFd as _, RawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use rustix::io::Errno;
use tokio::net::UnixDatagram;
use tokio::runtime::{Builder, Runtime};

/// Data loaders start a process for each core, so each process must not also start a thread for each core.
const THREADS_MAX: usize = 8;

static RUNTIME: OnceLock<(Runtime, UnixDatagram)> = OnceLock::new();
/// The id of the process in which the runtime's threads exist.
static OWNER: AtomicU32 = AtomicU32::new(0);

/// Starts the runtime. Returns an unused socket that it watches, by which the package recognises its epoll instance.
#[pyfunction]
pub(crate) fn start() -> PyResult<RawFd> {
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let runtime = Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("gabionfs")
        .enable_all()
        .build()?;
    let marker = {
        let _context = runtime.enter();
        UnixDatagram::unbound()?
    };
    OWNER.store(std::process::id(), Ordering::Release);
    Ok(RUNTIME.get_or_init(|| (runtime, marker)).1.as_raw_fd())
}

/// Disables this copy in a forked child, because a descendant might get the owner's process id again.
#[pyfunction]
pub(crate) fn abandon() {
    OWNER.store(0, Ordering::Release);
}

/// Returns the runtime, unless it belongs to another process.
pub(crate) fn current() -> PyResult<&'static Runtime> {
    match RUNTIME.get() {
        Some((runtime, _)) if OWNER.load(Ordering::Acquire) == std::process::id() => Ok(runtime),
        _ => Err(PyOSError::new_err((
            Errno::BADF.raw_os_error(),
            "cannot continue an operation of the parent process after a fork",
        ))),
    }
}

/// A value that a forked child neither uses nor drops. Its locks may be held by threads that do not exist there, and its
/// destructor might abort the parent's uploads.
pub(crate) struct Local<T>(Option<T>);

impl<T> Local<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Some(value))
    }

    pub(crate) fn get(&self) -> PyResult<&T> {
        current()?;
        Ok(self.0.as_ref().expect("only the destructor takes the value"))
    }
}

impl<T> Drop for Local<T> {
    fn drop(&mut self) {
        let value = self.0.take();
        // The library's destructors need the runtime to clean up in the background.
        match current().map(Runtime::enter) {
            Ok(_context) => drop(value),
            Err(_) => std::mem::forget(value),
        }
    }
}
