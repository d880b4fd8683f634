//! Decides which bulk request may use a hard disk next. This module has no side effects, and times are its arguments.
//!
//! Invariants:
//!
//! * All running bulk requests belong to one stream, and a stream's requests start in the order of their arrival.
//! * A turn is limited in bytes and time. The next turn goes to the key that has had the least time, and there to the stream
//!   that has waited longest. A request without a key, such as a repair, gets its turn when it is the oldest.
//! * While the oldest request has waited for longer than [`PATIENCE`], it gets every second turn.
//! * A small request never waits here. Bulk requests wait for it as soon as they have had [`OVERTAKING_BYTES`] in its round.

mod charges;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gabion_protocol::ChunkId;

use self::charges::Charges;
use super::usage::{SEEK, transfer_time};
use crate::account::Account;

/// The size of a turn. A hard disk then spends about an eighth of its time on seeks.
pub(crate) const TURN_BYTES: u64 = 8 << 20;
/// A turn accepts no more requests after this time, so that a slow stream cannot keep the disk.
const TURN_TIME: Duration = Duration::from_millis(100);
/// How much bulk data may start in a round, before the streams pause for its small requests.
/// With none, steady small requests would starve the streams.
const OVERTAKING_BYTES: u64 = 4 << 20;
/// The longest time for which a small request holds bulk requests back. It may be waiting for something other than the disk.
const HOLD_MAX: Duration = Duration::from_millis(500);

/// A key with many streams gets few turns for each of them. They must still be served before their readers and writers give up.
const PATIENCE: Duration = Duration::from_secs(5);

/// Identifies a request. Later requests have higher numbers.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The requests that can share a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::From)]
pub(in crate::storage) enum Stream {
    /// The writes or the sequential reads of one chunk.
    Chunk(ChunkId),
    /// The seals of all chunks that have a file. They share their flushes, and no bulk data pulls the head away between those.
    Seals,
}

#[derive(Debug)]
struct Bulk {
    ticket: Ticket,
    stream: Stream,
    account: Option<Account>,
    /// How much of a turn it takes.
    bytes: u64,
    /// The time for which its key is charged.
    cost: Duration,
    arrived: Duration,
}

#[derive(Debug)]
struct Small {
    arrived: Duration,
    /// The value of [`Turns::started_bytes`] at the beginning of its round.
    round: u64,
}

#[derive(Debug)]
struct Turn {
    stream: Stream,
    bytes_left: u64,
    began: Duration,
    /// Whether its first request had run out of [`PATIENCE`].
    is_late: bool,
    /// The disk waits for the stream's next request until this time.
    reserved_until: Duration,
}

impl Turn {
    fn deadline(&self) -> Duration {
        self.began + TURN_TIME
    }

    fn accepts(&self, request: &Bulk) -> bool {
        request.stream == self.stream && request.bytes <= self.bytes_left && request.arrived < self.deadline()
    }
}

/// The requests of one disk.
#[derive(Debug, Default)]
pub(super) struct Turns {
    last_ticket: Ticket,
    waiting: VecDeque<Bulk>,
    /// The size of each running bulk request.
    running: BTreeMap<Ticket, u64>,
    small: BTreeMap<Ticket, Small>,
    turn: Option<Turn>,
    charges: Charges,
    /// The total size of all bulk requests that have started.
    started_bytes: u64,
    /// The round that the next small request joins.
    round: u64,
}

impl Turns {
    /// Records that a small request has started.
    pub(super) fn add_small(&mut self, arrived: Duration) -> Ticket {
        let (ticket, round) = (self.new_ticket(), self.round);
        self.small.insert(ticket, Small { arrived, round });
        if self.started_bytes - round >= OVERTAKING_BYTES {
            self.round = self.started_bytes;
        }
        ticket
    }

    /// Queues a bulk request for `bytes` of `stream`.
    pub(super) fn add_bulk(
        &mut self,
        stream: impl Into<Stream>,
        account: Option<Account>,
        bytes: u64,
        arrived: Duration,
    ) -> Ticket {
        let ticket = self.new_ticket();
        self.waiting.push_back(Bulk {
            ticket,
            stream: stream.into(),
            account,
            bytes,
            cost: transfer_time(bytes),
            arrived,
        });
        ticket
    }

