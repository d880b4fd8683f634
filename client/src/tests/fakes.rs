//! A cluster made up in this process: one in-memory namespace behind any number of masters, and chunkservers whose
//! chain is played by its head.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::checksum::{RunningCrc, block_crcs, blocks_match, crc};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::hello::Hello;
use gabion_protocol::keys::{self, Identity, KeyFile, Role, Ticket};
use gabion_protocol::messages::data::{self, FromServer, ToServer, WriteSpec};
use gabion_protocol::messages::decode;
use gabion_protocol::messages::master::*;
use gabion_protocol::net::{Acceptor, Connection, Incoming, TlsPolicy, accept};
use gabion_protocol::token::{Grant, Mode, Token};
use gabion_protocol::*;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::waiting::SHORT_WAIT;
use crate::{Client, Config};

pub(super) const CHUNK: u64 = 1 << 20;
const BLOCK: usize = limits::BLOCK_BYTES;

/// How a process behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mood {
    Well,
    /// Like after SIGSTOP: the kernel still takes connections and bytes, nobody answers.
    Hung,
    Dead,
}

#[derive(Debug)]
pub(super) struct Server {
    name: String,
    address: String,
    pub(super) mood: Mood,
    pub(super) chunks: BTreeMap<ChunkId, Vec<u8>>,
    /// Read answers have a flipped bit.
    pub(super) corrupt: bool,
    /// Answers to reads are held back for as long as this is set.
    pub(super) holds_reads: bool,
    /// How long it takes to answer a request that stores one small chunk.
    pub(super) write_delay: Duration,
    /// Tokens refused from now on.
    pub(super) refuse_tokens: u32,
    /// Verifications refused from now on because it has just begun.
    pub(super) busy_verdicts: u32,
    /// Small chunks that it refuses because it is busy.
    pub(super) busy_writes: u32,
    /// Becomes hung after so many more packets.
    pub(super) hang_after: Option<u32>,
    /// The disk is full for new chunks.
    pub(super) full: bool,
    pub(super) reads: u32,
    /// It ignores the client, but works as a later hop of a chain.
    pub(super) ignores_client: bool,
    /// It answers probes, but the packets of its chains never arrive.
    pub(super) is_narrow: bool,
    /// The window of the streams that it opens.
    pub(super) window_bytes: u32,
    pub(super) connections: Vec<Connection>,
}

#[derive(Debug)]
pub(super) struct State {
    /// Nobody if it is out of range.
    pub(super) leader: usize,
    pub(super) addresses: Vec<String>,
    pub(super) masters: Vec<Mood>,
    /// Whether the leader turns commands away.
    pub(super) leader_is_busy: bool,
    /// How long a busy leader tells clients to wait before they retry.
    pub(super) busy_retry_ms: u32,
    /// Commands whose answer is lost after they ran.
    pub(super) lose_answers: u32,
    /// The next append that a chunkserver brings is carried out, nobody is told, and all disks are full from then on.
    pub(super) strands_append: bool,
    /// Commands whose answer is lost after they ran, while their connection lives.
    pub(super) swallow_answers: u32,
    pub(super) servers: BTreeMap<ServerId, Server>,
    /// Ways on which bytes are damaged: from a server (0: from the client) to another.
    pub(super) garbled: Vec<(u32, u32)>,
    /// Pairs of servers that cannot connect to each other.
    pub(super) cut: Vec<[u32; 2]>,
    /// The chain of every attempt to write a chunk.
    pub(super) chains: Vec<Vec<u32>>,
    /// The number of streams that their writers have aborted.
    pub(super) aborted: usize,
    /// Every command that ran, once for each time it ran.
    pub(super) ran: Vec<Op>,
    /// Commands received, also again.
    pub(super) received: u32,
    /// The master that each request went to, in the order of arrival. Includes requests to hung masters.
    pub(super) asked: Vec<usize>,
    /// Commands that a hung master received and ignored.
    pub(super) ignored: Vec<Op>,
    /// How many commands, and how many small chunks, came with each message that may hold several.
    pub(super) batches: (Vec<usize>, Vec<usize>),
    replies: BTreeMap<(SessionId, u64), Result<Response, WireError>>,
    uploads: BTreeMap<Ino, (FsPath, UploadOptions, SessionId)>,
    /// Chunks granted ahead, each with the inode it is for.
    pub(super) chunk_pools: BTreeMap<Ino, (BTreeMap<ChunkId, Ino>, SessionId)>,
    files: BTreeMap<FsPath, (Entry, Vec<Seal>)>,
    /// Paths that had another name since: nothing can be made below them.
    left: Vec<FsPath>,
    /// Renamed when the next upload begins, just before.
    pub(super) renamed_first: Option<(FsPath, FsPath)>,
    counter: u64,
    /// Every connection that a master has accepted, with its position.
    pub(super) connections: Vec<(usize, Connection)>,
}

pub(super) struct Cluster {
    pub(super) state: Arc<Mutex<State>>,
    root: KeyFile,
    pub(super) addresses: Vec<String>,
    listeners: Vec<tokio::task::JoinHandle<()>>,
}

fn identity(role: Role, id: impl ToString) -> Identity {
    Identity {
        role,
        id: id.to_string(),
    }
}

