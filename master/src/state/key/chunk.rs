//! Chunks: phase, checksum, references and all replicas.

use gabion_protocol::ids::{Generation, Ino, ReplicaNumber, ServerId, StateTime};
pub use gabion_protocol::messages::master::ReplicaState;
use serde::{Deserialize, Serialize};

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

    /// Returns whether the chunk is sealed and has fewer live replicas than wanted.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.phase == Phase::Sealed && self.live() < usize::from(self.wanted)
    }
}