    /// Gives the request that was queued last a turn to itself. Its key pays only for the real size.
    pub(super) fn widen_last(&mut self) {
        if let Some(request) = self.waiting.back_mut() {
            request.bytes = TURN_BYTES;
        }
    }

    /// Returns the request that starts next unless something changes, and the earliest time for that.
    pub(super) fn next(&self) -> Option<(Ticket, Duration)> {
        let held_until = self.held_until();
        let earliest = match &self.turn {
            None => held_until,
            Some(turn) => match self.first_of(turn.stream) {
                Some(own) if turn.accepts(own) => return Some((own.ticket, held_until)),
                _ if !self.running.is_empty() => return None,
                None if turn.bytes_left > 0 => held_until.max(turn.reserved_until),
                _ => held_until,
            },
        };
        Some((self.first_of(self.next_stream()?)?.ticket, earliest))
    }

    fn first_of(&self, stream: Stream) -> Option<&Bulk> {
        self.waiting.iter().find(|request| request.stream == stream)
    }

    /// Returns the stream that gets the next turn.
    fn next_stream(&self) -> Option<Stream> {
        let oldest = self.waiting.front()?;
        let charged = self
            .waiting
            .iter()
            .filter_map(|request| Some((self.charges.of(request.account?), request.stream)));
        let is_overdue = |turn: &Turn| !turn.is_late && oldest.arrived + PATIENCE < turn.began;
        match oldest.account.is_none() || self.turn.as_ref().is_some_and(is_overdue) {
            true => Some(oldest.stream),
            false => charged.min_by_key(|(charge, _)| *charge).map(|(_, stream)| stream),
        }
    }

    /// Starts the request that [`Self::next`] has returned.
    pub(super) fn start(&mut self, ticket: Ticket, now: Duration) {
        let request = self.dequeue(ticket).expect("the next request is queued");
        self.turn.take_if(|turn| !turn.accepts(&request));
        let mut cost = request.cost;
        if self.turn.is_none() {
            self.charges.catch_up(
                self.waiting
                    .iter()
                    .chain([&request])
                    .filter_map(|request| request.account),
            );
            cost += SEEK;
        }
        if let Some(account) = request.account {
            self.charges.add(account, cost);
        }
        let turn = self.turn.get_or_insert(Turn {
            stream: request.stream,
            bytes_left: TURN_BYTES,
            began: now,
            is_late: request.arrived + PATIENCE < now,
            reserved_until: now,
        });
        turn.bytes_left = turn.bytes_left.saturating_sub(request.bytes);
        self.started_bytes += request.bytes;
        self.running.insert(ticket, request.bytes);
    }

    /// Removes a request that has finished or was cancelled.
    pub(super) fn remove(&mut self, ticket: Ticket, now: Duration) {
        self.small.remove(&ticket);
        self.dequeue(ticket);
        if let (Some(bytes), Some(turn)) = (self.running.remove(&ticket), &mut self.turn) {
            // Waiting pays only if it is shorter than a seek, and if the stream keeps up with the disk.
            turn.reserved_until = turn.deadline().min(now + SEEK.min(transfer_time(bytes)));
        }
    }

    /// Returns the time until which small requests hold all bulk requests back.
    fn held_until(&self) -> Duration {
        let is_overtaken = |small: &&Small| self.started_bytes - small.round >= OVERTAKING_BYTES;
        let newest = self.small.values().take_while(is_overtaken).last();
        newest.map_or(Duration::ZERO, |small| small.arrived + HOLD_MAX)
    }

    fn dequeue(&mut self, ticket: Ticket) -> Option<Bulk> {
        let position = self.waiting.binary_search_by_key(&ticket, |request| request.ticket);
        self.waiting.remove(position.ok()?)
    }

    fn new_ticket(&mut self) -> Ticket {
        self.last_ticket.0 += 1;
        self.last_ticket
    }
}

#[cfg(test)]
mod tests;
