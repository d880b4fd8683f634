//! Chunkservers in this process, a master that says what the test wants, and a client that can break
//! every rule.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_chunkserver::config::Config;
use gabion_chunkserver::masters::Masters;
use gabion_chunkserver::server::Server;
use gabion_chunkserver::storage::Store;
use gabion_protocol::checksum::{block_crcs, crc};
use gabion_protocol::config::{Size, Span};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::hello::{Hello, Target};
use gabion_protocol::keys::{
    Identity, Key, KeyFile, Role, Ticket, connection_key, unwrap_connection_key, wrap_connection_key,
};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::data::{FromServer, Hop, Request, Response, ToServer, WriteSpec};
use gabion_protocol::messages::master::{self, Order, OrderResult, ReplicaSource, ReplicateOrder, ServerAccess};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::{Acceptor, Connection, Dialer, Stream, accept, dial};
use gabion_protocol::token::{Grant, Mode, Token};
use gabion_protocol::{
    ChunkId, ClusterId, Epoch, ErrorCode, Generation, Incarnation, Ino, MasterId, ReplicaNumber, ServerId, SessionId,
    StateTime, WireError,
};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::loopback::own_loopback;

/// The deadline for anything that must happen. It only ends a test that hangs, and says nothing about speed.
pub(crate) const HANG_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn root() -> KeyFile {
    let mut root = KeyFile::new_root();
    root.cluster = ClusterId([7; 16]);
    root.key = Key::from_bytes([5; 32]);
    root
}

pub(crate) fn identity(role: Role, id: &str) -> Identity {
    Identity { role, id: id.into() }
}

pub(crate) fn server_key(number: u32) -> Key {
    root().issue(identity(Role::Chunkserver, &format!("c{number}"))).key
}

/// What the master answers and receives.
#[derive(Debug, Default)]
pub(crate) struct Script {
    /// Records that were appended, all to one file.
    pub(crate) carried: Vec<master::AppendBatch>,
    /// That file's length.
    length: u64,
    pub(crate) addresses: BTreeMap<ServerId, String>,
    pub(crate) epoch: Option<Epoch>,
    pub(crate) orders: BTreeMap<ServerId, Vec<Order>>,
    /// If set, it orders so many replicas at one time, and none that was reported.
    pub(crate) replications_max: Option<usize>,
    /// Orders of answers that were long under way: some of them come in every second answer or so, instead of `orders`,
    /// twice and in any order.
    pub(crate) late: Vec<Order>,
    /// Chooses among them; not 0 if there are any.
    pub(crate) random: u64,
    /// Answers that held late orders.
    pub(crate) late_answers: u64,
    pub(crate) done: Vec<OrderResult>,
    pub(crate) damaged: Vec<master::Damage>,
    pub(crate) heartbeats: u64,
    /// When each heartbeat arrived, by server.
    pub(crate) heartbeat_times: BTreeMap<ServerId, Vec<Instant>>,
    /// The number of heartbeats since the last scrub report.
    pub(crate) heartbeats_since_scrub_report: u64,
    /// Its answer to every heartbeat, if it takes none.
    pub(crate) refusal: Option<WireError>,
    /// The pass it asks for.
    pub(crate) scrub: Option<u64>,
    /// The last report of each server: the request obeyed, and how far it is.
    pub(crate) scrubs: BTreeMap<ServerId, (u64, master::ScrubProgress)>,
    /// Whether those reports get no answer.
    pub(crate) ignores_scrubs: bool,
    /// What it wants listed.
    pub(crate) list: Option<master::BucketRequest>,
    /// What was listed, and all inventory reports.
    pub(crate) pages: Vec<master::BucketPage>,
    pub(crate) inventories: Vec<master::InventoryReport>,
    /// What it knows of chunks, and was asked of them.
    pub(crate) rows: BTreeMap<ChunkId, master::ChunkInfo>,
    pub(crate) asked: Vec<ChunkId>,
    /// What it says all masters' addresses are.
    pub(crate) masters: Vec<String>,
    /// Who leads, if it is another: nobody is registered here.
    pub(crate) leader: Option<String>,
    /// Registrations asked for.
    pub(crate) registrations: u64,
}

