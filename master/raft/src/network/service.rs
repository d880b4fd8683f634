//! Serves the requests of other masters: one task for each connection, appends in order, all other requests concurrently.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::hello::Hello;
use gabion_protocol::keys::Key;
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::{self, Acceptor, Connection, ConnectionLimiter, ConnectionLimits, Handshakes, Incoming};
use gabion_protocol::process::monotonic;
use openraft::raft::{AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::blocking::blocking;
use crate::directory::peers::master_id;
use crate::fleet::FleetMonitor;
use crate::leadership::succession::Succession;
use crate::log::store::LogStore;
use crate::machine::{Inner, StateMachine};
use crate::network::connections::PeerConnections;
use crate::network::pipeline::WINDOW;
use crate::network::second_opinion::Attempt;
use crate::network::wire::{Append, AppendAnswer, Request, Response, TransferAnswer};
use crate::restore::replaced::check_vote;
use crate::snapshots::receiver::SnapshotReceiver;
use crate::space::Space;
use crate::types::{Snapshot, TypeConfig, Vote};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Most requests of one connection that are handled at the same time, appends on streams not included.
const REQUESTS_MAX: usize = 64;

/// What is needed to serve other masters.
pub(crate) struct Service {
    pub(crate) links: Arc<PeerConnections>,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) machine: Arc<Inner>,
    pub(crate) receiver: Arc<Mutex<SnapshotReceiver>>,
    pub(crate) space: Arc<Space>,
    pub(crate) fleet: Arc<FleetMonitor>,
    pub(crate) succession: Arc<Succession>,
}

/// Raft itself has stopped on this master: the process is about to end.
fn stopped(error: impl std::fmt::Display) -> WireError {
    WireError::new(ErrorCode::Internal, format!("raft has stopped on this master: {error}"))
}

/// Returns the error for a request that breaks the protocol.
fn malformed(why: impl std::fmt::Display) -> WireError {
    WireError::new(ErrorCode::Protocol, why.to_string())
}

impl Service {
    /// Returns what is needed to accept handshakes. Peers with a stale directory are refused there.
    fn acceptor(&self) -> Acceptor {
        let (keyring, cluster) = (self.links.local.keyring.clone(), self.links.local.cluster);
        let peers = Arc::clone(&self.links.peers);
        let admit = move |hello: &Hello| -> Result<Key, WireError> {
            let key = keyring.key_of(&hello.from.identity)?;
            peers.check(&hello.from).inspect_err(|error| {
                tracing::error!(peer = %hello.from.identity, %error, "rejected a connection from another master");
            })?;
            Ok(key)
        };
        Acceptor {
            cluster,
            identity: self.links.local.identity(),
            boot: self.links.local.boot,
            incarnation: self.links.local.incarnation,
            admit: Arc::new(admit),
            check: None,
            tls: self.links.local.tls.clone(),
        }
    }

