//! Reads a stripe together with its shards, and judges how well they are spread.
//!
//! A stripe is well spread if each shard has a chunkserver to itself, and no rack holds more shards than the stripe can lose. The rule
//! for racks does not apply to a stripe that lies entirely in one rack, because it was made when the cluster had no other.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::erasure::Scheme;
use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};

use super::chunk_lookup;
use crate::store::key::{
    self, Chunk, ChunkKey, ChunkRole, EncodingKey, Key as _, Replica, ReplicaState, ServerKey, Stripe,
};
use crate::store::rows::{Rows, RowsError};

/// A stripe with the rows of its chunk and its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StripeRows {
    /// The id of the chunk.
    pub id: ChunkId,
    /// The row of the chunk.
    pub chunk: Chunk,
    /// Its stripe.
    pub stripe: Stripe,
    /// The shards that exist, in the order of their indexes.
    pub shards: Vec<Shard>,
}

/// A shard with its row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// Its index in the stripe.
    pub index: usize,
    /// Its id.
    pub id: ChunkId,
    /// Its row.
    pub chunk: Chunk,
    /// The chunkservers whose replica anybody has reported as damaged.
    pub reported: Vec<ServerId>,
    /// The chunkservers that have confirmed such a report.
    pub damaged: Vec<ServerId>,
}

/// How much a shard on some chunkserver is in the way of the other shards. Less is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    /// The number of other shards on the same chunkserver.
    pub on_server: usize,
    /// Whether the other shards in the same rack are already as many as the stripe can lose.
    pub is_rack_full: bool,
}

/// Returns the rack of a chunkserver, or `None` if the server's replicas do not count.
pub type RackOf<'a> = &'a dyn Fn(ServerId) -> Option<&'a str>;

impl Shard {
    /// Returns its live replicas, except those that are known to be damaged.
    pub fn intact(&self) -> impl Iterator<Item = &Replica> {
        let live = self.chunk.replicas_in(ReplicaState::Live);
        live.filter(|replica| !self.damaged.contains(&replica.server))
    }
}

impl StripeRows {
    /// Reads the stripe of the chunk `id`, whose row is `chunk`, in whatever state it is.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn read(rows: &dyn Rows, id: ChunkId, chunk: &Chunk) -> Result<Option<Self>, RowsError> {
        let ChunkRole::Striped(stripe) = &chunk.role else {
            return Ok(None);
        };
        let mut shards = Vec::with_capacity(stripe.shards.len());
        for (index, id) in stripe.shards.iter().enumerate() {
            let Some(id) = *id else { continue };
            let (chunk, mut reported, mut damaged) = (key::require(rows, &ChunkKey(id))?, Vec::new(), Vec::new());
            for server in chunk.kept().map(|replica| replica.server) {
                if let Some(damage) = chunk_lookup::damage(rows, id, server)? {
                    reported.push(server);
                    damaged.extend(damage.confirmed.then_some(server));
                }
            }
            shards.push(Shard {
                index,
                id,
                chunk,
                reported,
                damaged,
            });
        }
        Ok(Some(Self {
            id,
            chunk: chunk.clone(),
            stripe: stripe.clone(),
            shards,
        }))
    }

    /// Reads the committed stripe that the chunk `id` has, or of which it is a shard. `chunk` is its row.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn committed(rows: &dyn Rows, id: ChunkId, chunk: &Chunk) -> Result<Option<Self>, RowsError> {
        let read = |id, chunk: &Chunk| match chunk.stripe() {
            Some(_) => Self::read(rows, id, chunk),
            None => Ok(None),
        };
        match chunk.role {
            ChunkRole::Shard { of, .. } => read(of, &key::require(rows, &ChunkKey(of))?),
            ChunkRole::Plain | ChunkRole::Striped(_) => read(id, chunk),
        }
    }

    /// Returns the numbers of data shards and parity shards.
    #[must_use]
    pub fn scheme(&self) -> Scheme {
        self.stripe.layout.scheme()
    }

    /// Returns one chunkserver for each shard that has an intact replica on a server for which `counts` is true.
    pub fn readable(&self, counts: impl Fn(ServerId) -> bool) -> Vec<ServerId> {
        let server = |shard: &Shard| {
            shard
                .intact()
                .map(|replica| replica.server)
                .find(|server| counts(*server))
        };
        self.shards.iter().filter_map(server).collect()
    }

    /// Returns how many replicas the [readable](Self::readable) shards are worth: 0 if the chunk cannot be decoded, 1 if it just
    /// can, and one more for each further shard.
    pub fn worth(&self, counts: impl Fn(ServerId) -> bool) -> usize {
        (self.readable(counts).len() + 1).saturating_sub(self.scheme().data())
    }

    /// Returns the replicas of all shards but `shard` that are live or being made, except damaged ones.
    pub fn neighbours(&self, shard: ChunkId) -> impl Iterator<Item = &Replica> {
        let others = self.shards.iter().filter(move |other| other.id != shard);
        others.flat_map(|other| other.chunk.kept().filter(|kept| !other.damaged.contains(&kept.server)))
    }

    /// Returns how much a shard on `server` is in the way of the shards on the servers `others`.
    pub fn crowding(&self, server: ServerId, others: impl Iterator<Item = ServerId>, rack_of: RackOf<'_>) -> Crowding {
        let (mut on_server, mut in_rack) = (0, 0);
        for other in others.filter(|other| rack_of(*other).is_some()) {
            on_server += usize::from(other == server);
            in_rack += usize::from(rack_of(other) == rack_of(server));
        }
        Crowding {
            on_server,
            is_rack_full: !self.stripe.ignores_racks && in_rack >= self.scheme().parity(),
        }
    }

    /// Returns whether `replica` of `shard` should move, because the stripe is not well spread. Of the replicas that are in each
    /// other's way, only the youngest should.
    #[must_use]
    pub fn is_misplaced(&self, shard: ChunkId, replica: &Replica, rack_of: RackOf<'_>) -> bool {
        let older = self.older_neighbours(shard, replica.number);
        let crowding = self.crowding(replica.server, older, rack_of);
        let is_elsewhere = |other: &Replica| {
            let rack = rack_of(other.server);
            rack.is_some() && rack != rack_of(replica.server)
        };
        crowding.on_server > 0 || (crowding.is_rack_full && self.neighbours(shard).any(is_elsewhere))
    }

    fn older_neighbours(&self, shard: ChunkId, than: ReplicaNumber) -> impl Iterator<Item = ServerId> {
        let older = move |other: &&Replica| other.state == ReplicaState::Live && other.number < than;
        self.neighbours(shard).filter(older).map(|other| other.server)
    }

    /// Returns whether the replica of `shard` may move from one chunkserver to another.
    #[must_use]
    pub fn may_move(&self, shard: ChunkId, (from, to): (ServerId, ServerId), rack_of: RackOf<'_>) -> bool {
        let crowding = self.crowding(to, self.neighbours(shard).map(|other| other.server), rack_of);
        crowding.on_server == 0 && (!crowding.is_rack_full || rack_of(from) == rack_of(to))
    }
}

