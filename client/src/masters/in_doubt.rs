//! Commands that were not answered, and that may have been carried out all the same.
//!
//! A program that sees such a command fail would repeat it: a record would be in its file twice, and a rename would
//! find nothing. So the error is [`ErrorCode::OutcomeUnknown`] if the command has reached any master.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use gabion_protocol::{Action, ErrorCode, WireError};

/// Counts the peers that received a request and have not answered that they did nothing about it.
#[derive(Debug, Clone, Default)]
pub(super) struct InDoubt(Arc<AtomicU32>);

impl InDoubt {
    /// Adds a peer that has the request and does not answer.
    pub(super) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    /// Sends the request to one master with `asking`, and counts it unless it answers.
    pub(super) async fn track<T>(&self, asking: impl Future<Output = Result<T, WireError>>) -> Result<T, WireError> {
        self.add();
        let answer = asking.await;
        if !answer.as_ref().is_err_and(|error| says_nothing(error.code)) {
            self.0.fetch_sub(1, Ordering::Relaxed);
        }
        answer
    }
}

/// Whether an error with this code means that there is no answer, or tells as little: a master returns such errors when it
/// has logged a command and waits in vain for the result.
pub(super) fn says_nothing(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::Timeout | ErrorCode::Unreachable | ErrorCode::Protocol)
}

/// Returns the error for a command that failed with `error` and may have been carried out all the same.
pub(crate) fn outcome_unknown(error: WireError) -> WireError {
    let message = format!("{}; the operation may still have been applied", error.message);
    let told = WireError::new(ErrorCode::OutcomeUnknown, message).action(Action::GiveUp);
    WireError {
        tried: error.tried,
        why: error.why,
        ..told.help("check whether the operation took effect before you retry it")
    }
}
