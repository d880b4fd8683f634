//! Masters to test, and peers that speak to them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::config::{Size, Span};
use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::frame::Kind;
use gabion_protocol::hello::{Hello, Target};
use gabion_protocol::ids::*;
use gabion_protocol::inventory::{Bucket, Digests};
use gabion_protocol::keys::{Identity, KeyFile, Role, connection_key};
use gabion_protocol::messages::master::{
    Call, ChunkserverCall, Envelope, Heartbeat, InventoryReport, Load, Op, PlacementRequest, Registration, Response,
    SessionCommand, UploadOptions,
};
use gabion_protocol::net::{self, Connection, Dialer};
use gabion_protocol::path::FsPath;
use tokio::task::JoinHandle;

use crate::config::{ClusterSettings, Config, Member};
use crate::server::{Running, start};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The deadline for anything that must happen. It only ends a test that hangs, and says nothing about speed.
pub(super) const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Paces a loop that polls for a condition, and ends it if the test hangs.
pub(super) struct Polling {
    what: &'static str,
    deadline: Instant,
}

impl Polling {
    /// Starts the deadline. `what` describes the condition.
    pub(super) fn until(what: &'static str) -> Self {
        let deadline = Instant::now() + HANG_TIMEOUT;
        Self { what, deadline }
    }

