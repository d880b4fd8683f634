//! Functions and methods, with the signatures that they had.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use gabion_client::health::{EventPage, EventsFrom, Overview};
use gabion_client::terminal::people::{Names, UserNames};
use gabion_client::terminal::{Failure, Table, Tally};
use gabion_client::{
    Action, AdminStateChange, Appender, At, AttributeChange, AttributeFilter, BalancePlan, ChangeOptions, ChunkId,
    ChunkInfo, ChunkProblem, ChunkReport, Client, ClientBuilder, ClusterId, CompactionStatus, Config, CopyOptions,
    CreateOptions, DirOptions, Entry, Error, ErrorCode, Extent, File, FilePart, FileReader, FileStream, FileVersion,
    FileWriter, FsPath, Ino, KeptOpen, KeyFile, KeyFileError, KeyPage, KeyQuery, LinkAttributes, LinkOptions, MasterId,
    MasterLevel, Metadata, MetadataPage, Operator, Precondition, RangeWrite, Removed, Replica, ReplicaCheck,
    ReplicaNumber, ResumedDownload, ScrubStarted, ServerDisks, ServerId, ServerInventory, ServerPlan, ServerScrub,
    ServerState, SourceRange, StateTime, Status, Token, Trashed, UnhealthyChunk, UpgradeStatus, VolumeId, WireError,
};

use crate::any;

calls!(Appender {
    async fn write(this: &mut Appender, bytes: impl AsRef<[u8]> + Send) -> Result<(), Error>;
    fn has_in_doubt_bytes(this: &Appender) -> bool;
    async fn wait_pending(this: &mut Appender) -> ();
});