impl Cluster {
    pub(super) async fn start(masters: usize, servers: usize) -> Arc<Self> {
        let state = Arc::new(Mutex::new(State {
            leader: 0,
            addresses: Vec::new(),
            masters: vec![Mood::Well; masters],
            leader_is_busy: false,
            busy_retry_ms: 20,
            lose_answers: 0,
            strands_append: false,
            swallow_answers: 0,
            servers: BTreeMap::new(),
            garbled: Vec::new(),
            cut: Vec::new(),
            chains: Vec::new(),
            aborted: 0,
            ran: Vec::new(),
            received: 0,
            asked: Vec::new(),
            ignored: Vec::new(),
            batches: (Vec::new(), Vec::new()),
            replies: BTreeMap::new(),
            uploads: BTreeMap::new(),
            chunk_pools: BTreeMap::new(),
            files: BTreeMap::new(),
            left: Vec::new(),
            renamed_first: None,
            counter: 100,
            connections: Vec::new(),
        }));
        let mut cluster = Self {
            state,
            root: KeyFile::new_root(),
            addresses: Vec::new(),
            listeners: Vec::new(),
        };
        let mut masters_listening = Vec::new();
        for _ in 0..masters {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            cluster.addresses.push(listener.local_addr().unwrap().to_string());
            masters_listening.push(listener);
        }
        cluster.state.lock().addresses = cluster.addresses.clone();
        for (i, listener) in masters_listening.into_iter().enumerate() {
            let handle = cluster.serve_master(i, listener);
            cluster.listeners.push(handle);
        }
        for i in 0..servers {
            let id = ServerId(i as u32 + 1);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let server = Server {
                name: format!("c{id}"),
                address: listener.local_addr().unwrap().to_string(),
                mood: Mood::Well,
                chunks: BTreeMap::new(),
                corrupt: false,
                holds_reads: false,
                write_delay: Duration::ZERO,
                refuse_tokens: 0,
                busy_verdicts: 0,
                busy_writes: 0,
                hang_after: None,
                full: false,
                reads: 0,
                ignores_client: false,
                is_narrow: false,
                window_bytes: 4 << 20,
                connections: Vec::new(),
            };
            cluster.state.lock().servers.insert(id, server);
            let handle = cluster.serve_chunkserver(id, listener);
            cluster.listeners.push(handle);
        }
        Arc::new(cluster)
    }

    pub(super) fn config(&self) -> Config {
        let key = self.root.issue(identity(Role::Client, "tester"));
        Config::new(self.addresses.clone(), key)
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(self.config()).await.unwrap()
    }

    /// Returns a client whose calls time out after [`SHORT_WAIT`].
    pub(super) async fn impatient_client(&self) -> Client {
        let config = Config {
            wait: SHORT_WAIT,
            ..self.config()
        };
        Client::connect(config).await.unwrap()
    }

    pub(super) fn server(&self, id: u32, change: impl FnOnce(&mut Server)) {
        change(self.state.lock().servers.get_mut(&ServerId(id)).unwrap());
    }

    pub(super) fn kill_master(&self, master: usize) {
        self.listeners[master].abort();
        let mut state = self.state.lock();
        state.masters[master] = Mood::Dead;
        let of_it = state.connections.iter().filter(|(of, _)| *of == master);
        of_it.for_each(|(_, connection)| connection.close());
    }

    pub(super) fn kill_server(&self, id: u32) {
        let masters = self.addresses.len();
        self.listeners[masters + id as usize - 1].abort();
        self.server(id, |server| {
            server.mood = Mood::Dead;
            server.connections.iter().for_each(Connection::close);
        });
    }

    fn serve_master(&self, me: usize, listener: TcpListener) -> tokio::task::JoinHandle<()> {
        let (state, root) = (Arc::clone(&self.state), self.root.clone());
        let all = Arc::new((state, root));
        tokio::spawn(async move {
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                let world = Arc::clone(&all);
                tokio::spawn(async move {
                    let (state, root) = &*world;
                    while state.lock().masters[me] == Mood::Hung {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    let key_of = root.clone();
                    let acceptor = Acceptor {
                        cluster: root.cluster,
                        identity: identity(Role::Master, me + 1),
                        boot: 1,
                        incarnation: Incarnation::random(),
                        admit: Arc::new(move |hello: &Hello| -> Result<keys::Key, WireError> {
                            Ok(key_of.key.identity_key(key_of.cluster, &hello.from.identity))
                        }),
                        check: None,
                        tls: TlsPolicy::default(),
                    };
                    let Ok((connection, incoming)) = accept(socket, &acceptor).await else {
                        return;
                    };
                    state.lock().connections.push((me, connection.clone()));
                    run_master(me, state, root, connection, incoming).await;
                });
            }
        })
    }

