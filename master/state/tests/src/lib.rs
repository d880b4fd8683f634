//! Tests of the state machine: rules one by one, random programs against a naive model, frozen bytes.
//!
//! The tests of the planners, of the store and of the server use this crate too. [`Machine`] is a state machine in memory,
//! [`Client`] sends commands to it, and [`model::Program`] generates random sequences of commands.

#![allow(
    clippy::new_without_default,
    clippy::print_stdout,
    clippy::unwrap_used,
    missing_debug_implementations,
    reason = "only tests use this crate"
)]
#![cfg_attr(
    not(test),
    allow(dead_code, unused_imports, reason = "the shared modules also contain tests")
)]

use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::error::ErrorCode;
use gabion_protocol::ids::*;
use gabion_protocol::messages::master::{
    AttributeFilter, Entry, Page, Registration, Seal, SizeHint, TrashId, TrashRef, UploadOptions,
};
use gabion_protocol::path::FsPath;

use gabion_state::access::keys::Standing;
use gabion_state::check::check;
use gabion_state::key::{Body, Counters, CountersKey, Inode, InodeKey, Key, TotalKey};
use gabion_state::rows::{Batch, Confined, MemoryRows, Rows, RowsError, Symlinks};
use gabion_state::write_back::footprint::Observed;
use gabion_state::write_back::{conflicts, delegations};
use gabion_state::*;

pub mod access;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod commands;
mod diffs;
pub mod erasure;
#[cfg(test)]
mod files;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod locks;
pub mod model;
#[cfg(test)]
mod namespace;
#[cfg(test)]
mod posix;
#[cfg(test)]
mod random;
#[cfg(test)]
mod recovery;
pub mod replication;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod space;
#[cfg(test)]
mod versions;
#[cfg(test)]
mod write_back;

/// The size of a test that has `full` of something with `GABION_TEST_LONG=1`, as `ops/test --long` sets it: else an
/// eighth.
pub fn scaled(full: u32) -> u32 {
    let is_long = std::env::var_os("GABION_TEST_LONG").is_some_and(|value| value != "0" && !value.is_empty());
    if is_long { full } else { full / 8 }
}

/// Short periods, so that tests need few ticks.
pub const SETTINGS: Settings = Settings {
    replicas: 3,
    chunk_bytes: 64 << 20,
    session_ms: 20_000,
    upload_lease_ms: 5_000,
    token_ms: 1_000,
};

/// How long removals can be undone.
pub const TRASH_MS: u64 = 4_000;

pub const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Returns the log entry for a client's command without optional fields.
pub fn sent_by(sender: Sender, request: ClientRequest) -> Command {
    let fields = gabion_protocol::messages::master::CommandFields::default();
    Command::Client {
        sender,
        request,
        fields,
    }
}

/// A state machine alone, driven as the Raft adaptor drives it.
pub struct Machine {
    pub rows: MemoryRows,
    pub index: u64,
    /// What was applied, and how it was answered.
    pub log: Vec<(Command, Reply)>,
}

impl Machine {
    pub fn new() -> Self {
        Self::of(CLUSTER)
    }

    fn of(cluster: ClusterId) -> Self {
        let mut machine = Self {
            rows: MemoryRows::default(),
            index: 0,
            log: Vec::new(),
        };
        let bootstrap = Bootstrap {
            cluster,
            timeline: Timeline(1),
            settings: SETTINGS,
            wall_ms: 1,
        };
        for first in [Command::Bootstrap(bootstrap), Command::BeginTrash { keep_ms: TRASH_MS }] {
            assert_eq!(machine.apply(&first), Reply(Ok(Outcome::Done)));
        }
        for server in 1..=4 {
            let registered = machine.register(&format!("c{server}"), None, server, 1).unwrap();
            assert_eq!(
                registered,
                Outcome::Registered {
                    server: ServerId(u32::from(server))
                }
            );
        }
        machine
    }

    /// Returns a machine with the same rows and an empty log.
    fn fork(&self) -> Self {
        Self {
            rows: self.rows.clone(),
            index: self.index,
            log: Vec::new(),
        }
    }

