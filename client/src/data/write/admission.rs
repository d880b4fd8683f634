//! Opens the write stream of a chunk, and queues for it while the chunkservers have no memory.
//!
//! The first request does not wait, and keeps the order of the chain that the masters have chosen. If it is deferred, the writer sorts
//! the chain by server number, which rules out a deadlock with other chains. It then repeats a request that waits for a second. The
//! chunk's id is its place in the queues, so the writer keeps its grant, unless it can get one with more replicas.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::messages::data::{Request, Response, ToServer};
use gabion_protocol::messages::master::ChunkGrant;
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::Stream;
use gabion_protocol::{ErrorCode, WireError};
use tokio::sync::SemaphorePermit;

use super::attempts::Attempts;
use super::chain::{Chain, Failure};
use super::packet::Feed;
use super::upload::Upload;
use crate::Error;
use crate::base::error::unexpected_from_chunkserver;
use crate::connections::chunkservers::Lane;
use crate::data::state::ClientState;

/// Frames that may wait to be received: acks for each packet of a generous window.
const ACKS: usize = 256;
/// How long one request waits in the queues. Each answer shows that the chain is alive.
const QUEUE_TIME: Duration = Duration::from_secs(1);
/// A waiting chunk that lacks a replica asks for a longer chain after this time, and again whenever its wait has doubled.
const LONGER_CHAIN_AFTER: Duration = Duration::from_secs(1);
/// How often a waiting chunk checks whether the client needs its memory.
const MEMORY_CHECK: Duration = Duration::from_millis(250);

/// The state of one chunk on its way to an open stream.
pub(super) struct Admission<'a> {
    upload: &'a Arc<Upload>,
    place: Option<SemaphorePermit<'a>>,
    /// The grant that was deferred, and that is used again.
    kept: Option<ChunkGrant>,
    /// When the masters placed the current grant.
    pub(super) granted_at: Instant,
    /// The age of the current grant at which to ask for a longer chain.
    ask_again_after: Duration,
    /// The value of [`Chain::queue_time`] for the current grant.
    pub(super) queue_time: Duration,
}

impl<'a> Admission<'a> {
    pub(super) fn new(upload: &'a Arc<Upload>) -> Self {
        Self {
            upload,
            place: None,
            kept: None,
            granted_at: Instant::now(),
            ask_again_after: LONGER_CHAIN_AFTER,
            queue_time: Duration::ZERO,
        }
    }

    /// Returns the grant for the next request.
    pub(super) async fn grant(&mut self, feed: &mut Feed, attempts: &mut Attempts) -> Result<ChunkGrant, Error> {
        let upload = self.upload;
        if self.place.is_none() {
            let began = Instant::now();
            self.place = sparing_memory(&upload.client, feed, upload.client.queue_places.acquire())
                .await
                .ok();
            attempts.queued_for(began.elapsed());
        }
        let grant = match self.kept.take() {
            Some(kept) => match Box::pin(self.exchange_for_longer(&kept)).await {
                Some(longer) => longer,
                None => return Ok(kept),
            },
            None => upload.grant().await?,
        };
        self.ask_again_after = LONGER_CHAIN_AFTER;
        (self.granted_at, self.queue_time) = (*upload.granted_at.lock(), Duration::ZERO);
        Ok(grant)
    }

    /// Abandons `kept` if the masters now grant a chunk with more replicas, and returns that one. Otherwise a chunkserver that was
    /// away for a moment would cost every chunk in the queue a replica.
    async fn exchange_for_longer(&mut self, kept: &ChunkGrant) -> Option<ChunkGrant> {
        let (upload, age) = (self.upload, self.granted_at.elapsed());
        if kept.replicas.len() >= usize::from(upload.replicas) || age < self.ask_again_after {
            return None;
        }
        self.ask_again_after = 2 * age;
        upload.abandon_ready().await;
        let new = upload.grant().await.ok()?;
        let is_longer = new.replicas.len() > kept.replicas.len();
        upload.abandon(if is_longer { kept.chunk } else { new.chunk }).await;
        is_longer.then_some(new)
    }

