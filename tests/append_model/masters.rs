//! The masters: their real state machine ([`gabion_state`]) on rows in memory, and what the model needs to see of
//! those.
//!
//! A state of the model holds its rows by reference, and what a command makes of them is worked out once, because thousands
//! of states differ only in what else there is. Every command runs at the same index of the log and at the same time: rows
//! tell of both, and states that have come about in another order are the same if the rows are.

use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use gabion_protocol::checksum;
use gabion_protocol::ids::*;
use gabion_protocol::limits::CHUNK_BYTES_MIN;
use gabion_protocol::messages::master::{
    AppendCommand, Change, FileChange, Registration, Seal, SharedChunk, UploadOptions,
};
use gabion_protocol::path::FsPath;
use gabion_state::command::{Bootstrap, ClientCommand, ClientRequest, Command};
use gabion_state::key::{self, Kind, ReplicaState, SessionKey};
use gabion_state::repair::{self, CreatedReplica, ReplicationPlan};
use gabion_state::rows::{Batch, MemoryRows};
use gabion_state::{GrantedChunk, LogAt, Outcome, Settings, read};
use parking_lot::Mutex;

use super::words::{
    Bug, CHUNKS, Chunk, Content, Number, Plan, Record, SEQUENCES, SERVERS, Sequence, Server, WRITERS, Writer, bytes,
};

/// A writer's command to put its record at the end of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Order {
    pub(crate) writer: Writer,
    pub(crate) sequence: Sequence,
    pub(crate) record: Record,
    pub(crate) chunk: Chunk,
    /// What was put into the chunk.
    pub(crate) content: Content,
    /// The servers that have it, a bit each.
    pub(crate) members: u8,
}

/// What the masters log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Entry {
    Append(Order),
    /// The stock of a chunk ends.
    EndStock(Chunk),
    /// Some time has passed.
    Tick,
    AddReplica {
        chunk: Chunk,
        server: Server,
    },
    ReplicaMade {
        chunk: Chunk,
        server: Server,
        number: Number,
        content: Content,
    },
    ReplicaDropped {
        chunk: Chunk,
        server: Server,
        number: Number,
    },
}

/// What a writer is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Reply {
    /// Where in the file its record begins.
    At(u8),
    /// Nothing was done, and the record may be sent as another command.
    Anew,
    /// Nothing was done.
    Failed,
}

/// What a chunk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    /// For ever: this is in it.
    Sealed(Content),
    Garbage,
    /// Its last copy is gone.
    Gone,
}

/// What the masters know of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Row {
    None,
    Copying(Number),
    Live(Number),
    Dropping(Number),
}

/// What a leader has a server do about a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ordered {
    Drop(Number),
    Copy(Number),
}

/// A chunk's rows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChunkRows {
    pub(crate) phase: Phase,
    pub(crate) copies: [Row; SERVERS],
    /// As heartbeats are answered.
    pub(crate) orders: [Option<Ordered>; SERVERS],
}

/// A piece of the file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) chunk: Chunk,
    pub(crate) from: usize,
    pub(crate) length: usize,
}

/// What is kept of a writer's commands.
#[derive(Debug, Default)]
struct Session {
    answered_below: Sequence,
    /// Those whose replies are stored.
    ran: Vec<Sequence>,
}

/// The rows that the agreed entries have made, and what is in them.
#[derive(Debug)]
pub(crate) struct Rows {
    rows: MemoryRows,
    fingerprint: u64,
    sessions: [Session; WRITERS],
    pub(crate) chunks: [ChunkRows; CHUNKS],
    pub(crate) extents: Vec<Extent>,
    /// The file's bytes, as they follow from what was sealed.
    pub(crate) file: Vec<u8>,
}

/// Shared [`Rows`]. States are told apart by fingerprints, here as in the checker.
#[derive(Debug, Clone)]
pub(crate) struct Agreed(Arc<Rows>);

impl Deref for Agreed {
    type Target = Rows;

    fn deref(&self) -> &Rows {
        &self.0
    }
}

impl PartialEq for Agreed {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Eq for Agreed {}

impl Hash for Agreed {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.fingerprint.hash(state);
    }
}

impl Rows {
    /// What a chunk of the file holds.
    pub(crate) fn content(&self, chunk: Chunk) -> Option<Content> {
        match self.chunks[chunk as usize].phase {
            Phase::Sealed(content) => Some(content),
            Phase::Open | Phase::Garbage | Phase::Gone => None,
        }
    }

