//! Structs with all their fields, and enums with all their variants.

use std::time::Duration;

use gabion_client::{
    Admin, AuditAction, AuditEntry, AuditGap, AuditPage, AuditQuery, AuditRecord, ChunkId, ClientTls, Config,
    ConnectionKind, DefaultAccess, DirectoryGrant, ErrorCode, Extent, FsPath, HeldRoots, HolderId, HolderInfo,
    Identity, Ino, KeyChange, KeyInfo, KeyList, KeyPlan, KeyUse, MasterId, MasterRoots, OldKey, OwnRights, PlainKey,
    Program, Programs, Replica, Right, Rights, Role, RootId, RootStatus, ServerId, ServerProgram, SettingChange,
    SettingInfo, SettingList, SettingMutability, SettingSource, StoredExtent, Timeline, TlsMode, TlsStatus,
};

use crate::any;

all!(AuditAction {
    Remove,
    Trash,
    Replace,
    Rename,
    Restore,
    EmptyTrash,
    RemoveSnapshot
});
whole!(AuditEntry {
    time_ms: i64,
    user: Option<String>,
    action: AuditAction,
    path: FsPath,
    to: Option<FsPath>,
    files: u64,
    directories: u64,
    bytes: u64,
});
whole!(AuditGap {
    key: Identity,
    until_ms: i64
});
whole!(AuditPage { records: Vec<AuditRecord>, last: u64, more: bool, gaps: Vec<AuditGap> });
whole!(AuditQuery { after: u64, age_ms: Option<u64>, path: Option<FsPath>, key: Option<String> });
whole!(AuditRecord {
    number: u64,
    key: Identity,
    entry: AuditEntry
});
const _: [ClientTls; 2] = [ClientTls::Auto, ClientTls::Require];
whole!(ConnectionKind {
    level: u32,
    root: u32,
    is_encrypted: bool
});
all!(DefaultAccess { Full, None });
whole!(DirectoryGrant {
    path: FsPath,
    right: Right
});
whole!(HeldRoots { oldest: u32, roots: Vec<RootId> });
whole!(HolderInfo {
    id: HolderId,
    key: Identity,
    description: String,
    opened_ms: i64,
    grants: u64,
    silent_ms: u64,
    delegations: u64,
});
whole!(Identity { role: Role, id: String });
all!(KeyChange {
    Grant { names: Vec<String>, path: FsPath, right: Right },
    Withdraw { names: Vec<String>, path: FsPath },
    Default(value: DefaultAccess),
    Revoke(value: Identity),
});
whole!(KeyInfo { identity: Identity, is_revoked: bool, grants: Option<Vec<DirectoryGrant>>, uses: Vec<KeyUse> });
whole!(KeyList { default: DefaultAccess, keys: Vec<KeyInfo>, more: bool });
whole!(KeyPlan { changes: Vec<String>, warnings: Vec<String> });
whole!(KeyUse {
    time_ms: i64,
    address: String,
    kind: ConnectionKind
});
whole!(MasterRoots { id: MasterId, held: Result<HeldRoots, String> });
whole!(OldKey {
    identity: Identity,
    ago_ms: u64,
    address: String,
    has_new_key: bool
});
whole!(OwnRights {
    identity: Identity,
    rights: Rights,
    is_default: bool
});
whole!(PlainKey {
    identity: Identity,
    ago_ms: u64,
    address: String,
    level: u32
});
whole!(Program { level: u32, version: Option<String>, uptime_ms: Option<u64> });
whole!(Programs { is_from_leader: bool, masters: Vec<(MasterId, Program)>, servers: Vec<ServerProgram> });
all!(Right { Read, Write, Manage });
whole!(Rights { key: String, grants: Vec<DirectoryGrant> });
all!(Role {
    Master,
    Chunkserver,
    Client,
    Operator
});
whole!(RootId {
    number: u32,
    fingerprint: [u8; 8]
});
whole!(RootStatus {
    oldest: u32,
    newest: u32,
    masters: Vec<MasterRoots>,
    problems: Vec<String>,
    old_servers: Vec<String>,
    old_keys: Vec<OldKey>,
});
whole!(ServerProgram { server: ServerId, name: String, program: Option<Program>, is_silent: bool });
whole!(SettingChange { old: SettingInfo, new: SettingInfo, warnings: Vec<String> });
whole!(SettingInfo {
    key: String,
    value: Option<String>,
    source: SettingSource,
    mutability: SettingMutability,
    note: Option<String>,
    files: Vec<(MasterId, String)>,
});
whole!(SettingList { leader: MasterId, settings: Vec<SettingInfo>, warnings: Vec<String> });
const _: [SettingMutability; 3] = [
    SettingMutability::Online,
    SettingMutability::Restart,
    SettingMutability::Fixed,
];
const _: [SettingSource; 4] = [
    SettingSource::Default,
    SettingSource::File,
    SettingSource::Creation,
    SettingSource::Command,
];
fields!(StoredExtent { extent: Extent, proxies: Vec<Replica>, is_encoded: bool, shard: Option<(_, usize)> });
all!(TlsMode { Off, Prefer, Require });
whole!(TlsStatus { mode: TlsMode, old_servers: Vec<String>, plain_keys: Vec<PlainKey> });

const _: fn(u64) -> HolderId = HolderId;
const _: Timeline = Timeline::FIRST;

// The fields and variants that this release added to types that may grow.
fields!(Config {
    stall_timeout: Duration,
    tls: ClientTls
});
const _: [ErrorCode; 2] = [ErrorCode::Unknown, ErrorCode::HolderEnded];
const _: fn(ChunkId, Ino, ServerId, String) -> [Admin; 15] = |chunk, ino, server, key| {
    [
        Admin::Programs,
        Admin::LookUpChunks {
            chunks: vec![(chunk, ino)],
        },
        Admin::LookUpInode { ino, from: 0_u64 },
        Admin::Backup(any()),
        Admin::Restore(any()),
        Admin::Settings { key: Some(key.clone()) },
        Admin::ChangeSetting {
            key,
            value: None::<String>,
            apply: true,
        },
        Admin::Keys(any()),
        Admin::Audit(AuditQuery::default()),
        Admin::TlsStatus,
        Admin::SetTls {
            mode: TlsMode::Off,
            force: true,
            apply: true,
        },
        Admin::Roots(any()),
        Admin::Holders(any()),
        Admin::Erasure(any()),
        Admin::DiskPage { after: Some(server) },
    ]
};
