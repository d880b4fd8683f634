//! Structs with all their fields, and enums with all their variants.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::health::EventsFrom;
use gabion_client::terminal::people::{Names, UserNames};
use gabion_client::{
    Action, Admin, AdminState, AdminStateChange, AttributeChange, AttributeFilter, AttributeUpdate, Attributes,
    BalancePlan, ChangeOptions, ChunkId, ChunkInfo, ChunkProblem, ChunkReport, ChunkState, ClusterId, CompactionStatus,
    Config, DirOptions, DiskInfo, DiskState, DownloadOptions, Entry, EntryKind, ErrorCode, Extent, FilePart,
    FileVersion, FsPath, Generation, Health, Ino, KeyFile, KeyFileError, KeyPage, KeyQuery, LinkAttributes, LinkTold,
    ListedKey, MasterId, MasterInfo, MasterLevel, Merges, Metadata, MetadataPage, PathError, Precondition, RangeWrite,
    Removed, Replica, ReplicaCheck, ReplicaNumber, ReplicaRepairState, ReplicaReport, ReplicaState, Resumed,
    ResumedDownload, ScrubPass, ScrubProgress, ServerDisks, ServerFill, ServerId, ServerInfo, ServerInventory,
    ServerMoves, ServerPlan, ServerScrub, ServerState, SnapshotInfo, SourceRange, StateTime, Status, Timeline, Token,
    TrashAfter, TrashEntry, TrashId, TrashPage, TrashTotals, Trashed, TreeProgress, Tried, UnhealthyChunk,
    UpgradeStatus, UploadGeneration, Verdict, VolumeId, WireError,
};

use crate::any;

