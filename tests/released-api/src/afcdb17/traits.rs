//! The traits that each new type implements, including the automatic ones that a new private field can take away.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use gabion_client::health::{AccessFacts, ErasureFacts, Observations, RecoveryFacts};
use gabion_client::{
    AuditAction, AuditEntry, AuditGap, AuditPage, AuditQuery, AuditRecord, ClientTls, ConnectionKind, DefaultAccess,
    DirectoryGrant, HeldRoots, HolderId, HolderInfo, Identity, KeyChange, KeyInfo, KeyList, KeyPlan, KeyUse,
    MasterRoots, OldKey, OwnRights, PlainKey, Program, Programs, Right, Rights, Role, RootId, RootStatus,
    ServerProgram, SettingChange, SettingInfo, SettingList, SettingMutability, SettingSource, StateExport,
    StoredExtent, TlsMode, TlsStatus,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

implements!([Clone + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    AuditQuery, KeyPlan, Programs
);
implements!([Clone + Debug + Default + Eq + Send + Sync + Unpin] for ErasureFacts, Observations);
implements!([Clone + Debug + DeserializeOwned + Display + Hash + Ord + Send + Serialize + Sync + Unpin] for Identity);
implements!([Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    AuditEntry, AuditGap, AuditPage, AuditRecord, DirectoryGrant, HeldRoots, HolderInfo, KeyChange, KeyInfo, KeyList,
    KeyUse, MasterRoots, OldKey, OwnRights, PlainKey, Program, Rights, RootStatus, ServerProgram, SettingChange,
    SettingInfo, SettingList, TlsStatus
);
implements!([Clone + Debug + Send + Sync + Unpin] for StoredExtent);
implements!([Copy + Debug + Default + DeserializeOwned + Display + Eq + Send + Serialize + Sync + Unpin] for TlsMode);
implements!([Copy + Debug + Default + DeserializeOwned + Display + Eq + Send + Sync + Unpin] for ClientTls);
implements!([Copy + Debug + Default + DeserializeOwned + Display + FromStr + Hash + Ord + Send + Serialize + Sync + Unpin] for
    HolderId
);
implements!([Copy + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for DefaultAccess);
implements!([Copy + Debug + Default + Eq + Send + Sync + Unpin] for AccessFacts, RecoveryFacts);
implements!([Copy + Debug + DeserializeOwned + Display + Hash + Ord + Send + Serialize + Sync + Unpin] for
    Right, Role
);
implements!([Copy + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    AuditAction, RootId, SettingMutability, SettingSource
);
implements!([Copy + Debug + DeserializeOwned + Ord + Send + Serialize + Sync + Unpin] for ConnectionKind);
implements!([Debug + Send + Sync + Unpin] for StateExport);

implements!([FromStr<Err = String>] for ClientTls, TlsMode);
implements!([TryFrom<String, Error = String>] for ClientTls);
