//! Implements openraft's network: translates its calls into messages on the connections of [`crate::network::connections`]. Appends
//! are pipelined, see [`crate::network::pipeline`].

pub(crate) mod addresses;
pub(crate) mod connections;
mod patience;
pub(crate) mod pipeline;
pub(crate) mod second_opinion;
pub(crate) mod service;
pub(crate) mod wire;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use futures_util::{FutureExt, Stream};
use gabion_protocol::error::{ErrorCode, WireError};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::watch;

use crate::leadership::truce::Truce;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::patience::{Patience, SYNC_TIMEOUT_MAX};
use crate::network::pipeline::{Pipeline, WINDOW};
use crate::network::wire::{Append, AppendAnswer, Request, Response, TransferAnswer};
use crate::snapshots::SnapshotDir;
use crate::snapshots::sender;
use crate::store::damage::DamageAlarm;
use crate::types::{MasterNode, Snapshot, TypeConfig, Vote};

/// Number of consecutive requests without an answer after which a connection is opened anew.
const SILENT_HEARTBEATS_MAX: u32 = 10;

type RpcError = RPCError<TypeConfig>;

/// Creates openraft's clients for the peers.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) links: Arc<PeerConnections>,
    /// Index of the last entry in this master's log, updated after each append.
    pub(crate) readable: watch::Receiver<u64>,
    pub(crate) alarm: DamageAlarm,
    pub(crate) truce: Truce,
}