/// Returns the chunks that are being encoded. The leader keeps their number within [`gabion_protocol::limits::ENCODINGS_MAX`].
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn encodings(rows: &dyn Rows) -> Result<Vec<ChunkId>, RowsError> {
    let found = key::scan_prefix::<EncodingKey>(rows, EncodingKey::ALL, usize::MAX)?;
    Ok(found.into_iter().map(|(EncodingKey(id), _)| id).collect())
}

/// Returns the stripes that are being encoded.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn uncommitted(rows: &dyn Rows) -> Result<Vec<StripeRows>, RowsError> {
    let read = |id| StripeRows::read(rows, id, &key::require(rows, &ChunkKey(id))?);
    let stripes = encodings(rows)?.into_iter().map(read);
    stripes.filter_map(Result::transpose).collect()
}

/// Returns the rack of each of `servers` that is registered and not retired.
fn racks(rows: &dyn Rows, servers: impl Iterator<Item = ServerId>) -> Result<BTreeMap<ServerId, String>, RowsError> {
    let mut racks = BTreeMap::new();
    for server in servers {
        let row = key::get(rows, &ServerKey(server))?.filter(|row| !row.retired);
        racks.extend(row.map(|row| (server, row.rack)));
    }
    Ok(racks)
}

/// Returns whether shards on `targets` would not survive the loss of a rack, although they or the replicas on `holders` are in
/// several racks.
pub(crate) fn breaks_rack_rule(
    rows: &dyn Rows,
    scheme: Scheme,
    targets: &[ServerId],
    holders: impl Iterator<Item = ServerId>,
) -> Result<bool, RowsError> {
    let racks = racks(rows, targets.iter().copied().chain(holders))?;
    let names: BTreeSet<&String> = racks.values().collect();
    let shards_in = |name: &String| targets.iter().filter(|target| racks.get(target) == Some(name)).count();
    Ok(names.len() > 1 && names.iter().any(|name| shards_in(name) > scheme.parity()))
}

/// Returns whether a replica of the chunk `id` may move. That is always so unless the chunk is a shard.
pub(crate) fn may_move(
    rows: &dyn Rows,
    (id, chunk): (ChunkId, &Chunk),
    (from, to): (ServerId, ServerId),
) -> Result<bool, RowsError> {
    let Some(stripe) = StripeRows::committed(rows, id, chunk)?.filter(|_| chunk.is_shard()) else {
        return Ok(true);
    };
    let racks = racks(rows, stripe.neighbours(id).map(|other| other.server).chain([from, to]))?;
    Ok(stripe.may_move(id, (from, to), &|server| racks.get(&server).map(String::as_str)))
}

/// Returns whether the chunk `id` has a committed stripe with enough intact shards on servers for which `counts` is true.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_decodable(
    rows: &dyn Rows,
    (id, chunk): (ChunkId, &Chunk),
    counts: impl Fn(ServerId) -> bool,
) -> Result<bool, RowsError> {
    let stripe = StripeRows::committed(rows, id, chunk)?.filter(|_| !chunk.is_shard());
    Ok(stripe.is_some_and(|stripe| stripe.worth(counts) > 0))
}
