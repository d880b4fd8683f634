//! Keys as the masters know them: their grants, their revocation and their last use.

use serde::{Deserialize, Serialize};

use crate::access::{DirectoryGrant, Right, Rights};
use crate::keys::Identity;
use crate::path::FsPath;

/// An operator's request about keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRequest {
    /// Reads a page of the keys that have been used, granted a directory or revoked. Answer: `Response::KeyList`.
    List {
        /// The key after which the page begins; from the first if `None`.
        after: Option<Identity>,
    },
    /// Changes what keys may do. Repeating a change does nothing. Answer: `Response::KeyPlan`.
    Change {
        /// The change.
        change: KeyChange,
        /// Whether to make the change. Otherwise it is only validated and described.
        apply: bool,
    },
    /// Ends the suspension of all client keys that a restore of the masters has begun. Answer: `Response::KeyPlan`.
    Resume {
        /// Whether to end it. Otherwise that is only described.
        apply: bool,
    },
    /// Issues the key of a client that has been granted a directory. Needs TLS. Answer: `Response::IssuedKey`.
    Issue {
        /// The name of the key.
        name: String,
    },
    /// Pins the names of console users to other accounts. Answer: `Response::KeyPlan`.
    Pin(Box<super::pins::PinRequest>),
    /// As [`Self::List`], but only for the keys that have suspended grants, and only with those. This needs feature level 6.
    ListSuspended {
        /// The key after which the page begins; from the first if `None`.
        after: Option<Identity>,
    },
    /// Reads all that a person has. Answer: `Response::Person`.
    Person {
        /// The person's name.
        name: String,
        /// The number of credentials that earlier pages have had.
        skip: u32,
    },
}

/// A client's request for the key of one of its [delegates](crate::keys::Delegate). It needs TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The person's user name.
    pub person: String,
    /// The groups that the person has from now on, at most [`crate::limits::SIGN_IN_GROUPS_MAX`]. `None` keeps the previous ones.
    pub groups: Option<Vec<String>>,
}

/// The content of a key file. Its debug output omits the secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("IssuedKey(..)")]
pub struct IssuedKey(pub String);

/// A change to what keys may do **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyChange {
    /// Gives client keys a right on a directory, in place of any right that they had on the same path. A key's first grant
    /// confines it: the cluster's default no longer applies to it. A suspended grant on the path passes to the present directory.
    Grant {
        /// The names of the keys.
        names: Vec<String>,
        /// The directory.
        path: FsPath,
        /// The right.
        right: Right,
    },
    /// Withdraws the grant on a directory from client keys. A key that loses its last grant has no access.
    Withdraw {
        /// The names of the keys.
        names: Vec<String>,
        /// The path of the grant.
        path: FsPath,
    },
    /// Sets what client keys may do that have never been granted a directory.
    Default(DefaultAccess),
    /// Revokes a key permanently, and deletes the credentials that it owns.
    Revoke(Identity),
    /// Revokes the client key and the operator key with this name, and each console user that the masters know by it.
    RevokePerson(String),
    /// Accepts that client keys have lost the grants at and below a path. Until then, they cannot list what lies above.
    Forget {
        /// The names of the keys.
        names: Vec<String>,
        /// The path.
        path: FsPath,
    },
}

/// What a client key may do that has never been granted a directory **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultAccess {
    /// Everything, as with `manage` on `/`.
    #[default]
    Full,
    /// Nothing.
    None,
}

/// What a [`KeyChange`] does or would do, in sentences for the operator.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyPlan {
    /// One sentence for each key whose access changes. It is empty if there is nothing to do.
    pub changes: Vec<String>,
    /// Consequences that the operator may not expect.
    pub warnings: Vec<String>,
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyList {
    /// What client keys may do that have never been granted a directory.
    pub default: DefaultAccess,
    /// The keys, sorted by role and name.
    pub keys: Vec<KeyInfo>,
    /// Whether more keys follow the last.
    pub more: bool,
}

/// What the masters know about a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfo {
    /// The role and name of the key, without the number of a root key.
    pub identity: Identity,
    /// Whether the key has been revoked.
    pub is_revoked: bool,
    /// The grants of a confined key; `None` if it has never been granted a directory.
    pub grants: Option<Vec<DirectoryGrant>>,
    /// The last use of the key for each kind of connection, the newest first. The times are accurate to an hour.
    pub uses: Vec<KeyUse>,
}

/// A connection that was made with a key **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    /// When the connection was open, in milliseconds since 1970 on the leader's clock.
    pub time_ms: i64,
    /// The address that it came from, without the port.
    pub address: String,
    /// The kind of connection.
    pub kind: ConnectionKind,
}

/// The properties of a connection that an operator must know before requiring TLS or retiring a root key **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionKind {
    /// The highest feature level that the connecting program supports.
    pub level: u32,
    /// The number of the root key that the key was issued from.
    pub root: u32,
    /// Whether the connection used TLS.
    pub is_encrypted: bool,
}

/// What the key that asks may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRights {
    /// The identity that the key proves.
    pub identity: Identity,
    /// The grants that apply to it.
    pub rights: Rights,
    /// Whether these are the cluster's default for client keys, because the key has never been granted a directory.
    pub is_default: bool,
}