impl Network {
    fn client(&self, target: u64, node: &MasterNode, purpose: Purpose) -> Client {
        assert_ne!(target, self.links.local.id, "a master does not dial itself");
        Client {
            links: Arc::clone(&self.links),
            readable: self.readable.clone(),
            alarm: self.alarm.clone(),
            truce: self.truce.clone(),
            target,
            node: node.clone(),
            purpose,
            silent: 0,
            patience: Patience::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &MasterNode) -> Client {
        self.client(target, node, Purpose::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MasterNode) -> Client {
        self.client(target, node, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MasterNode) -> Client {
        self.client(target, node, Purpose::Snapshot)
    }
}

/// Sends requests for one purpose to one peer.
pub(crate) struct Client {
    links: Arc<PeerConnections>,
    readable: watch::Receiver<u64>,
    alarm: DamageAlarm,
    truce: Truce,
    target: u64,
    node: MasterNode,
    purpose: Purpose,
    /// Number of consecutive requests that were not answered.
    silent: u32,
    patience: Patience,
}

/// Translates an error for openraft, which waits before the next attempt after `Unreachable`, and retries at once after
/// `Network`.
fn as_rpc_error(error: &WireError) -> RpcError {
    match error.code {
        ErrorCode::Timeout | ErrorCode::Busy => RPCError::Network(NetworkError::from_string(error)),
        _ => RPCError::Unreachable(Unreachable::from_string(error)),
    }
}

fn unexpected(response: &Response) -> RpcError {
    RPCError::Unreachable(Unreachable::from_string(format!("unexpected response {response:?}")))
}

impl Client {
    /// Sends a request to the peer, and closes the connection after too many requests without an answer.
    async fn ask(&mut self, request: Request, payload: Bytes, option: &RPCOption) -> Result<Response, RpcError> {
        let purpose = match request {
            Request::Append(_) => self.purpose,
            _ => Purpose::Control,
        };
        let deadline = match request {
            // The voter syncs before it answers. A late vote still counts, and waiting for it does not delay the next election.
            Request::Vote(_) => SYNC_TIMEOUT_MAX,
            _ => option.soft_ttl(),
        };
        let to = (self.target, &self.node);
        let result = self.links.exchange(to, purpose, &request, payload, deadline).await;
        match &result {
            Ok(_) => self.silent = 0,
            Err(_) => self.silent += 1,
        }
        if self.silent >= SILENT_HEARTBEATS_MAX {
            // Behind a proxy that acknowledges everything, the connection cannot tell by itself that it is dead.
            self.links.give_up(self.target, purpose);
            self.silent = 0;
        }
        Ok(result.map_err(|error| as_rpc_error(&error))?.1)
    }

    /// Asks the peer for its vote, and records a vote that it gave.
    async fn ask_vote(&mut self, request: Request, option: &RPCOption) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let asked = match &request {
            Request::Vote(ask) => Some(ask.vote),
            _ => None,
        };
        match self.ask(request, Bytes::new(), option).await? {
            Response::Vote { vote, granted, last } => {
                if let Some(asked) = asked.filter(|_| granted) {
                    self.links.acked_states.voted(self.target, &asked);
                }
                Ok(VoteResponse::new(vote, last, granted))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Records what the peer acknowledges to have on its disk. If it denies an entry that it had acknowledged, openraft is
    /// told that the peer is unreachable: the conflict would make it stop this master, which is healthy, instead of the
    /// other.
    fn note_answer(&self, vote: &Vote, answer: AppendAnswer) -> Result<AppendResult<TypeConfig>, RpcError> {
        let result = AppendResult::<TypeConfig>::from(answer);
        match &result {
            Ok(last) => self.links.acked_states.matched(self.target, vote, *last),
            Err(AppendError::Conflict { log_id: id, .. })
                if self.links.acked_states.is_loss(self.target, vote, id.index) =>
            {
                let why = format!(
                    "master {} has lost log entry {}, which it had acknowledged; remove that master, then add it again \
                     with a new id and an empty directory",
                    self.target, id.index
                );
                tracing::error!("{why}");
                return Err(RPCError::Unreachable(Unreachable::from_string(why)));
            }
            Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => {}
        }
        Ok(result)
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Arc<SnapshotDir>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let (message, payload) =
            Append::encode(rpc).map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        let vote = message.vote;
        match self.ask(Request::Append(message), payload, &option).await? {
            Response::Append(answer) => self.note_answer(&vote, answer),
            other => Err(unexpected(&other)),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.purpose == Purpose::Heartbeat {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        async move {
            let connection = self.links.connect(self.target, &self.node, self.purpose).await;
            let exchange = connection.and_then(|connection| connection.open_stream(WINDOW));
            let exchange = exchange.map_err(|error| as_rpc_error(&error))?;
            let pipeline = Pipeline::new(exchange, input, self.readable.clone());
            let answers = futures_util::stream::unfold(Some((self, pipeline)), |state| async move {
                let (client, mut pipeline) = state?;
                match pipeline.next(&mut client.patience).await? {
                    Ok(answer) => {
                        let result = match pipeline.vote() {
                            Some(vote) => client.note_answer(vote, answer),
                            None => Ok(answer.into()),
                        };
                        // The follower ends the stream with the first append that it does not accept.
                        let next = matches!(&result, Ok(Ok(_))).then_some((client, pipeline));
                        Some((result, next))
                    }
                    Err(error) => {
                        pipeline.close();
                        Some((Err(as_rpc_error(&error)), None))
                    }
                }
            });
            Ok(answers.boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(Request::Vote(rpc.into()), &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.truce.ended().await;
        self.ask_vote(Request::PreVote(rpc.into()), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Arc<SnapshotDir>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft's time limit is meant for one request; the sender has its own limit for each part.
        let sending = sender::send(
            &self.links,
            (self.target, &self.node),
            vote,
            &snapshot.snapshot,
            &self.alarm,
        );
        tokio::select! {
            sent = sending => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    tracing::warn!(target = self.target, %error, "snapshot transfer interrupted; it will be resumed");
                    self.links.give_up(self.target, Purpose::Snapshot);
                    Err(StreamingError::Unreachable(Unreachable::from_string(error)))
                }
            },
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let request = Request::TransferLeader {
            from: *req.from_leader(),
            to: *req.to_node_id(),
            last: req.last_log_id().copied(),
        };
        match self.ask(request, Bytes::new(), &option).await? {
            Response::TransferLeader(TransferAnswer::Accepted) => Ok(Ok(())),
            Response::TransferLeader(TransferAnswer::VoteChanged { expected, actual }) => {
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            Response::TransferLeader(TransferAnswer::LogNotFlushed { expected, actual }) => {
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
            }
            other => Err(unexpected(&other)),
        }
    }
}