    pub fn apply(&mut self, command: &Command) -> Reply {
        use gabion_state::key::Value as _;

        self.index += 1;
        let at = LogAt {
            index: self.index,
            term: 1,
            leader: MasterId(1),
        };
        let mut batch = Batch::new(&self.rows);
        let reply = apply_bytes(&mut batch, at, &command.encode()).unwrap();
        self.rows.store(batch.into_changes());
        assert_eq!(Reply::decode(&reply.encode()).as_ref(), Ok(&reply));
        self.log.push((command.clone(), reply.clone()));
        reply
    }

    pub fn register(&mut self, name: &str, server: Option<u32>, life: u8, boot: u64) -> Result<Outcome, Refusal> {
        self.apply(&Command::RegisterServer {
            name: name.to_owned(),
            root: gabion_protocol::keys::FIRST_ROOT,
            registration: Registration {
                server: server.map(ServerId),
                incarnation: Incarnation([life; 16]),
                boot,
                address: format!("{name}:7101"),
                rack: "r".to_owned(),
            },
        })
        .0
    }

    pub fn tick(&mut self, advance_ms: u64) -> bool {
        match self.apply(&Command::Tick { advance_ms }).0 {
            Ok(Outcome::Ticked { more, .. }) => self.prune() || more,
            other => panic!("{other:?}"),
        }
    }

    /// Plays the leader's scan of history. Returns whether one was needed.
    pub fn prune(&mut self) -> bool {
        let (mut scan, first) = (prune::Scan::default(), self.index);
        while let Some(step) = scan.advance(&self.rows).unwrap() {
            self.apply(&Command::Prune(step)).0.unwrap();
        }
        self.index > first
    }

    /// Ticks without moving time until nothing is due.
    pub fn settle(&mut self) {
        for _ in 0..100 {
            if !self.tick(0) {
                return;
            }
        }
        panic!("always more is due");
    }

    /// Plays all chunkservers: carries out every drop order.
    pub fn obey(&mut self) {
        // The fifth is there in some tests only.
        for server in 1..=5 {
            let server = ServerId(server);
            let done = read::drop_orders(&self.rows, server, 1000).unwrap();
            let reply = self.apply(&Command::ReplicasDropped { server, done });
            assert_eq!(reply, Reply(Ok(Outcome::Done)));
        }
    }

    pub fn now(&self) -> StateTime {
        read::now(&self.rows).unwrap()
    }

    #[track_caller]
    pub fn check(&self) {
        let report = check(&self.rows).unwrap();
        assert!(report.findings.is_empty(), "{:#?}", report.findings);
    }

    /// Returns how many chunks the index names as having more replicas than wanted.
    fn surplus_chunks(&self) -> usize {
        let is_surplus = |row: &&Vec<u8>| key::Kind::of(row) == Some(key::Kind::Surplus);
        self.rows.0.keys().filter(is_surplus).count()
    }
}

/// A client of a [`Machine`].
pub struct Client {
    pub session: SessionId,
    pub sequence: u64,
}

impl Client {
    pub fn new(machine: &Machine, random: u64) -> Self {
        Self {
            session: SessionId {
                opened: machine.now(),
                random,
            },
            sequence: 0,
        }
    }

    pub fn command(&mut self, op: ClientCommand) -> Command {
        self.sequence += 1;
        self.request(self.sequence, self.sequence, op)
    }

    pub fn request(&self, sequence: u64, answered_below: u64, op: ClientCommand) -> Command {
        sent_by(
            Sender::unknown(),
            ClientRequest {
                request: RequestId {
                    session: self.session,
                    sequence,
                },
                answered_below,
                wall_ms: 5,
                op,
            },
        )
    }

    pub fn run(&mut self, machine: &mut Machine, op: ClientCommand) -> Result<Outcome, Refusal> {
        machine.apply(&self.command(op)).0
    }

    /// The code a command is refused with.
    #[track_caller]
    pub fn refused(&mut self, machine: &mut Machine, op: ClientCommand) -> ErrorCode {
        self.run(machine, op).unwrap_err().code()
    }

    pub fn open(&mut self, machine: &mut Machine, path: &str, chunks: usize) -> Upload {
        match self.run(machine, open(path, chunks)).unwrap() {
            Outcome::Upload {
                upload,
                generation,
                chunks,
                ..
            } => Upload {
                ino: upload,
                generation,
                chunks: chunks.into(),
                whole: RunningCrc::default(),
            },
            other => panic!("{other:?}"),
        }
    }

