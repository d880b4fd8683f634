//! The rotation of the root key: which root keys the masters hold, and who still depends on an old one.

use serde::{Deserialize, Serialize};

use crate::ids::MasterId;
use crate::keys::Identity;

/// An operator's request about root keys. The answer is `Response::Roots`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootRequest {
    /// Reads the status.
    Status,
    /// Permanently retires every root key but the newest, and returns the status afterwards. Repeating it does nothing.
    Retire {
        /// Whether to retire them even if clients or operators have recently used keys that were issued from them.
        force: bool,
        /// Whether to make the change. Otherwise it is only checked.
        apply: bool,
    },
}

/// The state of a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootStatus {
    /// The number of the oldest root key that has not been retired.
    pub oldest: u32,
    /// The number of the newest root key that a master holds.
    pub newest: u32,
    /// What each master has answered, sorted by id.
    pub masters: Vec<MasterRoots>,
    /// One sentence for each master that does not respond, or does not hold the same root keys as the others.
    pub problems: Vec<String>,
    /// The names of the chunkservers whose key is not from the newest root key, at most [`crate::limits::BATCH_ROWS_MAX`].
    pub old_servers: Vec<String>,
    /// The clients and operators that have used a key from an older root key within the last day, the most recent first. At
    /// most [`crate::limits::BATCH_ROWS_MAX`] are listed.
    pub old_keys: Vec<OldKey>,
}

/// The root keys of one master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterRoots {
    /// The master's id.
    pub id: MasterId,
    /// Its answer, or why there was none.
    pub held: Result<HeldRoots, String>,
}

/// What a master reports about its root keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldRoots {
    /// The number of the oldest root key that has not been retired, as far as this master knows.
    pub oldest: u32,
    /// The root keys in its configuration, the oldest first. They may include a retired one.
    pub roots: Vec<RootId>,
}

/// Identifies a root key without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootId {
    /// Its number.
    pub number: u32,
    /// Tells apart two root keys that have the same number.
    pub fingerprint: [u8; 8],
}

/// A recent use of a key from an old root key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldKey {
    /// The role and name of the key, without the number of a root key.
    pub identity: Identity,
    /// Milliseconds since the old key was last recorded as being in use. Uses are recorded at most once an hour.
    pub ago_ms: u64,
    /// The address from which it was used.
    pub address: String,
    /// Whether a key with the same name from the newest root key has been used too.
    pub has_new_key: bool,
}
