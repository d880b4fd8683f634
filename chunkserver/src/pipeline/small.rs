//! Whole small chunks along the chain: one request, one reply, and one sync on each hop, shared with other commits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use gabion_protocol::frame::Kind;
use gabion_protocol::limits::{PUT_CHUNKS_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::data::{Request, Response, SmallChunk, WriteSpec};
use gabion_protocol::token::Grant;
use gabion_protocol::{ErrorCode, ServerId, WireError};
use tokio::time::{Instant, timeout, timeout_at};

use super::{MemoryShare, Pipeline, Reserved, from_below, new_chunk, next_hop, rest_of};
use crate::peers::unexpected;
use crate::storage::{DiskError, Packet};

/// Returns how long a server waits for its own disk, and for the `later` servers of its chain. Each waits longer than the next
/// one, so that the error names the server whose disk hangs, and none as long as a writer, who could blame nobody.
fn patience(later: usize) -> Duration {
    Duration::from_millis(4500 + 500 * later as u64)
}

/// Length and CRC of a sealed chunk.
pub(super) type Sealed = (u64, u32);
/// The result for one chunk. Every function that takes several chunks returns one for each, in the same order.
type Outcome = Result<Sealed, WireError>;

/// A small chunk whose token and bytes were checked.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) spec: WriteSpec,
    pub(super) grant: Grant,
    pub(super) packet: Packet,
}

/// Who has sent small chunks.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sender {
    /// Their writer: this server is the first of their chain.
    Client,
    /// The server before this one, which has made their batch as large as it gets.
    Chunkserver,
}

impl Pipeline {
    /// Stores the small chunk of a client's request here and on every later hop, and returns its length and CRC.
    pub(crate) async fn put_small(
        &self,
        spec: WriteSpec,
        crcs: Vec<u32>,
        payload: Bytes,
        (sender, share): (Sender, &MemoryShare),
    ) -> Result<Response, WireError> {
        let (chunk, _memory) = self.admit_small(spec, crcs, payload, share)?;
        let (length, crc) = self.put_from(sender, vec![chunk]).await.swap_remove(0)?;
        Ok(Response::Sealed { length, crc })
    }

