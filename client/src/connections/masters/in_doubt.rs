//! Commands that were not answered, and that may have been carried out all the same.
//!
//! A program that sees such a command fail would repeat it: a record would be in its file twice, and a rename would
//! find nothing. So the error is [`ErrorCode::OutcomeUnknown`] if the command has reached any master.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use gabion_protocol::messages::master::{Change, FileChange, Op, Reply, TreeCopy};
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
    pub(super) async fn track(&self, asking: impl Future<Output = Reply>) -> Reply {
        self.add();
        let reply = asking.await;
        if !reply.answer.as_ref().is_err_and(|error| says_nothing(error.code)) {
            self.0.fetch_sub(1, Ordering::Relaxed);
        }
        reply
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
        step: error.step,
        tried: error.tried,
        why: error.why,
        ..told.help("check whether the operation took effect before you retry it")
    }
}

/// Returns whether other clients can see the effect of `op`. If they cannot, the effect expires unless this client continues, so
/// the command is safe to repeat.
pub(super) fn is_seen(op: &Op) -> bool {
    match op {
        Op::OpenSized { .. }
        | Op::OpenChunkPool { .. }
        | Op::ResumeSized { .. }
        | Op::GrantChunks { .. }
        | Op::SealSparse { .. }
        | Op::ReserveQuota { .. }
        | Op::PatchUpload { .. }
        | Op::CopyExtents { .. }
        | Op::AbortUpload { .. }
        | Op::Renew { .. }
        | Op::ReportDamage { .. }
        | Op::Holder(_)
        | Op::CopyTree(TreeCopy::Begin { .. })
        | Op::ChangeFile(FileChange {
            what: Change::TakeLease { .. } | Change::EndLease,
            ..
        }) => false,
        // This is the safe answer, so a new command needs no line here.
        _ => true,
    }
}
