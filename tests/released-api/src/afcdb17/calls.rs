//! Functions and methods, with the signatures that they had.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::{
    At, AttributeFilter, AuditPage, AuditQuery, Client, ClientBuilder, ClientTls, Config, Entry, Error, Extent,
    FileReader, FsPath, HolderId, HolderInfo, Identity, Ino, KeyChange, KeyList, KeyPlan, MasterId, Metadata,
    MetadataPage, Operator, OwnRights, Program, Programs, QuotaReport, Replica, Right, Rights, RootStatus, ServerId,
    ServerPlan, ServerProgram, SettingChange, SettingList, StateExport, StoredExtent, Timeline, TlsMode, TlsStatus,
};

use crate::spawned;

calls!(At {
    async fn walk(this: &At, path: &FsPath, filter: AttributeFilter) -> Result<MetadataPage, Error>;
    async fn quota(this: &At, path: &FsPath) -> Result<QuotaReport, Error>;
});

calls!(AttributeFilter {
    fn for_stat() -> AttributeFilter;
});

calls!(Client {
    async fn rights(this: &Client) -> Result<OwnRights, Error>;
    async fn check_right(this: &Client, base: Ino, path: &FsPath, right: Right) -> Result<(), Error>;
    async fn locate_stored(this: &Client, path: &FsPath) -> Result<(Entry, Vec<StoredExtent>), Error>;
    fn reader(this: &Client, of: &Metadata) -> FileReader;
});

calls!(ClientBuilder {
    fn tls(this: ClientBuilder, tls: ClientTls) -> ClientBuilder;
});

calls!(Config {
    fn with_tls(this: Config, tls: Option<ClientTls>) -> Config;
});

calls!(Extent {
    fn is_encoded(this: &Extent) -> bool;
});

calls!(FileReader {
    async fn reopen(this: &FileReader) -> Result<FileReader, Error>;
});

calls!(Identity {
    fn name_and_root(this: &Identity) -> (&str, u32);
    fn holder(this: &Identity) -> Identity;
});

calls!(Metadata {
    fn hole_bytes(this: &Metadata) -> u64;
    fn entries_stamp(this: &Metadata) -> Option<u64>;
});

calls!(Operator {
    async fn root_status(this: &Operator) -> Result<RootStatus, Error>;
    async fn retire_old_roots(this: &Operator, force: bool, apply: bool) -> Result<RootStatus, Error>;
    async fn estimate_server_plan(this: &Operator, server: ServerId) -> Result<(ServerPlan, bool), Error>;
    async fn keys(this: &Operator) -> Result<KeyList, Error>;
    async fn change_keys(this: &Operator, change: KeyChange, apply: bool) -> Result<KeyPlan, Error>;
    async fn audit(this: &Operator, query: AuditQuery) -> Result<AuditPage, Error>;
    async fn export_state(this: &Operator, master: MasterId, index: u64) -> Result<StateExport, Error>;
    async fn record_backup(this: &Operator) -> Result<(), Error>;
    async fn finish_restore(this: &Operator) -> Result<(), Error>;
    async fn settings(this: &Operator, key: Option<&str>) -> Result<SettingList, Error>;
    async fn change_setting(
        this: &Operator,
        key: &str,
        value: Option<&str>,
        apply: bool,
    ) -> Result<SettingChange, Error>;
    async fn holders(this: &Operator, file: Option<Ino>) -> Result<Vec<HolderInfo>, Error>;
    async fn evict_holder(this: &Operator, holder: HolderId, apply: bool) -> Result<HolderInfo, Error>;
    async fn programs(this: &Operator) -> Result<Programs, Error>;
    async fn tls_status(this: &Operator) -> Result<TlsStatus, Error>;
    async fn set_tls_mode(this: &Operator, mode: TlsMode, force: bool, apply: bool) -> Result<TlsStatus, Error>;
});

calls!(Program {
    fn own(uptime: Duration) -> Program;
    fn from_level(level: u32) -> Program;
});

calls!(Programs {
    fn of_master(this: &Programs, id: MasterId) -> Option<&Program>;
    fn of_server(this: &Programs, id: ServerId) -> Option<&Program>;
});

calls!(Replica {
    fn is_proxy(this: &Replica) -> bool;
});

calls!(Rights {
    fn full(key: String) -> Rights;
    fn is_full(this: &Rights) -> bool;
    fn allows(this: &Rights, right: Right, path: &FsPath) -> bool;
    fn allows_name(this: &Rights, path: &FsPath) -> bool;
    fn allows_somewhere(this: &Rights, right: Right) -> bool;
    fn names_below<'a>(this: &'a Rights, ancestor: &FsPath) -> BTreeSet<&'a str>;
});

calls!(ServerProgram {
    fn is_too_old(this: &ServerProgram, level: u32) -> bool;
    fn is_ready(this: &ServerProgram, level: u32) -> bool;
});

calls!(StateExport {
    async fn read(this: &StateExport, file: u32, offset: u64) -> Result<Bytes, Error>;
    async fn release(this: StateExport) -> ();
});

calls!(Timeline {
    fn next_at(this: Timeline, wall_ms: i64) -> Timeline;
    fn first_number(this: Timeline) -> u64;
    fn of_number(number: u64) -> Timeline;
});

// The future keeps the output of the work, and does not borrow the name of the user.
const _: fn(String) = |user| spawned(gabion_client::on_behalf_of(&user, async { 0_u8 }));
