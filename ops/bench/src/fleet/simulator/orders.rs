//! How the simulated chunkservers carry out orders.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::checksum::joined;
use gabion_protocol::erasure::PROXY;
use gabion_protocol::messages::master::{
    CompactOrder, EncodeOrder, Order, OrderResult, ReplicateOrder, ShardInfo, StripeInfo,
};
use gabion_protocol::token::Token;
use gabion_protocol::{ChunkId, Epoch, ReplicaNumber, ServerId};
use tokio::time::Instant;

use super::Simulator;
use super::server::{Server, State, Transfer};

/// For so long after a server has died, drop orders may arrive that the masters decided while they still had reason to count on it.
/// Repair begins later, after `timing.lost`.
const DEATH_UNNOTICED: Duration = Duration::from_secs(10);

/// What the simulated chunkservers have done since their start.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::fleet) struct Progress {
    /// The highest epoch of any leader.
    pub(in crate::fleet) epoch: Epoch,
    /// The highest term whose leader has ordered a new copy.
    pub(in crate::fleet) term_of_last_order: u64,
    /// Number of replicas that were copied or built.
    pub(in crate::fleet) made: u64,
    /// Number of shards that were ordered to be rebuilt by decoding.
    pub(in crate::fleet) rebuilds: u64,
    /// Number of copies that the masters gave up before they heard that they were finished.
    pub(in crate::fleet) abandoned: u64,
    /// The longest time from sending a heartbeat to the leader until it answered the next one. It heard no longer silence.
    pub(in crate::fleet) longest_silence: Duration,
}

impl Simulator {
    pub(super) fn server(&self, id: ServerId) -> Option<Arc<Server>> {
        self.registered.read().get(&id).cloned()
    }

    pub(in crate::fleet) fn is_quiet(&self) -> bool {
        self.is_quiet.load(Ordering::Relaxed)
    }

    /// Puts a replica on `server`, whose state is `state`.
    pub(super) fn add_replica(&self, server: &Server, state: &mut State, chunk: ChunkId, number: ReplicaNumber) {
        if state.replicas.insert(chunk, number) {
            state.written_bytes += self.chunk_bytes;
            self.ledger.lock().add(chunk.counter, !*server.is_dead.borrow());
        }
    }

    /// Completes the transfers of `server` whose time has come.
    pub(super) fn finish_transfers(&self, server: &Server, state: &mut State) {
        let now = Instant::now();
        let (ended, running) = std::mem::take(&mut state.transfers)
            .into_iter()
            .partition(|(_, transfer)| transfer.ends <= now);
        state.transfers = running;
        for ((chunk, replica), Transfer { length, crc, .. }) in ended {
            if self.ledger.lock().is_short(chunk.counter) {
                state.repairs.insert((chunk, replica));
            }
            self.add_replica(server, state, chunk, replica);
            self.progress.lock().made += 1;
            state.done.push(OrderResult::Replicated {
                chunk,
                replica,
                length,
                crc,
            });
        }
    }

    /// Returns the shard that `order` is about if `server` has to decode it, for which a real one asks a master for the stripe.
    pub(super) fn shard_to_decode(server: &Server, order: &Order) -> Option<ChunkId> {
        let Order::Replicate(order) = order else { return None };
        let must_decode = order.sources.first()?.token.grant.replica == PROXY;
        (must_decode && !server.state.lock().is_making((order.chunk, order.replica))).then_some(order.chunk)
    }

    /// Carries out an order that the leader of `term` has given to `server`. `stripe` is that of a shard to decode.
    pub(super) fn obey(&self, server: &Server, order: Order, stripe: Option<&StripeInfo>, term: u64) {
        match order {
            Order::Drop { chunk, replica } => {
                let mut state = server.state.lock();
                if *server.is_dead.borrow() {
                    return;
                }
                let is_unfinished = state.is_making((chunk, replica));
                let is_repair = state.repairs.remove(&(chunk, replica));
                let is_death_recent = self.last_death.lock().is_some_and(|at| at.elapsed() < DEATH_UNNOTICED);
                self.progress.lock().abandoned += u64::from(is_unfinished);
                state.transfers.remove(&(chunk, replica));
                match state.replicas.remove(chunk, replica) {
                    true if is_unfinished || is_repair => self.ledger.lock().abandoned(chunk.counter),
                    true => self.ledger.lock().dropped(chunk.counter, is_death_recent),
                    false => {}
                }
                state.done.push(OrderResult::Dropped { chunk, replica });
            }
            Order::Replicate(order) => self.replicate(server, &order, stripe, term),
            Order::Compact(order) | Order::CompactWithHint(order, _) => self.compact(server, &order),
            Order::Verify { chunk, replica } => server.state.lock().done.push(OrderResult::Intact { chunk, replica }),
            Order::Encode(order) => self.encode(server, &order),
            Order::CheckStripe(stripe) => self.check(server, &stripe),
            Order::RetireRoots { .. } | Order::TokenTimeline(_) | Order::BalanceDisks { .. } => {}
        }
    }