impl Script {
    /// A number below `below`: xorshift.
    fn draw(&mut self, below: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % below as u64) as usize
    }

    fn orders_for(&mut self, server: ServerId) -> Vec<Order> {
        if !self.late.is_empty() && self.draw(2) == 0 {
            self.late_answers += 1;
            let mut answer = Vec::new();
            for _ in 0..self.late.len() {
                let at = self.draw(self.late.len());
                answer.push(self.late[at].clone());
            }
            return answer;
        }
        let mut orders = self.orders.get(&server).cloned().unwrap_or_default();
        if let Some(most) = self.replications_max {
            let reported = |order: &Order| {
                let is_it = |done: &OrderResult| matches!((order, done), (Order::Replicate(ordered), OrderResult::Replicated { chunk, .. }) if ordered.chunk == *chunk);
                self.done.iter().any(is_it)
            };
            orders.retain(|order| !reported(order));
            orders.truncate(most);
        }
        orders
    }
}

/// A master of the test's own.
#[derive(Debug, Clone)]
pub(crate) struct FakeMaster {
    pub(crate) address: String,
    pub(crate) script: Arc<Mutex<Script>>,
    now: Arc<AtomicU64>,
}

impl FakeMaster {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let this = Self {
            address: listener.local_addr().unwrap().to_string(),
            script: Arc::new(Mutex::new(Script {
                epoch: Some(Epoch {
                    term: 5,
                    leader: MasterId(1),
                }),
                ..Script::default()
            })),
            now: Arc::new(AtomicU64::new(1_000_000)),
        };
        let serving = this.clone();
        tokio::spawn(async move {
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                tokio::spawn(serving.clone().serve(socket));
            }
        });
        this
    }

    /// Moves the cluster's time forward to `now`.
    pub(crate) fn set_time(&self, now: StateTime) {
        self.now.store(now.0, Ordering::Relaxed);
    }

    async fn serve(self, socket: tokio::net::TcpStream) {
        let acceptor = Acceptor {
            cluster: root().cluster,
            identity: identity(Role::Master, "1"),
            boot: 1,
            incarnation: Incarnation([3; 16]),
            admit: Arc::new(|hello: &Hello| -> Result<Key, WireError> {
                Ok(root().issue(hello.from.identity.clone()).key)
            }),
            check: None,
            tls: gabion_protocol::net::TlsPolicy::default(),
        };
        let Ok((connection, mut incoming)) = accept(socket, &acceptor).await else {
            return;
        };
        let bearer = connection.peer().introduction.identity.clone();
        while let Some(frame) = incoming.recv().await {
            let request = decode::<master::Envelope>(&frame.message).unwrap().call;
            let is_scrub = matches!(
                request,
                master::Call::Chunkserver(master::ChunkserverCall::ScrubReport(_))
            );
            let answer = self.answer(&bearer, request);
            if is_scrub && self.script.lock().ignores_scrubs {
                continue;
            }
            let _ = connection
                .answer(Kind::MasterResponse, frame.stream, &answer, Bytes::new())
                .await;
        }
    }

    fn answer(&self, bearer: &Identity, request: master::Call) -> Answer<master::Response> {
        let mut script = self.script.lock();
        Ok(match request {
            master::Call::Chunkserver(master::ChunkserverCall::Register(registration)) => {
                script.registrations += 1;
                if let Some(leader) = &script.leader {
                    return Err(WireError::redirect(leader.clone()));
                }
                let server = ServerId(bearer.id[1..].parse().unwrap());
                script.addresses.insert(server, registration.address);
                master::Response::Registered { server }
            }
            master::Call::Chunkserver(master::ChunkserverCall::Beat(heartbeat)) => {
                script.heartbeats += 1;
                script.heartbeats_since_scrub_report += 1;
                script
                    .heartbeat_times
                    .entry(heartbeat.server)
                    .or_default()
                    .push(Instant::now());
                if let Some(refusal) = &script.refusal {
                    return Err(refusal.clone());
                }
                script.done.extend(heartbeat.done);
                script.damaged.extend(heartbeat.damaged);
                master::Response::HeartbeatReply {
                    epoch: script.epoch,
                    now: StateTime(self.now.load(Ordering::Relaxed)),
                    orders: script.orders_for(heartbeat.server),
                    masters: script.masters.clone(),
                }
            }
            master::Call::Access { server } => {
                let address = script.addresses[&server].clone();
                master::Response::Access(access(bearer, server, address))
            }
            master::Call::Chunkserver(master::ChunkserverCall::ScrubReport(report)) => {
                script.heartbeats_since_scrub_report = 0;
                script
                    .scrubs
                    .insert(report.server, (report.last_request_done, report.progress));
                master::Response::ScrubAnswer {
                    epoch: script.epoch,
                    start: script.scrub,
                }
            }
            master::Call::Chunkserver(master::ChunkserverCall::Inventory(report)) => {
                let (epoch, list) = (script.epoch, script.list);
                if let Some(page) = report.listed.clone() {
                    script.pages.push(page);
                }
                script.inventories.push(*report);
                // What was asked for comes with the next report, and is not asked for again.
                let list = list.filter(|ask| !script.pages.iter().any(|page| page.ask == *ask));
                master::Response::InventoryAnswer { epoch, list }
            }
            master::Call::Chunkserver(
                master::ChunkserverCall::Disks(_)
                | master::ChunkserverCall::Traffic(_)
                | master::ChunkserverCall::Program(_)
                | master::ChunkserverCall::Hardware(_)
                | master::ChunkserverCall::Revocations(_),
            )
            | master::Call::Encryption(_)
            | master::Call::Storage(_)
            | master::Call::Clock { .. } => master::Response::Done,
            master::Call::Chunkserver(master::ChunkserverCall::DiskSpeeds(_)) => {
                master::Response::AvoidedDisks(Vec::new())
            }
            master::Call::Chunkserver(master::ChunkserverCall::Addresses(_)) => {
                master::Response::Reachability { failure: None }
            }
            master::Call::Chunkserver(master::ChunkserverCall::Append(records)) => {
                let place = |order: &master::SignedAppend| {
                    let offset = script.length;
                    script.length += order.unverified().length;
                    let length = script.length;
                    Ok(master::RecordPosition { offset, length })
                };
                let places = records.records.iter().map(place).collect();
                script.carried.push(*records);
                master::Response::Records(places)
            }
            master::Call::Query {
                query: master::Query::Chunk { chunk },
                ..
            } => {
                script.asked.push(chunk);
                let row = script.rows.get(&chunk).cloned();
                let unknown = || WireError::new(ErrorCode::NotFound, format!("no chunk {chunk}"));
                master::Response::Chunk(row.ok_or_else(unknown)?)
            }
            other => panic!("a chunkserver asks {other:?}"),
        })
    }
}