    /// Checks the token, the length and the bytes of a small chunk, and reserves memory for it.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if it is too long for one request; any error of the token, the memory and the checksums.
    pub(super) fn admit_small(
        &self,
        spec: WriteSpec,
        crcs: Vec<u32>,
        payload: Bytes,
        share: &MemoryShare,
    ) -> Result<(Admitted, Reserved), WireError> {
        let grant = self.admit(&spec)?;
        if payload.len() as u64 > SMALL_CHUNK_BYTES {
            let message = format!(
                "chunk {} has {} bytes, which is too large for a single request; use a write stream",
                spec.chunk,
                payload.len()
            );
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let memory = self.memory.reserve(share, payload.len() as u64)?;
        // They are checked once, here, before anything is forwarded.
        let packet = Packet::verify(spec.chunk, 0, crcs, payload)?;
        Ok((Admitted { spec, grant, packet }, memory))
    }

    /// Stores the small chunks of a client's request here and on every later hop, each for itself: one that is refused does not
    /// stop the others.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if they are too many or have different chains, or if the payload has another length.
    pub(crate) async fn put_each(
        &self,
        chunks: Vec<SmallChunk>,
        mut payload: Bytes,
        (sender, share): (Sender, &MemoryShare),
    ) -> Result<Response, WireError> {
        let length: u64 = chunks.iter().map(|chunk| u64::from(chunk.length)).sum();
        let is_one_chain = chunks.windows(2).all(|pair| {
            let [one, next] = [0, 1].map(|at| pair[at].spec.chain.iter().map(|hop| hop.server));
            one.eq(next)
        });
        if chunks.len() > PUT_CHUNKS_MAX || length != payload.len() as u64 || !is_one_chain {
            let message = format!(
                "invalid batch ({} chunks, total length {length} bytes, payload {} bytes): the total length must equal \
                 the payload size, and a batch can hold at most {PUT_CHUNKS_MAX} chunks, all with the same replication \
                 chain",
                chunks.len(),
                payload.len()
            );
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let (mut admitted, mut reserved, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        for (position, SmallChunk { spec, length, crcs }) in chunks.into_iter().enumerate() {
            match self.admit_small(spec, crcs, payload.split_to(length as usize), share) {
                Ok((chunk, memory)) => {
                    admitted.push(chunk);
                    reserved.push(memory);
                }
                Err(error) => refused.push((position, error)),
            }
        }
        let mut results = self.put_from(sender, admitted).await;
        for (position, error) in refused {
            results.insert(position, Err(error));
        }
        Ok(Response::SealedEach(results))
    }

    /// As [`Self::put_along`]; the chunks of a client go together with those of others.
    async fn put_from(&self, sender: Sender, chunks: Vec<Admitted>) -> Vec<Outcome> {
        match sender {
            Sender::Client => self.put_merged(chunks).await,
            Sender::Chunkserver => self.put_along(&chunks).await,
        }
    }

    /// Stores whole chunks of one chain here and on every later hop in parallel, and returns the length and CRC of each.
    ///
    /// # Errors
    /// For each chunk the error of this server's disk, or else of the rest of the chain.
    pub(super) async fn put_along(&self, chunks: &[Admitted]) -> Vec<Outcome> {
        let later = chunks
            .first()
            .map_or(0, |chunk| chunk.spec.chain.len().saturating_sub(1));
        let (own, below) = tokio::join!(self.put_here(chunks, later), self.put_below(chunks, patience(later)));
        let Some((server, below)) = below else {
            return own.into_iter().map(|own| own.map_err(WireError::from)).collect();
        };
        let both = own.into_iter().zip(below).map(|(own, below)| {
            let sealed = own?;
            if below.map_err(|error| from_below(server, error))? != sealed {
                let message = "the next chunkserver in the chain sealed the chunk with a different length or checksum";
                return Err(WireError::new(ErrorCode::Protocol, message));
            }
            Ok(sealed)
        });
        both.collect()
    }

    /// Stores chunks on this server, after which their chain has `later` more.
    async fn put_here(&self, chunks: &[Admitted], later: usize) -> Vec<Result<Sealed, DiskError>> {
        let new = |chunk: &Admitted| (new_chunk(&chunk.spec, &chunk.grant), chunk.packet.clone());
        let (store, each) = (self.store.clone(), chunks.iter().map(new).collect());
        let mut storing = Box::pin(async move { store.put_each_small(each).await });
        // The last server needs no timeout of its own, because whoever sent the chunks can tell that it is at fault.
        if later == 0 {
            return storing.await;
        }
        if self.overdue.is_empty() {
            match timeout(patience(later), &mut storing).await {
                Ok(stored) => return stored,
                Err(_) => drop(self.overdue.spawn(storing)),
            }
        }
        vec![Err(DiskError::Timeout); chunks.len()]
    }

    /// Sends chunks to the next hop, for itself and the rest of the chain, and returns that hop with its result for each chunk;
    /// `None` at the end of the chain.
    async fn put_below(&self, chunks: &[Admitted], wait: Duration) -> Option<(ServerId, Vec<Outcome>)> {
        let rests: Vec<_> = chunks.iter().filter_map(|chunk| rest_of(&chunk.spec)).collect();
        let server = rests.first()?.0;
        let deadline = Instant::now() + wait;
        let late = || {
            WireError::new(
                ErrorCode::Timeout,
                format!("chunkserver number {server} did not respond within {wait:?}"),
            )
        };
        let connected = timeout_at(deadline, next_hop::connect(&self.peers, server)).await;
        let connection = match connected.unwrap_or_else(|_| Err(late())) {
            Ok(connection) => connection,
            Err(error) => return Some((server, vec![Err(error); chunks.len()])),
        };
        let call = async |request: Request, payload: Bytes| {
            let call = connection.call(Kind::DataRequest, &request, payload, wait);
            let answer = timeout_at(deadline, call).await.unwrap_or_else(|_| Err(late()));
            let answer = answer.inspect_err(|error| self.peers.drop_timed_out(server, &connection, error));
            answer.map(|(response, _)| response)
        };
        let rests = rests
            .into_iter()
            .zip(chunks)
            .map(|((_, spec), chunk)| (spec, &chunk.packet));
        let sealed = if chunks.len() > 1 {
            let mut payload = BytesMut::with_capacity(chunks.iter().map(|chunk| chunk.packet.bytes().len()).sum());
            let each = rests.map(|(spec, packet)| {
                payload.extend_from_slice(packet.bytes());
                SmallChunk {
                    spec,
                    length: packet.bytes().len() as u32,
                    crcs: packet.crcs().to_vec(),
                }
            });
            let request = Request::PutEach(each.collect());
            match call(request, payload.freeze()).await {
                Ok(Response::SealedEach(each)) if each.len() == chunks.len() => each,
                Ok(_) => vec![Err(unexpected(server)); chunks.len()],
                Err(error) => vec![Err(error); chunks.len()],
            }
        } else {
            let single = async |spec: WriteSpec, packet: &Packet| {
                let crcs = packet.crcs().to_vec();
                match call(Request::PutSmall { spec, crcs }, packet.bytes().clone()).await? {
                    Response::Sealed { length, crc } => Ok((length, crc)),
                    _ => Err(unexpected(server)),
                }
            };
            join_all(rests.map(|(spec, packet)| single(spec, packet))).await
        };
        Some((server, sealed))
    }
}
