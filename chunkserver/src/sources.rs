//! Reading a chunk from the servers that have it: one after the other, until one gives the right bytes.
//!
//! Wrong bytes were either damaged in transit, or the source has a bad replica. The source is asked to re-read it, and
//! sets it aside itself.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::limits::BLOCK_BYTES;
use gabion_protocol::messages::data::{ReplicaCheck, Request, Response};
use gabion_protocol::messages::master::{OrderResult, ServerAccess};
use gabion_protocol::net::Connection;
use gabion_protocol::token::Token;
use gabion_protocol::{ChunkId, ErrorCode, WireError};

use crate::peers::{Peers, unexpected};
use crate::storage::{DiskError, Packet};

/// Timeout for one reply of a source: its disk may be busy, and no client waits for this replica.
const ANSWER: Duration = Duration::from_secs(10);
/// Timeout for a source to re-read a whole replica.
const VERIFY: Duration = Duration::from_secs(120);

/// Why a replica could not be created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The masters have ordered the replica dropped.
    #[error("the replica was deleted at the masters' request")]
    Dropped,
    /// This server cannot store the replica.
    #[error(transparent)]
    Own(#[from] DiskError),
    /// The source does not reply, or refuses the request.
    #[error(transparent)]
    Source(#[from] WireError),
    /// The source's bytes are not those of the chunk.
    #[error("{0}")]
    Wrong(String),
}

impl Failure {
    /// Returns whether the source answers, but has damage in the requested range. Its other blocks may be intact.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Wrong(_) => true,
            Self::Source(error) => error.code == ErrorCode::Corrupt,
            Self::Dropped | Self::Own(_) => false,
        }
    }
}

/// Splits `range`, which begins at a block, into its blocks.
pub(crate) fn each_block(range: &Range<u64>) -> impl Iterator<Item = Range<u64>> + use<> {
    let end = range.end;
    (range.start..end)
        .step_by(BLOCK_BYTES)
        .map(move |start| start..end.min(start + BLOCK_BYTES as u64))
}

/// A source that sent wrong bytes.
#[derive(Debug)]
pub(crate) struct SuspectSource {
    connection: Connection,
    source: Token,
    chunk: ChunkId,
    /// Length and CRC of the chunk, as the masters have them.
    known: (u64, u32),
}

/// Sends `request` to a source and returns its reply.
pub(crate) async fn ask(connection: &Connection, request: &Request) -> Result<(Response, Bytes), WireError> {
    connection.call(Kind::DataRequest, request, Bytes::new(), ANSWER).await
}

/// Checks that a source's index has the length and CRC that the masters know.
///
/// # Errors
/// [`Failure::Wrong`] if it has others.
pub(crate) fn check_indexed((length, crc): (u64, u32), (known_length, known_crc): (u64, u32)) -> Result<(), Failure> {
    if (length, crc) == (known_length, known_crc) {
        return Ok(());
    }
    Err(Failure::Wrong(format!(
        "its index entry records {length} bytes with checksum {crc:08x}, but the masters expect {known_length} bytes \
         with \
         checksum {known_crc:08x}"
    )))
}

/// Reads the whole blocks in `range` with `request`, and checks them against their CRCs. `known` has the length and CRC of the chunk
/// according to the masters.
pub(crate) async fn read_blocks(
    connection: &Connection,
    request: fn(Token, u64, u32) -> Request,
    (token, known): (Token, (u64, u32)),
    range: Range<u64>,
) -> Result<Packet, Failure> {
    let (offset, wanted) = (range.start, range.end - range.start);
    let (answer, payload) = ask(connection, &request(token, offset, wanted as u32)).await?;
    let Response::Blocks {
        offset: from,
        crcs,
        chunk_length,
        chunk_crc,
    } = answer
    else {
        return Err(unexpected(token.grant.server).into());
    };
    check_indexed((chunk_length, chunk_crc), known)?;
    if (from, payload.len() as u64) != (offset, wanted) {
        return Err(Failure::Wrong(format!(
            "requested {wanted} bytes at offset {offset}, but received {} bytes at offset {from}",
            payload.len()
        )));
    }
    let packet = Packet::verify(token.grant.chunk, offset, crcs, payload);
    packet.map_err(|error| Failure::Wrong(error.to_string()))
}