    /// Accepts and serves connections. Never returns.
    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener) {
        let acceptor = self.acceptor();
        let seats = ConnectionLimiter::new(ConnectionLimits::of_this_process());
        let mut handshakes = Handshakes::default();
        loop {
            let (socket, _) = net::next_socket(&listener).await;
            let accepting = handshakes.accept(socket, &acceptor, &seats);
            let service = Arc::clone(&self);
            tokio::spawn(async move {
                match accepting.await {
                    Ok((connection, incoming, _permit)) => service.serve(connection, incoming).await,
                    Err(error) => tracing::debug!(%error, "handshake failed"),
                }
            });
        }
    }

    /// Handles the requests of one connection until it ends.
    async fn serve(self: Arc<Self>, connection: Connection, mut incoming: Incoming) {
        let from = connection.peer().introduction.clone();
        let root = from.identity.name_and_root().1;
        if from.identity.holder() == self.links.local.identity() {
            // A leader probes its own new address. The handshake was all that it needs, and it closes the connection.
            let _ = incoming.recv().await;
            return connection.close();
        }
        let peers = Arc::clone(&self.links.peers);
        // Durable before the first request of the peer is handled.
        let remembered = blocking(move || peers.remember(&from)).await;
        if let Ok(Err(error)) = remembered {
            tracing::error!(peer = %connection.peer(), %error, "rejected a connection from another master");
            connection.close();
            return;
        }
        let process = connection.peer().introduction.incarnation;
        self.succession.connected(process).await;
        let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
        let mut appends: Option<(u64, mpsc::Sender<AppendEntriesRequest<TypeConfig>>)> = None;
        let mut retired = std::pin::pin!(self.links.local.keyring.wait_until_retired(root));
        loop {
            let frame = tokio::select! {
                biased;
                () = &mut retired => None,
                frame = incoming.recv() => frame,
            };
            let Some(frame) = frame else { break };
            match frame.kind {
                Kind::RaftRequest => {
                    let Ok(permit) = Arc::clone(&requests).acquire_owned().await else {
                        break;
                    };
                    let (service, connection) = (Arc::clone(&self), connection.clone());
                    tokio::spawn(async move {
                        service.answer(&connection, frame).await;
                        drop(permit);
                    });
                }
                Kind::RaftDown => {
                    if let Err(error) = self.append(&connection, &mut appends, frame).await {
                        tracing::warn!(peer = %connection.peer(), %error, "rejected a raft append request");
                        break;
                    }
                }
                other => {
                    tracing::warn!(peer = %connection.peer(), kind = ?other, "unexpected frame");
                    break;
                }
            }
        }
        connection.close();
        self.succession.disconnected(process).await;
    }

    /// Records that the leader with `vote` has sent something.
    async fn record_leader_contact(&self, connection: &Connection, vote: Vote) {
        self.succession.heard(&connection.peer().introduction, vote).await;
        self.note_vote(connection, &vote);
    }

    /// Records the vote of a candidate or leader for itself, which it has synced before it sends it.
    fn note_vote(&self, connection: &Connection, vote: &Vote) {
        if let Ok(peer) = master_id(&connection.peer().introduction)
            && vote.leader_id.node_id == peer
        {
            self.links.acked_states.voted(peer, vote);
        }
    }

    /// Passes an append on to its stream; a new stream replaces the one before.
    async fn append(
        &self,
        connection: &Connection,
        appends: &mut Option<(u64, mpsc::Sender<AppendEntriesRequest<TypeConfig>>)>,
        frame: Frame,
    ) -> Result<(), WireError> {
        if appends.as_ref().is_some_and(|(stream, _)| *stream > frame.stream) {
            // It belongs to a stream that the leader has given up.
            return Ok(());
        }
        if appends.as_ref().is_none_or(|(stream, _)| *stream != frame.stream) {
            *appends = Some((frame.stream, self.start_stream(connection.clone(), frame.stream)));
        }
        let message: Append = decode(&frame.message).map_err(malformed)?;
        check_vote(&self.log, &message.vote)?;
        self.record_leader_contact(connection, message.vote).await;
        let request = message.decode(&frame.payload).map_err(malformed)?;
        if let Some((_, stream)) = appends {
            // The stream ends with the first append that is not accepted; those after it are void.
            let _ = stream.send(request).await;
        }
        Ok(())
    }

    /// Starts to pass the appends of a stream to Raft and to send back its answers. Returns the sender for these appends.
    fn start_stream(&self, connection: Connection, stream: u64) -> mpsc::Sender<AppendEntriesRequest<TypeConfig>> {
        let (sender, requests) = mpsc::channel(WINDOW);
        let input = futures_util::stream::unfold(requests, |mut requests| async {
            requests.recv().await.map(|request| (request, requests))
        });
        let answers = self.raft.stream_append(input);
        tokio::spawn(async move {
            let mut answers = std::pin::pin!(answers);
            while let Some(result) = answers.next().await {
                let answer: Answer<AppendAnswer> = result.map(Into::into).map_err(stopped);
                let sent = connection.send_message(Kind::RaftUp, stream, &answer, Bytes::new());
                if sent.await.is_err() {
                    return;
                }
            }
        });
        sender
    }

    /// Handles a request and sends the response.
    async fn answer(&self, connection: &Connection, frame: Frame) {
        let stream = frame.stream;
        let answer: Answer<Response> = match decode(&frame.message) {
            Ok(request) => self.handle(connection, request, frame.payload).await,
            Err(error) => Err(malformed(error)),
        };
        if let Err(error) = connection
            .answer(Kind::RaftResponse, stream, &answer, Bytes::new())
            .await
        {
            tracing::debug!(peer = %connection.peer(), %error, "cannot send a response");
        }
    }

    async fn handle(&self, connection: &Connection, request: Request, payload: Bytes) -> Result<Response, WireError> {
        if let Some(vote) = request.vote() {
            check_vote(&self.log, &vote)?;
        }
        match request {
            Request::Status => Ok(Response::Status {
                pristine: self.log.is_pristine(),
                last_index: self.log.last_index(),
            }),
            Request::Acked => {
                let asker = master_id(&connection.peer().introduction)?;
                Ok(Response::Acked(self.links.acked_states.of(asker)))
            }
            Request::Space => Ok(Response::Space(self.space.room())),
            Request::HeartbeatView => Ok(Response::HeartbeatView(self.fleet.lock().heartbeat_view(monotonic()))),
            Request::Probe => Ok(Response::Probed),
            Request::TryAddress(address) => Ok(Response::TriedAddress(Attempt::at(&address).await)),
            Request::NetworkReport => {
                let chunkservers = self.fleet.read(|fleet| fleet.usable_count(monotonic()));
                let report = self.links.survey.lock().report(chunkservers, monotonic());
                Ok(Response::NetworkReport(report))
            }
            Request::Overview => self.overview().await,
            Request::Program => Ok(Response::Program(self.links.own_program())),
            Request::Profile(profile) => {
                let peer = &connection.peer().introduction;
                self.links.book.insert(master_id(peer)?, peer.incarnation, profile);
                self.links.close_outdated(master_id(peer)?, peer);
                Ok(Response::Profile(self.links.book.own.clone()))
            }
            Request::Roots(held) => {
                let peer = master_id(&connection.peer().introduction)?;
                self.links.take_roots(peer, held).await
            }
            Request::Vote(ask) => {
                self.note_vote(connection, &ask.vote);
                self.succession.vote(ask.into()).await.map_err(stopped)
            }
            Request::PreVote(ask) => self.succession.pre_vote(ask.into()).await.map_err(stopped),
            Request::Append(append) => {
                self.record_leader_contact(connection, append.vote).await;
                let request = append.decode(&payload).map_err(malformed)?;
                let result = self.raft.append_entries(request).await.map_err(stopped)?;
                Ok(Response::Append(result.into()))
            }
            Request::TransferLeader { from, to, last } => {
                if to == self.links.local.id {
                    self.links.survey.lock().appointed_in = Some(from.leader_id.term);
                }
                let request = TransferLeaderRequest::new(from, to, last);
                let answer = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
                Ok(Response::TransferLeader(transfer_answer(answer)))
            }
            Request::OfferSnapshot { last, files } => {
                let have = self.receive(move |receiver, _| receiver.offer(last, files)).await?;
                Ok(Response::Have(have))
            }
            Request::SnapshotPart { file, offset, crc } => {
                self.receive(move |receiver, _| receiver.store(file, offset, crc, &payload))
                    .await?;
                Ok(Response::PartStored)
            }
            Request::InstallSnapshot { vote, last } => {
                let received = self
                    .receive(move |receiver, machine| receiver.finish(last, &machine.snapshots))
                    .await?;
                let snapshot = Snapshot {
                    meta: received.meta(),
                    snapshot: received,
                };
                self.record_leader_contact(connection, vote).await;
                let response = self.raft.install_full_snapshot(vote, snapshot).await;
                let vote = response.map_err(stopped)?.vote;
                Ok(Response::Installed { vote })
            }
        }
    }

    /// Passes a request for the overview on to the layer that makes it, and returns its answer.
    async fn overview(&self) -> Result<Response, WireError> {
        let busy = || {
            WireError::new(
                ErrorCode::Busy,
                "this master cannot provide a cluster overview at the moment",
            )
        };
        let requests = self.links.overview_requests.lock().clone().ok_or_else(busy)?;
        let (reply, answer) = oneshot::channel();
        requests.try_send(reply).map_err(|_| busy())?;
        Ok(Response::Overview(Box::new(answer.await.map_err(|_| busy())??)))
    }

    /// Runs disk work of the snapshot receiver, one call at a time, outside the Raft runtime.
    async fn receive<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut SnapshotReceiver, &Inner) -> Result<T, WireError> + Send + 'static,
    ) -> Result<T, WireError> {
        let (receiver, machine) = (Arc::clone(&self.receiver), Arc::clone(&self.machine));
        let done = blocking(move || work(&mut receiver.lock(), &machine)).await;
        done.map_err(|error| WireError::new(ErrorCode::Internal, error.to_string()))?
    }
}

fn transfer_answer(answer: Result<(), TransferLeaderError<TypeConfig>>) -> TransferAnswer {
    match answer {
        Ok(()) => TransferAnswer::Accepted,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => TransferAnswer::VoteChanged { expected, actual },
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            TransferAnswer::LogNotFlushed { expected, actual }
        }
    }
}
