//! Takes the commands of clients through their lane into the Raft log, and measures what they cost.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::lane::{Refused, WAIT_MAX, micros};
use super::queue::Kind;
use super::ticket::Ticket;
use gabion_raft::{ProposeError, RaftHandle};
use gabion_state::client_command::rules;
use gabion_state::locks::LockCommand;
use gabion_state::{Command, Reply};

/// The estimated cost of storing a changed row, in microseconds. The rows of many entries are stored together, after their replies.
const ROW_COST: u64 = 4;
/// The number of entries whose costs are kept. That is many more than are applied before a proposer wakes up.
const COSTS_KEPT: usize = 1 << 14;

/// What the latest log entries have cost to apply.
#[derive(Debug)]
pub(crate) struct EntryCosts(Vec<AtomicU64>);

impl Default for EntryCosts {
    fn default() -> Self {
        Self((0..COSTS_KEPT).map(|_| AtomicU64::new(0)).collect())
    }
}

impl EntryCosts {
    /// Records that the entry at `index` has taken this `time`, and has changed this many `rows`.
    pub(crate) fn record(&self, index: u64, time: Duration, rows: usize) {
        let cost = micros(time) + ROW_COST * rows as u64;
        self.of(index).store(cost, Ordering::Relaxed);
    }

    fn of(&self, index: u64) -> &AtomicU64 {
        &self.0[(index % COSTS_KEPT as u64) as usize]
    }
}

/// Why a command has no reply.
#[derive(Debug)]
pub(crate) enum LogError {
    /// It was not proposed, because its key has too much work waiting.
    Overloaded,
    Raft(ProposeError),
}

impl From<Refused> for LogError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Overloaded => Self::Overloaded,
            Refused::Stalled => Self::Raft(ProposeError::earlier_commands_wait()),
        }
    }
}

/// Returns the kind of a client's command. The leader's own commands have none, and wait for no turn.
fn kind_of(command: &Command) -> Option<Kind> {
    match command {
        Command::Locks(LockCommand::Change { .. }) => Some("lock"),
        _ => Some(rules(&command.client_request()?.op).verb()),
    }
}

/// Logs `commands`, which are `encoded`, in their order, and returns the reply to each. Those of a client take as many turns as
/// their cost requires. Raft gets `deadline` for each turn.
pub(crate) async fn propose_all(
    (raft, costs): (&RaftHandle, &EntryCosts),
    commands: &[Command],
    encoded: Vec<Bytes>,
    deadline: Duration,
) -> Vec<Result<Reply, LogError>> {
    let into_reply = |proposed: Result<(u64, Reply), _>| proposed.map(|(_, reply)| reply).map_err(LogError::Raft);
    // On a follower, Raft refuses the commands at once.
    let ticket = Ticket::current().filter(|_| raft.leader_watch().borrow().leader == Some(raft.id()));
    let steps: Option<Vec<Kind>> = commands.iter().map(kind_of).collect();
    let Some((ticket, steps)) = ticket.zip(steps) else {
        let proposed = raft.propose_all(encoded, deadline).await;
        return proposed.into_iter().map(into_reply).collect();
    };
    let (lane, mut replies) = (&ticket.shares.log, Vec::with_capacity(steps.len()));
    let began = Instant::now();
    let refused = loop {
        let (done, left) = (replies.len(), &steps[replies.len()..]);
        if left.is_empty() {
            return replies;
        }
        let wait = WAIT_MAX.saturating_sub(began.elapsed());
        if wait.is_zero() && done > 0 {
            break Refused::Overloaded;
        }
        let length = lane.job_length(&ticket.account, left);
        let turn = match ticket.turn(lane, &left[..length], wait).await {
            Ok(turn) => turn,
            Err(refused) => break refused,
        };
        let proposed = raft.propose_all(encoded[done..done + length].to_vec(), deadline).await;
        let cost = |(index, _): &(u64, Reply)| costs.of(*index).load(Ordering::Relaxed);
        let measured: Vec<u64> = proposed.iter().flatten().map(cost).collect();
        let is_stalled = proposed.iter().any(|proposed| {
            matches!(
                proposed,
                Err(ProposeError::OutcomeUnknown(_) | ProposeError::RetrySoon(_))
            )
        });
        for (command, proposed) in commands[done..].iter().zip(&proposed) {
            if let (Some(request), Ok((_, Reply(Ok(_))))) = (command.client_request(), proposed) {
                let mut load = ticket.load.lock();
                load.written_bytes = load.written_bytes.saturating_add(rules(&request.op).written_bytes);
            }
        }
        replies.extend(proposed.into_iter().map(into_reply));
        if measured.len() == length {
            ticket.finish(turn, measured);
        }
        if is_stalled {
            break Refused::Stalled;
        }
    };
    ticket.load.lock().refused += (steps.len() - replies.len()) as u64;
    replies.resize_with(steps.len(), || Err(refused.into()));
    replies
}
