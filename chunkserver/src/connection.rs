//! One connection of a client, an operator or another chunkserver.
//!
//! The reader of a connection passes every frame to [`ConnectionHandler::apply`], which never waits: requests run as tasks of
//! their own, bounded in number; frames of a write stream go to its bounded inbox.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use gabion_protocol::erasure::PROXY;
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::keys::Role;
use gabion_protocol::limits::STREAMS_PER_CONNECTION_MAX;
use gabion_protocol::messages::data::{ReplicaCheck, Request, Response};
use gabion_protocol::messages::{Answer, decode, encode};
use gabion_protocol::net::{Connection, Incoming, Outgoing};
use gabion_protocol::token::{Grant, Mode, Token};
use gabion_protocol::{ErrorCause, ErrorCode, WireError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::account::{Account, charge};
use crate::counters::Operation;
use crate::erasure::{Proxy, Purpose};
use crate::masking::mask;
use crate::pipeline::{AppendRequest, Inbox, MemoryShare, Pipeline, Queueing, Sender, Writer, probe_peer, stopping};
use crate::storage::{Data, DiskError};
use crate::throttle::Priority;

/// Serves a connection until it ends, or until `restored` is ready. After `stop`, running streams may finish, and new requests
/// are refused.
pub(crate) async fn serve(
    pipeline: Pipeline,
    connection: Connection,
    mut incoming: Incoming,
    restored: impl Future<Output = ()>,
    stop: CancellationToken,
    tasks: TaskTracker,
) {
    let masters = pipeline.masters.clone();
    let mut retired = std::pin::pin!(masters.wait_until_retired(&connection.peer().introduction.identity));
    let mut restored = std::pin::pin!(restored);
    let peer = &connection.peer().introduction.identity;
    let mut session = ConnectionHandler {
        account: (peer.role != Role::Chunkserver).then(|| Account::of(peer)),
        share: pipeline.memory.share(),
        proxy: Arc::new(Proxy::new(pipeline.stripes.clone())),
        pipeline: Arc::new(pipeline),
        connection: connection.clone(),
        streams: HashMap::new(),
        room: Arc::new(Semaphore::new(STREAMS_PER_CONNECTION_MAX)),
        tasks,
        stopping: false,
    };
    loop {
        tokio::select! {
            biased;
            () = &mut retired => {
                tracing::info!(peer = %connection.peer(), "closing a connection, because its root key has been retired");
                break;
            }
            () = &mut restored => {
                tracing::info!(peer = %connection.peer(), "closing a connection, because its ticket predates a restore");
                break;
            }
            // Running streams may end; new requests are refused, so that clients go to other servers.
            () = stop.cancelled(), if !session.stopping => session.stopping = true,
            frame = incoming.recv() => {
                let Some(frame) = frame else { break };
                if let Err(error) = session.apply(frame) {
                    tracing::warn!(peer = %connection.peer(), %error, "closing a connection");
                    break;
                }
            }
        }
    }
    connection.close();
}

/// What a read does if its replica is on a disk that is avoided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SlowDisk {
    Read,
    Defer,
}

/// One connection with its open streams.
struct ConnectionHandler {
    pipeline: Arc<Pipeline>,
    share: MemoryShare,
    /// `None` for a chunkserver, which works in the background or for many keys.
    account: Option<Account>,
    proxy: Arc<Proxy>,
    connection: Connection,
    streams: HashMap<u64, Inbox>,
    room: Arc<Semaphore>,
    tasks: TaskTracker,
    stopping: bool,
}

impl ConnectionHandler {
    /// Handles a frame.
    ///
    /// # Errors
    /// The reason to end the connection: the peer broke the protocol, or it needs a new ticket.
    fn apply(&mut self, frame: Frame) -> Result<(), WireError> {
        match frame.kind {
            Kind::DataRequest => self.request(frame),
            Kind::ToServer => {
                self.deliver(frame);
                Ok(())
            }
            other => Err(broken(&format!("unexpected frame of kind {other:?}"))),
        }
    }

    /// Puts a frame into the inbox of its stream. A stream whose peer sends more than its window is ended.
    fn deliver(&mut self, frame: Frame) {
        let id = frame.stream;
        let Some(inbox) = self.streams.get(&id) else {
            // The stream ended while this frame was in transit.
            return;
        };
        if !inbox.put(frame) {
            if !inbox.is_closed() {
                tracing::warn!(
                    peer = %self.connection.peer(), stream = id,
                    "closing write stream: the writer exceeded its flow control window"
                );
            }
            self.streams.remove(&id);
        }
    }

