//! The module `versions`.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use gabion_client::versions::{
    self, DefaultRetention, Governance, ListedVersion, Retention, RetentionMode, RetentionPeriod, VersionChange,
    VersionId, VersionInfo, VersionPage, Versioning,
};
use gabion_client::{AttributeChange, ChangeOptions, Metadata};
use serde::Serialize;
use serde::de::DeserializeOwned;

calls!(versions {
    fn version_position(key: &str, number: u64) -> String;
    fn split_version_position(position: &str) -> Option<(&str, u64)>;
});

whole!(DefaultRetention {
    mode: RetentionMode,
    period: RetentionPeriod
});

whole!(ListedVersion { key: String, metadata: Option<Metadata>, is_latest: bool });
calls!(ListedVersion {
    fn number(this: &ListedVersion) -> u64;
    fn position(this: &ListedVersion) -> String;
});

whole!(Retention {
    mode: RetentionMode,
    until_ms: i64
});

all!(RetentionMode { Governance, Compliance });

all!(RetentionPeriod { Days(value: u32), Years(value: u32) });
calls!(RetentionPeriod {
    fn days(this: RetentionPeriod) -> u64;
    fn ms(this: RetentionPeriod) -> u64;
});

all!(VersionChange {
    Enable,
    Suspend,
    ObjectLock(value: Option<DefaultRetention>),
    Retention { retention: Option<Retention>, bypass_governance: bool },
    LegalHold(value: bool),
});

all!(VersionId { Null, Number(value: u64) });

whole!(VersionInfo {
    number: u64,
    null_number: u64,
    created_ms: i64,
    is_marker: bool,
    is_old: bool,
    is_draft: bool,
    retention: Option<Retention>,
    has_legal_hold: bool,
});
calls!(VersionInfo {
    fn id(this: &VersionInfo) -> VersionId;
});

whole!(VersionPage { versions: Vec<ListedVersion>, next: Option<String> });

whole!(Versioning { is_suspended: bool, has_object_lock: bool, default_retention: Option<DefaultRetention> });

all!(Governance { Respect, Bypass });

implements!([Clone + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for VersionPage);
implements!([Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for ListedVersion);
implements!([Copy + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    VersionInfo, Versioning
);
implements!([Copy + Debug + DeserializeOwned + Display + Eq + Send + Serialize + Sync + Unpin] for RetentionMode);
implements!([Copy + Debug + DeserializeOwned + Display + FromStr + Ord + Send + Serialize + Sync + Unpin] for
    VersionId
);
implements!([Copy + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    DefaultRetention, Retention, RetentionPeriod, VersionChange
);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Governance);

implements!([From<VersionChange>] for AttributeChange, ChangeOptions);

const _: (&str, RetentionPeriod) = (versions::VERSIONS_DIRECTORY, versions::RETENTION_MAX);