    /// The servers whose copies count, with their numbers.
    pub(crate) fn live(&self, chunk: Chunk) -> impl Iterator<Item = (Server, Number)> + '_ {
        let copies = self.chunks[chunk as usize].copies.iter();
        (0..).zip(copies).filter_map(|(server, row)| match row {
            Row::Live(number) => Some((server, *number)),
            Row::None | Row::Copying(_) | Row::Dropping(_) => None,
        })
    }

    /// Whether a record is in the file: `None` if it is there more than once, or not in one piece.
    pub(crate) fn place(&self, record: Record) -> Option<Option<u8>> {
        let bytes = bytes(record);
        let Some(at) = self.file.iter().position(|byte| *byte == bytes[0]) else {
            return Some(None);
        };
        let count = self.file.iter().filter(|byte| **byte == bytes[0]).count();
        (count == bytes.len() && self.file[at..].starts_with(&bytes)).then_some(Some(at as u8))
    }

    /// Whether a command's outcome is stored or was.
    pub(crate) fn has_run(&self, order: &Order) -> bool {
        self.is_past(order) || self.sessions[order.writer as usize].ran.contains(&order.sequence)
    }

    /// Whether the writer's session is past a command.
    pub(crate) fn is_past(&self, order: &Order) -> bool {
        order.sequence < self.sessions[order.writer as usize].answered_below
    }
}

/// Rows in memory can be read, and hold what the state machine wrote.
const SOUND: &str = "rows in memory are sound";

/// A stock of one chunk, as it was granted.
#[derive(Debug, Clone)]
struct Stock {
    ino: Ino,
    generation: UploadGeneration,
    granted: GrantedChunk,
}

/// The state machine, with the rows that a model begins with.
#[derive(Debug)]
pub(crate) struct Masters {
    bug: Option<Bug>,
    file: Ino,
    stocks: Vec<Stock>,
    first: Agreed,
    known: Mutex<HashMap<(u64, Entry), (Agreed, Reply)>>,
}

