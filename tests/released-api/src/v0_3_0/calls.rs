//! The new methods of earlier types, with the signatures that they had.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use gabion_client::versions::{Governance, VersionId, VersionInfo, VersionPage, Versioning};
use gabion_client::{
    Admin, At, AttributeFilter, Capacity, ChangeOptions, Client, ClientBuilder, Config, Defaults, DiskEncryption,
    Error, FileReader, FsPath, KeyFile, KeyPlan, KeyQuery, Load, LockEnd, Metadata, Operator, ScheduleInfo,
    ScheduleRule, SnapshotDetails, Timeline, Walk, WireError,
};

use crate::{any, spawned};

calls!(Admin {
    fn needs_nonce(this: &Admin) -> bool;
});

calls!(At {
    async fn find_version(
        this: &At,
        path: &FsPath,
        id: Option<VersionId>,
        filter: AttributeFilter,
    ) -> Result<(FsPath, Metadata), Error>;
    async fn open_version(
        this: &At,
        path: &FsPath,
        id: VersionId,
        filter: AttributeFilter,
    ) -> Result<(FileReader, Metadata), Error>;
    async fn update_version(
        this: &At,
        path: &FsPath,
        id: VersionId,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn delete_version(
        this: &At,
        path: &FsPath,
        id: VersionId,
        governance: Governance,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
    async fn add_delete_marker(this: &At, path: &FsPath, options: ChangeOptions) -> Result<Metadata, Error>;
});

calls!(AttributeFilter {
    fn with_revision(names: Vec<&str>) -> AttributeFilter;
    fn and_versions(this: AttributeFilter) -> AttributeFilter;
    fn all_with_versions() -> AttributeFilter;
});

calls!(ChangeOptions {
    fn if_unchanged(this: ChangeOptions, found: &Metadata) -> ChangeOptions;
});

calls!(Client {
    async fn is_encrypted_at_rest(this: &Client) -> Result<bool, Error>;
    async fn report_network_faults(this: &Client) -> ();
    async fn capacity(this: &Client, layout: Defaults) -> Result<Capacity, Error>;
    async fn snapshot_details(this: &Client, directory: Option<&FsPath>) -> Result<Vec<SnapshotDetails>, Error>;
    async fn lock_snapshot(this: &Client, directory: &FsPath, name: &str, end: LockEnd) -> Result<(), Error>;
    async fn set_snapshot_schedule(this: &Client, directory: &FsPath, rules: &[ScheduleRule]) -> Result<(), Error>;
    async fn snapshot_schedules(this: &Client, directory: Option<&FsPath>) -> Result<Vec<ScheduleInfo>, Error>;
    fn without_symlinks(this: &Client) -> Client;
    fn read_many(this: &Client, paths: Vec<FsPath>, concurrency: usize) -> BoxStream<'static, Result<Bytes, Error>>;
    fn open_bookmark(this: &Client, bookmark: &str) -> Result<FileReader, Error>;
    async fn list_versions(this: &Client, directory: &FsPath, query: KeyQuery) -> Result<VersionPage, Error>;
    async fn restore_version(
        this: &Client,
        path: &FsPath,
        id: VersionId,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error>;
});

calls!(ClientBuilder {
    fn key(this: ClientBuilder, key: KeyFile) -> ClientBuilder;
});

calls!(Config {
    fn for_recovery_tool(this: Config) -> Config;
    fn key_file(this: &Config) -> Option<&Path>;
});

calls!(Error {
    fn errno(this: &Error) -> i32;
});

calls!(FileReader {
    async fn read_ranges(this: &FileReader, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, Error>;
    fn bookmark(this: &FileReader) -> String;
    async fn read_into(
        this: &FileReader,
        offset: u64,
        length: u64,
        sink: impl FnMut(&[u8]) + Send,
    ) -> Result<(), Error>;
});

calls!(KeyFile {
    fn from_text(text: &str) -> Result<KeyFile, String>;
    fn to_text(this: &KeyFile) -> String;
});

calls!(Load {
    fn usable_for(this: Load, chunk_bytes: u64) -> Load;
});

calls!(Metadata {
    fn path_revisions(this: &Metadata) -> Vec<u64>;
    fn add_path_revisions(this: &mut Metadata, revisions: &[u64]) -> ();
    fn has_revision(this: &Metadata) -> bool;
    fn version_info(this: &Metadata) -> Option<VersionInfo>;
    fn versioning(this: &Metadata) -> Option<Versioning>;
});

calls!(Operator {
    async fn issue_key(this: &Operator, name: &str) -> Result<KeyFile, Error>;
    async fn resume_keys(this: &Operator, apply: bool) -> Result<KeyPlan, Error>;
    async fn disk_encryption(this: &Operator) -> Result<BTreeMap<[u8; 16], DiskEncryption>, Error>;
});

calls!(Timeline {
    fn base_of(number: u64) -> u64;
});

calls!(Walk {
    fn with_old_versions(this: Walk) -> Walk;
});

calls!(WireError {
    fn outdated_leader(message: impl Into<String>) -> WireError;
    fn is_outdated_leader(this: &WireError) -> bool;
});

// These calls take or return types whose names are not exported.
const _: fn(Operator, &mut Metadata) -> bool = |operator, metadata| {
    spawned(async move {
        let files: Vec<_> = Operator::all_missing_files(&operator).await?;
        Ok::<u64, Error>(files.iter().map(|file| file.missing_bytes).sum())
    });
    Metadata::set_posix(metadata, any());
    AttributeFilter::wants(&AttributeFilter::computed(&[], ["name"]), any())
};
