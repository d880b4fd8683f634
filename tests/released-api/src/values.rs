//! Structs and enums: built with all their fields, taken apart, and matched without a wildcard where nothing forbade it.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io;
use std::str::FromStr;
use std::time::Duration;

use gabion_client::{
    Admin, AttributeChange, Attributes, ChunkId, ChunkInfo, ChunkState, Client, Config, CopyOptions, CreateOptions,
    Defaults, DownloadOptions, Entry, EntryKind, Error, ErrorCode, Extent, File, FileReader, FsPath, Health,
    LinkOptions, LinkTold, Load, MasterId, MasterInfo, Merges, Page, QuotaChange, QuotaLimits, QuotaReport, QuotaUse,
    Removed, Replica, ReplicaState, Resumed, ResumedUpload, ScrubStarted, ServerId, ServerInfo, Settings, SnapshotInfo,
    Status, TrashAfter, TrashEntry, TrashId, TrashPage, TrashRef, TrashTotals, Trashed, TreeProgress, Verdict,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::any;

// What the library is given.
whole!(Settings { masters: Option<Vec<String>>, key_file: Option<std::path::PathBuf>, wait: Option<Duration> });
whole!(CopyOptions {
    replace: bool,
    parents: bool,
    keep_time: bool
});
whole!(LinkOptions { replace: bool, parents: bool, modified_ms: Option<i64> });
whole!(LinkTold { modified_ms: Option<i64>, owner: Option<String>, group: Option<String> });
whole!(CreateOptions {
    replicas: Option<u8>,
    chunk_bytes: Option<u64>,
    replace: bool,
    parents: bool,
    mode: u32,
    modified_ms: Option<i64>,
    length_hint: Option<u64>,
});

// What it tells of its own work.
whole!(Merges {
    done: u64,
    under_way: u64,
    waiting: u64
});
whole!(Removed {
    files: u64,
    directories: u64,
    bytes: u64
});
whole!(Resumed {
    kept: u64,
    source_changed: bool
});
whole!(ResumedUpload {
    kept: u64,
    source_changed: bool
});
whole!(ScrubStarted { begun: Vec<ServerId>, waiting: Vec<ServerId> });
whole!(Trashed { removed: Removed, id: Option<_>, keep: Duration });

// Names and what they stand for.
whole!(Entry {
    name: String,
    ino: _,
    kind: EntryKind,
    length: u64,
    crc: u32,
    replicas: u8,
    chunk_bytes: u64,
    children: u64,
    mode: u32,
    modified_ms: i64,
    degraded: bool,
});
all!(EntryKind { File, Directory, Link { target: String } });
whole!(Page { entries: Vec<Entry>, more: bool });
whole!(Attributes { owner: String, group: String, extended: Vec<(String, Vec<u8>)> });
whole!(TrashAfter { goes: _, ino: _ });
whole!(TrashId { ino: _, removed: u64 });
whole!(TrashEntry {
    id: TrashId,
    path: FsPath,
    entry: Entry,
    removed_ms: i64,
    goes: _
});
whole!(TrashTotals {
    entries: u64,
    files: u64,
    directories: u64,
    bytes: u64
});
whole!(TrashPage { entries: Vec<TrashEntry>, more: bool, now: _, keep_ms: u64, totals: TrashTotals });
whole!(SnapshotInfo {
    directory: FsPath,
    root: _,
    name: String,
    moment: u64,
    created_ms: i64,
    files: u64,
    directories: u64,
    bytes: u64,
});
whole!(QuotaLimits { bytes: Option<u64>, entries: Option<u64> });
whole!(QuotaReport { path: FsPath, own: QuotaUse, above: Vec<QuotaUse> });
whole!(QuotaUse {
    depth: u16,
    limits: QuotaLimits,
    bytes: u64,
    entries: u64,
    reserved_bytes: u64,
    reserved_entries: u64,
});
whole!(TreeProgress {
    copy: _,
    generation: _,
    files: u64,
    directories: u64,
    bytes: u64,
    files_total: u64,
    directories_total: u64,
    bytes_total: u64,
    entry: Option<Entry>,
});

// Chunks and servers.
whole!(ChunkId {
    volume: _,
    timeline: _,
    counter: u64
});
whole!(ChunkInfo {
    chunk: ChunkId,
    state: ChunkState,
    generation: _,
    length: u64,
    crc: u32,
    references: u64,
    wanted: u8,
    replicas: Vec<(ServerId, _, ReplicaState)>,
});
all!(ChunkState { Open, Sealed, Garbage });
all!(ReplicaState {
    Copying,
    Live,
    Dropping
});
whole!(Extent {
    offset: u64,
    length: u64,
    chunk: ChunkId,
    chunk_offset: u64,
    chunk_length: u64,
    chunk_crc: u32,
    generation: _,
    replicas: Vec<Replica>,
});
whole!(Replica {
    server: ServerId,
    token: _,
    healthy: bool
});
all!(Verdict {
    Good { length: u64, crc: u32 },
    Missing,
    Unsealed { length: u64 },
    Damaged { offset: u64, what: String },
    Unreadable { what: String },
});
whole!(Defaults {
    replicas: u8,
    chunk_bytes: u64
});
all!(Health { Alive, Suspect, Lost });
whole!(Load {
    bytes_total: u64,
    bytes_free: u64,
    chunks: u64,
    streams: u32,
    disks_failed: u16,
    disks_ok: u16
});
whole!(MasterInfo {
    id: MasterId,
    raft_address: String,
    client_address: String,
    voter: bool,
    matched: Option<u64>,
});
whole!(ServerInfo {
    server: ServerId,
    name: String,
    address: String,
    rack: String,
    health: Health,
    beat_age_ms: Option<u64>,
    load: Load,
});
whole!(Status {
    cluster: _,
    answered_by: MasterId,
    leader: Option<MasterId>,
    term: u64,
    last_log: u64,
    applied: u64,
    snapshot: Option<u64>,
    now: _,
    level: u32,
    masters: Vec<MasterInfo>,
    servers: Vec<ServerInfo>,
    files: u64,
    directories: u64,
    bytes: u64,
    copies: Vec<u64>,
    under_replicated: u64,
    damaged: u64,
});

/// What is asked of the cluster. These may get variants.
#[must_use]
pub fn requests() -> (Vec<Admin>, Vec<AttributeChange>, Vec<QuotaChange>, Vec<TrashRef>) {
    let (chunk, server, master): (ChunkId, ServerId, MasterId) = any();
    let servers: Vec<ServerId> = vec![server];
    let (raft_address, client_address): (String, String) = any();
    let admin = vec![
        Admin::MarkHash,
        Admin::AddMaster {
            id: master,
            raft_address,
            client_address,
            replaces: Some(master),
        },
        Admin::RemoveMaster { id: master },
        Admin::TransferLeader { to: Some(master) },
        Admin::Snapshot,
        Admin::StartScrub {
            request: 0_u64,
            servers,
        },
        Admin::ScrubStatus,
        Admin::InventoryStatus,
        Admin::AcceptUnknown { server },
        Admin::DiskStatus,
        Admin::InspectChunk { chunk },
        Admin::RepairChunk { chunk },
        Admin::DrainDisk {
            server,
            disk: [0_u8; 16],
            drain: true,
            force: true,
        },
    ];
    let _: bool = Admin::is_read_only(&admin[0]);
    let (name, value): (String, Vec<u8>) = any();
    let attributes = vec![
        AttributeChange::Owner {
            owner: Some(name.clone()),
            group: Some(name.clone()),
        },
        AttributeChange::Set {
            name: name.clone(),
            value,
        },
        AttributeChange::Remove { name },
    ];
    let limits: QuotaLimits = any();
    let quotas = vec![QuotaChange::Set(limits), QuotaChange::Clear];
    let path: FsPath = any();
    let removed = vec![TrashRef::Ino(any()), TrashRef::Path(path)];
    (admin, attributes, quotas, removed)
}

/// What values say of themselves.
pub fn questions(entry: &Entry, quota: &QuotaUse, chunk: ChunkId) {
    let _: (bool, bool) = (Entry::is_file(entry), Entry::is_directory(entry));
    let _: (Option<&str>, Option<u32>) = (Entry::target(entry), Entry::known_crc(entry));
    let _: u64 = entry.ino.0;
    let _: (Option<u64>, Option<u64>) = (QuotaUse::bytes_left(quota), QuotaUse::entries_left(quota));
    let bytes: [u8; ChunkId::BYTES] = ChunkId::to_bytes(chunk);
    let _: ChunkId = ChunkId::from_bytes(bytes);
    let _: (u16, u32, u64) = (chunk.volume.0, chunk.timeline.0, chunk.counter);
    let (ServerId(server), MasterId(master)) = any();
    let _: (u32, u64) = (server, master);
}

/// Paths on the cluster.
///
/// # Errors
/// Never run.
pub fn paths(path: &FsPath) -> Result<(), Error> {
    let _: (FsPath, FsPath) = (FsPath::root(), FsPath::parse("/a")?);
    let _: Vec<&str> = FsPath::names(path).rev().collect();
    let _: Option<(FsPath, &str)> = FsPath::parent_and_name(path);
    let _: Option<&str> = FsPath::name(path);
    let _: FsPath = FsPath::join(path, "b")?;
    let _: (bool, bool) = (FsPath::is_in_snapshot(path), FsPath::is_root(path));
    let _: (bool, &str) = (FsPath::holds(path, path), FsPath::as_str(path));
    let text: String = path.clone().into();
    let _: Result<FsPath, _> = FsPath::try_from(text);
    Ok(())
}

/// Errors, and what they say.
pub fn errors(error: &Error) {
    let io: io::Error = any();
    let _: Error = Error::local("a file", &io);
    let _: Error = Error::new(ErrorCode::NotFound, "what");
    let _: Error = Error::new(ErrorCode::NotFound, String::new());
    let _: Error = Error::context(Error::interrupted("an upload"), "while storing");
    let code: ErrorCode = Error::code(error);
    let _: (&'static str, u8) = (ErrorCode::name(code), ErrorCode::exit_code(code));
    let _: String = format!("{:?}", ErrorCode::default_action(code));
    let _: (u8, String) = (Error::exit_code(error), Error::report(error));
    let _: io::Error = io::Error::from(error.clone());
    let _: &(dyn std::error::Error + Send + Sync + 'static) = error;

    let details = Error::details(error);
    let _: (bool, String) = (details.is_transient(), details.report());
    let details = Error::into_details(error.clone());
    let _: (ErrorCode, String, Option<String>) = (details.code, details.message.clone(), details.leader.clone());
    let _: (Option<String>, Option<String>) = (details.why.clone(), details.help.clone());
    let _: Vec<(String, String)> = details
        .tried
        .iter()
        .map(|one| (one.what.clone(), one.result.clone()))
        .collect();
    let _: Error = Error::from(details);
}

fn plain<T: Clone + Debug + Send + Sync + Unpin + 'static>() {}
fn compared<T: Clone + Debug + Eq + Send + Sync + Unpin + 'static>() {}
fn message<T: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin + 'static>() {}
fn copied<T: Copy>() {}
fn preset<T: Default>() {}
fn key<T: Ord + Hash + Display + FromStr>() {}

/// What programs do with values besides: keep, copy, compare, print and store them, and hand them to other threads.
pub fn traits() {
    plain::<(Client, Config, File, FileReader, Error)>();
    plain::<(Settings, CopyOptions, LinkOptions, LinkTold, CreateOptions)>();
    compared::<(
        Merges,
        Removed,
        Resumed,
        ResumedUpload,
        ScrubStarted,
        Trashed,
        DownloadOptions,
    )>();
    message::<(
        Entry,
        EntryKind,
        Page,
        Attributes,
        AttributeChange,
        SnapshotInfo,
        TreeProgress,
    )>();
    message::<(TrashAfter, TrashId, TrashEntry, TrashTotals, TrashPage, TrashRef)>();
    message::<(QuotaLimits, QuotaReport, QuotaUse, QuotaChange)>();
    message::<(ChunkId, ChunkInfo, ChunkState, ReplicaState, Extent, Replica, Verdict)>();
    message::<(Defaults, Health, Load, MasterInfo, ServerInfo, Status, Admin)>();
    message::<(ErrorCode, FsPath, MasterId, ServerId)>();
    copied::<(
        CopyOptions,
        LinkOptions,
        DownloadOptions,
        Merges,
        Removed,
        Resumed,
        ResumedUpload,
        Trashed,
    )>();
    copied::<(TrashAfter, TrashId, TrashTotals, QuotaLimits, QuotaUse, QuotaChange)>();
    copied::<(
        ChunkId,
        ChunkState,
        ReplicaState,
        Defaults,
        Health,
        Load,
        ErrorCode,
        MasterId,
        ServerId,
    )>();
    preset::<(
        Settings,
        CopyOptions,
        LinkOptions,
        LinkTold,
        CreateOptions,
        DownloadOptions,
    )>();
    preset::<(
        Merges,
        Removed,
        Resumed,
        ResumedUpload,
        Attributes,
        Load,
        QuotaLimits,
        TrashTotals,
    )>();
    preset::<(MasterId, ServerId)>();
    key::<ChunkId>();
    key::<FsPath>();
    key::<MasterId>();
    key::<ServerId>();
    let _: fn(&TrashRef) -> String = TrashRef::to_string;
    let _: fn(&ErrorCode) -> String = ErrorCode::to_string;
    let _: fn(TrashId, TrashId) -> TrashId = Ord::max;
    let _: std::collections::HashSet<ErrorCode> = any();
}
