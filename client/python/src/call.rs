//! An operation in progress. A thread waits for it with [`Call::wait`], and an event loop with a [`Notifier`].

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_client::procedures::Control;
use gabion_client::{Error, ErrorCode};
use parking_lot::{Condvar, Mutex};
use pyo3::IntoPyObjectExt as _;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use rustix::event::{EventfdFlags, eventfd};
use tokio::task::AbortHandle;

use crate::buffer::Lender;
use crate::convert::exception;
use crate::runtime::{self, Local};

/// A result that becomes a Python object on the thread that asks for it.
type Value = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

pub(crate) trait Output: for<'py> IntoPyObject<'py> + Send + 'static {}

impl<T: for<'py> IntoPyObject<'py> + Send + 'static> Output for T {}

#[derive(Clone, Copy, Default, IntoPyObject)]
pub(crate) struct Progress {
    pub(crate) bytes_done: u64,
    pub(crate) bytes_total: u64,
    pub(crate) files_done: u64,
    pub(crate) files_total: u64,
}

/// The progress that a task writes and Python polls.
pub(crate) type Meter = Arc<Mutex<Progress>>;

impl Progress {
    pub(crate) fn of_one_file(bytes_total: u64) -> Meter {
        Arc::new(Mutex::new(Self {
            bytes_total,
            files_total: 1,
            ..Self::default()
        }))
    }
}

/// What a call has in addition to its work.
#[derive(Default)]
pub(crate) struct Setup {
    /// The memory that the work uses. If it is a new `bytes` object, that object is the result.
    pub(crate) lenders: Vec<Lender>,
    pub(crate) meter: Option<Meter>,
    /// The control of a procedure, which must be asked to stop instead of being dropped.
    pub(crate) control: Option<Control>,
    /// Whether the caller polls the work once. That saves two thread switches if a buffer can serve the call.
    pub(crate) is_eager: bool,
}

impl Setup {
    pub(crate) fn start<T: Output>(
        self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> PyResult<Call> {
        let erase = |value: T| -> Value { Box::new(move |py| value.into_py_any(py)) };
        self.start_boxed(work.map(move |result| result.map(erase)).boxed())
    }

    fn start_boxed(self, mut work: BoxFuture<'static, Result<Value, Error>>) -> PyResult<Call> {
        let _context = runtime::current()?.enter();
        let slot = Arc::<Slot>::default();
        let promise = Promise(Arc::clone(&slot));
        let task = match self.is_eager.then(|| (&mut work).now_or_never()).flatten() {
            Some(result) => {
                promise.keep(result);
                None
            }
            None => Some(tokio::spawn(async move { promise.keep(work.await) }).abort_handle()),
        };
        let Self {
            lenders,
            meter,
            control,
            ..
        } = self;
        Ok(Call(Local::new(Running {
            slot,
            task,
            lenders: Mutex::new(lenders),
            meter,
            control,
        })))
    }
}

#[derive(Default)]
struct Slot {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    has_ended: bool,
    result: Option<Result<Value, Error>>,
    listener: Option<(Arc<Queue>, u64)>,
}

/// Ends a call when it is dropped, so that a task that panics leaves nobody waiting.
struct Promise(Arc<Slot>);

impl Promise {
    fn keep(self, result: Result<Value, Error>) {
        self.0.state.lock().result = Some(result);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.has_ended = true;
        let listener = state.listener.take();
        drop(state);
        self.0.ended.notify_all();
        if let Some((queue, token)) = listener {
            queue.push(token);
        }
    }
}

struct Running {
    slot: Arc<Slot>,
    task: Option<AbortHandle>,
    lenders: Mutex<Vec<Lender>>,
    meter: Option<Meter>,
    control: Option<Control>,
}

impl Running {
    /// Releasing a buffer can run Python code, so the lenders are dropped outside of the lock.
    fn take_lenders(&self) -> Vec<Lender> {
        std::mem::take(&mut self.lenders.lock())
    }