    /// Sleeps until the next poll. Panics after the deadline.
    pub(super) async fn pause(&self) {
        assert!(Instant::now() < self.deadline, "timed out waiting until {}", self.what);
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

pub(super) fn path(text: &str) -> FsPath {
    FsPath::parse(text).unwrap()
}

/// Settings and keys of a cluster that may run.
pub(super) struct Cluster {
    pub(super) root: KeyFile,
    pub(super) configs: Vec<Config>,
    dir: tempfile::TempDir,
}

fn raft_address(id: u64) -> String {
    format!("127.0.0.1:{}", 7300 + id)
}

fn client_address(id: u64) -> String {
    format!("127.0.0.1:{}", 7400 + id)
}

impl Cluster {
    /// Returns the settings for `masters` masters. They never consider a chunkserver suspect or lost.
    pub(super) fn of(masters: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = KeyFile::new_root();
        let key_file = dir.path().join("root.key");
        root.create(&key_file).unwrap();
        let members: Vec<_> = (1..=masters)
            .map(|id| Member {
                id,
                raft: raft_address(id),
                client: client_address(id),
            })
            .collect();
        let config = |member: &Member| {
            let mut config = Config {
                id: member.id,
                dir: dir.path().join(format!("m{}", member.id)),
                key_file: Some(key_file.clone()),
                previous_key_file: None,
                marker_dir: None,
                insecure: false,
                raft_listen: member.raft.clone(),
                raft_advertise: None,
                client_listen: member.client.clone(),
                client_advertise: None,
                http: None,
                http_token_file: None,
                http_certificate: None,
                http_private_key: None,
                allow_http: false,
                assume_encrypted: false,
                reserve: Some(Size(0)),
                client_connections: None,
                join: false,
                cluster: ClusterSettings::default(),
                timing: Default::default(),
                raft: Default::default(),
                repair: Default::default(),
                balance: Default::default(),
                health: Default::default(),
                inventory: Default::default(),
                memory: Default::default(),
                members: members.clone(),
                given: Default::default(),
                begins_at_previous_level: false,
            };
            config.timing.suspect = Span(SECOND * 3600);
            config.timing.lost = Span(SECOND * 3600);
            config.timing.tick = Span::from_millis(100);
            // The tests use keys without grants, and pose as programs that are too old for TLS.
            config.cluster.default_access = gabion_protocol::messages::master::DefaultAccess::Full;
            config.cluster.tls = gabion_protocol::tls::TlsMode::Prefer;
            config
        };
        Self {
            configs: members.iter().map(config).collect(),
            root,
            dir,
        }
    }

    /// Returns the settings for one master that considers a silent chunkserver lost after a few seconds, and repairs it.
    pub(super) fn with_failure_detection() -> Self {
        let mut cluster = Self::of(1);
        let config = &mut cluster.configs[0];
        config.timing.suspect = Span(SECOND * 3);
        config.timing.lost = Span(SECOND * 3);
        config.repair.urgent = Span::from_millis(500);
        cluster
    }

    /// Settings of a master that waits to be added.
    pub(super) fn joining(&self, id: u64) -> Config {
        let mut config = self.configs[0].clone();
        config.id = id;
        config.dir = self.dir.path().join(format!("m{id}"));
        config.raft_listen = raft_address(id);
        config.client_listen = client_address(id);
        config.join = true;
        config.members.clear();
        config
    }

    pub(super) async fn start(&self) -> Vec<Running> {
        let mut running = Vec::new();
        for config in &self.configs {
            config.check().unwrap();
            running.push(start(config).await.unwrap());
        }
        running
    }

    /// Someone with an issued key. Goes where it is told, and waits where it is told.
    pub(super) fn peer(&self, role: Role, id: &str) -> Peer {
        let identity = Identity {
            role,
            id: id.to_owned(),
        };
        let dialer = Dialer {
            cluster: self.root.cluster,
            key: self.root.key.identity_key(self.root.cluster, &identity),
            identity,
            boot: 1,
            incarnation: Incarnation::random(),
            ticket: None,
            target: Target {
                role: Role::Master,
                id: None,
            },
            tls: net::TlsPolicy::default(),
        };
        Peer {
            dialer,
            addresses: self.configs.iter().map(|config| config.client_listen.clone()).collect(),
            at: 0,
            open: None,
        }
    }

    pub(super) async fn client(&self) -> Client {
        Client::begin(self.peer(Role::Client, "ann")).await
    }

    /// Someone who may run the cluster.
    pub(super) async fn operator(&self) -> Client {
        let mut operator = Client::begin(self.peer(Role::Operator, "root")).await;
        operator.session.random = 8;
        operator
    }
}

/// A peer of the masters.
pub(super) struct Peer {
    pub(super) dialer: Dialer,
    pub(super) addresses: Vec<String>,
    pub(super) at: usize,
    open: Option<(String, Connection)>,
}

impl Peer {
    /// One attempt, at the master it is connected to.
    pub(super) async fn once(&mut self, request: &Call) -> Result<Response, WireError> {
        let address = self.addresses[self.at].clone();
        let reusable = |(open, connection): &&(String, Connection)| *open == address && !connection.is_closed();
        let connection = match self.open.as_ref().filter(reusable) {
            Some((_, connection)) => connection.clone(),
            None => net::dial(&address, &self.dialer, HANG_TIMEOUT).await?,
        };
        self.open = Some((address, connection.clone()));
        let request = Envelope::new(request);
        let asked = connection.call(Kind::MasterRequest, &request, Bytes::new(), HANG_TIMEOUT);
        asked.await.map(|(response, _)| response)
    }

    /// Sends `request` to a follower until that knows a leader, and returns its redirect.
    pub(super) async fn redirect(&mut self, request: &Call) -> WireError {
        let polling = Polling::until("the follower knows a leader");
        loop {
            let error = self.once(request).await.unwrap_err();
            if !matches!(error.code, ErrorCode::NoLeader | ErrorCode::NoQuorum) {
                assert_eq!(error.action, Action::Redirect, "{error}");
                return error;
            }
            polling.pause().await;
        }
    }

    /// Until it is answered, or an error that another attempt will not change.
    pub(super) async fn ask(&mut self, request: &Call) -> Result<Response, WireError> {
        let deadline = Instant::now() + HANG_TIMEOUT;
        while Instant::now() < deadline {
            let error = match self.once(request).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            match error.action {
                Action::Redirect => {
                    let leader = error.leader.unwrap();
                    self.at = self.addresses.iter().position(|a| *a == leader).unwrap();
                }
                Action::Retry { after_ms } if error.code != ErrorCode::TooFewServers => {
                    tokio::time::sleep(Duration::from_millis(after_ms.into())).await;
                    self.at = (self.at + 1) % self.addresses.len();
                }
                Action::Retry { .. } | Action::Refresh | Action::GiveUp => return Err(error),
            }
        }
        panic!("no answer to {request:?}");
    }
}

/// A client with a session.
pub(super) struct Client {
    pub(super) peer: Peer,
    pub(super) session: SessionId,
    sequence: u64,
}

impl Client {
    pub(super) async fn begin(mut peer: Peer) -> Self {
        let Response::TimedSession { now, .. } = peer.ask(&Call::OpenSession).await.unwrap() else {
            panic!("no session");
        };
        let session = SessionId { opened: now, random: 7 };
        Self {
            peer,
            session,
            sequence: 0,
        }
    }

    /// The next command, ready to be sent any number of times.
    pub(super) fn command(&mut self, op: Op) -> Call {
        self.sequence += 1;
        Call::from(SessionCommand {
            request: RequestId {
                session: self.session,
                sequence: self.sequence,
            },
            // Nothing is given up, so that any command can be repeated.
            answered_below: 1,
            op,
        })
    }

    pub(super) async fn run(&mut self, op: Op) -> Result<Response, WireError> {
        let command = self.command(op);
        self.peer.ask(&command).await
    }
}

pub(super) fn mkdir(text: &str) -> Op {
    Op::Mkdir {
        path: path(text),
        parents: false,
        mode: 0o755,
    }
}

/// A chunkserver that keeps nothing.
pub(super) struct FakeServer {
    pub(super) peer: Peer,
    pub(super) beat: Heartbeat,
    /// Where it answers the leader's probes.
    pub(super) address: String,
}

/// Listens as the chunkserver that `dialer` describes until the runtime ends, and returns the address. It only shakes hands.
async fn answer_probes(dialer: &Dialer) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, key) = (listener.local_addr().unwrap().to_string(), dialer.key.clone());
    let acceptor = net::Acceptor {
        cluster: dialer.cluster,
        identity: dialer.identity.clone(),
        boot: dialer.boot,
        incarnation: dialer.incarnation,
        admit: Arc::new(move |hello: &Hello| Ok(connection_key(&key, hello.ticket.as_ref().unwrap()))),
        check: None,
        tls: net::TlsPolicy::default(),
    };
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let _ = net::accept(socket, &acceptor).await;
        }
    });
    address
}

