//! A command on its way to the log, in a batch with others.
//!
//! A batch costs the log the same whether it has one command or a hundred: a sync and about ten thread switches on each master.
//! So the leader collects the commands of all clients as each client collects its own ([`gabion_protocol::batcher`]). That also
//! bounds what is handed to Raft while a disk or a majority hangs.
//!
//! Invariant: a proposer that gives up either takes its command back, which then is never logged, or learns that the outcome
//! is unknown.

use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::batcher::BatchItem;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::types::ProposeError;
use gabion_state::Reply;

/// Largest size of one command, in bytes.
const COMMAND_BYTES_MAX: usize = 1 << 20;

/// The log index and the reply of a command, or why there are none.
pub(crate) type Proposed = Result<(u64, Reply), ProposeError>;

/// A command that belongs to whoever takes it first: its batch, or a proposer that gives up.
type Contested = Arc<Mutex<Option<Bytes>>>;

/// A command that waits for its batch.
#[derive(Debug)]
pub(crate) struct Proposal {
    command: Contested,
    bytes: u64,
    /// When the proposer gives up.
    pub(crate) until: Instant,
    reply: oneshot::Sender<Proposed>,
}

/// The proposer's end of a [`Proposal`].
#[derive(Debug)]
pub(crate) struct Receipt {
    command: Contested,
    until: Instant,
    reply: oneshot::Receiver<Proposed>,
}

/// Refuses a command that is too large for the log.
pub(crate) fn check_size(command: &[u8]) -> Result<(), ProposeError> {
    match (command.len(), COMMAND_BYTES_MAX) {
        (bytes, max) if bytes > max => Err(ProposeError::TooLarge { bytes, max }),
        _ => Ok(()),
    }
}

/// Returns the error for a command that Raft has got, and has not answered.
pub(crate) fn unanswered() -> ProposeError {
    ProposeError::OutcomeUnknown("a majority of the masters did not respond in time".to_owned())
}

impl Proposal {
    /// Returns both ends of a proposal. Fails as [`check_size`].
    pub(crate) fn new(command: Bytes, until: Instant) -> Result<(Self, Receipt), ProposeError> {
        check_size(&command)?;
        let (sender, reply) = oneshot::channel();
        let proposal = Self {
            bytes: command.len() as u64,
            command: Arc::new(Mutex::new(Some(command))),
            until,
            reply: sender,
        };
        let command = Arc::clone(&proposal.command);
        Ok((proposal, Receipt { command, until, reply }))
    }

    /// Returns the command and the channel for its outcome; `None` if the proposer has taken it back.
    pub(crate) fn take(self) -> Option<(Bytes, oneshot::Sender<Proposed>)> {
        let command = self.command.lock().take()?;
        Some((command, self.reply))
    }
}

impl BatchItem for Proposal {
    const BATCH_BYTES_MAX: u64 = COMMAND_BYTES_MAX as u64;

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}

impl Receipt {
    /// Waits for the outcome of the command, until its time is up.
    pub(crate) async fn outcome(self) -> Proposed {
        if let Ok(Ok(proposed)) = timeout_at(self.until, self.reply).await {
            return proposed;
        }
        Err(match self.command.lock().take() {
            Some(_) => ProposeError::earlier_commands_wait(),
            None => unanswered(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_is_said_not_to_have_run_never_reaches_the_log() {
        let overdue = || Proposal::new(Bytes::from_static(b"command"), Instant::now()).unwrap();
        let (waiting, receipt) = overdue();
        assert!(matches!(receipt.outcome().await, Err(ProposeError::RetrySoon(_))));
        assert!(waiting.take().is_none());

        let (sent, receipt) = overdue();
        let _in_the_log = sent.take().unwrap();
        assert!(matches!(receipt.outcome().await, Err(ProposeError::OutcomeUnknown(_))));
    }
}