    /// Returns when `length` bytes will have been read with `token`; `None` if its replica cannot be read.
    fn read(&self, token: &Token, length: u64) -> Option<Instant> {
        let (grant, holder) = (token.grant, self.server(token.grant.server)?);
        let mut state = holder.state.lock();
        let can_serve = !*holder.is_dead.borrow() && state.replicas.contains(grant.chunk, grant.replica);
        can_serve.then(|| state.occupy(length, self.profile))
    }

    /// Returns when `count` shards of `stripe` will have been read; `None` if too few can be.
    fn read_shards(&self, stripe: &StripeInfo, count: usize) -> Option<Instant> {
        let length = stripe.layout.shard_bytes();
        let read = |shard: &ShardInfo| {
            shard
                .replicas
                .iter()
                .find_map(|replica| self.read(&replica.token, length))
        };
        let ends = Vec::from_iter(stripe.shards.iter().flatten().filter_map(read).take(count));
        ends.iter().copied().max().filter(|_| ends.len() == count)
    }

    /// Builds a shard. No scenario measures that, so it takes no time.
    fn encode(&self, server: &Server, order: &EncodeOrder) {
        let (mut state, index) = (server.state.lock(), usize::from(order.index));
        if state.is_making((order.shard, order.replica)) {
            return;
        }
        self.ledger
            .lock()
            .add_stripe(order.chunk.counter, order.shard.counter - index as u64);
        // The CRCs of the data shards must combine to the chunk's, and those that are 0 add nothing.
        let crc = if index + 1 == order.layout.scheme().data() {
            order.crc
        } else {
            0
        };
        let (ends, length) = (Instant::now(), order.layout.shard_length(index));
        state
            .transfers
            .insert((order.shard, order.replica), Transfer { ends, length, crc });
    }

    fn check(&self, server: &Server, stripe: &StripeInfo) {
        let read = self.read_shards(stripe, stripe.layout.scheme().shards());
        let checked = stripe.shard(0).map(|first| OrderResult::StripeChecked {
            first_shard: first.chunk,
            failure: read.is_none().then(|| "a shard is missing".to_owned()),
        });
        server.state.lock().done.extend(checked);
    }

    fn replicate(&self, server: &Server, order: &ReplicateOrder, stripe: Option<&StripeInfo>, term: u64) {
        let ReplicateOrder {
            chunk,
            replica,
            length,
            crc,
            ..
        } = *order;
        if server.state.lock().is_making((chunk, replica)) {
            return;
        }
        let read = match stripe {
            Some(stripe) => self.read_shards(stripe, stripe.layout.scheme().data()),
            None => order.sources.iter().find_map(|source| self.read(&source.token, length)),
        };
        let mut state = server.state.lock();
        let Some(read) = read else {
            let why = "no source has the replica".to_owned();
            return state.done.push(OrderResult::ReplicationFailed { chunk, replica, why });
        };
        let ends = state.occupy(length, self.profile).max(read);
        state.transfers.insert((chunk, replica), Transfer { ends, length, crc });
        let mut progress = self.progress.lock();
        progress.term_of_last_order = progress.term_of_last_order.max(term);
        progress.rebuilds += u64::from(stripe.is_some());
    }

    fn compact(&self, server: &Server, order: &CompactOrder) {
        let mut state = server.state.lock();
        if state.is_making((order.chunk, order.replica)) {
            return;
        }
        for chunk in order.pieces.iter().map(|piece| piece.chunk).chain([order.chunk]) {
            self.ledger.lock().mark_disposable(chunk.counter);
        }
        let length = order.pieces.iter().map(|piece| piece.length).sum();
        let crc = joined(order.pieces.iter().map(|piece| (piece.crc, piece.length))).unwrap_or_default();
        let ends = state.occupy(length, self.profile);
        state
            .transfers
            .insert((order.chunk, order.replica), Transfer { ends, length, crc });
    }
}
