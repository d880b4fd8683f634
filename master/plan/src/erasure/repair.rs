//! What repair and balance need to know about stripes.
//!
//! Rules:
//! * a shard is repaired like a chunk that wants one replica. If no replica can be read, it is rebuilt from the other shards;
//! * its urgency is that of its stripe. A stripe that can still lose a shard waits until a silent server is lost;
//! * a shard that cannot be read may be rebuilt next to another shard, if there is no better place. It moves on once there is one.
//!   A shard that can be read never moves to a server that has another shard, and a drain never costs a stripe
//!   its tolerance of a lost rack;
//! * a shard's replica is dropped only if the same shard has a verified replica elsewhere, and never because the stripe could do
//!   without it;
//! * a stripe is deleted only when its chunk has enough verified replicas. If it spans several racks, so do they.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};

use crate::cluster_view::{Assessment, ChunkView, ClusterView, ServerAvailability};
use crate::placement::Candidate;
use gabion_state::erasure::stripes::{Crowding, StripeRows};
use gabion_state::key::{Replica, ReplicaState};

/// Whether a server has failed to make a shard, and how much the shard would be in the way there. The default is the best.
pub(crate) type ShardRank = (bool, Crowding);

impl ChunkView {
    /// Returns the stripe of which this chunk is a shard.
    fn stripe_of_shard(&self) -> Option<&StripeRows> {
        self.stripe.as_deref().filter(|_| self.chunk.is_shard())
    }
}

impl ClusterView {
    /// As [`Self::assess`], but also right for shards, encoded chunks, and chunks that lie in one rack.
    #[must_use]
    pub fn assess_with_stripe(&self, view: &ChunkView, overdue: &BTreeSet<(ChunkId, ReplicaNumber)>) -> Assessment {
        if view.chunk.is_encoded() {
            return Assessment::default();
        }
        let Some(stripe) = view.stripe_of_shard() else {
            let mut seen = self.assess(view, overdue);
            self.ask_for_second_rack(view, &mut seen);
            return seen;
        };
        let live = || view.chunk.replicas_in(ReplicaState::Live);
        let misplaced = live().filter(|replica| stripe.is_misplaced(view.id, replica, &|of| self.counted_rack(of)));
        let mut marked = ChunkView {
            chunk: view.chunk.clone(),
            damaged: view.damaged.clone(),
            reported: view.reported.clone(),
            leaving: view.leaving.clone(),
            stripe: None,
            ..*view
        };
        marked.leaving.extend(misplaced.map(|replica| replica.server));
        let mut seen = self.assess(&marked, overdue);
        let may_return = |replica: &Replica| {
            self.standing(replica.server) == ServerAvailability::Overdue && !view.damaged.contains(&replica.server)
        };
        if live().any(may_return) && stripe.worth(|of| self.answers(of) && !self.is_unreliable(of)) > 1 {
            seen.missing = 0;
        }
        seen
    }

    /// Returns how many replicas the readable data of a chunk is worth. Repair begins with the lowest.
    #[must_use]
    pub fn redundancy(&self, view: &ChunkView, seen: &Assessment) -> usize {
        let of_stripe = view.stripe.as_deref().map_or(0, |stripe| self.worth(stripe));
        of_stripe.max(seen.present.len())
    }

    fn worth(&self, stripe: &StripeRows) -> usize {
        stripe.worth(|server| self.answers(server))
    }

    /// Returns the servers whose shards are read to make a replica of the chunk. There are none if the chunk has a replica that can
    /// be copied, or if it cannot be decoded.
    #[must_use]
    pub fn decoding_sources(&self, view: &ChunkView) -> Vec<ServerId> {
        let Some(stripe) = view.stripe.as_deref().filter(|_| self.sources(view).is_empty()) else {
            return Vec::new();
        };
        let readable = stripe.readable(|server| self.answers(server));
        readable.get(..stripe.scheme().data()).unwrap_or_default().to_vec()
    }

