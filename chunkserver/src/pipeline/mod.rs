//! Writing along a chain: what the upstream side sends is checked, forwarded and stored at the same time.
//!
//! * [`open`] decides whether a stream may begin: first the token, then memory, then the disk and the next hop in parallel;
//! * [`memory`] limits the data in flight, and lets streams queue;
//! * [`stream`] runs it: packets go downstream, acks upstream, and one seal ends it;
//! * [`disk_wait`] tells a busy disk from one that hangs;
//! * [`small`] writes a whole small chunk along the chain in one request;
//! * [`merge`] lets the small chunks of several clients share that request;
//! * [`shared`] does so with records that several writers append;
//! * [`next_hop`] connects to the next server.
//!
//! Invariants: nothing touches a disk before its token was checked; nothing is stored or forwarded before its CRCs were; a reply
//! goes upstream only after this server's own part is durable *and* the reply from downstream has come, so the head's reply
//! speaks for the whole chain; memory is reserved when a stream opens, and a peer that sends beyond it loses its stream, so no
//! open stream waits for the memory of another.

mod disk_wait;
mod memory;
mod merge;
mod next_hop;
mod open;
mod progress;
mod shared;
mod small;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::limits::{CHAIN_HOPS_MAX, CHUNK_BYTES_MAX, HINT_BYTES_MAX};
use gabion_protocol::messages::data::WriteSpec;
use gabion_protocol::token::{Grant, Mode};
use gabion_protocol::{ErrorCode, ServerId, StorageClass, WireError};
use tokio_util::task::TaskTracker;

use crate::counters::RequestCounters;
use crate::erasure::Stripes;
use crate::foreground::Foreground;
use crate::masters::Masters;
use crate::peers::Peers;
use crate::storage::{NewChunk, Store};
use crate::throttle::Throttle;

pub(crate) use memory::MemoryShare;
use memory::{Reserved, WriteMemory};
pub(crate) use next_hop::probe_peer;
pub(crate) use open::{Inbox, Queueing};
pub(crate) use shared::AppendRequest;
pub(crate) use small::Sender;
pub(crate) use stream::Writer;

/// Shortest pause between pieces sent to servers that create replicas while clients are served. Reading
/// from the page cache takes no time that could be measured, and sending is the network's work.
const SENDING_REST: Duration = Duration::from_millis(2);

/// The state that all writes share. Clones are cheap.
#[derive(Debug, Clone)]
pub(crate) struct Pipeline {
    pub(crate) store: Store,
    pub(crate) masters: Masters,
    pub(crate) peers: Peers,
    pub(crate) stripes: Stripes,
    pub(crate) counters: Arc<RequestCounters>,
    /// Clients' requests in progress.
    pub(crate) clients: Arc<Foreground>,
    /// Limits what is sent to servers that create replicas.
    pub(crate) sending: Throttle,
    /// Records that several writers append to one file, waiting for a batch.
    records: Arc<shared::Records>,
    /// Small chunks of clients, waiting for a batch.
    chunks: Arc<merge::WaitingChunks>,
    /// Small chunks that wait for a disk although their request has timed out. Their memory is not reserved any more, so no
    /// others are let in behind them.
    overdue: TaskTracker,
    pub(crate) memory: Arc<WriteMemory>,
}

impl Pipeline {
    /// Returns a pipeline whose streams together hold at most `memory` bytes of packets.
    pub(crate) fn new(store: Store, masters: Masters, memory: u64) -> Self {
        let clients = Arc::new(Foreground::default());
        let peers = Peers::new(masters.clone());
        Self {
            stripes: Stripes::new(store.clone(), masters.clone(), peers.clone()),
            peers,
            sending: Throttle::new(&clients, SENDING_REST).with_lanes(store.disks().len()),
            clients,
            store,
            counters: masters.counters(),
            masters,
            records: Arc::default(),
            chunks: Arc::default(),
            overdue: TaskTracker::new(),
            memory: WriteMemory::new(memory),
        }
    }

    /// Checks that a write is well-formed and that its token allows it, before any IO.
    fn admit(&self, spec: &WriteSpec) -> Result<Grant, WireError> {
        let (own, now) = self.masters.standing()?;
        let malformed = |why: &str| {
            WireError::new(
                ErrorCode::InvalidArgument,
                format!("cannot write chunk {}: {why}", spec.chunk),
            )
        };
        let Some(head) = spec.chain.first() else {
            return Err(malformed("the replication chain is empty"));
        };
        if spec.chain.len() > CHAIN_HOPS_MAX {
            return Err(malformed("the replication chain is too long"));
        }
        if spec.chain.iter().skip(1).any(|hop| hop.server == own) {
            return Err(malformed("the replication chain contains this chunkserver twice"));
        }
        let grant = head.token.check(own, &self.masters.token_key(), Mode::Write, now)?;
        if (grant.chunk, grant.generation) != (spec.chunk, spec.generation) {
            return Err(WireError::new(
                ErrorCode::BadToken,
                format!(
                    "cannot write chunk {} generation {}: the token is for chunk {} generation {}",
                    spec.chunk, spec.generation, grant.chunk, grant.generation
                ),
            ));
        }
        self.masters.check_writable(spec.chunk)?;
        if spec.bytes_max == 0 || spec.bytes_max > CHUNK_BYTES_MAX {
            return Err(malformed("its maximum length is out of range"));
        }
        if spec.hint.0.len() > HINT_BYTES_MAX {
            return Err(malformed("its salvage hint is too long"));
        }
        Ok(grant)
    }
}

fn new_chunk(spec: &WriteSpec, grant: &Grant) -> NewChunk {
    NewChunk {
        chunk: spec.chunk,
        generation: spec.generation,
        replica: grant.replica,
        owner: spec.owner,
        file_offset: spec.file_offset,
        bytes_max: spec.bytes_max,
        hint: spec.hint.clone(),
        class: StorageClass::default(),
    }
}

/// Returns the servers of the chain, in order.
fn servers(spec: &WriteSpec) -> Vec<ServerId> {
    spec.chain.iter().map(|hop| hop.server).collect()
}

/// Returns the error for a request that this server does not carry out because it stops.
pub(crate) fn stopping() -> WireError {
    WireError::new(ErrorCode::Unreachable, "this chunkserver is stopping").help("use another chunkserver")
}

/// Returns the next server of the chain and the request for it, which is the same for the rest of the chain; `None` at its end.
fn rest_of(spec: &WriteSpec) -> Option<(ServerId, WriteSpec)> {
    let next = spec.chain.get(1)?.server;
    let chain = spec.chain[1..].to_vec();
    let hint = spec.hint.clone();
    let rest = WriteSpec { chain, hint, ..*spec };
    Some((next, rest))
}

/// Returns `error` with a note that it came from `server`.
fn from_below(server: ServerId, error: WireError) -> WireError {
    let result = error.to_string();
    error.tried(format!("chunkserver number {server}"), result)
}
