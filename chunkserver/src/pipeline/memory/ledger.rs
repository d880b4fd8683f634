//! Decides which write gets memory next. This module uses no socket, disk or clock.
//!
//! The next stream belongs to the key that holds the least memory. The streams of one key are served in the order of their chunk
//! ids. The masters issue those in ascending order, so all servers agree on who is first, and a writer that asks again keeps its
//! place. Long streams leave an eighth of the memory for streams of one packet, and another eighth for small chunks, so that
//! neither waits behind bulk data. Small chunks cannot wait, so those of one key leave as much memory free as they hold.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ChunkId;
use gabion_protocol::limits::PACKET_BYTES;

use crate::account::Account;

/// A stream's place in the queue. The number tells several requests for one chunk apart.
pub(super) type Ticket = (ChunkId, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Small,
    Short,
    Long,
}

/// The memory that one write needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    kind: Kind,
    connection: u64,
    pub(super) account: Option<Account>,
    pub(super) bytes: u64,
}

impl Claim {
    pub(super) fn small_chunk(connection: u64, bytes: u64) -> Self {
        Self {
            kind: Kind::Small,
            connection,
            account: None,
            bytes,
        }
    }

    pub(super) fn stream(connection: u64, bytes: u64) -> Self {
        let kind = if bytes > PACKET_BYTES as u64 {
            Kind::Long
        } else {
            Kind::Short
        };
        Self {
            kind,
            connection,
            account: None,
            bytes,
        }
    }

    pub(super) fn on_account(self, account: Option<Account>) -> Self {
        Self { account, ..self }
    }

    /// A connection or a key has one total for its small chunks, and one for its streams.
    fn totals(self) -> [Total; 2] {
        let is_small = self.kind == Kind::Small;
        [
            Total::Connection(self.connection, is_small),
            Total::Key(self.account, is_small),
        ]
    }
}

/// Names a sum of claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Total {
    Connection(u64, bool),
    Key(Option<Account>, bool),
}

/// The result of [`Ledger::admit`].
#[derive(Debug, Default)]
pub(super) struct Admission {
    pub(super) admitted: Vec<Ticket>,
    /// Whether a stream waits for the memory that all connections share.
    is_full: bool,
    /// The connections whose streams wait for each other.
    full_connections: BTreeSet<u64>,
}

impl Admission {
    /// Returns whether a stream waits for the memory of `held`.
    pub(super) fn wants(&self, held: Claim) -> bool {
        self.is_full || self.full_connections.contains(&held.connection)
    }
}

/// The memory that is in use, and the streams that wait for it.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    capacity: u64,
    by_kind: [u64; 3],
    totals: BTreeMap<Total, u64>,
    pub(super) waiting: BTreeMap<Ticket, Claim>,
}

impl Ledger {
    pub(super) fn new(capacity: u64) -> Self {
        Self {
            capacity,
            ..Self::default()
        }
    }

    pub(super) fn free(&self) -> u64 {
        self.capacity - self.by_kind.iter().sum::<u64>()
    }

    /// Takes the memory of `claim` if it fits, regardless of the queue.
    pub(super) fn try_take(&mut self, claim: Claim) -> bool {
        let fits = self.fits_connection(claim) && self.fits_key(claim) && self.fits_server(claim);
        if fits {
            self.by_kind[claim.kind as usize] += claim.bytes;
            for total in claim.totals() {
                *self.totals.entry(total).or_default() += claim.bytes;
            }
        }
        fits
    }

    pub(super) fn release(&mut self, claim: Claim) {
        self.by_kind[claim.kind as usize] -= claim.bytes;
        for total in claim.totals() {
            let left = self.totals.remove(&total).unwrap_or(0) - claim.bytes;
            if left > 0 {
                self.totals.insert(total, left);
            }
        }
    }

