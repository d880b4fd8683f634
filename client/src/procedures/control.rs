//! How a caller watches and cancels a procedure.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use crate::Error;

/// Something that happens while a procedure runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<'a> {
    /// The procedure starts to compare, transfer or restore files. Phases do not overlap.
    #[non_exhaustive]
    PhaseStarted {
        /// The number of files in this phase.
        files: u64,
        /// Their total length, as far as it is known.
        bytes: u64,
    },
    /// The phase is over.
    PhaseEnded,
    /// Work on a file starts. A restore reports its whole tree as one file.
    #[non_exhaustive]
    FileStarted {
        /// Identifies the file in later events.
        id: u64,
        /// Its path, for people.
        name: &'a str,
        /// Its length; 0 if that is not known.
        bytes: u64,
    },
    /// More bytes of a file are done.
    #[non_exhaustive]
    FileAdvanced {
        /// The file.
        id: u64,
        /// The number of bytes since its last event.
        bytes: u64,
    },
    /// Work on a file has ended, successfully or not.
    #[non_exhaustive]
    FileEnded {
        /// The file.
        id: u64,
    },
    /// A remark for people.
    Note(&'a str),
    /// A problem that people should see even if they do not want notes.
    Warning(&'a str),
}

type Observer = dyn Fn(Event<'_>) + Send + Sync;

/// Receives the events of procedures, and cancels them. Cancelling one clone cancels all of them.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Control(is_cancelled: {})", self.is_cancelled())]
pub struct Control {
    cancel: CancellationToken,
    observer: Option<Arc<Observer>>,
}

impl Control {
    /// Creates a control that ignores all events.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a clone that passes its events to `observer`. Several threads may call `observer` concurrently, and the
    /// procedure waits for it, so it should return quickly.
    #[must_use]
    pub fn on_event(&self, observer: impl Fn(Event<'_>) + Send + Sync + 'static) -> Self {
        Self {
            cancel: self.cancel.clone(),
            observer: Some(Arc::new(observer)),
        }
    }

    /// Asks the procedures that use this control to stop. They clean up, and then either fail with
    /// [`ErrorCode::Interrupted`](crate::ErrorCode::Interrupted) or report the remaining files as failed or skipped.
    pub fn cancel(&self) {
        self.cancel.cancel();
    }

    /// Whether [`Self::cancel`] has been called.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.cancel.is_cancelled()
    }

    /// Waits until [`Self::cancel`] is called.
    pub async fn cancelled(&self) {
        self.cancel.cancelled().await;
    }

    /// Fails if the procedure has been cancelled.
    ///
    /// # Errors
    /// [`ErrorCode::Interrupted`](crate::ErrorCode::Interrupted).
    pub fn check(&self) -> Result<(), Error> {
        match self.is_cancelled() {
            true => Err(Error::cancelled()),
            false => Ok(()),
        }
    }

    /// Runs `work` until it ends or the procedure is cancelled.
    ///
    /// # Errors
    /// The error of `work`, or as [`Self::check`].
    pub async fn until_cancelled<T, E: From<Error>>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        tokio::select! {
            done = work => done,
            () = self.cancelled() => Err(Error::cancelled().into()),
        }
    }

    pub(super) fn emit(&self, event: Event<'_>) {
        if let Some(observer) = &self.observer {
            observer(event);
        }
    }

    pub(super) fn note(&self, text: &str) {
        self.emit(Event::Note(text));
    }

    /// Starts a phase of `files` files with `bytes` bytes in all.
    pub(super) fn phase(&self, files: u64, bytes: u64) -> Phase<'_> {
        self.emit(Event::PhaseStarted { files, bytes });
        Phase {
            control: self,
            began: Instant::now(),
        }
    }
}

/// A phase of a procedure. Dropping it ends the phase.
#[derive(Debug)]
pub(super) struct Phase<'a> {
    control: &'a Control,
    began: Instant,
}

impl Phase<'_> {
    /// Starts the work on a file.
    pub(super) fn file(&self, name: &str, bytes: u64) -> Meter {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        self.control.emit(Event::FileStarted { id, name, bytes });
        Meter {
            control: self.control.clone(),
            id,
            done: AtomicU64::new(0),
        }
    }

    /// Ends the phase, and returns how long it took.
    pub(super) fn finish(self) -> Duration {
        self.began.elapsed()
    }
}

impl Drop for Phase<'_> {
    fn drop(&mut self) {
        self.control.emit(Event::PhaseEnded);
    }
}

/// Reports the progress of one file. Dropping it ends the file. The default reports nothing.
#[derive(Debug, Default)]
pub(super) struct Meter {
    control: Control,
    id: u64,
    done: AtomicU64,
}

impl Meter {
    /// Adds `bytes` to the bytes done.
    pub(super) fn advance(&self, bytes: u64) {
        self.done.fetch_add(bytes, Ordering::Relaxed);
        self.control.emit(Event::FileAdvanced { id: self.id, bytes });
    }

    /// Sets the number of bytes done. It never decreases: bytes that are sent again were counted already.
    pub(super) fn reach(&self, done: u64) {
        let bytes = done.saturating_sub(self.done.fetch_max(done, Ordering::Relaxed));
        self.control.emit(Event::FileAdvanced { id: self.id, bytes });
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.control.emit(Event::FileEnded { id: self.id });
    }
}