    fn serve_chunkserver(&self, me: ServerId, listener: TcpListener) -> tokio::task::JoinHandle<()> {
        let (state, root) = (Arc::clone(&self.state), self.root.clone());
        tokio::spawn(async move {
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                let (state, root) = (Arc::clone(&state), root.clone());
                tokio::spawn(async move {
                    while state.lock().servers[&me].mood == Mood::Hung {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    let own = server_key(&root, me);
                    let acceptor = Acceptor {
                        cluster: root.cluster,
                        identity: identity(Role::Chunkserver, format!("c{me}")),
                        boot: 1,
                        incarnation: Incarnation::random(),
                        admit: Arc::new(move |hello: &Hello| -> Result<keys::Key, WireError> {
                            Ok(keys::connection_key(&own, hello.ticket.as_ref().unwrap()))
                        }),
                        check: None,
                        tls: TlsPolicy::default(),
                    };
                    let Ok((connection, incoming)) = accept(socket, &acceptor).await else {
                        return;
                    };
                    if let Some(server) = state.lock().servers.get_mut(&me) {
                        server.connections.push(connection.clone());
                    }
                    run_chunkserver(me, &state, connection, incoming).await;
                });
            }
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.listeners.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

fn server_key(root: &KeyFile, server: ServerId) -> keys::Key {
    root.key
        .identity_key(root.cluster, &identity(Role::Chunkserver, format!("c{server}")))
}

async fn run_master(me: usize, state: &Mutex<State>, root: &KeyFile, connection: Connection, mut incoming: Incoming) {
    while let Some(frame) = incoming.recv().await {
        let Envelope { call, fields } = decode::<Envelope>(&frame.message).unwrap();
        let asker = connection.peer().introduction.identity.clone();
        let (answer, is_lost, is_swallowed) = {
            let mut state = state.lock();
            state.asked.push(me);
            if state.masters[me] == Mood::Hung {
                state
                    .ignored
                    .extend(call.commands().iter().map(|call| call.command.op.clone()));
                continue;
            }
            let is_run = !call.commands().is_empty() && state.leader == me;
            let mut reply = Reply::from(state.answer(me, root, &asker, call));
            if fields.wants_members {
                reply.fields.members = state.addresses.clone();
            }
            let answer = reply.into_answer();
            let is_lost = is_run && state.lose_answers > 0;
            state.lose_answers -= u32::from(is_lost);
            let is_swallowed = is_run && state.swallow_answers > 0;
            state.swallow_answers -= u32::from(is_swallowed);
            (answer, is_lost, is_swallowed)
        };
        if is_swallowed {
            continue;
        }
        if is_lost {
            connection.close();
            return;
        }
        let _ = connection
            .answer(Kind::MasterResponse, frame.stream, &answer, Bytes::new())
            .await;
    }
}

impl State {
    fn answer(&mut self, me: usize, root: &KeyFile, asker: &Identity, call: Call) -> Result<Response, WireError> {
        match call {
            Call::OpenSession => {
                return Ok(Response::TimedSession {
                    lifetime_ms: limits::SESSION_MS,
                    level: hello::LEVEL_MAX,
                    now: StateTime(1000),
                    defaults: Defaults {
                        replicas: 3,
                        chunk_bytes: CHUNK,
                    },
                    masters: Vec::new(),
                });
            }
            Call::Access { server } => return Ok(Response::Access(self.access(root, asker, server))),
            _ => {}
        }
        if self.leader != me {
            return Err(match self.addresses.get(self.leader) {
                Some(address) => WireError::redirect(address.clone()),
                None => WireError::new(ErrorCode::NoLeader, "no leader is known"),
            });
        }
        match call {
            Call::Command(_) if self.leader_is_busy => {
                let after_ms = self.busy_retry_ms;
                Err(WireError::new(ErrorCode::Busy, "too much to do").action(Action::Retry { after_ms }))
            }
            Call::Command(call) => {
                let SessionCommand { request, op, .. } = call.command;
                self.received += 1;
                let id = (request.session, request.sequence);
                if let Some(reply) = self.replies.get(&id) {
                    return reply.clone();
                }
                self.ran.push(op.clone());
                let reply = self.run(root, asker, request.session, op);
                self.replies.insert(id, reply.clone());
                reply
            }
            Call::Commands(commands) => {
                self.batches.0.push(commands.len());
                let answers = commands
                    .into_iter()
                    .map(|command| self.answer(me, root, asker, Call::Command(command)));
                Ok(Response::Answers(answers.collect()))
            }
            Call::ReportFailure(_) | Call::ReportPaths(_) => Ok(Response::Done),
            // A client gets by without it.
            Call::Capacity(_) => Err(WireError::new(ErrorCode::Protocol, "these masters report no capacity")),
            Call::Query { query, fields, .. } => self.query_from(root, asker, fields.base, query),
            other => panic!("not expected: {other:?}"),
        }
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn access(&self, root: &KeyFile, asker: &Identity, server: ServerId) -> ServerAccess {
        let ticket = Ticket {
            bearer: asker.clone(),
            server,
            expires: StateTime(10_000_000),
            nonce: Incarnation::random().0,
        };
        let bearer_key = root.key.identity_key(root.cluster, asker);
        ServerAccess {
            server,
            name: self.servers[&server].name.clone(),
            address: self.servers[&server].address.clone(),
            wrapped_key: keys::wrap_connection_key(&server_key(root, server), &bearer_key, &ticket),
            ticket,
        }
    }

    fn accesses(&self, root: &KeyFile, asker: &Identity) -> Vec<ServerAccess> {
        self.servers.keys().map(|id| self.access(root, asker, *id)).collect()
    }

    fn replica(&self, root: &KeyFile, server: ServerId, chunk: ChunkId, mode: Mode, session: SessionId) -> Replica {
        let grant = Grant {
            chunk,
            generation: Generation(1),
            replica: ReplicaNumber(u64::from(server.0)),
            server,
            mode,
            session,
            expires: StateTime(1_000_000),
        };
        Replica {
            server,
            token: Token::sign(grant, &server_key(root, server)),
            healthy: true,
        }
    }

    fn grants(
        &mut self,
        root: &KeyFile,
        session: SessionId,
        replicas: u8,
        count: u8,
        avoid: &[ServerId],
    ) -> Vec<ChunkGrant> {
        // Those to avoid come last, as with the real masters.
        let mut servers: Vec<ServerId> = self.servers.keys().copied().collect();
        servers.sort_by_key(|server| avoid.contains(server));
        servers.truncate(usize::from(replicas));
        (0..count)
            .map(|_| {
                let chunk = ChunkId {
                    volume: VolumeId(0),
                    timeline: Timeline(1),
                    counter: self.next(),
                };
                let replica = |server: &ServerId| self.replica(root, *server, chunk, Mode::Write, session);
                ChunkGrant {
                    chunk,
                    generation: Generation(1),
                    replicas: servers.iter().map(replica).collect(),
                }
            })
            .collect()
    }

    fn run(&mut self, root: &KeyFile, asker: &Identity, session: SessionId, op: Op) -> Result<Response, WireError> {
        match op {
            Op::Edit(edit) => self.edit(session, *edit).map(described),
            Op::OpenSized {
                path,
                options,
                placements: PlacementRequest { chunks, avoid },
                ..
            } => {
                if let Some((from, to)) = self.renamed_first.take() {
                    self.rename(&from, &to);
                }
                let above = path.parent_and_name().expect("no file is the root").0;
                if self.left.iter().any(|left| left.holds(&above)) {
                    return Err(WireError::new(ErrorCode::NotFound, format!("{above} does not exist")));
                }
                if self.files.contains_key(&path) && !options.replace {
                    return Err(WireError::new(
                        ErrorCode::Exists,
                        format!("cannot upload to {path}: {path} exists"),
                    ));
                }
                let upload = Ino(self.next());
                let replicas = options.replicas.unwrap_or(3);
                let chunk_bytes = options.chunk_bytes.unwrap_or(CHUNK);
                let grants = self.grants(root, session, replicas, chunks, &avoid);
                self.uploads.insert(upload, (path, options, session));
                Ok(Response::Upload {
                    upload,
                    generation: UploadGeneration(1),
                    chunk_bytes,
                    replicas,
                    chunks: grants,
                    servers: self.accesses(root, asker),
                })
            }
            Op::GrantChunks {
                upload,
                placements: PlacementRequest { chunks, avoid },
                ..
            } => {
                let (_, options, owner) = &self.uploads[&upload];
                assert_eq!(*owner, session, "an upload belongs to its session");
                let replicas = options.replicas.unwrap_or(3);
                Ok(Response::Chunks {
                    chunks: self.grants(root, session, replicas, chunks, &avoid),
                    servers: self.accesses(root, asker),
                })
            }
            Op::AbortUpload { upload, .. } => {
                self.uploads.remove(&upload);
                self.chunk_pools.remove(&upload);
                Ok(Response::Done)
            }
            Op::ReserveQuota { .. } => Ok(Response::Reserved { length: u64::MAX }),
            Op::Renew { .. } | Op::ReportDamage { .. } => Ok(Response::Done),
            Op::OpenChunkPool {
                replicas,
                placements: PlacementRequest { chunks, avoid },
            } => {
                let replicas = replicas.unwrap_or(3);
                let pool = Ino(self.next());
                let grants = self.grants(root, session, replicas, chunks, &avoid);
                // Inode numbers are those after the pool's.
                self.counter = self.counter.max(pool.0 + u64::from(chunks));
                let open = grants.iter().map(|grant| grant.chunk).enumerate();
                let open = open.map(|(n, chunk)| (chunk, Ino(pool.0 + 1 + n as u64))).collect();
                self.chunk_pools.insert(pool, (open, session));
                Ok(Response::Upload {
                    upload: pool,
                    generation: UploadGeneration(1),
                    chunk_bytes: CHUNK,
                    replicas,
                    chunks: grants,
                    servers: self.accesses(root, asker),
                })
            }
            Op::ChangeFile(FileChange {
                file,
                what:
                    Change::Splice {
                        upload,
                        seals,
                        at: SpliceAt::End,
                        ..
                    },
                ..
            }) => {
                if let Some((_, owner)) = self.chunk_pools.get(&upload) {
                    assert_eq!(*owner, session, "a chunk pool belongs to its session");
                }
                self.append(file, upload, seals)
            }
            Op::ChangeFile(FileChange {
                file,
                what: Change::AppendShared {
                    chunk, from, length, ..
                },
                ..
            }) => {
                assert_eq!((from, length), (0, chunk.seal.length), "nobody shares it here");
                self.append(file, chunk.stock, vec![chunk.seal])
            }
            other => panic!("no test needs {other:?}"),
        }
    }

    fn edit(&mut self, session: SessionId, Edit { path, action, .. }: Edit) -> Result<Entry, WireError> {
        match action {
            EditAction::Mkdir { .. } => Ok(entry(&path, 0, 0, Ino(self.next()), 0)),
            EditAction::Commit {
                upload,
                seals,
                length,
                crc,
                ..
            } => {
                let Some((path, options, owner)) = self.uploads.remove(&upload) else {
                    return Err(WireError::new(
                        ErrorCode::NotFound,
                        format!("cannot commit upload {upload}: gone"),
                    ));
                };
                assert_eq!(owner, session, "an upload belongs to its session");
                let mut whole = RunningCrc::default();
                for seal in &seals {
                    assert_eq!(seal.file_offset, whole.len(), "seals in file order");
                    whole.append(seal.crc, seal.length);
                }
                assert_eq!((whole.len(), whole.crc()), (length, crc));
                let mut entry = entry(&path, length, crc, upload, seals.len() as u64);
                let wanted = usize::from(options.replicas.unwrap_or(3));
                entry.degraded = seals.iter().any(|seal| seal.members.len() < wanted);
                self.files.insert(path, (entry.clone(), seals));
                Ok(entry)
            }
            EditAction::CreateFile { chunk: None, .. } => {
                let entry = entry(&path, 0, 0, Ino(self.files.len() as u64 + 1000), 0);
                self.files.insert(path, (entry.clone(), Vec::new()));
                Ok(entry)
            }
            EditAction::CreateFile {
                options,
                chunk: Some(SealedChunk { upload: pool, seal, .. }),
            } => {
                let Some((open, owner)) = self.chunk_pools.get_mut(&pool) else {
                    return Err(WireError::new(
                        ErrorCode::Fenced,
                        format!("cannot write {path}: upload {pool} has expired"),
                    ));
                };
                assert_eq!(*owner, session, "a chunk pool belongs to its session");
                let file = open.remove(&seal.chunk).expect("a chunk is taken once");
                let mut entry = entry(&path, seal.length, seal.crc, file, 1);
                entry.degraded = seal.members.len() < usize::from(options.replicas.unwrap_or(3));
                self.files.insert(path, (entry.clone(), vec![seal]));
                Ok(entry)
            }
            other => panic!("no test needs {other:?}"),
        }
    }

    /// Carries out an append that a chunkserver brings, once. Its answer may be lost as any other.
    fn append_for(&mut self, request: RequestId, op: Op) -> Result<RecordPosition, WireError> {
        let id = (request.session, request.sequence);
        if !self.replies.contains_key(&id) {
            self.ran.push(op.clone());
            let Op::ChangeFile(FileChange {
                file,
                what: Change::AppendShared { chunk, .. },
                ..
            }) = op
            else {
                panic!("chunkservers bring nothing else");
            };
            let reply = self.append(file, chunk.stock, vec![chunk.seal]);
            self.replies.insert(id, reply);
        }
        let unsettled = |why: &str| WireError::new(ErrorCode::Fenced, format!("the record may not be appended: {why}"));
        if std::mem::take(&mut self.strands_append) {
            self.servers.values_mut().for_each(|server| server.full = true);
            return Err(unsettled("the masters did not say"));
        }
        if self.lose_answers + self.swallow_answers > 0 {
            match self.lose_answers {
                0 => self.swallow_answers -= 1,
                _ => self.lose_answers -= 1,
            }
            return Err(unsettled("the masters did not say"));
        }
        match &self.replies[&id] {
            Ok(Response::Spliced { offset, length }) => Ok(RecordPosition {
                offset: *offset,
                length: *length,
            }),
            Ok(other) => panic!("an append was answered with {other:?}"),
            Err(error) => Err(unsettled(&error.to_string())),
        }
    }

    /// Puts chunks of a pool behind the last byte of a file.
    fn append(&mut self, file: Ino, pool: Ino, seals: Vec<Seal>) -> Result<Response, WireError> {
        let mut open = self.chunk_pools.get_mut(&pool).map(|(open, _)| open);
        if open.is_none() && !self.uploads.contains_key(&pool) {
            let message = format!("cannot change file {file}: upload {pool} has expired");
            return Err(WireError::new(ErrorCode::Fenced, message));
        }
        let Some((entry, all)) = self.files.values_mut().find(|(entry, _)| entry.ino == file) else {
            return Err(WireError::new(ErrorCode::NotFound, format!("file {file} is gone")));
        };
        let offset = entry.length;
        for mut seal in seals {
            if let Some(open) = &mut open {
                open.remove(&seal.chunk).expect("a chunk is taken once");
            }
            seal.file_offset += offset;
            let mut whole = RunningCrc::default();
            whole.append(entry.crc, entry.length);
            whole.append(seal.crc, seal.length);
            (entry.length, entry.crc) = (whole.len(), whole.crc());
            all.push(seal);
        }
        let length = entry.length;
        Ok(Response::Spliced { offset, length })
    }

    /// As if somebody had removed every file.
    pub(super) fn forget_files(&mut self) {
        self.files.clear();
    }

    /// As if somebody had renamed a file or directory. What was there is gone.
    pub(super) fn rename(&mut self, from: &FsPath, to: &FsPath) {
        let all = std::mem::take(&mut self.files);
        let kept = all.into_iter().filter(|(path, _)| !to.holds(path));
        let renamed = kept.map(|(path, file)| match from.holds(&path) {
            true => (at(&path.as_str().replacen(from.as_str(), to.as_str(), 1)), file),
            false => (path, file),
        });
        self.files = renamed.collect();
        self.left.retain(|left| left != to);
        self.left.push(from.clone());
    }

    /// A query whose path begins at an inode. Here that is always a file.
    fn query_from(
        &mut self,
        root: &KeyFile,
        asker: &Identity,
        base: Option<Ino>,
        mut query: Query,
    ) -> Result<Response, WireError> {
        if let Some(base) = base {
            let found = self.files.iter().find(|(_, (entry, _))| entry.ino == base);
            let gone = || WireError::new(ErrorCode::NotFound, format!("file {base} is gone"));
            let current = found.ok_or_else(gone)?.0.clone();
            match &mut query {
                Query::Resolve { path } | Query::Locate { path, .. } => {
                    assert!(path.is_root(), "{path} is below a file");
                    *path = current;
                }
                other => panic!("not expected: {other:?}"),
            }
        }
        self.query(root, asker, query)
    }

    fn query(&mut self, root: &KeyFile, asker: &Identity, query: Query) -> Result<Response, WireError> {
        let found = |path: &FsPath| {
            let found = self.files.get(path);
            found.ok_or_else(|| WireError::new(ErrorCode::NotFound, format!("{path} does not exist")))
        };
        match query {
            Query::Resolve { path } => {
                let entry = found(&path)?.0.clone();
                Ok(Response::Resolved { path, entry })
            }
            Query::Place { path } => {
                let taken = self.files.contains_key(&path);
                Ok(Response::Place { path, taken })
            }
            Query::Locate {
                path,
                ino,
                offset,
                session,
                ..
            } => {
                let (entry, seals) = found(&path)?;
                if ino.is_some_and(|ino| ino != entry.ino) {
                    return Err(WireError::new(ErrorCode::Conflict, "it was replaced meanwhile"));
                }
                let extents = seals
                    .iter()
                    .filter(|seal| seal.file_offset + seal.length > offset)
                    .map(|seal| Extent {
                        offset: seal.file_offset,
                        length: seal.length,
                        chunk: seal.chunk,
                        chunk_offset: 0,
                        chunk_length: seal.length,
                        chunk_crc: seal.crc,
                        generation: seal.generation,
                        replicas: seal
                            .members
                            .iter()
                            .map(|server| self.replica(root, *server, seal.chunk, Mode::Read, session))
                            .collect(),
                    });
                let handle = FileHandle {
                    base: entry.ino,
                    path: FsPath::root(),
                };
                let located = Located {
                    entry: entry.clone(),
                    extents: extents.collect(),
                    servers: self.accesses(root, asker),
                    more: false,
                };
                Ok(Response::LocatedFile { located, handle })
            }
            Query::Metadata(MetadataQuery {
                base: Ino::ROOT, path, ..
            }) => Ok(described(found(&path)?.0.clone())),
            Query::Metadata(MetadataQuery { base, .. }) => {
                let file = self.files.values().find(|(entry, _)| entry.ino == base);
                let gone = || WireError::new(ErrorCode::NotFound, format!("file {base} is gone"));
                Ok(described(file.ok_or_else(gone)?.0.clone()))
            }
            // A client asks for it whenever a request for chunks has timed out, and gets by without it.
            Query::Status => Err(WireError::new(ErrorCode::Protocol, "these masters report no status")),
            other => panic!("not expected: {other:?}"),
        }
    }
}

pub(super) fn at(text: &str) -> FsPath {
    FsPath::parse(text).unwrap()
}

/// Returns the answer that describes a new file.
fn described(entry: Entry) -> Response {
    Response::Metadata(Box::new(Metadata::new(entry)))
}

fn entry(path: &FsPath, length: u64, crc: u32, ino: Ino, children: u64) -> Entry {
    Entry {
        name: path
            .parent_and_name()
            .map_or_else(|| "/".to_owned(), |(_, name)| name.to_owned()),
        ino,
        kind: EntryKind::File,
        length,
        crc,
        replicas: 3,
        chunk_bytes: CHUNK,
        children,
        mode: 0o644,
        modified_ms: 0,
        degraded: false,
    }
}

/// One write stream as its head sees it.
struct Writing {
    spec: WriteSpec,
    bytes: Vec<u8>,
    stored: Vec<u64>,
}

async fn run_chunkserver(me: ServerId, state: &Arc<Mutex<State>>, connection: Connection, mut incoming: Incoming) {
    let mut writing: BTreeMap<u64, Writing> = BTreeMap::new();
    while let Some(frame) = incoming.recv().await {
        let is_deaf = |server: &Server| server.mood != Mood::Well || server.ignores_client;
        if is_deaf(&state.lock().servers[&me]) {
            continue;
        }
        if frame.kind == Kind::ToServer {
            if let Some(answer) = to_server(state, &mut writing, &frame) {
                let _ = connection
                    .send_message(Kind::FromServer, frame.stream, &answer, Bytes::new())
                    .await;
            }
            continue;
        }
        let request = decode::<data::Request>(&frame.message).unwrap();
        let is_read = matches!(
            request,
            data::Request::Read { .. } | data::Request::ReadUnlessSlow { .. }
        );
        let delay = match &request {
            data::Request::PutSmall { .. } => state.lock().servers[&me].write_delay,
            _ => Duration::ZERO,
        };
        let Some((answer, payload)) = data_answer(me, state, &mut writing, frame.stream, request, &frame.payload)
        else {
            continue;
        };
        let (connection, state) = (connection.clone(), Arc::clone(state));
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            while is_read && state.lock().servers[&me].holds_reads {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let _ = connection
                .answer(Kind::DataResponse, frame.stream, &answer, payload)
                .await;
        });
    }
}

type DataAnswer = (Result<data::Response, WireError>, Bytes);

fn data_answer(
    me: ServerId,
    state: &Mutex<State>,
    writing: &mut BTreeMap<u64, Writing>,
    stream: u64,
    request: data::Request,
    payload: &Bytes,
) -> Option<DataAnswer> {
    let mut state = state.lock();
    let refused = |error| Some((Err(error), Bytes::new()));
    match request {
        data::Request::ProbePeer { server, .. } => match state.servers[&server].mood {
            Mood::Well => Some((Ok(data::Response::Alive), Bytes::new())),
            Mood::Hung => None,
            Mood::Dead => refused(WireError::new(ErrorCode::Unreachable, "connection refused")),
        },
        data::Request::Probe => Some((Ok(data::Response::Alive), Bytes::new())),
        data::Request::OpenWrite(_) | data::Request::Hints(_) => panic!("a client does not send this"),
        data::Request::Retired5(never) => match never {},
        data::Request::DescribeReplica { .. } | data::Request::ReadForClient { .. } => {
            panic!("a client copies nothing in the background")
        }
        data::Request::ListReplicas { .. } => panic!("no test salvages files"),
        data::Request::QueueWrite { spec, .. } => {
            if let Some(error) = chain_trouble(&mut state, &spec)? {
                return refused(error);
            }
            let stored = vec![0; spec.chain.len()];
            writing.insert(
                stream,
                Writing {
                    spec,
                    bytes: Vec::new(),
                    stored,
                },
            );
            let window_bytes = state.servers[&me].window_bytes;
            Some((Ok(data::Response::Opened { window_bytes }), Bytes::new()))
        }
        data::Request::PutSmall { spec, crcs } => {
            let put = put_small(&mut state, &spec, &crcs, payload)?;
            let sealed = |()| data::Response::Sealed {
                length: payload.len() as u64,
                crc: crc(payload),
            };
            Some((put.map(sealed), Bytes::new()))
        }
        data::Request::PutEach(chunks) => {
            state.batches.1.push(chunks.len());
            let mut rest = &payload[..];
            let each = chunks.into_iter().map(|chunk| {
                let (bytes, after) = rest.split_at(chunk.length as usize);
                rest = after;
                let put = put_small(&mut state, &chunk.spec, &chunk.crcs, bytes)?;
                Some(put.map(|()| (bytes.len() as u64, crc(bytes))))
            });
            let each = each.collect::<Option<_>>()?;
            Some((Ok(data::Response::SealedEach(each)), Bytes::new()))
        }
        data::Request::PutShared {
            spec,
            crcs,
            stock,
            stock_generation,
            order,
        } => {
            let put = put_small(&mut state, &spec, &crcs, payload)?;
            let order = order.unverified().clone();
            let seal = Seal {
                chunk: spec.chunk,
                generation: spec.generation,
                file_offset: 0,
                length: payload.len() as u64,
                crc: crc(payload),
                members: spec.chain.iter().map(|hop| hop.server).collect(),
            };
            let what = Change::AppendShared {
                chunk: SharedChunk {
                    stock,
                    generation: stock_generation,
                    seal,
                },
                from: 0,
                length: order.length,
                crc: order.crc,
            };
            let op = Op::ChangeFile(FileChange {
                file: order.file,
                lease: order.lease,
                what,
            });
            let appended = put.and_then(|()| state.append_for(order.request, op));
            let answer = appended.map(|place| data::Response::Appended {
                chunk: spec.chunk,
                place,
            });
            Some((answer, Bytes::new()))
        }
        data::Request::Read { token, offset, length } | data::Request::ReadUnlessSlow { token, offset, length } => {
            let server = state.servers.get_mut(&me).unwrap();
            server.reads += 1;
            if server.refuse_tokens > 0 {
                server.refuse_tokens -= 1;
                return refused(WireError::new(ErrorCode::BadToken, "the token has expired"));
            }
            let Some(bytes) = server.chunks.get(&token.grant.chunk) else {
                return refused(WireError::new(ErrorCode::NotFound, "no such chunk here"));
            };
            let range = offset as usize..offset as usize + length as usize;
            assert!(range.start.is_multiple_of(BLOCK), "reads begin at blocks");
            assert!(
                range.end.is_multiple_of(BLOCK) || range.end == bytes.len(),
                "reads end at blocks"
            );
            let mut payload = bytes[range].to_vec();
            let crcs = block_crcs(&payload);
            if server.corrupt {
                payload[0] ^= 1;
            }
            let blocks = data::Response::Blocks {
                offset,
                crcs,
                chunk_length: bytes.len() as u64,
                chunk_crc: crc(bytes),
            };
            Some((Ok(blocks), payload.into()))
        }
        data::Request::Verify { token } => {
            let server = state.servers.get_mut(&me).unwrap();
            if server.busy_verdicts > 0 {
                server.busy_verdicts -= 1;
                return refused(WireError::new(ErrorCode::Busy, "not ready yet"));
            }
            let bytes = &server.chunks[&token.grant.chunk];
            let verdict = data::ReplicaCheck::Good {
                length: bytes.len() as u64,
                crc: crc(bytes),
            };
            Some((Ok(data::Response::Verified(verdict)), Bytes::new()))
        }
    }
}

/// What the chain's other hops do to an opening: `None` if the head waits for a hung one.
fn chain_trouble(state: &mut State, spec: &WriteSpec) -> Option<Option<WireError>> {
    let chain: Vec<u32> = spec.chain.iter().map(|hop| hop.server.0).collect();
    let is_cut = |hop: &[u32]| state.cut.iter().any(|pair| pair.iter().all(|end| hop.contains(end)));
    let cut = chain.windows(2).position(is_cut);
    state.chains.push(chain);
    if let Some(sender) = cut {
        let error = WireError::new(ErrorCode::Unreachable, "no route to host").action(Action::Refresh);
        return Some(Some(
            (0..=sender).fold(error, |error, _| error.tried("server", "no route")),
        ));
    }
    for (position, hop) in spec.chain.iter().enumerate() {
        let server = &state.servers[&hop.server];
        match server.mood {
            Mood::Hung => return None,
            Mood::Dead => {
                let error = WireError::new(ErrorCode::Unreachable, format!("cannot connect to {}", hop.server));
                return Some(Some(error.tried(hop.server.to_string(), "refused")));
            }
            Mood::Well if server.full => {
                let error = WireError::new(ErrorCode::NoSpace, "the disk is full");
                let below = (0..position).fold(error, |error, _| error.tried("server", "the disk is full"));
                return Some(Some(below));
            }
            Mood::Well => {}
        }
    }
    Some(None)
}

/// The first server of a chain to which bytes come damaged.
fn garbled_hop(state: &State, spec: &WriteSpec) -> Option<usize> {
    let servers: Vec<u32> = spec.chain.iter().map(|hop| hop.server.0).collect();
    let senders = std::iter::once(0).chain(servers.iter().copied());
    let mut ways = senders.zip(servers.iter().copied());
    ways.position(|way| state.garbled.contains(&way))
}

/// Stores a small chunk on every hop; `None` if nobody answers.
fn put_small(state: &mut State, spec: &WriteSpec, crcs: &[u32], payload: &[u8]) -> Option<Result<(), WireError>> {
    let head = state.servers.get_mut(&spec.chain[0].server).unwrap();
    if head.busy_writes > 0 {
        head.busy_writes -= 1;
        return Some(Err(WireError::new(ErrorCode::Busy, "all memory is in use")));
    }
    if let Some(error) = chain_trouble(state, spec)? {
        return Some(Err(error));
    }
    assert!(blocks_match(payload, crcs));
    if let Some(hop) = garbled_hop(state, spec) {
        let error = WireError::new(ErrorCode::ChecksumMismatch, "the block does not have its checksum");
        return Some(Err(
            (0..hop).fold(error, |error, _| error.tried("server", "the block is damaged"))
        ));
    }
    for hop in &spec.chain {
        let server = state.servers.get_mut(&hop.server).unwrap();
        server.chunks.insert(spec.chunk, payload.to_vec());
    }
    Some(Ok(()))
}

fn to_server(state: &Mutex<State>, writing: &mut BTreeMap<u64, Writing>, frame: &Frame) -> Option<FromServer> {
    let stream = writing.get_mut(&frame.stream)?;
    let mut state = state.lock();
    match decode::<ToServer>(&frame.message).unwrap() {
        ToServer::Packet { .. } | ToServer::Seal { .. }
            if stream.spec.chain.iter().any(|hop| state.servers[&hop.server].is_narrow) =>
        {
            None
        }
        ToServer::Packet { offset, crcs } => {
            assert_eq!(offset, stream.bytes.len() as u64, "packets without gaps");
            assert!(blocks_match(&frame.payload, &crcs));
            if let Some(hop) = garbled_hop(&state, &stream.spec) {
                writing.remove(&frame.stream);
                return Some(FromServer::Failed {
                    hop: hop as u8,
                    error: WireError::new(ErrorCode::ChecksumMismatch, "the block does not have its checksum"),
                });
            }
            stream.bytes.extend_from_slice(&frame.payload);
            for (position, hop) in stream.spec.chain.iter().enumerate() {
                let server = state.servers.get_mut(&hop.server).unwrap();
                match server.hang_after {
                    Some(0) => server.mood = Mood::Hung,
                    Some(left) => server.hang_after = Some(left - 1),
                    None => {}
                }
                match server.mood {
                    Mood::Well => stream.stored[position] = stream.bytes.len() as u64,
                    Mood::Hung => {}
                    Mood::Dead => {
                        return Some(FromServer::Failed {
                            hop: position as u8,
                            error: WireError::new(ErrorCode::Unreachable, "the connection ended"),
                        });
                    }
                }
            }
            Some(FromServer::Ack {
                stored: stream.stored.clone(),
            })
        }
        ToServer::Seal { length, crc: whole } => {
            assert_eq!((length, whole), (stream.bytes.len() as u64, crc(&stream.bytes)));
            let hops: Vec<ServerId> = stream.spec.chain.iter().map(|hop| hop.server).collect();
            if hops.iter().any(|hop| state.servers[hop].mood != Mood::Well) {
                return None;
            }
            for hop in hops {
                let server = state.servers.get_mut(&hop).unwrap();
                server.chunks.insert(stream.spec.chunk, stream.bytes.clone());
            }
            stream.bytes = Vec::new();
            Some(FromServer::Sealed { length, crc: whole })
        }
        ToServer::Abort => {
            state.aborted += 1;
            writing.remove(&frame.stream);
            None
        }
    }
}