    /// Gives memory to the waiting streams whose turn has come.
    pub(super) fn admit(&mut self) -> Admission {
        let mut result = Admission::default();
        for (ticket, claim) in self.queue() {
            let may_overtake = claim.kind == Kind::Short && self.with(claim) <= self.eighths(1);
            let is_behind_own = result.full_connections.contains(&claim.connection) && !may_overtake;
            if is_behind_own || !self.fits_connection(claim) {
                result.full_connections.insert(claim.connection);
            } else if (may_overtake || !result.is_full) && self.try_take(claim) {
                result.admitted.push(ticket);
                self.waiting.remove(&ticket);
            } else {
                result.is_full = true;
            }
        }
        result
    }

    /// Returns the waiting streams, ordered by what their key would hold once its older streams were admitted.
    fn queue(&self) -> Vec<(Ticket, Claim)> {
        let mut ahead = BTreeMap::new();
        let mut ranked = Vec::from_iter(self.waiting.iter().map(|(ticket, claim)| {
            let ahead = ahead.entry(claim.account).or_insert_with(|| self.held_by_key(*claim));
            *ahead += claim.bytes;
            (*ahead - claim.bytes, *ticket, *claim)
        }));
        ranked.sort_by_key(|(rank, ..)| *rank);
        Vec::from_iter(ranked.into_iter().map(|(_, ticket, claim)| (ticket, claim)))
    }

    fn held_by_key(&self, claim: Claim) -> u64 {
        let [_, key] = claim.totals();
        self.totals.get(&key).copied().unwrap_or(0)
    }

    /// A forwarded small chunk has no account. The first server of its chain has applied this rule.
    fn fits_key(&self, claim: Claim) -> bool {
        claim.kind != Kind::Small || claim.account.is_none() || self.held_by_key(claim) + claim.bytes <= self.free()
    }

    /// One connection cannot take all memory, so a client that stalls leaves some for others.
    fn fits_connection(&self, claim: Claim) -> bool {
        let limit = match claim.kind {
            Kind::Small => self.eighths(2),
            Kind::Long => self.eighths(4),
            Kind::Short => self.eighths(5),
        };
        let [connection, _] = claim.totals();
        self.totals.get(&connection).unwrap_or(&0) + claim.bytes <= limit
    }

    fn fits_server(&self, claim: Claim) -> bool {
        let streams = self.by_kind[Kind::Short as usize] + self.by_kind[Kind::Long as usize] + claim.bytes;
        let is_within_limit = match claim.kind {
            Kind::Small => self.waiting.is_empty() || self.with(claim) <= self.eighths(4),
            Kind::Short => streams <= self.eighths(7),
            Kind::Long => streams <= self.eighths(7) && self.with(claim) <= self.eighths(6),
        };
        is_within_limit && claim.bytes <= self.free()
    }

    /// Returns the bytes that writes of this kind would hold together with `claim`.
    fn with(&self, claim: Claim) -> u64 {
        self.by_kind[claim.kind as usize] + claim.bytes
    }

