//! Keeps the exit status and the stored files consistent.
//!
//! Python code cannot learn the argument of `sys.exit`, and cannot change it. A handler of the C library can do both. It runs
//! after the interpreter has ended, while the runtime's threads are still alive.

#![allow(unsafe_code, reason = "only the C library knows the exit status")]

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io::{self, Write as _};
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_client::Error;
use parking_lot::Mutex;
use pyo3::exceptions::PyMemoryError;
use pyo3::prelude::*;

use crate::call::Call;
use crate::runtime;

const FAILURE: c_int = 1;
/// How long a discarded file may delay the exit.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

/// What happens to a postponed file.
pub(crate) enum Verdict {
    Store,
    Discard,
}

type End = Box<dyn FnOnce(Verdict) -> BoxFuture<'static, Result<(), Error>> + Send>;

/// The files that wait for the exit status. They are ended in the order of their ranks.
static POSTPONED: Mutex<BTreeMap<i64, (String, End)>> = Mutex::new(BTreeMap::new());
/// The first loss of data that the program could not be told about.
static LOSS: OnceLock<String> = OnceLock::new();

/// Calls `end` when the exit status is known.
pub(crate) fn postpone<F>(rank: i64, path: String, end: impl FnOnce(Verdict) -> F + Send + 'static)
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let end: End = Box::new(move |verdict| end(verdict).boxed());
    POSTPONED.lock().insert(rank, (path, end));
}

/// Stores a postponed file without waiting for the exit status.
#[pyfunction]
pub(crate) fn store_postponed(rank: i64) -> PyResult<Call> {
    Call::start(async move {
        let file = POSTPONED.lock().remove(&rank);
        match file {
            Some((_, end)) => end(Verdict::Store).await,
            None => Ok(()),
        }
    })
}

/// Arranges for a postponed file to be discarded, because this process has written a newer one.
#[pyfunction]
pub(crate) fn supersede_postponed(rank: i64) {
    let file = POSTPONED.lock().remove(&rank);
    if let Some((path, end)) = file {
        postpone(rank, path, |_| discard(end).map(Ok));
    }
}

/// Keeps the process from exiting with status 0.
#[pyfunction]
pub(crate) fn record_loss(message: String) {
    LOSS.get_or_init(|| message);
}

/// Ends the postponed files of a process that is exiting with `status`. Returns the status that it must use instead.
#[pyfunction]
pub(crate) fn settle(status: c_int) -> c_int {
    // A forked child inherits its parent's handler.
    let Ok(runtime) = runtime::current() else {
        return status;
    };
    let files = std::mem::take(&mut *POSTPONED.lock());
    if !files.is_empty() {
        // `exit` has already destroyed this thread's local variables, which Tokio needs.
        let thread = std::thread::Builder::new().spawn(move || runtime.block_on(end_all(files, status)));
        if !thread.is_ok_and(|thread| thread.join().is_ok()) {
            record_loss("the thread that stores the remaining files has failed".to_owned());
        }
    }
    match LOSS.get() {
        Some(loss) if status == 0 => {
            say(&format!(
                "exiting with status {FAILURE}, because a file was not stored: {loss}"
            ));
            FAILURE
        }
        _ => status,
    }
}

async fn end_all(files: BTreeMap<i64, (String, End)>, status: c_int) {
    for (path, end) in files.into_values() {
        if status != 0 {
            say(&format!(
                "discarded the writes to {path}: the program exited with status {status}"
            ));
            discard(end).await;
        } else if let Err(error) = end(Verdict::Store).await {
            say(&error.to_string());
            record_loss(error.to_string());
        }
    }
}

async fn discard(end: End) {
    // A failure does not matter, because an upload also ends when its lease does.
    let _ = tokio::time::timeout(CLEANUP_TIMEOUT, end(Verdict::Discard)).await;
}

/// Prints a message when Python's logging may no longer exist.
pub(crate) fn say(message: &str) {
    let _ = writeln!(io::stderr(), "gabionfs: {message}");
}

/// Arranges for [`settle`] to run at exit.
#[pyfunction]
pub(crate) fn watch_exit() -> PyResult<()> {
    match install_handler() {
        true => Ok(()),
        false => Err(PyMemoryError::new_err("cannot register an exit handler")),
    }
}

#[cfg(target_env = "gnu")]
fn install_handler() -> bool {
    use std::ffi::c_void;

    unsafe extern "C" {
        fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
        fn exit(status: c_int) -> !;
    }

    extern "C" fn handler(status: c_int, _: *mut c_void) {
        if settle(status) != status {
            // SAFETY: glibc lets a handler call `exit`. It runs the remaining handlers, and uses the last status.
            unsafe { exit(FAILURE) }
        }
    }

    // SAFETY: Python never unloads an extension, so the handler stays valid. It ignores its argument.
    unsafe { on_exit(handler, std::ptr::null_mut()) == 0 }
}

/// Other C libraries do not reveal the status, so it counts as a failure if a file waits for it.
#[cfg(not(target_env = "gnu"))]
fn install_handler() -> bool {
    unsafe extern "C" {
        safe fn atexit(handler: extern "C" fn()) -> c_int;
        safe fn _exit(status: c_int) -> !;
    }

    extern "C" fn handler() {
        let is_awaited = runtime::current().is_ok() && !POSTPONED.lock().is_empty();
        if is_awaited {
            say("this C library hides the exit status; close each file before `sys.exit`");
        }
        if settle(if is_awaited { FAILURE } else { 0 }) != 0 {
            _exit(FAILURE);
        }
    }

    atexit(handler) == 0
}