    fn cancel(&self) {
        match (&self.control, &self.task) {
            (Some(control), _) => control.cancel(),
            (None, Some(task)) => task.abort(),
            (None, None) => {}
        }
        drop(self.take_lenders());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// An operation in progress. Dropping it cancels the operation.
#[pyclass(frozen, generic)]
pub(crate) struct Call(Local<Running>);

impl Call {
    pub(crate) fn start<T: Output>(work: impl Future<Output = Result<T, Error>> + Send + 'static) -> PyResult<Self> {
        Setup::default().start(work)
    }
}

#[pymethods]
impl Call {
    /// Waits without the GIL, and returns whether the call has ended.
    fn wait(&self, py: Python<'_>, seconds: f64) -> PyResult<bool> {
        let slot = &*self.0.get()?.slot;
        let has_ended = slot.state.lock().has_ended;
        let wait = || {
            let (mut state, timeout) = (slot.state.lock(), Duration::from_secs_f64(seconds));
            slot.ended.wait_while_for(&mut state, |state| !state.has_ended, timeout);
            state.has_ended
        };
        Ok(has_ended || py.detach(wait))
    }

    /// Passes `token` to `notifier` when the call ends, or immediately if it has ended.
    fn notify(&self, notifier: &Notifier, token: u64) -> PyResult<()> {
        let (queue, mut state) = (notifier.0.get()?, self.0.get()?.slot.state.lock());
        match state.has_ended {
            true => queue.push(token),
            false => state.listener = Some((Arc::clone(queue), token)),
        }
        Ok(())
    }

    /// Takes the result of a call that has ended. An error gets `path` as its file name.
    fn result(&self, py: Python<'_>, path: Option<&str>) -> PyResult<Py<PyAny>> {
        let running = self.0.get()?;
        let result = running.slot.state.lock().result.take();
        let mut lenders = running.take_lenders();
        let result = result.ok_or_else(|| PyRuntimeError::new_err(BUG))?;
        let value = result.map_err(|error| exception(py, &error, path))?;
        lenders.pop().and_then(Lender::into_bytes).map_or_else(|| value(py), Ok)
    }

    /// Stops the call. It touches none of Python's memory afterwards. Returns whether it needs time to clean up.
    fn cancel(&self) -> bool {
        self.0.get().is_ok_and(|running| {
            running.cancel();
            running.control.is_some()
        })
    }

    fn progress(&self) -> PyResult<Option<Progress>> {
        Ok(self.0.get()?.meter.as_ref().map(|meter| *meter.lock()))
    }
}

const BUG: &str = "a background task failed; please report this bug in Gabion, with any messages printed above";

/// Returns the error for a task that has panicked.
pub(crate) fn task_failed<E>(_: E) -> Error {
    Error::new(ErrorCode::Internal, BUG)
}

/// The tokens of the calls that have ended. `event` is readable while there are any.
struct Queue {
    tokens: Mutex<Vec<u64>>,
    event: OwnedFd,
}

impl Queue {
    fn push(&self, token: u64) {
        let mut tokens = self.tokens.lock();
        tokens.push(token);
        let is_first = tokens.len() == 1;
        drop(tokens);
        if is_first {
            // Any value but zero wakes the loop. The write fails only if the counter is full, which also wakes it.
            let _ = rustix::io::write(&self.event, &1_u64.to_le_bytes());
        }
    }
}

/// Tells one event loop which calls have ended.
#[pyclass(frozen)]
pub(crate) struct Notifier(Local<Arc<Queue>>);

#[pymethods]
impl Notifier {
    #[new]
    fn new() -> io::Result<Self> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let tokens = Mutex::default();
        Ok(Self(Local::new(Arc::new(Queue { tokens, event }))))
    }

    fn fileno(&self) -> PyResult<RawFd> {
        Ok(self.0.get()?.event.as_raw_fd())
    }

    fn drain(&self) -> PyResult<Vec<u64>> {
        let queue = self.0.get()?;
        // The event is reset first, so that no wake-up is lost.
        let _ = rustix::io::read(&queue.event, &mut [0_u8; 8]);
        Ok(std::mem::take(&mut queue.tokens.lock()))
    }
}
