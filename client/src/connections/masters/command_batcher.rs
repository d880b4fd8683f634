//! Batches of commands: those that a client gives while others are on their way to the masters go together in the next
//! request. The leader then reads one request, writes one piece of its log, and sends one answer, and not one for each.
//!
//! Each command keeps its number in the session and its own answer, so that a batch changes nothing else: a command that
//! got no final answer with its batch is sent again by itself, and runs once.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::batcher::{BatchItem, Batcher, SendBatch};
use gabion_protocol::limits::{MESSAGE_BYTES_MAX, REPLY_SLOTS};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{Call, CommandCall, Response};
use gabion_protocol::{Action, ErrorCause, WireError};
use tokio::sync::oneshot;

use super::in_doubt::{InDoubt, says_nothing};
use super::{Masters, SILENT, can_retry_elsewhere};

/// The commands of a client that wait for the leader.
pub(super) type CommandBatches = Batcher<(), WaitingCommand>;

/// A command that waits to be sent.
#[derive(Debug)]
pub(super) struct WaitingCommand {
    command: CommandCall,
    /// Length of the encoded command, bytes.
    bytes: u64,
    doubts: InDoubt,
    /// How long the caller waits.
    wait: Duration,
    /// For the answer, if the batch brings a final one.
    reply: oneshot::Sender<Option<Result<Response, WireError>>>,
}

impl BatchItem for WaitingCommand {
    // The answers must fit a message as well, and a refusal may repeat the paths of its command several times.
    const BATCH_BYTES_MAX: u64 = MESSAGE_BYTES_MAX as u64 / 8;
    const BATCH_ITEMS_MAX: usize = REPLY_SLOTS as usize;

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}

impl Masters {
    /// Sends a command to the leader, together with others if there are some, and returns its answer. `None` if it has
    /// to be sent by itself, because it cannot travel with others or has got no final answer within `wait`.
    pub(super) async fn answer_in_batch(
        &self,
        command: &CommandCall,
        doubts: &InDoubt,
        wait: Duration,
    ) -> Option<Result<Response, WireError>> {
        let bytes = encode(command).len() as u64;
        let knows_leader = self.fleet.lock().leader.is_some();
        // A renewal must not wait behind commands for which the leader has no time.
        let goes_alone = command.command.op.placement_request().is_some() || command.command.op.is_renewal();
        if !knows_leader || goes_alone || bytes > WaitingCommand::BATCH_BYTES_MAX {
            return None;
        }
        let masters = self.me.upgrade()?;
        let carry: SendBatch<WaitingCommand> = Arc::new(move |batch| Box::pin(Arc::clone(&masters).send_batch(batch)));
        let (reply, answer) = oneshot::channel();
        let waiting = WaitingCommand {
            command: command.clone(),
            bytes,
            doubts: doubts.clone(),
            wait,
            reply,
        };
        self.batches.submit(&(), waiting, &carry);
        // Longer than the timeout of the request, so that only one of the two ends it.
        let Some(answer) = self.overload.timeout(wait + SILENT, answer).await else {
            doubts.add();
            return None;
        };
        answer.ok()?
    }

    async fn send_batch(self: Arc<Self>, mut batch: Vec<WaitingCommand>) {
        if batch.len() == 1 {
            if let Some(WaitingCommand {
                command,
                doubts,
                wait,
                reply,
                ..
            }) = batch.pop()
            {
                let _ = reply.send(Some(self.ask_within(Call::Command(command), wait, doubts).await));
            }
            return;
        }
        let wait = batch.iter().map(|waiting| waiting.wait).max().unwrap_or_default();
        let (mut commands, mut writers) = (Vec::new(), Vec::new());
        for WaitingCommand {
            command, doubts, reply, ..
        } in batch
        {
            commands.push(command);
            writers.push((doubts, reply));
        }
        let in_doubt = InDoubt::default();
        let asked = self.ask_within(Call::Commands(commands), wait, in_doubt.clone());
        let asked = asked.await;
        if in_doubt.any() {
            writers.iter().for_each(|(doubts, _)| doubts.add());
        }
        let answers = match asked {
            Ok(Response::Answers(answers)) if answers.len() == writers.len() => answers,
            // The time is up for all of them.
            Err(error) => {
                for (_, reply) in writers {
                    let _ = reply.send(Some(Err(error.clone())));
                }
                return;
            }
            Ok(_) => return,
        };
        for ((doubts, reply), answer) in writers.into_iter().zip(answers) {
            if answer.as_ref().is_err_and(|error| says_nothing(error.code)) {
                doubts.add();
            }
            if answer.as_ref().is_err_and(|error| error.is(ErrorCause::Overloaded)) {
                self.overload.note();
            }
            // A caller that has given up does not receive its answer.
            let _ = reply.send(Some(answer).filter(is_final));
        }
    }
}

/// Whether no other master, and no other time, would bring another answer.
fn is_final(answer: &Result<Response, WireError>) -> bool {
    answer.as_ref().err().is_none_or(|error| {
        !can_retry_elsewhere(error.code) && !matches!(error.action, Action::Redirect | Action::Retry { .. })
    })
}
