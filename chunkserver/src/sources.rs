//! Reads blocks from another chunkserver, and checks them.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::limits::BLOCK_BYTES;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::net::Connection;
use gabion_protocol::token::Token;
use gabion_protocol::{ErrorCode, WireError};

use crate::erasure::Purpose;
use crate::peers::unexpected;
use crate::storage::{DiskError, Packet};

/// Timeout for one reply of a source: its disk may be busy, and no client waits for this replica.
const ANSWER: Duration = Duration::from_secs(10);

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
         with checksum {known_crc:08x}"
    )))
}

/// Reads the whole blocks in `range`, and checks them against their CRCs. `known` has the length and CRC of the chunk
/// according to the masters.
pub(crate) async fn read_blocks(
    connection: &Connection,
    purpose: Purpose,
    (token, known): (Token, (u64, u32)),
    range: Range<u64>,
) -> Result<Packet, Failure> {
    let (offset, wanted) = (range.start, range.end - range.start);
    let (answer, payload) = ask(connection, &purpose.request(token, offset, wanted as u32)).await?;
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