    /// Sends one request to open the stream. `is_short` says that the chunk is expected to have only one packet.
    pub(super) async fn open(
        &mut self,
        chain: &Chain<'_>,
        feed: &mut Feed,
        file_offset: u64,
        is_short: bool,
    ) -> Result<OpenStream, Failure> {
        let opening = async {
            let (spec, wait_ms) = (chain.spec(file_offset)?, chain.queue_time.as_millis() as u32);
            let request = Request::QueueWrite {
                spec,
                wait_ms,
                is_short,
                account: None,
            };
            OpenStream::open(chain, &request).await
        };
        let open = sparing_memory(chain.client, feed, Box::pin(chain.watch(opening))).await?;
        self.place = None;
        Ok(open)
    }

    /// Prepares the next request after `chain` has deferred one.
    pub(super) async fn deferred(&mut self, chain: &Chain<'_>, feed: &mut Feed, attempts: &mut Attempts) {
        let (client, mut grant) = (chain.client, chain.grant.clone());
        if self.queue_time.is_zero() {
            self.queue_time = QUEUE_TIME;
        } else {
            sparing_memory(client, feed, attempts.deferred(chain)).await;
        }
        grant.replicas.sort_by_key(|replica| replica.server);
        client.servers.arrange(&mut grant, self.upload.replicas);
        if grant.replicas.len() == chain.servers.len() {
            self.kept = Some(grant);
        } else {
            // A server has failed meanwhile, and the masters may have a spare one.
            self.upload.abandon(grant.chunk).await;
        }
    }

    /// Lets another chunk of this client queue instead.
    pub(super) fn leave(&mut self) {
        self.place = None;
    }
}

/// Awaits `waiting`. If the client runs out of memory meanwhile, `feed` drops the packets that it can read again. Otherwise the
/// open streams could wait for the memory of chunks that wait for them.
async fn sparing_memory<T>(client: &ClientState, feed: &mut Feed, waiting: impl Future<Output = T>) -> T {
    let sparing = async {
        loop {
            tokio::time::sleep(MEMORY_CHECK).await;
            if client.memory.is_exhausted() {
                feed.discard_arrivals().await;
            }
        }
    };
    tokio::select! {
        biased;
        result = waiting => result,
        never = sparing => never,
    }
}

/// A write stream that is aborted when it is dropped unsealed, so that the chunkservers free its memory.
pub(super) struct OpenStream {
    pub(super) stream: Stream,
    pub(super) is_sealed: bool,
    /// The most bytes that may be in flight.
    pub(super) window: u64,
    _lane: Option<Lane>,
}

impl OpenStream {
    async fn open(chain: &Chain<'_>, request: &Request) -> Result<Self, WireError> {
        let ClientState { servers, masters, .. } = &**chain.client;
        let (connection, lane) = servers.connect_for_bulk(masters, chain.head()?).await?;
        let stream = connection.open_stream(ACKS)?;
        let mut open = Self {
            stream,
            is_sealed: false,
            window: 0,
            _lane: lane,
        };
        let stream = &mut open.stream;
        let _waiting = stream.connection().stopwatches().busy.begin();
        stream.send(Kind::DataRequest, &request, Bytes::new()).await?;
        stream.connection().welcomed().await?;
        let frame = stream.receive().await.ok_or_else(lost)?;
        let Response::Opened { window_bytes } = read::<Answer<Response>>(&frame)?? else {
            return Err(unexpected_from_chunkserver());
        };
        open.window = window_bytes.into();
        Ok(open)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if !self.is_sealed
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (connection, id) = (self.stream.connection().clone(), self.stream.id());
            runtime.spawn(async move {
                connection
                    .send_message(Kind::ToServer, id, &ToServer::Abort, Bytes::new())
                    .await
            });
        }
    }
}

pub(super) fn lost() -> WireError {
    WireError::new(
        ErrorCode::Unreachable,
        "lost the connection to the first chunkserver in the chain",
    )
}

pub(super) fn read<M: serde::de::DeserializeOwned>(frame: &Frame) -> Result<M, WireError> {
    decode(&frame.message).map_err(|error| {
        WireError::new(ErrorCode::Protocol, error.to_string()).in_step("cannot decode a chunkserver's response")
    })
}