    /// Uploads a file of `chunks` chunks of 10 bytes.
    pub fn put(&mut self, machine: &mut Machine, path: &str, chunks: usize) -> Entry {
        let mut upload = self.open(machine, path, chunks);
        let seals = (0..chunks).map(|i| upload.seal(10, i as u32)).collect();
        entry(self.run(machine, upload.commit(seals)))
    }
}

/// A client's side of an upload.
pub struct Upload {
    pub ino: Ino,
    pub generation: UploadGeneration,
    pub chunks: std::collections::VecDeque<GrantedChunk>,
    pub whole: RunningCrc,
}

impl Upload {
    /// The seal of the next granted chunk, acknowledged by all its servers.
    pub fn seal(&mut self, length: u64, crc: u32) -> Seal {
        let granted = self.chunks.pop_front().unwrap();
        let seal = Seal {
            chunk: granted.chunk,
            generation: granted.generation,
            file_offset: self.whole.len(),
            length,
            crc,
            members: granted.replicas.iter().map(|(server, _)| *server).collect(),
        };
        self.whole.append(crc, length);
        seal
    }

    pub fn commit(&self, seals: Vec<Seal>) -> ClientCommand {
        ClientCommand::Commit {
            upload: self.ino,
            generation: self.generation,
            seals,
            length: self.whole.len(),
            crc: self.whole.crc(),
        }
    }

    pub fn seal_chunks(&self, seals: Vec<Seal>) -> ClientCommand {
        ClientCommand::SealChunks {
            upload: self.ino,
            generation: self.generation,
            seals,
        }
    }

    pub fn abort(&self) -> ClientCommand {
        ClientCommand::AbortUpload {
            upload: self.ino,
            generation: self.generation,
        }
    }
}

#[track_caller]
/// Reads a page of the directory `path` as a plain listing does.
fn read_entries(rows: &dyn Rows, path: &FsPath, after: Option<&str>, limit: u32) -> Result<Page, read::ReadError> {
    read::metadata::list(rows, path, after, (limit, usize::MAX), &AttributeFilter::entry_only()).map(Page::from)
}

fn read_attributes(
    rows: &dyn Rows,
    path: &FsPath,
) -> Result<gabion_protocol::messages::master::Attributes, read::ReadError> {
    Ok(read::metadata::stat(rows, Ino::ROOT, path, &AttributeFilter::All)?.attributes)
}

pub fn path(text: &str) -> FsPath {
    FsPath::parse(text).unwrap()
}

pub fn options() -> UploadOptions {
    UploadOptions {
        replicas: None,
        chunk_bytes: None,
        replace: true,
        parents: true,
        mode: 0o644.into(),
        modified_ms: None,
    }
}

pub fn chain(servers: &[u32]) -> Vec<ServerId> {
    servers.iter().copied().map(ServerId).collect()
}

pub fn open(at: &str, chunks: usize) -> ClientCommand {
    ClientCommand::OpenUpload {
        path: path(at),
        options: options(),
        placements: vec![chain(&[1, 2, 3]); chunks],
    }
}

pub fn mkdir(at: &str) -> ClientCommand {
    ClientCommand::Mkdir {
        path: path(at),
        parents: false,
        mode: 0o700,
    }
}

pub fn remove(at: &str, recursive: bool) -> ClientCommand {
    ClientCommand::Remove {
        path: path(at),
        recursive,
    }
}

pub fn discard(at: &str) -> ClientCommand {
    ClientCommand::MoveToTrash {
        path: path(at),
        recursive: true,
    }
}

/// Takes what was removed last from a path back.
pub fn restore(at: &str, to: Option<&str>) -> ClientCommand {
    ClientCommand::Restore {
        what: TrashRef::Path(path(at)),
        to: to.map(path),
    }
}

pub fn rename(from: &str, to: &str, replace: bool) -> ClientCommand {
    ClientCommand::Rename {
        from: path(from),
        to: path(to),
        replace,
    }
}

#[track_caller]
pub fn entry(outcome: Result<Outcome, Refusal>) -> Entry {
    match outcome.unwrap() {
        Outcome::Entry(entry) => entry,
        other => panic!("{other:?}"),
    }
}