    fn eighths(&self, count: u64) -> u64 {
        self.capacity / 8 * count
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::storage::testing::chunk;

    const MIB: u64 = 1 << 20;

    /// Queues streams for these chunks, and returns the chunks that get memory.
    fn ask(ledger: &mut Ledger, chunks: impl IntoIterator<Item = u64>, connection: u64, mib: u64) -> Vec<u64> {
        let claim = Claim::stream(connection, mib * MIB);
        ledger
            .waiting
            .extend(chunks.into_iter().map(|number| ((chunk(number), number), claim)));
        ledger.admit().admitted.iter().map(|ticket| ticket.1).collect()
    }

    #[test]
    fn the_oldest_chunk_is_next_but_bulk_data_leaves_room_for_short_writes() {
        let mut ledger = Ledger::new(32 * MIB);
        assert_eq!(
            ask(&mut ledger, 10..20, 1, 4),
            [10, 11, 12, 13],
            "half for one connection"
        );
        assert_eq!(ask(&mut ledger, 20..30, 2, 4), [20, 21]);
        assert_eq!(ask(&mut ledger, 30..40, 1, 1), [30, 31, 32, 33]);
        assert!(ledger.try_take(Claim::small_chunk(1, 4 * MIB)));
        assert!(!ledger.try_take(Claim::small_chunk(2, 1)));
        ledger.release(Claim::stream(2, 4 * MIB));
        assert_eq!(ask(&mut ledger, [5], 3, 4), [5]);
    }

    #[test]
    fn short_streams_do_not_starve_a_long_one() {
        let mut ledger = Ledger::new(32 * MIB);
        assert_eq!(
            ask(&mut ledger, 0..14, 1, 1).len() + ask(&mut ledger, 14..28, 2, 1).len(),
            28
        );
        assert!(ask(&mut ledger, [30], 3, 4).is_empty());
        let admitted = (40..44).flat_map(|number| {
            ledger.release(Claim::stream(1, MIB));
            ask(&mut ledger, [number], 1, 1)
        });
        assert_eq!(Vec::from_iter(admitted), [30]);
    }

    #[test]
    fn keys_end_up_with_equal_memory_however_many_connections_they_have() {
        let mut ledger = Ledger::new(32 * MIB);
        let claim = |number: u64| Claim::stream(number, 4 * MIB).on_account(Some(Account((number / 100) as u32)));
        let mut running = std::collections::VecDeque::new();
        for numbers in [100..190, 200..210] {
            ledger
                .waiting
                .extend(numbers.map(|number| ((chunk(number), number), claim(number))));
            running.extend(ledger.admit().admitted.iter().map(|ticket| ticket.1));
        }
        assert_eq!(running, [100, 101, 102, 103, 104, 105]);
        for _ in 0..6 {
            ledger.release(claim(running.pop_front().unwrap()));
            running.extend(ledger.admit().admitted.iter().map(|ticket| ticket.1));
        }
        assert_eq!(running, [200, 201, 202, 106, 107, 108]);
    }

    #[test]
    fn the_small_chunks_of_one_key_leave_room_for_others() {
        let mut ledger = Ledger::new(32 * MIB);
        let fill = |key| {
            let claim = |connection| Claim::small_chunk(connection, MIB).on_account(Some(Account(key)));
            (0..)
                .take_while(|connection| ledger.try_take(claim(*connection)))
                .count()
        };
        assert_eq!([1, 2, 3].map(fill), [16, 8, 4]);
    }

    proptest! {
        /// Each writer takes its servers in ascending order, and holds their memory until it has all of them.
        #[test]
        fn ascending_chains_never_deadlock(
            writers in prop::collection::vec((prop::collection::btree_set(0usize..5, 1..4), 0u64..6, 1u64..=4), 1..80),
            mut seed: u64,
        ) {
            let mut servers = [(); 5].map(|()| Ledger::new(16 * MIB));
            let (mut held, mut runnable) = (vec![0; writers.len()], Vec::from_iter(0..writers.len()));
            while !runnable.is_empty() {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let writer = runnable.swap_remove((seed >> 33) as usize % runnable.len());
                let (chain, connection, mib) = &writers[writer];
                let ticket = (chunk(writer as u64), writer as u64);
                let claim = Claim::stream(*connection, mib * MIB).on_account(Some(Account(*connection as u32 / 2)));
                match chain.iter().nth(held[writer]) {
                    Some(next) => servers[*next].waiting.extend([(ticket, claim)]),
                    None => chain.iter().for_each(|server| servers[*server].release(claim)),
                }
                held[writer] += 1;
                for server in &mut servers {
                    runnable.extend(server.admit().admitted.iter().map(|ticket| ticket.1 as usize));
                    prop_assert!(server.free() >= 2 * MIB);
                }
            }
            prop_assert!(servers.iter().all(|server| server.waiting.is_empty() && server.totals.is_empty()));
        }
    }
}