impl FakeServer {
    pub(super) async fn register(cluster: &Cluster, name: &str) -> Self {
        let mut peer = cluster.peer(Role::Chunkserver, name);
        let incarnation = Incarnation::random();
        let address = answer_probes(&peer.dialer).await;
        let registration = Registration {
            server: None,
            incarnation,
            boot: 1,
            address: address.clone(),
            rack: String::new(),
        };
        let registered = peer
            .ask(&Call::Chunkserver(ChunkserverCall::Register(registration)))
            .await
            .unwrap();
        let Response::Registered { server } = registered else {
            panic!("{registered:?}");
        };
        let load = Load {
            bytes_total: 1 << 40,
            bytes_free: 1 << 40,
            disks_ok: 1,
            ..Load::default()
        };
        let beat = Heartbeat {
            server,
            incarnation,
            epoch: Epoch::default(),
            load,
            done: Vec::new(),
            damaged: Vec::new(),
        };
        Self { peer, beat, address }
    }

    /// Heartbeats, and says nothing of what it held before: the masters believe that it has what they give it from now on.
    pub(super) async fn beat(&mut self) -> Result<Response, WireError> {
        let answer = self
            .peer
            .ask(&Call::Chunkserver(ChunkserverCall::Beat(self.beat.clone())))
            .await?;
        self.report(Vec::new()).await?;
        Ok(answer)
    }

    /// Says that it holds these replicas, and no others.
    pub(super) async fn holds(&mut self, replicas: &[(ChunkId, ReplicaNumber)]) {
        let mut digests = Digests::default();
        for (chunk, number) in replicas {
            digests.add(*chunk, *number);
        }
        let digests = Bucket::all().map(|bucket| digests.of(bucket).to_be_bytes());
        self.report(digests.collect()).await.unwrap();
    }

    async fn report(&mut self, digests: Vec<[u8; 8]>) -> Result<Response, WireError> {
        let report = InventoryReport {
            server: self.beat.server,
            incarnation: self.beat.incarnation,
            replicas: 0,
            highest: None,
            highest_number: ReplicaNumber(0),
            refused: 0,
            complete: true,
            first: 0,
            digests,
            listed: None,
        };
        self.peer
            .ask(&Call::Chunkserver(ChunkserverCall::Inventory(Box::new(report))))
            .await
    }

    /// Heartbeats for as long as the task lives.
    pub(super) fn live(self) -> JoinHandle<()> {
        tokio::spawn(async move {
            let mut server = self;
            loop {
                // Without a leader it asks again.
                let _ = server
                    .peer
                    .once(&Call::Chunkserver(ChunkserverCall::Beat(server.beat.clone())))
                    .await;
                tokio::time::sleep(Duration::from_millis(100)).await;
                server.peer.at = (server.peer.at + 1) % server.peer.addresses.len();
            }
        })
    }
}

/// Registers chunkservers with these names, and has each send a heartbeat.
pub(super) async fn register_all(cluster: &Cluster, names: &[&str]) -> Vec<FakeServer> {
    let mut servers = Vec::new();
    for name in names {
        servers.push(FakeServer::register(cluster, name).await);
    }
    beat_all(&mut servers).await;
    servers
}

/// Has each of `servers` send a heartbeat.
pub(super) async fn beat_all(servers: &mut [FakeServer]) {
    for server in servers {
        server.beat().await.unwrap();
    }
}

/// Begins an upload of two replicas with its first chunk.
pub(super) fn open(text: &str) -> Op {
    Op::OpenUpload {
        path: path(text),
        options: UploadOptions {
            replicas: Some(2),
            chunk_bytes: None,
            replace: false,
            parents: false,
            mode: 0o644.into(),
            modified_ms: None,
        },
        placements: PlacementRequest {
            chunks: 1,
            avoid: Vec::new(),
        },
    }
}

/// Stops masters gracefully.
pub(super) async fn stop(masters: impl IntoIterator<Item = Running>) {
    for master in masters {
        master.stop().await;
    }
}