    /// Starts a request as a task of its own.
    ///
    /// # Errors
    /// [`ErrorCode::Protocol`] if it does not decode, if there are too many requests at a time, or if its stream exists already.
    /// [`ErrorCode::BadToken`] if it needs a valid ticket.
    fn request(&mut self, frame: Frame) -> Result<(), WireError> {
        let request: Request = decode(&frame.message).map_err(|error| broken(&error.to_string()))?;
        // The protocol's limit is the same for the peer: one that exceeds it breaks the protocol.
        let room = Arc::clone(&self.room)
            .try_acquire_owned()
            .map_err(|_| broken("too many concurrent requests"))?;
        let (stream, pipeline) = (frame.stream, self.pipeline.clone());
        if self.stopping {
            self.spawn(Operation::Other, room, stream, async { Err(stopping()) });
            return Ok(());
        }
        let peer = &self.connection.peer().introduction.identity;
        let sender = match peer.role {
            Role::Chunkserver => Sender::Chunkserver,
            _ => Sender::Client,
        };
        // The server before this one carries the writes of all its clients, and has limited the share of each already.
        let sender_share = || match sender {
            Sender::Client => self.share.clone(),
            Sender::Chunkserver => self.pipeline.memory.share(),
        };
        let queueing = match request {
            Request::QueueWrite { wait_ms, is_short, .. } => Some(Queueing::new(wait_ms, is_short)),
            _ => None,
        };
        let account = match request {
            Request::QueueWrite { account, .. } => self.account.or_else(|| account.map(Account)),
            _ => self.account,
        };
        match request {
            Request::OpenWrite(spec) | Request::QueueWrite { spec, .. } => {
                let share = sender_share();
                self.streams.retain(|_, inbox| !inbox.is_closed());
                let (inbox, reader) = Inbox::new();
                if self.streams.insert(stream, inbox).is_some() {
                    return Err(broken("the same stream was opened twice"));
                }
                let writer = Writer {
                    connection: self.connection.clone(),
                    stream,
                    share,
                    queueing,
                };
                self.tasks.spawn(charge(account, async move {
                    let _room = room;
                    Arc::unwrap_or_clone(pipeline).write(spec, writer, reader).await;
                }));
            }
            Request::PutSmall { spec, crcs } => {
                let share = sender_share();
                self.spawn(Operation::SmallWrite, room, stream, async move {
                    Box::pin(pipeline.put_small(spec, crcs, frame.payload, (sender, &share))).await
                });
            }
            Request::PutEach(chunks) => {
                let share = sender_share();
                self.spawn(Operation::SmallWrite, room, stream, async move {
                    Box::pin(pipeline.put_each(chunks, frame.payload, (sender, &share))).await
                });
            }
            Request::PutShared {
                spec,
                crcs,
                stock,
                stock_generation,
                order,
            } => {
                let share = self.share.clone();
                let writer = peer.clone();
                let brought = AppendRequest {
                    stock,
                    stock_generation,
                    order,
                };
                self.spawn(Operation::SmallWrite, room, stream, async move {
                    Box::pin(pipeline.append(writer, brought, spec, crcs, frame.payload, &share)).await
                });
            }
            Request::Read { token, offset, length } => {
                // Chunkservers read to create replicas; all other readers are clients.
                let purpose = match sender {
                    Sender::Chunkserver => Purpose::Background,
                    Sender::Client => Purpose::Client,
                };
                self.spawn_read(room, stream, (token, offset, length), purpose, SlowDisk::Read);
            }
            Request::ReadForClient { token, offset, length } => {
                self.spawn_read(room, stream, (token, offset, length), Purpose::Client, SlowDisk::Read);
            }
            Request::ReadUnlessSlow { token, offset, length } => {
                self.spawn_read(room, stream, (token, offset, length), Purpose::Client, SlowDisk::Defer);
            }
            Request::Verify { token } => {
                let proxy = self.proxy.clone();
                self.spawn(Operation::Other, room, stream, async move {
                    let grant = reading(&pipeline, &token)?;
                    let mut verdict = match grant.replica {
                        PROXY => Box::pin(proxy.verify(grant.chunk)).await?,
                        replica => pipeline.store.verify(grant.chunk, replica).await?,
                    };
                    if let ReplicaCheck::Good { crc, .. } = &mut verdict {
                        *crc = visible_crc(&pipeline, &grant, *crc);
                    }
                    Ok(Response::Verified(verdict))
                });
            }
            Request::Retired5(never) => match never {},
            Request::DescribeReplica { token } => {
                let asker = peer.clone();
                self.spawn(Operation::Other, room, stream, async move {
                    // The hint names the file that the chunk was written for, which a reader of a copy need not know.
                    if asker.role == Role::Client {
                        return Err(WireError::new(
                            ErrorCode::WrongRole,
                            format!("{asker} is not allowed to read salvage hints"),
                        ));
                    }
                    let grant = reading(&pipeline, &token)?;
                    let mut record = pipeline.store.describe(grant.chunk, grant.replica).await?;
                    record.crc = visible_crc(&pipeline, &grant, record.crc);
                    Ok(Response::Replica(record))
                });
            }
            Request::Hints(_) => return Err(broken("salvage hints were sent without a write request")),
            Request::ListReplicas {
                after,
                owner_max,
                limit,
            } => {
                self.check_ticket()?;
                let asker = peer.clone();
                self.spawn(Operation::Other, room, stream, async move {
                    // The records name files, and no token limits which of them are listed.
                    if asker.role != Role::Operator {
                        let error =
                            WireError::new(ErrorCode::WrongRole, format!("{asker} is not allowed to list replicas"));
                        return Err(error.help(
                            "use an operator key; you can issue one with `gabion-master keys issue --root ROOT_KEY \
                             --role operator --id NAME --out FILE`",
                        ));
                    }
                    let page = pipeline.store.list_replicas(after, owner_max, limit as usize).await?;
                    Ok(Response::Replicas(page))
                });
            }
            Request::ProbePeer { token, server } => {
                self.spawn(Operation::Other, room, stream, async move {
                    Box::pin(probe_peer(&pipeline.masters, &pipeline.peers, &token, server)).await
                });
            }
            Request::Probe => self.spawn(Operation::Other, room, stream, async { Ok(Response::Alive) }),
        }
        Ok(())
    }