all!(Action { Retry { after_ms: u32 }, Redirect, Refresh, GiveUp });
all!(AdminState { InService, Draining, Maintenance { until: StateTime }, Removing });
all!(AdminStateChange { Serve, Drain, Maintain { for_ms: u64 }, Remove });
all!(AttributeFilter { None, Named(value: Vec<String>), All });
whole!(AttributeUpdate { mode: Option<u32>, modified_ms: Option<i64>, changes: Vec<AttributeChange> });
whole!(BalancePlan {
    runs: bool,
    threshold_ppm: u32,
    mean_ppm: u32,
    servers: Vec<ServerFill>,
    moves: Vec<ServerMoves>,
    more: bool,
    moving: u64,
    moving_bytes: u64,
});
whole!(ChangeOptions {
    precondition: Option<Precondition>,
    attributes: AttributeUpdate,
    keep_open: bool,
    no_symlinks: bool,
});
whole!(ChunkId {
    volume: VolumeId,
    timeline: Timeline,
    counter: u64
});
whole!(ChunkInfo {
    chunk: ChunkId,
    state: ChunkState,
    generation: Generation,
    length: u64,
    crc: u32,
    references: u64,
    wanted: u8,
    replicas: Vec<(ServerId, ReplicaNumber, ReplicaState)>,
});
all!(ChunkProblem {
    Under,
    Damaged,
    Missing
});
whole!(ChunkReport { info: ChunkInfo, owner: Ino, owner_path: Option<String>, copies: Vec<ReplicaReport> });
whole!(CompactionStatus {
    done: u64,
    under_way: u64,
    waiting: u64
});
fields!(Config {
    masters: Vec<String>,
    key: KeyFile,
    wait: Duration,
    chunks_in_flight: usize,
    reads_in_flight: usize,
    memory_bytes_max: u64,
    bandwidth: u64,
});
fields!(DirOptions {
    parents: bool,
    mode: u32
});
whole!(DiskInfo {
    disk: Option<[u8; 16]>,
    directory: String,
    state: DiskState,
    why: String,
    bytes_total: u64,
    bytes_free: u64,
    copies: Option<u64>,
});
all!(DiskState {
    Serving,
    Full,
    Failing,
    OutOfService,
    Draining
});
fields!(DownloadOptions {
    replace: bool,
    sync: bool
});
whole!(Entry {
    name: String,
    ino: Ino,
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
whole!(Extent {
    offset: u64,
    length: u64,
    chunk: ChunkId,
    chunk_offset: u64,
    chunk_length: u64,
    chunk_crc: u32,
    generation: Generation,
    replicas: Vec<Replica>,
});
fields!(FilePart {
    offset: u64,
    bytes: Bytes,
    is_hole: bool
});
whole!(FileVersion {
    ino: Ino,
    generation: u32
});
whole!(KeyFile {
    cluster: ClusterId,
    holder: _,
    key: _
});
all!(KeyFileError {
    Io { path: String, source: io::Error },
    TooOpen { path: String, mode: u32 },
    Malformed { path: String, why: String },
    WrongHolder { path: String, found: String, needed: String },
});
whole!(KeyPage { keys: Vec<ListedKey>, next: Option<String> });
whole!(KeyQuery {
    prefix: String,
    after: Option<String>,
    is_recursive: bool,
    marker_attribute: Option<String>,
    attributes: AttributeFilter,
    limit: u32,
});
whole!(LinkAttributes { modified_ms: Option<i64>, owner: Option<String>, group: Option<String> });
whole!(ListedKey { key: String, metadata: Option<Metadata> });
whole!(MasterLevel { id: MasterId, known: Option<u32>, silent: Option<String> });
whole!(Metadata { entry: Entry, generation: u32, changed_ms: i64, parent: Option<Ino>, attributes: Attributes });
whole!(MetadataPage { entries: Vec<Metadata>, more: bool });
all!(PathError {
    Relative,
    Nul,
    Dots,
    TooLong,
    NameTooLong,
    TooDeep,
    Root
});
all!(Precondition { Absent, Exists, Inode(value: Ino), Version(value: FileVersion) });
all!(RangeWrite { Data { offset: u64, bytes: Bytes }, Hole { offset: u64, length: u64 } });
whole!(Replica {
    server: ServerId,
    token: Token,
    healthy: bool
});
all!(ReplicaCheck {
    Good { length: u64, crc: u32 },
    Missing,
    Unsealed { length: u64 },
    Damaged { offset: u64, what: String },
    Unreadable { what: String },
});
all!(ReplicaRepairState {
    Present,
    Expected,
    Leaving,
    Gone,
    Damaged,
    Copying,
    Dropping
});
whole!(ReplicaReport {
    server: ServerId,
    name: String,
    health: Health,
    repair_state: ReplicaRepairState,
    damage_report: Option<(String, bool)>,
});
whole!(ResumedDownload {
    kept: u64,
    source_changed: bool
});
whole!(ScrubPass {
    started: StateTime,
    ended: StateTime,
    bytes: u64,
    chunks: u64,
    damaged: u64
});
whole!(ScrubProgress {
    started: Option<StateTime>,
    asked: bool,
    running: bool,
    bytes_done: u64,
    bytes_total: u64,
    chunks_done: u64,
    damaged: u64,
    yields: u64,
    last: Option<ScrubPass>,
});
whole!(ServerDisks { server: ServerId, name: String, age_ms: Option<u64>, disks: Vec<DiskInfo> });
whole!(ServerFill { info: ServerInfo, bytes_used: u64, used_ppm: u32, excluded_reason: Option<String> });
whole!(ServerInventory {
    server: ServerId,
    name: String,
    age_ms: Option<u64>,
    copies: u64,
    complete: bool,
    refused: u64,
    heard: u16,
    differing: u16,
    compared: u64,
    missing: u64,
    unknown: u64,
    stopped: bool,
    forgotten: u64,
});
whole!(ServerMoves {
    from: ServerId,
    to: ServerId,
    copies: u64,
    bytes: u64
});
whole!(ServerPlan {
    server: ServerState,
    chunks: u64,
    bytes: u64,
    unsettled: u64,
    needed: u64,
    needed_ids: Vec<ChunkId>,
    last: u64,
    last_ids: Vec<ChunkId>,
    wanted_max: u8,
    chunk_bytes_max: u64,
    others: Vec<ServerId>,
    racks: u64,
    bytes_free: u64,
    now: StateTime,
});
whole!(ServerScrub { server: ServerId, name: String, waiting: bool, age_ms: Option<u64>, progress: ScrubProgress });
whole!(ServerState {
    info: ServerInfo,
    condition: AdminState,
    retired: bool
});
whole!(SnapshotInfo {
    directory: FsPath,
    root: Ino,
    name: String,
    moment: u64,
    created_ms: i64,
    files: u64,
    directories: u64,
    bytes: u64,
});
whole!(SourceRange {
    path: FsPath,
    version: FileVersion,
    offset: u64,
    length: u64,
    crc: u32
});
whole!(Status {
    cluster: ClusterId,
    answered_by: MasterId,
    leader: Option<MasterId>,
    term: u64,
    last_log: u64,
    applied: u64,
    snapshot: Option<u64>,
    now: StateTime,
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
fields!(Token { grant: _ });
whole!(TrashAfter {
    goes: StateTime,
    ino: Ino
});
whole!(TrashEntry {
    id: TrashId,
    path: FsPath,
    entry: Entry,
    removed_ms: i64,
    goes: StateTime
});
whole!(TrashId { ino: Ino, removed: u64 });
whole!(TrashPage { entries: Vec<TrashEntry>, more: bool, now: StateTime, keep_ms: u64, totals: TrashTotals });
whole!(Trashed { removed: Removed, id: Option<Ino>, keep: Duration });
whole!(TreeProgress {
    copy: Ino,
    generation: UploadGeneration,
    files: u64,
    directories: u64,
    bytes: u64,
    files_total: u64,
    directories_total: u64,
    bytes_total: u64,
    entry: Option<Entry>,
});
whole!(Tried {
    what: String,
    result: String
});
whole!(UnhealthyChunk { info: ChunkInfo, reachable: Vec<ServerId>, damaged: Vec<(ServerId, String)> });
whole!(UpgradeStatus { level: u32, newest: u32, masters: Vec<MasterLevel> });
whole!(UserNames {
    users: Names,
    groups: Names
});
whole!(WireError {
    code: ErrorCode,
    action: Action,
    message: String,
    leader: Option<String>,
    tried: Vec<Tried>,
    why: Option<String>,
    help: Option<String>,
});

// Identifiers are built from their numbers.
const _: fn(u16) -> VolumeId = VolumeId;
const _: fn(u32) -> Generation = Generation;
const _: fn(u32) -> Timeline = Timeline;
const _: fn(u32) -> UploadGeneration = UploadGeneration;
const _: fn(u64) -> Ino = Ino;
const _: fn(u64) -> ReplicaNumber = ReplicaNumber;
const _: fn(u64) -> StateTime = StateTime;
const _: fn([u8; 16]) -> ClusterId = ClusterId;
const _: Ino = Ino::ROOT;

// The deprecated names stand for the same types as the new ones.
const _: fn(LinkTold) -> LinkAttributes = |value| value;
const _: fn(Merges) -> CompactionStatus = |value| value;
const _: fn(Resumed) -> ResumedDownload = |value| value;
const _: fn(Verdict) -> ReplicaCheck = |value| value;

// The variants that this release added to enums that may grow.
const _: ErrorCode = ErrorCode::PreconditionFailed;
const _: fn(u32, EventsFrom, String, u64) -> [Admin; 5] = |level, from, code, for_ms| {
    [
        Admin::UpgradeStatus,
        Admin::FinishUpgrade { level },
        Admin::Overview,
        Admin::Events { from, freshness: any() },
        Admin::Mute { code, for_ms },
    ]
};
