//! The new types at the root of the library, and the new fields and variants of earlier ones.

use std::fmt::Debug;

use gabion_client::versions::VersionChange;
use gabion_client::{
    Admin, AttributeChange, Capacity, Config, DiskEncryption, FsPath, Ino, Load, LockEnd, Period, ScheduleInfo,
    ScheduleRule, SnapshotDetails, SnapshotInfo,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

whole!(Capacity {
    bytes_total: u64,
    bytes_free: u64,
    servers: u32
});
calls!(Capacity {
    fn of(servers: &[Load], replicas: u8) -> Capacity;
});

all!(DiskEncryption {
    No,
    Unknown,
    Declared,
    Yes
});
calls!(DiskEncryption {
    fn name(this: DiskEncryption) -> &'static str;
    fn from_name(name: &str) -> DiskEncryption;
});

all!(LockEnd { AfterMs(value: u64), AtMs(value: i64) });

variants!(Period { Minutes(value: u32), Month });
calls!(Period {
    fn millis(this: Period) -> u64;
    fn next_after(this: Period, wall_ms: i64) -> i64;
});

whole!(ScheduleInfo { directory: FsPath, root: Ino, rules: Vec<(ScheduleRule, i64)> });

whole!(ScheduleRule {
    period: Period,
    keep_ms: u64,
    locked: bool
});

whole!(SnapshotDetails { info: SnapshotInfo, expires_ms: Option<i64>, locked_until_ms: Option<i64> });

implements!([Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    ScheduleInfo, SnapshotDetails
);
implements!([Copy + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for Capacity);
implements!([Copy + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for LockEnd, Period, ScheduleRule);
implements!([Copy + Debug + DeserializeOwned + Ord + Send + Serialize + Sync + Unpin] for DiskEncryption);

const _: [Period; 3] = [Period::HOUR, Period::DAY, Period::WEEK];

fields!(Config { is_recovery_tool: bool });
variants!(Admin { Nonce });
variants!(AttributeChange {
    Create { name: String, value: Vec<u8> },
    Replace { name: String, value: Vec<u8> },
    DropPrivileges,
    InheritGroup,
    RequireRevision(revision: _),
    RequireAncestor { depth: u32, directory: Ino },
    RequireInode(ino: Ino),
    Versions(change: VersionChange),
});