    /// Runs a read, and holds its `room` until its reply is sent.
    fn spawn_read(
        &self,
        room: OwnedSemaphorePermit,
        stream: u64,
        wanted: (Token, u64, u32),
        purpose: Purpose,
        slow_disk: SlowDisk,
    ) {
        let (pipeline, proxy, connection) = (self.pipeline.clone(), self.proxy.clone(), self.connection.clone());
        let working = (purpose == Purpose::Client).then(|| pipeline.clients.begin());
        self.tasks.spawn(charge(self.account, async move {
            let _held = (room, working);
            if slow_disk == SlowDisk::Defer && is_on_slow_disk(&pipeline, &wanted.0).await {
                let answer = Err(WireError::caused(ErrorCause::Deferred, "the replica is on a slow disk"));
                return ignore_lost(reply(&connection, stream, &answer).await);
            }
            // The reading server knows how urgent the replica is, and limits how often it asks. A proxy must not take the turn,
            // because it needs one to read its own shard.
            let _turn = if purpose == Purpose::Background && wanted.0.grant.replica != PROXY {
                let throttle = pipeline.sending.for_chunk(wanted.0.grant.chunk);
                throttle.turn(Priority::LastReplica).await
            } else {
                None
            };
            let began = Instant::now();
            let busy = connection.stopwatches().busy.begin();
            let answer = Box::pin(read(&pipeline, &proxy, wanted, purpose, stream)).await;
            drop(busy);
            pipeline.counters.record(Operation::Read, began, &answer);
            let sent = match answer {
                Ok(outgoing) => connection.send(outgoing).await,
                Err(error) => reply(&connection, stream, &Err(error)).await,
            };
            ignore_lost(sent);
        }));
    }

    /// Checks that the connection's ticket has not expired. A request without a token needs this, or a revoked key could repeat
    /// it for as long as its connection stays open. Any other key simply connects again.
    fn check_ticket(&self) -> Result<(), WireError> {
        let (_, now) = self.pipeline.masters.standing()?;
        match self.connection.peer().ticket_expires {
            Some(expires) if now < expires => Ok(()),
            _ => Err(WireError::new(ErrorCode::BadToken, "the access ticket has expired")),
        }
    }

    /// Runs a request that has one reply without payload, and holds its `room` until that is sent.
    fn spawn(
        &self,
        operation: Operation,
        room: OwnedSemaphorePermit,
        stream: u64,
        work: impl Future<Output = Answer<Response>> + Send + 'static,
    ) {
        let connection = self.connection.clone();
        let (counters, began) = (Arc::clone(&self.pipeline.counters), Instant::now());
        let working = matches!(operation, Operation::SmallWrite).then(|| self.pipeline.clients.begin());
        self.tasks.spawn(charge(self.account, async move {
            let _held = (room, working);
            let busy = connection.stopwatches().busy.begin();
            let answer = work.await;
            drop(busy);
            counters.record(operation, began, &answer);
            ignore_lost(reply(&connection, stream, &answer).await);
        }));
    }
}