calls!(At {
    fn no_symlinks(this: At) -> At;
    async fn stat(this: &At, path: &FsPath, filter: AttributeFilter) -> Result<Metadata, Error>;
    async fn list(
        this: &At,
        path: &FsPath,
        after: Option<&str>,
        limit: u32,
        filter: AttributeFilter,
    ) -> Result<MetadataPage, Error>;
    async fn open(this: &At, path: &FsPath, filter: AttributeFilter) -> Result<(FileReader, Metadata), Error>;
    async fn create_dir(
        this: &At,
        path: &FsPath,
        directory: DirOptions,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn create_empty(
        this: &At,
        path: &FsPath,
        file: CreateOptions,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn copy_range(
        this: &At,
        source: SourceRange,
        path: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn symlink(this: &At, path: &FsPath, target: &str, options: ChangeOptions) -> Result<Metadata, Error>;
    async fn update(this: &At, path: &FsPath, options: ChangeOptions) -> Result<Metadata, Error>;
    async fn move_to(
        this: &At,
        from: &FsPath,
        to_base: Ino,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn move_over(
        this: &At,
        from: &FsPath,
        to_base: Ino,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn delete(this: &At, path: &FsPath, options: ChangeOptions) -> Result<(), Error>;
    async fn move_to_trash(this: &At, path: &FsPath, options: ChangeOptions) -> Result<(), Error>;
});

calls!(Client {
    fn operator(this: &Client) -> Operator;
    fn at(this: &Client, base: Ino) -> At;
    async fn require_change_options(this: &Client) -> Result<(), Error>;
    async fn put_if(
        this: &Client,
        path: &FsPath,
        bytes: impl Into<Bytes> + Send,
        precondition: Precondition,
    ) -> Result<Metadata, Error>;
    async fn connect_lazily(config: Config) -> Result<Client, Error>;
    async fn from_env() -> Result<Client, Error>;
    fn builder() -> ClientBuilder;
    async fn create_dir(this: &Client, path: &FsPath) -> Result<Entry, Error>;
    async fn create_dir_all(this: &Client, path: &FsPath) -> Result<Entry, Error>;
    async fn create_dir_with(this: &Client, path: &FsPath, options: DirOptions) -> Result<Entry, Error>;
    async fn move_to(this: &Client, from: &FsPath, to: &FsPath) -> Result<Entry, Error>;
    async fn move_over(this: &Client, from: &FsPath, to: &FsPath) -> Result<Entry, Error>;
    async fn delete(this: &Client, path: &FsPath) -> Result<Removed, Error>;
    async fn delete_all(this: &Client, path: &FsPath) -> Result<Removed, Error>;
    async fn compose(this: &Client, sources: &[FsPath], to: &FsPath, options: ChangeOptions) -> Result<Metadata, Error>;
    async fn copy_version(
        this: &Client,
        source: &FsPath,
        found: &Metadata,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn set_admin_state(
        this: &Client,
        server: ServerId,
        change: AdminStateChange,
        force: bool,
    ) -> Result<(), Error>;
    fn file(this: &Client, of: &Metadata) -> Result<File, Error>;
    async fn list_keys(this: &Client, directory: &FsPath, query: KeyQuery) -> Result<KeyPage, Error>;
    async fn create_if_missing(this: &Client, path: &FsPath, options: CreateOptions) -> Result<bool, Error>;
    async fn change_link_attributes(this: &Client, path: &FsPath, change: AttributeChange) -> Result<Entry, Error>;
    async fn set_link_attributes(this: &Client, path: &FsPath, told: LinkAttributes) -> Result<Entry, Error>;
    async fn move_to_trash(this: &Client, path: &FsPath) -> Result<Trashed, Error>;
    async fn move_all_to_trash(this: &Client, path: &FsPath) -> Result<Trashed, Error>;
    async fn accept_unknown_replicas(this: &Client, server: ServerId) -> Result<(), Error>;
    async fn compaction_status(this: &Client) -> Result<CompactionStatus, Error>;
    async fn finish_upgrade(this: &Client, level: u32) -> Result<(), Error>;
    async fn reclaimable(this: &Client) -> Result<Option<u64>, Error>;
    async fn replicas_in_progress(this: &Client) -> Result<u64, Error>;
    async fn unhealthy_chunks(
        this: &Client,
        trouble: ChunkProblem,
        after: Option<ChunkId>,
    ) -> Result<(Vec<UnhealthyChunk>, Option<ChunkId>), Error>;
    async fn upgrade_status(this: &Client) -> Result<UpgradeStatus, Error>;
});

calls!(ClientBuilder {
    fn masters(this: ClientBuilder, masters: impl IntoIterator<Item = impl Into<String>>) -> ClientBuilder;
    fn key_file(this: ClientBuilder, path: impl Into<PathBuf>) -> ClientBuilder;
    fn wait(this: ClientBuilder, wait: Duration) -> ClientBuilder;
    fn bandwidth(this: ClientBuilder, bytes_per_second: u64) -> ClientBuilder;
    fn memory(this: ClientBuilder, bytes: u64) -> ClientBuilder;
    fn without_env(this: ClientBuilder) -> ClientBuilder;
    fn config(this: ClientBuilder) -> Result<Config, Error>;
    async fn connect(this: ClientBuilder) -> Result<Client, Error>;
});

calls!(ClusterId {
    fn random() -> ClusterId;
});

calls!(Config {
    fn with_bandwidth(this: Config, bytes_per_second: u64) -> Config;
});

calls!(CopyOptions {
    fn replace(this: CopyOptions, replace: bool) -> CopyOptions;
    fn parents(this: CopyOptions, parents: bool) -> CopyOptions;
    fn keep_time(this: CopyOptions, keep_time: bool) -> CopyOptions;
});

calls!(CreateOptions {
    fn replicas(this: CreateOptions, replicas: u8) -> CreateOptions;
    fn chunk_bytes(this: CreateOptions, chunk_bytes: u64) -> CreateOptions;
    fn replace(this: CreateOptions, replace: bool) -> CreateOptions;
    fn parents(this: CreateOptions, parents: bool) -> CreateOptions;
    fn mode(this: CreateOptions, mode: u32) -> CreateOptions;
    fn modified_ms(this: CreateOptions, modified_ms: i64) -> CreateOptions;
    fn length_hint(this: CreateOptions, length_hint: u64) -> CreateOptions;
});

calls!(DirOptions {
    fn parents(this: DirOptions, parents: bool) -> DirOptions;
    fn mode(this: DirOptions, mode: u32) -> DirOptions;
});

calls!(Error {
    fn new(code: ErrorCode, message: impl Into<String>) -> Error;
    fn interrupted(what: impl Display) -> Error;
    fn local(what: impl Display, error: &io::Error) -> Error;
    fn context(this: Error, what: impl Display) -> Error;
    fn is_not_found(this: &Error) -> bool;
    fn is_already_exists(this: &Error) -> bool;
    fn is_permission_denied(this: &Error) -> bool;
    fn is_out_of_space(this: &Error) -> bool;
    fn is_conflict(this: &Error) -> bool;
    fn is_corrupt(this: &Error) -> bool;
    fn is_outcome_unknown(this: &Error) -> bool;
    fn is_retryable(this: &Error) -> bool;
});

calls!(Failure {
    fn usage(message: impl Into<String>, help: impl Into<String>) -> Failure;
    fn code(code: ErrorCode, message: impl Into<String>, help: impl Into<String>) -> Failure;
    fn local(action: &str, path: impl Display, error: &io::Error) -> Failure;
    fn defect(what: impl Display) -> Failure;
    fn in_part(this: Failure, done: impl Display, help: impl Into<String>) -> Failure;
});

calls!(File {
    async fn append(this: &File, bytes: impl Into<Bytes> + Send) -> Result<u64, Error>;
    async fn write_at(this: &File, offset: u64, bytes: impl Into<Bytes> + Send) -> Result<(), Error>;
    async fn write_ranges(
        this: &File,
        ranges: Vec<RangeWrite>,
        length: Option<u64>,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn write_ranges_after(
        this: &File,
        ranges: Vec<RangeWrite>,
        length: Option<u64>,
        options: ChangeOptions,
        turn: impl Future<Output = Result<(), Error>> + Send,
    ) -> Result<Metadata, Error>;
    fn keep_open(this: &File) -> KeptOpen;
});

calls!(FileStream {
    async fn next_part(this: &mut FileStream) -> Result<Option<FilePart>, Error>;
    fn into_bytes_stream(this: FileStream) -> impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + 'static;
});

calls!(FileWriter {
    async fn write(this: &mut FileWriter, bytes: impl AsRef<[u8]> + Send) -> Result<(), Error>;
    async fn finish_with(this: FileWriter, options: ChangeOptions) -> Result<Metadata, Error>;
});

calls!(Ino {
    fn volume(this: Ino) -> VolumeId;
});

calls!(KeyFile {
    fn new_root() -> KeyFile;
    fn insecure_root() -> KeyFile;
    fn load(path: &Path) -> Result<KeyFile, KeyFileError>;
    fn create(this: &KeyFile, path: &Path) -> Result<(), KeyFileError>;
});

calls!(LinkOptions {
    fn replace(this: LinkOptions, replace: bool) -> LinkOptions;
    fn parents(this: LinkOptions, parents: bool) -> LinkOptions;
    fn modified_ms(this: LinkOptions, modified_ms: i64) -> LinkOptions;
});

calls!(MasterLevel {
    fn is_ready(this: &MasterLevel, level: u32) -> bool;
});

calls!(Metadata {
    fn version(this: &Metadata) -> FileVersion;
    fn attribute<'a>(this: &'a Metadata, name: &str) -> Option<&'a [u8]>;
});

calls!(Names {
    fn name(this: &Names, number: u32) -> String;
    fn number(this: &Names, name: &str) -> Option<u32>;
});

calls!(Operator {
    async fn disks(this: &Operator) -> Result<Vec<ServerDisks>, Error>;
    async fn drain_disk(this: &Operator, server: ServerId, disk: [u8; 16]) -> Result<(), Error>;
    async fn force_drain_disk(this: &Operator, server: ServerId, disk: [u8; 16]) -> Result<(), Error>;
    async fn return_disk(this: &Operator, server: ServerId, disk: [u8; 16]) -> Result<(), Error>;
    async fn chunk(this: &Operator, chunk: ChunkId) -> Result<ChunkInfo, Error>;
    async fn inspect_chunk(this: &Operator, chunk: ChunkId) -> Result<ChunkReport, Error>;
    async fn repair_chunk(this: &Operator, chunk: ChunkId) -> Result<ChunkReport, Error>;
    async fn servers(this: &Operator) -> Result<(StateTime, Vec<ServerState>), Error>;
    async fn server_plan(this: &Operator, server: ServerId) -> Result<ServerPlan, Error>;
    async fn set_admin_state(this: &Operator, server: ServerId, change: AdminStateChange) -> Result<(), Error>;
    async fn force_admin_state(this: &Operator, server: ServerId, change: AdminStateChange) -> Result<(), Error>;
    async fn balance_plan(this: &Operator) -> Result<BalancePlan, Error>;
    async fn start_balance(this: &Operator) -> Result<(), Error>;
    async fn stop_balance(this: &Operator) -> Result<(), Error>;
    async fn overview(this: &Operator) -> Result<Overview, Error>;
    async fn events(this: &Operator, from: EventsFrom) -> Result<EventPage, Error>;
    async fn mute(this: &Operator, code: &str, span: Duration) -> Result<(), Error>;
    async fn unmute(this: &Operator, code: &str) -> Result<(), Error>;
    async fn inventories(this: &Operator) -> Result<Vec<ServerInventory>, Error>;
    async fn accept_unknown_replicas(this: &Operator, server: ServerId) -> Result<(), Error>;
    async fn status_of(this: &Operator, master: MasterId) -> Result<Status, Error>;
    async fn add_master(
        this: &Operator,
        id: MasterId,
        raft_address: impl Into<String> + Send,
        client_address: impl Into<String> + Send,
        replaces: Option<MasterId>,
    ) -> Result<(), Error>;
    async fn remove_master(this: &Operator, id: MasterId) -> Result<(), Error>;
    async fn transfer_leader(this: &Operator, to: Option<MasterId>) -> Result<(), Error>;
    async fn build_snapshot(this: &Operator) -> Result<(), Error>;
    async fn mark_hash(this: &Operator) -> Result<u64, Error>;
    async fn state_hash(this: &Operator, master: MasterId, index: u64) -> Result<(Option<[u8; 32]>, u64), Error>;
    async fn status(this: &Operator) -> Result<Status, Error>;
    async fn unhealthy_chunks(
        this: &Operator,
        trouble: ChunkProblem,
        after: Option<ChunkId>,
    ) -> Result<(Vec<UnhealthyChunk>, Option<ChunkId>), Error>;
    async fn replicas_in_progress(this: &Operator) -> Result<u64, Error>;
    async fn compaction_status(this: &Operator) -> Result<CompactionStatus, Error>;
    async fn reclaimable(this: &Operator) -> Result<Option<u64>, Error>;
    async fn verify_replica(this: &Operator, extent: &Extent, replica: &Replica) -> Result<ReplicaCheck, Error>;
    async fn report_damage(
        this: &Operator,
        chunk: ChunkId,
        server: ServerId,
        replica: ReplicaNumber,
        found: &str,
    ) -> Result<(), Error>;
    async fn start_scrub(this: &Operator, servers: &[ServerId]) -> Result<ScrubStarted, Error>;
    async fn scrub_status(this: &Operator) -> Result<Vec<ServerScrub>, Error>;
    async fn upgrade_status(this: &Operator) -> Result<UpgradeStatus, Error>;
    async fn finish_upgrade(this: &Operator, level: u32) -> Result<(), Error>;
});

calls!(Precondition {
    fn holds(this: Precondition, found: Option<FileVersion>) -> bool;
});

calls!(ResumedDownload {
    fn forget(target: &Path) -> ();
});

calls!(ServerPlan {
    fn allows(this: &ServerPlan, change: AdminStateChange, force: bool) -> Result<(), WireError>;
});

calls!(StateTime {
    fn plus(this: StateTime, millis: u64) -> StateTime;
});

calls!(Table {
    fn row(this: &mut Table, cells: impl IntoIterator<Item = String>) -> ();
});

calls!(Tally {
    fn failed(this: &mut Tally, what: impl Into<String>, failure: Failure) -> ();
});

calls!(UpgradeStatus {
    fn in_the_way(this: &UpgradeStatus, level: u32) -> impl Iterator<Item = &MasterLevel>;
});

calls!(UserNames {
    fn here() -> UserNames;
});

calls!(WireError {
    fn new(code: ErrorCode, message: impl Into<String>) -> WireError;
    fn redirect(leader: impl Into<String>) -> WireError;
    fn action(this: WireError, action: Action) -> WireError;
    fn why(this: WireError, why: impl Into<String>) -> WireError;
    fn help(this: WireError, help: impl Into<String>) -> WireError;
    fn tried(this: WireError, what: impl Into<String>, result: impl Into<String>) -> WireError;
    fn is_transient(this: &WireError) -> bool;
    fn report(this: &WireError) -> String;
});

// These take or return types whose names are not exported.
const _: fn(&KeyFile, &Path, Token) = |key, path, token| {
    let _: KeyFile = KeyFile::issue(key, any());
    let _: Result<KeyFile, KeyFileError> = KeyFile::load_for(path, &key.holder);
    let _: Token = Token::sign(token.grant, &key.key);
    let _: Result<_, WireError> = Token::check(&token, ServerId(1), &key.key, any(), StateTime(0));
};
