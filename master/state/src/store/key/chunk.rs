//! Chunks: phase, checksum, references and all replicas.

use gabion_protocol::ids::{Generation, Ino, ReplicaNumber, ServerId, StateTime};
pub use gabion_protocol::messages::master::ReplicaState;
use serde::{Deserialize, Serialize};

use super::erasure::{ChunkRole, Stripe, StripeState};
use super::{Value, decode_extended, encode_extended};

/// A chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The phase of the chunk's life.
    pub phase: Phase,
    /// Counts the attempts to seal the chunk; older ones are refused.
    pub generation: Generation,
    /// Length in bytes; 0 while the chunk is open.
    pub length: u64,
    /// CRC of its bytes; 0 while open.
    pub crc: u32,
    /// Number of extents that name the chunk, with those in history.
    pub references: u64,
    /// Replicas wanted.
    pub wanted: u8,
    /// The file for which the chunk was written.
    pub owner: Ino,
    /// All replicas, in the order of the chain along which the chunk was written.
    pub replicas: Vec<Replica>,
    /// Its part in erasure coding.
    #[serde(skip)]
    pub role: ChunkRole,
}

/// A chunk is written in version 1 unless it plays a part in erasure coding.
impl Value for Chunk {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, (self.role != ChunkRole::Plain).then_some(&self.role))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |chunk, role| Self { role, ..chunk })
    }
}

/// The phases of a chunk's life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It is being written, through one pipeline.
    Open,
    /// Its length and checksum are fixed, and it never changes again.
    Sealed,
    /// No extent names it any more.
    Garbage {
        /// State time at which no client that may use the chunk has a valid token any more. Its replicas are dropped
        /// then.
        tokens_end: StateTime,
    },
}

/// A replica of a chunk. Its row exists from before its file is created until its file is known to be gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The chunkserver that holds it.
    pub server: ServerId,
    /// Its number, which is never used twice; orders to chunkservers name it.
    pub number: ReplicaNumber,
    /// The state of the replica.
    pub state: ReplicaState,
}

impl Chunk {
    /// Returns the state of the replica `number` on `server`; `None` if the chunk has no such replica.
    #[must_use]
    pub fn replica_state(&self, server: ServerId, number: ReplicaNumber) -> Option<ReplicaState> {
        let mut replicas = self.replicas.iter();
        let replica = replicas.find(|replica| (replica.server, replica.number) == (server, number));
        replica.map(|replica| replica.state)
    }

    /// Returns whether `server` holds or makes the replica `number`, and is not ordered to remove it.
    #[must_use]
    pub fn keeps(&self, server: ServerId, number: ReplicaNumber) -> bool {
        self.kept().any(|kept| (kept.server, kept.number) == (server, number))
    }

    /// Returns the replicas that are in `state`.
    pub fn replicas_in(&self, state: ReplicaState) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().filter(move |replica| replica.state == state)
    }

    /// Returns the number of the replica that `server` has in `state`; `None` if it has none.
    #[must_use]
    pub fn replica_on(&self, server: ServerId, state: ReplicaState) -> Option<ReplicaNumber> {
        Some(self.replicas_in(state).find(|replica| replica.server == server)?.number)
    }

    /// Returns the replicas that no server is ordered to remove.
    pub fn kept(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|r| r.state != ReplicaState::Dropping)
    }

    /// Returns the number of live replicas.
    #[must_use]
    pub fn live(&self) -> usize {
        self.replicas_in(ReplicaState::Live).count()
    }

    /// Returns the number of live replicas or, if that is more, the number that its stripe stands in for.
    #[must_use]
    pub fn redundancy(&self) -> usize {
        let of_stripe = self.stripe().map_or(0, Stripe::equivalent_replicas);
        self.live().max(of_stripe.into())
    }

    /// Returns whether the chunk has a live replica or a committed stripe.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.redundancy() > 0
    }

    /// Returns whether the chunk is sealed and has less [redundancy](Self::redundancy) than wanted.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.phase == Phase::Sealed && self.redundancy() < usize::from(self.wanted)
    }

    /// Returns the chunk's stripe if that is committed, so that the chunk can be read from it.
    #[must_use]
    pub fn stripe(&self) -> Option<&Stripe> {
        match &self.role {
            ChunkRole::Striped(stripe) if stripe.state != StripeState::Encoding => Some(stripe),
            _ => None,
        }
    }

    /// Returns the chunk's stripe if that is still being built.
    #[must_use]
    pub fn encoding(&self) -> Option<&Stripe> {
        match &self.role {
            ChunkRole::Striped(stripe) if stripe.state == StripeState::Encoding => Some(stripe),
            _ => None,
        }
    }

    /// Returns whether the chunk is stored only as a stripe, and is meant to stay that way.
    #[must_use]
    pub fn is_encoded(&self) -> bool {
        self.stripe().is_some_and(|stripe| stripe.state == StripeState::Encoded)
    }

    /// Returns whether the chunk is a shard of another one.
    #[must_use]
    pub fn is_shard(&self) -> bool {
        matches!(self.role, ChunkRole::Shard { .. })
    }

    /// Marks the chunk's stripe for decoding, if it has a committed one.
    pub(crate) fn start_decoding(&mut self) {
        if let ChunkRole::Striped(stripe) = &mut self.role
            && stripe.state == StripeState::Encoded
        {
            stripe.state = StripeState::Decoding;
        }
    }

    /// Returns how many good replicas make the chunk's stripe unnecessary; `None` unless the chunk is being decoded. If it wants more
    /// replicas than its stripe is worth, repair adds the rest afterwards.
    #[must_use]
    pub fn replicas_to_end_decoding(&self) -> Option<u8> {
        let stripe = self.stripe().filter(|stripe| stripe.state == StripeState::Decoding)?;
        Some(self.wanted.clamp(1, stripe.equivalent_replicas()))
    }
}