    /// Returns whether the chunk has a stripe that can be decoded even if one more server fails.
    #[must_use]
    pub fn has_sound_stripe(&self, view: &ChunkView) -> bool {
        view.stripe.as_deref().is_some_and(|stripe| self.worth(stripe) > 1)
    }

    /// Returns the rack of `server`, unless its replicas do not count.
    fn counted_rack(&self, server: ServerId) -> Option<&str> {
        self.rack(server)
            .filter(|_| self.standing(server) != ServerAvailability::Gone)
    }

    /// Returns how much `shard` on `server` is in the way of the other shards, including those that are `planned`.
    fn crowding(&self, stripe: &StripeRows, shard: ChunkId, server: ServerId, planned: &[ServerId]) -> Crowding {
        let others = stripe.neighbours(shard).map(|other| other.server);
        stripe.crowding(server, others.chain(planned.iter().copied()), &|of| {
            self.counted_rack(of)
        })
    }

    /// Returns how well each server suits a new replica of a shard, if it may get one; `None` if the chunk is no shard. `planned` are
    /// the servers that are about to get other shards of its stripe, and `avoided` have failed to make this one.
    pub(crate) fn shard_ranking<'a>(
        &'a self,
        view: &'a ChunkView,
        seen: &'a Assessment,
        planned: &'a [ServerId],
        avoided: &'a [ServerId],
    ) -> Option<impl Fn(&Candidate) -> Option<ShardRank> + 'a> {
        let stripe = view.stripe_of_shard()?;
        let crowding = move |server| self.crowding(stripe, view.id, server, planned);
        let is_readable = !seen.leaving.is_empty();
        // A shard that only has a bad place must get a better one.
        let to_beat = seen.leaving.iter().filter(|server| self.stays(view, **server));
        let to_beat = to_beat.map(|server| crowding(*server)).min();
        let mut leaving = seen.leaving.iter().copied();
        let drained = leaving.find(|server| self.standing(*server) == ServerAvailability::Leaving);
        let drained = drained.filter(|_| self.survives_any_rack(stripe));
        Some(move |taker: &Candidate| {
            let server = taker.server;
            let has_row = view.chunk.replicas.iter().any(|replica| replica.server == server);
            if has_row || taker.bytes_free < view.chunk.length {
                return None;
            }
            let crowding = crowding(server);
            let keeps_racks = !crowding.is_rack_full || drained.is_none_or(|from| self.rack(from) == self.rack(server));
            let is_better = crowding.on_server == 0 && keeps_racks && to_beat.is_none_or(|now| crowding < now);
            (!is_readable || is_better).then_some((!is_readable && avoided.contains(&server), crowding))
        })
    }

    /// Returns whether no rack holds more shards of `stripe` than it can lose.
    fn survives_any_rack(&self, stripe: &StripeRows) -> bool {
        let holders = stripe.readable(|server| self.counted_rack(server).is_some());
        let in_rack = |one: &ServerId| {
            holders
                .iter()
                .filter(|other| self.rack(**other) == self.rack(*one))
                .count()
        };
        holders.iter().all(|holder| in_rack(holder) <= stripe.scheme().parity())
    }

    /// Returns the servers with the best `rank`. Budgets play no part here, so that a shard waits for a good server instead of taking
    /// a bad one.
    pub(crate) fn best_ranked(&self, rank: impl Fn(&Candidate) -> Option<ShardRank>) -> BTreeSet<ServerId> {
        let ranked = Vec::from_iter(self.takers().filter_map(|taker| Some((rank(taker)?, taker.server))));
        let best = ranked.iter().map(|(rank, _)| *rank).min();
        let equals = ranked.into_iter().filter(|(rank, _)| Some(*rank) == best);
        equals.map(|(_, server)| server).collect()
    }

    /// Returns whether the chunk is a shard that should move, but that no server may take.
    #[must_use]
    pub fn is_stranded_shard(&self, view: &ChunkView) -> bool {
        let seen = self.assess_with_stripe(view, &BTreeSet::new());
        let ranking = self.shard_ranking(view, &seen, &[], &[]).filter(|_| seen.missing > 0);
        ranking.is_some_and(|rank| self.takers().all(|taker| rank(taker).is_none()))
    }

    /// Returns whether the chunk is being decoded from a stripe in several racks, and its replicas on `holders` are not in two yet.
    pub(crate) fn needs_second_rack(&self, view: &ChunkView, holders: &[ServerId]) -> bool {
        let is_decoding = view.chunk.replicas_to_end_decoding().is_some() && self.has_sound_stripe(view);
        view.stripe.as_deref().filter(|_| is_decoding).is_some_and(|stripe| {
            let stays = |server| {
                !matches!(
                    self.standing(server),
                    ServerAvailability::Gone | ServerAvailability::Leaving
                )
            };
            let servers = stripe.readable(stays);
            self.count_racks(servers.into_iter()) > 1 && self.count_racks(holders.iter().copied()) < 2
        })
    }

    /// Returns whether the replica on `server` may remain there, as far as the server and its disk are concerned.
    fn stays(&self, view: &ChunkView, server: ServerId) -> bool {
        self.standing(server) == ServerAvailability::Present && !view.leaving.contains(&server)
    }

    /// Returns the servers that are known to hold an intact replica of the chunk, and that may keep it. Unlike the only replica of a
    /// file, a shard may rely on an unconfirmed server: there is at most one of those, and a stripe can lose two.
    pub fn verified_holders<'a>(&'a self, view: &'a ChunkView) -> impl Iterator<Item = ServerId> + 'a {
        let is_verified = move |replica: &&Replica| {
            let known = self.servers.get(&replica.server);
            known.is_some_and(|known| known.verified_replicas.holds(view.id, replica.number))
                && self.stays(view, replica.server)
                && !view.reported.contains(&replica.server)
        };
        let live = view.chunk.replicas_in(ReplicaState::Live);
        live.filter(is_verified).map(|replica| replica.server)
    }

    /// Returns the server of a replica that a shard does not need, because it has a better one.
    pub(crate) fn surplus_of_shard(&self, view: &ChunkView, seen: &Assessment) -> Option<ServerId> {
        let stripe = view.stripe_of_shard().filter(|_| seen.copying.is_empty())?;
        let crowding = |server| self.crowding(stripe, view.id, server, &[]);
        let rank = |server: &ServerId| {
            let is_moved_away = view.moving.is_some_and(|row| row.from == *server);
            let free = self.candidate(*server).map_or(0, |candidate| candidate.bytes_free);
            (crowding(*server), is_moved_away, Reverse(free))
        };
        let steady = self.verified_holders(view).filter(|server| self.is_steady(*server));
        let kept = steady.min_by_key(rank)?;
        let is_worse = |server: &&ServerId| {
            let must_go = !self.stays(view, **server) && crowding(kept).on_server == 0;
            **server != kept && (must_go || crowding(kept) <= crowding(**server))
        };
        let intact = seen.leaving.iter().chain(&seen.present).filter(is_worse);
        let mut surplus = seen.damaged.iter().chain(intact).copied();
        surplus.find(|server| self.answers(*server))
    }

    /// Returns whether a chunk that is being decoded has enough verified replicas to do without its stripe.
    pub(crate) fn is_decoded(&self, view: &ChunkView, seen: &Assessment) -> bool {
        let good = self.proved(view, seen).filter(|server| self.is_steady(*server));
        let needed = view.chunk.replicas_to_end_decoding();
        needed.is_some_and(|needed| good.count() >= usize::from(needed))
    }

    /// Returns whether balance may move a replica of the chunk from one server to another, as far as stripes are concerned. A shard
    /// moves only while its whole stripe is healthy, and only to a place that is as good.
    pub(crate) fn stripe_allows_move(&self, view: &ChunkView, from: ServerId, to: ServerId) -> bool {
        view.stripe_of_shard().is_none_or(|stripe| {
            stripe.chunk.is_encoded()
                && self.worth(stripe) > stripe.scheme().parity()
                && stripe.may_move(view.id, (from, to), &|of| self.counted_rack(of))
        })
    }
}
