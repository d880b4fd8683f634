//! Hands commands to Raft, and waits until they are applied.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use gabion_protocol::batcher::SendBatch;
use openraft::impls::ProgressResponder;
use openraft::raft::WriteOption;
use tokio::time::{Instant, timeout, timeout_at};

use crate::handle::proposal::{Proposal, Proposed, check_size, unanswered};
use crate::handle::{RaftHandle, stopped};
use crate::types::{LoggedCommand, log_id};

impl RaftHandle {
    /// Logs `command`, waits until it is applied, and returns its log index and reply. With `term`, it is refused unless this
    /// master is the leader of that term: for decisions that are based on what the leader of that term knew.
    ///
    /// # Errors
    /// The variant of [`crate::ProposeError`] says whether the command may still be carried out.
    pub async fn propose(&self, command: Bytes, term: Option<u64>, deadline: Duration) -> Proposed {
        if let Some(term) = term {
            let logged = timeout(deadline, self.log_in_term(command, term)).await;
            return logged.unwrap_or_else(|_| Err(unanswered()));
        }
        let (proposal, receipt) = Proposal::new(command, Instant::now() + deadline)?;
        self.0.proposals.submit(&(), proposal, &self.sender());
        receipt.outcome().await
    }

    /// Logs several commands in one batch if they fit, and returns the outcome of each.
    pub async fn propose_all(&self, commands: Vec<Bytes>, deadline: Duration) -> Vec<Proposed> {
        let until = Instant::now() + deadline;
        let (mut proposals, mut receipts) = (Vec::new(), Vec::new());
        for command in commands {
            receipts.push(Proposal::new(command, until).map(|(proposal, receipt)| {
                proposals.push(proposal);
                receipt
            }));
        }
        self.0.proposals.submit_all(&(), proposals, &self.sender());
        let mut outcomes = Vec::with_capacity(receipts.len());
        for receipt in receipts {
            outcomes.push(async { receipt?.outcome().await }.await);
        }
        outcomes
    }

    fn sender(&self) -> SendBatch<Proposal> {
        let handle = self.clone();
        Arc::new(move |batch| Box::pin(handle.clone().log_batch(batch)))
    }

    /// Logs a batch with one append, and answers each proposer that still waits. One that gets no answer, because Raft stops or
    /// the time is up, takes the outcome for unknown.
    async fn log_batch(self, batch: Vec<Proposal>) {
        let until = batch.iter().map(|proposal| proposal.until).max();
        let (commands, replies): (Vec<_>, Vec<_>) = batch.into_iter().filter_map(Proposal::take).unzip();
        let Some(until) = until.filter(|_| !commands.is_empty()) else {
            return;
        };
        let logged = async {
            let commands = commands.into_iter().map(LoggedCommand);
            let mut outcomes = self.0.raft.client_write_many(commands, WriteOption::default()).await;
            for reply in replies {
                let outcome = match &mut outcomes {
                    Ok(outcomes) => match outcomes.next().await {
                        Some(Ok(Ok(written))) => Ok((written.log_id.index, written.response)),
                        Some(Ok(Err(error))) => Err(self.write_error(error)),
                        Some(Err(_)) | None => return,
                    },
                    Err(fatal) => Err(stopped(fatal)),
                };
                let _ = reply.send(outcome);
            }
        };
        let _ = timeout_at(until, logged).await;
    }

    /// Logs a command by itself, so that the term is checked for it alone. These are the leader's own decisions, which are few.
    async fn log_in_term(&self, command: Bytes, term: u64) -> Proposed {
        check_size(&command)?;
        let (responder, done) = ProgressResponder::complete_only();
        let write = self.0.raft.write(LoggedCommand(command)).responder(responder);
        let taken = write.with_leader(log_id(term, self.id(), 0).leader_id).await;
        taken.map_err(|fatal| stopped(&fatal))?;
        match done.await.map_err(|_| unanswered())? {
            Ok(written) => Ok((written.log_id.index, written.data)),
            Err(error) => Err(self.write_error(error)),
        }
    }
}