impl Masters {
    /// Three chunkservers, an empty file, and a stock for each chunk.
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut rows = MemoryRows::default();
        let settings = Settings {
            replicas: SERVERS as u8,
            chunk_bytes: CHUNK_BYTES_MIN,
            session_ms: 1000,
            upload_lease_ms: 1000,
            // Tokens expire when the time comes for it, not at a time.
            token_ms: 0,
        };
        let bootstrap = Bootstrap {
            cluster: ClusterId([1; 16]),
            timeline: Timeline(1),
            settings,
            wall_ms: 0,
        };
        done(&mut rows, &Command::Bootstrap(bootstrap));
        for server in 0..SERVERS as Server {
            let registration = Registration {
                server: None,
                incarnation: Incarnation([server; 16]),
                boot: 1,
                address: "here".to_owned(),
                rack: String::new(),
            };
            let name = format!("c{server}");
            done(&mut rows, &Command::RegisterServer { name, registration });
        }
        let options = UploadOptions {
            replicas: None,
            chunk_bytes: None,
            replace: false,
            parents: false,
            mode: 0,
            modified_ms: None,
        };
        let path = FsPath::parse("/f").expect("it is a path");
        let create = ClientCommand::CreateFile { path, options };
        let Outcome::Entry(file) = done(&mut rows, &command(session(FILE), 1, create)) else {
            unreachable!("a file was created");
        };
        let mut stocks = Vec::new();
        for (chunk, grant) in (0..).zip(&plan.grants) {
            let all: Vec<_> = (0..SERVERS as Server).collect();
            let servers = if grant.on_all { &all } else { grant.chain };
            let open = ClientCommand::OpenChunkPool {
                replicas: None,
                placements: vec![servers.iter().copied().map(server_id).collect()],
            };
            let Outcome::Upload {
                upload: ino,
                generation,
                mut chunks,
                ..
            } = done(&mut rows, &command(session(STOCKS + chunk), 1, open))
            else {
                unreachable!("a stock was opened");
            };
            let granted = chunks.remove(0);
            stocks.push(Stock {
                ino,
                generation,
                granted,
            });
        }
        let mut masters = Self {
            bug: plan.bug,
            file: file.ino,
            stocks,
            first: Agreed(Arc::new(Rows {
                rows: MemoryRows::default(),
                fingerprint: 0,
                sessions: Default::default(),
                chunks: [NO_ROWS; CHUNKS],
                extents: Vec::new(),
                file: Vec::new(),
            })),
            known: Mutex::default(),
        };
        masters.first = Agreed(Arc::new(masters.look(rows)));
        masters
    }

    /// The rows that the model begins with.
    pub(crate) fn first(&self) -> Agreed {
        self.first.clone()
    }

    /// The number of the copy that a writer may write.
    pub(crate) fn granted(&self, chunk: Chunk, server: Server) -> Number {
        let replicas = &self.stocks[chunk as usize].granted.replicas;
        let copy = replicas.iter().find(|(granted, _)| *granted == server_id(server));
        copy.map_or(0, |(_, number)| number.0 as Number)
    }

    /// What an entry makes of the rows, and what its sender is answered.
    pub(crate) fn apply(&self, agreed: &Agreed, entry: Entry) -> (Agreed, Reply) {
        let key = (agreed.fingerprint, entry);
        if let Some(known) = self.known.lock().get(&key) {
            return known.clone();
        }
        let mut rows = agreed.rows.clone();
        if self.bug == Some(Bug::RepliesNotStored) {
            let is_kept = |key: &[u8]| !matches!(Kind::of(key), Some(Kind::Session | Kind::SessionDue | Kind::Reply));
            rows.0.retain(|key, _| is_kept(key));
        }
        let reply = match run(&mut rows, &self.command(agreed, entry)) {
            Ok(Outcome::Spliced { offset, .. }) => Reply::At(offset as u8),
            Ok(_) => Reply::Failed,
            Err(refusal) if AppendCommand::may_be_sent_anew(refusal.code()) => Reply::Anew,
            Err(_) => Reply::Failed,
        };
        let next = self.look(rows);
        let next = match next.fingerprint == agreed.fingerprint {
            true => agreed.clone(),
            false => Agreed(Arc::new(next)),
        };
        self.known.lock().insert(key, (next.clone(), reply));
        (next, reply)
    }

    fn command(&self, agreed: &Agreed, entry: Entry) -> Command {
        let id = |chunk: Chunk| self.stocks[chunk as usize].granted.chunk;
        match entry {
            Entry::Append(order) => {
                let RequestId { session, sequence } = request(&order);
                let what = FileChange {
                    file: self.file,
                    lease: None,
                    what: self.append(&order),
                };
                command(session, sequence, ClientCommand::ChangeFile(what))
            }
            Entry::EndStock(chunk) => {
                let Stock { ino, generation, .. } = self.stocks[chunk as usize];
                let abort = ClientCommand::AbortUpload {
                    upload: ino,
                    generation,
                };
                command(session(STOCKS + chunk), 2, abort)
            }
            Entry::Tick => Command::Tick { advance_ms: 0 },
            Entry::AddReplica { chunk, server } => {
                let row = read::chunk(&agreed.rows, id(chunk)).expect(SOUND);
                Command::AddReplicas {
                    plans: vec![ReplicationPlan {
                        chunk: id(chunk),
                        planned: row.map(|row| row.replicas).unwrap_or_default(),
                        targets: vec![server_id(server)],
                    }],
                }
            }
            Entry::ReplicaMade {
                chunk,
                server,
                number,
                content,
            } => {
                let (length, crc) = sum(content);
                Command::ReplicasCreated {
                    server: server_id(server),
                    made: vec![CreatedReplica {
                        chunk: id(chunk),
                        number: ReplicaNumber(number.into()),
                        length,
                        crc,
                    }],
                }
            }
            Entry::ReplicaDropped { chunk, server, number } => Command::ReplicasDropped {
                server: server_id(server),
                done: vec![(id(chunk), ReplicaNumber(number.into()))],
            },
        }
    }

    /// As a writer's own command says it, and as masters make it of an order that a chunkserver brings.
    fn append(&self, order: &Order) -> Change {
        let Stock {
            ino,
            generation,
            granted,
        } = &self.stocks[order.chunk as usize];
        let (length, crc) = sum(order.content);
        let all = granted.replicas.iter().map(|(server, _)| *server);
        let is_named = |server: &ServerId| {
            let is_member =
                (0..SERVERS as Server).any(|member| order.members & 1 << member != 0 && server_id(member) == *server);
            is_member || self.bug == Some(Bug::SetNotNamed)
        };
        let seal = Seal {
            chunk: granted.chunk,
            generation: granted.generation,
            file_offset: 0,
            length,
            crc,
            members: all.filter(is_named).collect(),
        };
        let before = order.content.records().take_while(|record| *record != order.record);
        let record = bytes(order.record);
        Change::AppendShared {
            chunk: SharedChunk {
                stock: *ino,
                generation: *generation,
                seal,
            },
            from: before.map(|record| bytes(record).len() as u64).sum(),
            length: record.len() as u64,
            crc: checksum::crc(&record),
        }
    }

    /// Reads what the model looks at.
    fn look(&self, rows: MemoryRows) -> Rows {
        let mut fingerprint = DefaultHasher::new();
        rows.0.hash(&mut fingerprint);
        let mut chunks = [NO_ROWS; CHUNKS];
        for (seen, stock) in chunks.iter_mut().zip(&self.stocks) {
            let id = stock.granted.chunk;
            if let Some(chunk) = read::chunk(&rows, id).expect(SOUND) {
                *seen = see(&rows, id, &chunk);
            }
        }
        let (extents, _) = read::extents(&rows, self.file, None, 0, u32::MAX).expect(SOUND);
        let extents = extents.iter().map(|found| {
            let is_it = |stock: &Stock| stock.granted.chunk == found.extent.chunk;
            Extent {
                chunk: self.stocks.iter().position(is_it).expect("it was granted") as Chunk,
                from: found.extent.chunk_offset as usize,
                length: found.extent.length as usize,
            }
        });
        let mut seen = Rows {
            fingerprint: fingerprint.finish(),
            sessions: std::array::from_fn(|writer| look_at_session(&rows, session(writer as u8))),
            rows,
            chunks,
            extents: extents.collect(),
            file: Vec::new(),
        };
        for extent in &seen.extents {
            let content = seen.content(extent.chunk).expect("what a file names is sealed");
            seen.file.extend(&content.bytes()[extent.from..][..extent.length]);
        }
        seen
    }
}