/// Returns the reply to a read, and counts its bytes. They come straight from the page cache if they are in a file.
async fn read(
    pipeline: &Pipeline,
    proxy: &Proxy,
    (token, offset, length): (Token, u64, u32),
    purpose: Purpose,
    stream: u64,
) -> Result<Outgoing, WireError> {
    let grant = reading(pipeline, &token)?;
    let mut blocks = match grant.replica {
        PROXY => Box::pin(proxy.read(grant.chunk, offset, length, purpose)).await?,
        replica => {
            let blocks = pipeline.store.read(grant.chunk, replica, offset, length).await;
            blocks.map_err(|error| refusal(pipeline, &grant, &error))?
        }
    };
    if let Some(visible) = grant.range()
        && (blocks.offset < visible.start || visible.end < blocks.end())
    {
        let bytes = Box::pin(pipeline.store.bytes_of((grant.chunk, grant.replica), &blocks)).await;
        let bytes = bytes.map_err(|error| refusal(pipeline, &grant, &error))?;
        blocks.data = Data::Bytes(mask(&bytes, &mut blocks.crcs, blocks.offset, &visible));
    }
    let bytes_read = match purpose {
        Purpose::Client => &pipeline.counters.client_bytes,
        Purpose::Background => &pipeline.counters.replication_bytes,
    };
    let message = encode(&Answer::Ok(Response::Blocks {
        offset: blocks.offset,
        crcs: blocks.crcs,
        chunk_length: blocks.chunk_length,
        chunk_crc: visible_crc(pipeline, &grant, blocks.chunk_crc),
    }));
    let bytes = match &blocks.data {
        Data::Bytes(payload) => payload.len(),
        Data::File { len, .. } => *len,
    };
    bytes_read.fetch_add(bytes as u64, Ordering::Relaxed);
    let kind = Kind::DataResponse;
    Ok(match blocks.data {
        Data::Bytes(payload) => Outgoing::Frame {
            kind,
            stream,
            message,
            payload,
        },
        Data::File { file, len } => Outgoing::File {
            kind,
            stream,
            message,
            file,
            offset: blocks.offset,
            len,
        },
    })
}

/// Returns whether `token` allows reading a replica that is on an avoided disk.
async fn is_on_slow_disk(pipeline: &Pipeline, token: &Token) -> bool {
    let Grant { chunk, replica, .. } = token.grant;
    pipeline.store.avoids_a_disk()
        && reading(pipeline, token).is_ok()
        && Box::pin(pipeline.store.is_on_avoided_disk(chunk, replica)).await
}

/// Returns the reply for a replica that cannot be read. One that was dropped is not reported as missing: the masters know where
/// the chunk is, if anywhere.
fn refusal(pipeline: &Pipeline, grant: &Grant, error: &DiskError) -> WireError {
    if matches!(error, DiskError::Missing { .. }) && pipeline.store.was_dropped(grant.chunk, grant.replica) {
        let message = format!(
            "cannot read chunk {}: this replica was deleted at the masters' request",
            grant.chunk
        );
        return WireError::new(ErrorCode::BadToken, message).help("ask a master for the chunk's current location");
    }
    error.to_wire()
}

/// Returns what the holder of `grant` may know about the CRC of its chunk.
fn visible_crc(pipeline: &Pipeline, grant: &Grant, stored: u32) -> u32 {
    grant.visible_crc(stored, &pipeline.masters.token_key())
}

/// Checks the right to read, before any IO.
fn reading(pipeline: &Pipeline, token: &Token) -> Result<Grant, WireError> {
    let (own, now) = pipeline.masters.standing_for_readers()?;
    token.check(own, &pipeline.masters.token_key(), Mode::Read, now)
}

/// Sends a reply without payload.
async fn reply(connection: &Connection, stream: u64, answer: &Answer<Response>) -> Result<(), WireError> {
    connection
        .answer(Kind::DataResponse, stream, answer, Bytes::new())
        .await
}

/// Logs a reply that could not be sent: the peer is gone and does not miss it.
fn ignore_lost(sent: Result<(), WireError>) {
    if let Err(error) = sent {
        tracing::debug!(%error, "cannot send reply: the peer has disconnected");
    }
}

/// Returns the error for a peer that broke the protocol.
fn broken(what: &str) -> WireError {
    WireError::new(ErrorCode::Protocol, format!("protocol violation by the peer: {what}"))
}