/// The time at which every ticket expires.
pub(crate) const TICKETS_EXPIRE: StateTime = StateTime(1 << 40);

fn access(bearer: &Identity, server: ServerId, address: String) -> ServerAccess {
    let ticket = Ticket {
        bearer: bearer.clone(),
        server,
        expires: TICKETS_EXPIRE,
        nonce: Incarnation::random().0,
    };
    let bearer_key = root().issue(bearer.clone()).key;
    ServerAccess {
        server,
        name: format!("c{server}"),
        address,
        wrapped_key: wrap_connection_key(&server_key(server.0), &bearer_key, &ticket),
        ticket,
    }
}

/// A chunkserver in this process.
pub(crate) struct Node {
    pub(crate) number: u32,
    pub(crate) address: String,
    pub(crate) dir: PathBuf,
    pub(crate) store: Store,
    pub(crate) masters: Masters,
    stop: CancellationToken,
    /// Its own runtime, so that it can be killed, or frozen, as a process can.
    runtime: Option<tokio::runtime::Runtime>,
    running: tokio::task::JoinHandle<Result<(), WireError>>,
}

impl Node {
    pub(crate) async fn start(number: u32, dir: PathBuf, master: &FakeMaster) -> Self {
        let address = format!("{}:7500", own_loopback());
        let config = Config {
            name: format!("c{number}"),
            dirs: vec![dir.clone()],
            key_file: None,
            insecure: true,
            listen: address.clone(),
            advertise: None,
            http: None,
            http_token_file: None,
            http_certificate: None,
            http_private_key: None,
            allow_http: false,
            assume_encrypted: false,
            masters: vec![master.address.clone()],
            rack: String::new(),
            reserve: Some(Size(0)),
            client_connections: None,
            direct_io: true,
            allow_shared_disks: false,
            ssd_dirs: Vec::new(),
            hdd_dirs: Vec::new(),
            write_memory: Some(Size(32 << 20)),
            scrub_period: Span::from_millis(3600 * 1000),
            scrub_rate: Size(64 << 20),
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let key = root().issue(config.identity());
        let opened = runtime.spawn(async move { Server::open(&config, key).await });
        let server = opened.await.unwrap().unwrap();
        let (masters, store) = (server.masters(), server.store());
        let stop = CancellationToken::new();
        let running = runtime.spawn(server.run(stop.clone()));
        let ready = masters.clone();
        let id = runtime.spawn(async move { ready.ready().await }).await.unwrap();
        assert_eq!(id, ServerId(number));
        Self {
            number,
            address,
            dir,
            store,
            masters,
            stop,
            runtime: Some(runtime),
            running,
        }
    }

    /// Everything of it ends at once; sockets close as they do when a process dies.
    pub(crate) fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }

    pub(crate) async fn stop(mut self) -> Result<(), WireError> {
        self.stop.cancel();
        let result = (&mut self.running).await.unwrap();
        let dir = self.dir.clone();
        drop(self);
        until_unlocked(&dir).await;
        result
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Waits until a node that was dropped has released `dir`. Its tasks and disk threads end in the background.
pub(crate) async fn until_unlocked(dir: &Path) {
    let lock = std::fs::File::open(dir.join("lock")).unwrap();
    until("the directory is free", || lock.try_lock().is_ok()).await;
    // Closing the file is not enough, because a child that another test has just forked shares the lock.
    lock.unlock().unwrap();
}

pub(crate) struct TestCluster {
    pub(crate) master: FakeMaster,
    pub(crate) nodes: Vec<Node>,
    _dir: tempfile::TempDir,
}

impl TestCluster {
    pub(crate) async fn start(count: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let master = FakeMaster::start().await;
        let mut nodes = Vec::new();
        for number in 1..=count {
            nodes.push(Node::start(number, dir.path().join(format!("c{number}")), &master).await);
        }
        Self {
            master,
            nodes,
            _dir: dir,
        }
    }

    pub(crate) async fn connect(&self, node: usize) -> Connection {
        let node = &self.nodes[node];
        connect(&node.address, node.number).await.unwrap()
    }

    /// The order for node `target` to replicate a chunk from the nodes `sources`; nodes are counted from 1.
    pub(crate) fn replicate_order(&self, counter: u64, bytes: &Bytes, target: u32, sources: &[u32]) -> ReplicateOrder {
        let chunk = super::chunk(counter);
        let bearer = identity(Role::Chunkserver, &format!("c{target}"));
        let source = |number: &u32| {
            let address = self.nodes[*number as usize - 1].address.clone();
            ReplicaSource {
                access: access(&bearer, ServerId(*number), address),
                token: token(chunk, *number, Mode::Read),
            }
        };
        ReplicateOrder {
            chunk,
            generation: Generation(1),
            replica: grant(chunk, target, Mode::Read).replica,
            length: bytes.len() as u64,
            crc: crc(bytes),
            sources: sources.iter().map(source).collect(),
        }
    }

    /// Writes a chunk to the nodes with these numbers.
    pub(crate) async fn store(&self, counter: u64, bytes: &Bytes, numbers: &[u32]) {
        let address = |number: u32| self.nodes[number as usize - 1].address.clone();
        let chain: Vec<_> = numbers.iter().map(|number| (*number, address(*number))).collect();
        let connection = self.connect(numbers[0] as usize - 1).await;
        let spec = spec(counter, &chain);
        if bytes.len() <= 128 << 10 {
            let crcs = block_crcs(bytes);
            let put = ask(&connection, &Request::PutSmall { spec, crcs }, bytes.clone()).await;
            assert!(matches!(put.unwrap().0, Response::Sealed { .. }));
        } else {
            let sealed = write_chunk(&connection, spec, bytes).await;
            assert!(matches!(sealed, FromServer::Sealed { .. }), "{sealed:?}");
        }
    }

    /// The results of orders that the master has got.
    pub(crate) fn reports(&self) -> Vec<OrderResult> {
        self.master.script.lock().done.clone()
    }

    /// How one server reaches another.
    pub(crate) fn access_of(&self, target: u32, server: u32) -> ServerAccess {
        let bearer = identity(Role::Chunkserver, &format!("c{target}"));
        let address = self.nodes[server as usize - 1].address.clone();
        access(&bearer, ServerId(server), address)
    }

    pub(crate) fn spec(&self, counter: u64) -> WriteSpec {
        let servers: Vec<_> = self
            .nodes
            .iter()
            .map(|node| (node.number, node.address.clone()))
            .collect();
        spec(counter, &servers)
    }
}

pub(crate) async fn connect(address: &str, number: u32) -> Result<Connection, WireError> {
    connect_as("tester", address, number).await
}

pub(crate) async fn connect_as(client: &str, address: &str, number: u32) -> Result<Connection, WireError> {
    connect_with_identity(identity(Role::Client, client), address, number).await
}

pub(crate) async fn connect_with_identity(who: Identity, address: &str, number: u32) -> Result<Connection, WireError> {
    let access = access(&who, ServerId(number), address.to_owned());
    let key = unwrap_connection_key(&root().issue(who.clone()).key, &access.ticket, &access.wrapped_key);
    assert_eq!(key, connection_key(&server_key(number), &access.ticket));
    let dialer = Dialer {
        cluster: root().cluster,
        identity: who,
        boot: 0,
        incarnation: Incarnation::random(),
        key,
        ticket: Some(access.ticket),
        target: Target {
            role: Role::Chunkserver,
            id: Some(access.name),
        },
        tls: gabion_protocol::net::TlsPolicy::default(),
    };
    dial(address, &dialer, HANG_TIMEOUT).await
}

pub(crate) fn grant(chunk: ChunkId, number: u32, mode: Mode) -> Grant {
    Grant {
        chunk,
        generation: Generation(1),
        replica: ReplicaNumber(chunk.counter * 10 + u64::from(number)),
        server: ServerId(number),
        mode,
        session: SessionId {
            opened: StateTime(1),
            random: 2,
        },
        expires: StateTime(100_000_000),
    }
}

pub(crate) fn token(chunk: ChunkId, number: u32, mode: Mode) -> Token {
    Token::sign(grant(chunk, number, mode), &server_key(number))
}

pub(crate) fn spec(counter: u64, servers: &[(u32, String)]) -> WriteSpec {
    let chunk = super::chunk(counter);
    WriteSpec {
        chunk,
        generation: Generation(1),
        chain: servers
            .iter()
            .map(|(number, address)| Hop {
                server: ServerId(*number),
                address: address.clone(),
                token: token(chunk, *number, Mode::Write),
            })
            .collect(),
        owner: Ino(9),
        file_offset: 0,
        bytes_max: 64 << 20,
        hint: Default::default(),
    }
}

/// A client's end of a write stream.
pub(crate) struct Writer {
    pub(crate) stream: Stream,
    pub(crate) window: u64,
    pub(crate) sent: u64,
    pub(crate) acked: Vec<u64>,
}

impl Writer {
    pub(crate) async fn open(connection: &Connection, spec: WriteSpec) -> Result<Self, WireError> {
        let hops = spec.chain.len();
        let mut stream = connection.open_stream(1024)?;
        stream
            .send(Kind::DataRequest, &Request::OpenWrite(spec), Bytes::new())
            .await?;
        let frame = stream.receive().await.expect("an answer");
        match decode::<Answer<Response>>(&frame.message).unwrap()? {
            Response::Opened { window_bytes } => Ok(Self {
                stream,
                window: u64::from(window_bytes),
                sent: 0,
                acked: vec![0; hops],
            }),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn packet(&mut self, bytes: &Bytes, crcs: Vec<u32>) -> Result<(), WireError> {
        let offset = self.sent;
        self.sent += bytes.len() as u64;
        self.stream
            .send(Kind::ToServer, &ToServer::Packet { offset, crcs }, bytes.clone())
            .await
    }

    pub(crate) async fn receive(&mut self) -> Option<FromServer> {
        let frame: Frame = tokio::time::timeout(HANG_TIMEOUT, self.stream.receive())
            .await
            .expect("silence")?;
        let message = decode(&frame.message).unwrap();
        if let FromServer::Ack { stored } = &message {
            assert_eq!(stored.len(), self.acked.len());
            self.acked.clone_from(stored);
        }
        Some(message)
    }

    /// Sends all of `bytes` within the window.
    pub(crate) async fn send(&mut self, bytes: &Bytes) -> Result<(), FromServer> {
        let mut at = 0;
        while at < bytes.len() {
            let part = bytes.slice(at..bytes.len().min(at + PACKET_BYTES));
            while self.sent + part.len() as u64 - self.acked.iter().min().unwrap() > self.window {
                match self.receive().await {
                    Some(FromServer::Ack { .. }) => {}
                    other => return Err(other.expect("the connection lives")),
                }
            }
            self.packet(&part, block_crcs(&part)).await.unwrap();
            at += part.len();
        }
        Ok(())
    }

    /// Seals and waits for the word of the whole chain.
    pub(crate) async fn seal(&mut self, length: u64, crc: u32) -> FromServer {
        self.stream
            .send(Kind::ToServer, &ToServer::Seal { length, crc }, Bytes::new())
            .await
            .unwrap();
        self.end().await
    }

    /// What comes after the acks.
    pub(crate) async fn end(&mut self) -> FromServer {
        loop {
            match self.receive().await.expect("the connection lives") {
                FromServer::Ack { .. } => {}
                other => return other,
            }
        }
    }
}

pub(crate) async fn write_chunk(connection: &Connection, spec: WriteSpec, bytes: &Bytes) -> FromServer {
    let mut writer = Writer::open(connection, spec).await.unwrap();
    if let Err(failed) = writer.send(bytes).await {
        return failed;
    }
    writer.seal(bytes.len() as u64, crc(bytes)).await
}

pub(crate) async fn ask(
    connection: &Connection,
    request: &Request,
    payload: Bytes,
) -> Result<(Response, Bytes), WireError> {
    connection.call(Kind::DataRequest, request, payload, HANG_TIMEOUT).await
}

pub(crate) async fn read_chunk(connection: &Connection, counter: u64, number: u32) -> Result<Vec<u8>, WireError> {
    let token = token(super::chunk(counter), number, Mode::Read);
    let mut all = Vec::new();
    loop {
        let request = Request::Read {
            token,
            offset: all.len() as u64,
            length: PACKET_BYTES as u32,
        };
        let (response, payload) = ask(connection, &request, Bytes::new()).await?;
        let Response::Blocks {
            offset,
            crcs,
            chunk_length,
            ..
        } = response
        else {
            panic!("{response:?}")
        };
        assert_eq!(offset, all.len() as u64);
        assert_eq!(block_crcs(&payload), crcs);
        all.extend_from_slice(&payload);
        if all.len() as u64 == chunk_length {
            return Ok(all);
        }
    }
}

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + HANG_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