/// Returns the request for a read that the source may throttle.
pub(crate) fn background_read(token: Token, offset: u64, length: u32) -> Request {
    Request::Read { token, offset, length }
}

/// The attempts to read one chunk from its sources.
#[derive(Debug)]
pub(crate) struct Attempts<'a> {
    peers: &'a Peers,
    chunk: ChunkId,
    /// Length and CRC of the chunk, as the masters have them.
    known: (u64, u32),
    suspects: &'a mut Vec<SuspectSource>,
    reasons: Vec<String>,
}

impl<'a> Attempts<'a> {
    /// Returns the state before the first attempt to read `chunk`, which has the length and CRC `known`. Sources that
    /// send wrong bytes are added to `suspects`.
    pub(crate) fn new(
        peers: &'a Peers,
        chunk: ChunkId,
        known: (u64, u32),
        suspects: &'a mut Vec<SuspectSource>,
    ) -> Self {
        Self {
            peers,
            chunk,
            known,
            suspects,
            reasons: Vec::new(),
        }
    }

    /// Connects to a source; returns `None` if that fails.
    pub(crate) async fn connect(&mut self, access: &ServerAccess) -> Option<Connection> {
        let connected = self.peers.connection(access.server, Some(access)).await;
        let failed = |error| {
            self.reasons
                .push(format!("chunkserver number {}: {error}", access.server))
        };
        connected.map_err(failed).ok()
    }

    /// Records that reading with the token `source` has failed, so that the next source can be tried.
    ///
    /// # Errors
    /// `failure`, if it is not the source's.
    pub(crate) fn failed(&mut self, connection: Connection, source: Token, failure: Failure) -> Result<(), Failure> {
        let server = source.grant.server;
        self.reasons.push(format!("chunkserver number {server}: {failure}"));
        match failure {
            Failure::Source(error) => self.peers.drop_timed_out(server, &connection, &error),
            Failure::Wrong(what) => {
                tracing::warn!(
                    chunk = %self.chunk, from = %server, what,
                    "received incorrect data while copying a replica"
                );
                self.suspects.push(SuspectSource {
                    connection,
                    source,
                    chunk: self.chunk,
                    known: self.known,
                });
            }
            Failure::Own(_) | Failure::Dropped => return Err(failure),
        }
        Ok(())
    }

    /// Records why another way of getting the chunk has failed.
    pub(crate) fn note(&mut self, reason: String) {
        self.reasons.push(reason);
    }

    /// Returns the failure after every source was tried.
    pub(crate) fn into_failure(mut self) -> Failure {
        if self.reasons.is_empty() {
            self.reasons
                .push("the masters did not provide a chunkserver to copy it from".to_owned());
        }
        Failure::Wrong(format!("cannot read chunk {}: {}", self.chunk, self.reasons.join("; ")))
    }
}

impl SuspectSource {
    /// Asks the source to re-read its replica. A damaged replica is reported by the source itself; one that is sound
    /// but not what the masters have is returned as a result to report.
    pub(crate) async fn verify_source(self) -> Option<OrderResult> {
        let request = Request::Verify { token: self.source };
        let asked = self
            .connection
            .call(Kind::DataRequest, &request, Bytes::new(), VERIFY)
            .await;
        let (chunk, server) = (self.chunk, self.source.grant.server);
        match asked {
            Ok((Response::Verified(ReplicaCheck::Good { length, crc }), _)) => {
                let differs = (length, crc) != self.known;
                differs.then(|| OrderResult::SourceDiffers {
                    chunk,
                    server,
                    replica: self.source.grant.replica,
                    what: format!(
                        "the replica ({length} bytes, checksum {crc:08x}) matches the checksums stored with it, but \
                         does not match the masters' metadata for this chunk"
                    ),
                })
            }
            Ok((answer, _)) => {
                tracing::info!(%chunk, %server, ?answer, "the source chunkserver finished verifying its replica");
                None
            }
            Err(error) => {
                tracing::debug!(%chunk, %server, %error, "cannot ask the source chunkserver to verify its replica");
                None
            }
        }
    }
}