fn look_at_session(rows: &MemoryRows, id: SessionId) -> Session {
    let row = key::get(rows, &SessionKey(id)).expect(SOUND);
    let has_run = |sequence: &Sequence| {
        let sequence = (*sequence).into();
        read::has_run(rows, RequestId { session: id, sequence }).expect(SOUND)
    };
    Session {
        answered_below: row.map_or(0, |row| row.answered_below as Sequence),
        ran: (0..SEQUENCES).filter(has_run).collect(),
    }
}

const NO_ROWS: ChunkRows = ChunkRows {
    phase: Phase::Gone,
    copies: [Row::None; SERVERS],
    orders: [None; SERVERS],
};

fn see(rows: &MemoryRows, id: ChunkId, chunk: &key::Chunk) -> ChunkRows {
    let copy = |server: Server| {
        let replica = chunk
            .replicas
            .iter()
            .find(|replica| replica.server == server_id(server));
        replica.map_or(Row::None, |replica| {
            let number = replica.number.0 as Number;
            match replica.state {
                ReplicaState::Copying => Row::Copying(number),
                ReplicaState::Live => Row::Live(number),
                ReplicaState::Dropping => Row::Dropping(number),
            }
        })
    };
    let order = |server: Server| {
        let drops = read::drop_orders(rows, server_id(server), usize::MAX).expect(SOUND);
        let copies = repair::replications_on(rows, server_id(server), usize::MAX).expect(SOUND);
        let drop = drops.iter().find(|(chunk, _)| *chunk == id);
        let copy = copies.iter().find(|copy| copy.chunk == id);
        let drop = drop.map(|(_, number)| Ordered::Drop(number.0 as Number));
        drop.or_else(|| copy.map(|copy| Ordered::Copy(copy.number.0 as Number)))
    };
    let has_sum = |content: &Content| sum(*content) == (chunk.length, chunk.crc);
    ChunkRows {
        phase: match chunk.phase {
            key::Phase::Open => Phase::Open,
            key::Phase::Sealed => Phase::Sealed(Content::all().find(has_sum).expect("it was put")),
            key::Phase::Garbage { .. } => Phase::Garbage,
        },
        copies: std::array::from_fn(|server| copy(server as Server)),
        orders: std::array::from_fn(|server| order(server as Server)),
    }
}

/// Length and CRC.
pub(crate) fn sum(content: Content) -> (u64, u32) {
    let bytes = content.bytes();
    (bytes.len() as u64, checksum::crc(&bytes))
}

fn server_id(server: Server) -> ServerId {
    ServerId(u32::from(server) + 1)
}

/// Sessions of writers are 0 and 1; these are others.
const FILE: u8 = 100;
const STOCKS: u8 = 200;

fn session(number: u8) -> SessionId {
    SessionId {
        opened: StateTime(0),
        random: number.into(),
    }
}

fn request(order: &Order) -> RequestId {
    RequestId {
        session: session(order.writer),
        sequence: order.sequence.into(),
    }
}

/// A client has one command under way: all before it are answered, and it says so.
fn command(session: SessionId, sequence: u64, op: ClientCommand) -> Command {
    Command::Client(ClientRequest {
        request: RequestId { session, sequence },
        answered_below: sequence,
        wall_ms: 0,
        op,
    })
}

fn run(rows: &mut MemoryRows, command: &Command) -> Result<Outcome, gabion_state::Refusal> {
    let at = LogAt {
        index: 1,
        term: 1,
        leader: MasterId(1),
    };
    let mut batch = Batch::new(&*rows);
    let reply = gabion_state::apply(&mut batch, at, command).expect(SOUND);
    let changes = batch.into_changes();
    rows.store(changes);
    reply.0
}

fn done(rows: &mut MemoryRows, command: &Command) -> Outcome {
    run(rows, command).expect("nothing forbids it")
}
