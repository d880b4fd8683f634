//! Batches of small chunks: those that are written down the same chain while others are on their way go together in the
//! next request. A chunkserver then has one request to read and one sync to wait for, and not one for each file.
//!
//! Each chunk is stored or refused by itself, and each writer waits for its own answer.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use gabion_protocol::batcher::SendBatch;
use gabion_protocol::frame::Kind;
use gabion_protocol::messages::data::{Request, Response, SmallChunk};
use gabion_protocol::net::Connection;
use gabion_protocol::{ErrorCode, WireError};
use tokio::sync::oneshot;

use super::chain::Chain;
use super::packet::Packet;
use crate::base::error::unexpected_from_chunkserver;
use crate::data::state::WaitingChunk;
use crate::policy::chain::request_timeout;

/// Writes a small chunk down its chain, together with others if there are some. Returns the length and CRC that the
/// whole chain has sealed.
///
/// # Errors
/// The error of the first chunkserver of the chain, which names the one that it comes from; or of the connection to it.
pub(super) async fn write_chunk(chain: &Chain<'_>, packet: &Packet) -> Result<(u64, u32), WireError> {
    let connection = chain.connect().await?;
    let wait = request_timeout(chain.client.config.wait);
    let chunk = SmallChunk {
        spec: chain.spec(0)?,
        length: u32::try_from(packet.bytes.len()).unwrap_or(u32::MAX),
        crcs: packet.crcs.clone(),
    };
    let (reply, answer) = oneshot::channel();
    let carry: SendBatch<WaitingChunk> = Arc::new(move |batch| Box::pin(write_batch(connection.clone(), batch, wait)));
    let waiting = WaitingChunk {
        chunk,
        bytes: packet.bytes.clone(),
        reply,
    };
    chain.client.chunk_batches.submit(&chain.servers, waiting, &carry);
    let stopped = |_| {
        WireError::new(
            ErrorCode::Unreachable,
            "the task that was sending the chunk was cancelled",
        )
    };
    answer.await.map_err(stopped)?
}

async fn write_one(
    connection: &Connection,
    chunk: SmallChunk,
    bytes: Bytes,
    wait: Duration,
) -> Result<(u64, u32), WireError> {
    let SmallChunk { spec, crcs, .. } = chunk;
    let request = Request::PutSmall { spec, crcs };
    let call = connection.timed_call(Kind::DataRequest, &request, bytes, wait);
    match call.await?.0 {
        Response::Sealed { length, crc } => Ok((length, crc)),
        _ => Err(unexpected_from_chunkserver()),
    }
}

/// Sends a batch to the first chunkserver of its chain, and gives each writer its answer.
async fn write_batch(connection: Connection, mut batch: Vec<WaitingChunk>, wait: Duration) {
    if batch.len() == 1 {
        // Which costs the chunkservers less.
        if let Some(WaitingChunk {
            chunk,
            bytes,
            mut reply,
        }) = batch.pop()
            && let Some(sealed) =
                while_awaited(slice::from_mut(&mut reply), write_one(&connection, chunk, bytes, wait)).await
        {
            let _ = reply.send(sealed);
        }
        return;
    }
    let mut payload = BytesMut::with_capacity(batch.iter().map(|waiting| waiting.bytes.len()).sum());
    let (mut chunks, mut replies) = (Vec::new(), Vec::new());
    for WaitingChunk { chunk, bytes, reply } in batch {
        payload.extend_from_slice(&bytes);
        chunks.push(chunk);
        replies.push(reply);
    }
    let request = Request::PutEach(chunks);
    let call = connection.timed_call(Kind::DataRequest, &request, payload.freeze(), wait);
    let Some(answer) = while_awaited(&mut replies, call).await else {
        return;
    };
    let each = match answer {
        Ok((Response::SealedEach(each), _)) if each.len() == replies.len() => each,
        Ok(_) => replies.iter().map(|_| Err(unexpected_from_chunkserver())).collect(),
        Err(error) => replies.iter().map(|_| Err(error.clone())).collect(),
    };
    for (reply, sealed) in replies.into_iter().zip(each) {
        // A writer that has given up does not receive its answer.
        let _ = reply.send(sealed);
    }
}

/// Returns the result of `call`, or `None` once no writer waits for one of `replies`. A batch that hangs in a chain would
/// otherwise keep its place, and hold up later ones when the chain works again.
async fn while_awaited<R, T>(replies: &mut [oneshot::Sender<R>], call: impl Future<Output = T>) -> Option<T> {
    let abandoned = async {
        for reply in replies {
            reply.closed().await;
        }
    };
    tokio::select! {
        biased;
        done = call => Some(done),
        () = abandoned => None,
    }
}
