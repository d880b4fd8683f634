//! Keys: the root key, the keys derived from it for each identity, tickets, and key files.
//!
//! Only masters hold the root key. Every other identity holds one key derived from it (HMAC-SHA-256, RFC 2104), so
//! masters can derive all keys and store none. A client that connects to a chunkserver presents a [`Ticket`]. The key
//! of that connection is derived from the *server's* key and the ticket, and the master sends it to the client wrapped
//! under the client's own key. So both peers prove their identity to each other, and no key crosses the wire bare.
//!
//! A cluster's root keys are numbered. A key from a later one than the first has that number in its id, as in `ann@2`.
//!
//! Invariants: keys never appear in `Debug`, logs or arguments; MACs are compared in constant time; each use of a key
//! has its own label, so that a MAC made for one purpose never serves another **[format]**.

use std::fmt;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{ErrorCode, WireError};
use crate::host::text_file;
use crate::ids::{ClusterId, ServerId, StateTime};
use crate::messages::encode;

/// Bytes of a truncated MAC: 128 bits, as RFC 2104 §5 allows.
pub const MAC_BYTES: usize = 16;

/// The number of the root key that a cluster is created with.
pub const FIRST_ROOT: u32 = 1;

/// The role of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Keeps the namespace; its id is its Raft node id.
    Master,
    /// Stores chunks; its id is its name.
    Chunkserver,
    /// Reads and writes files.
    Client,
    /// Reads and writes files, and administers the cluster.
    Operator,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "master",
            Self::Chunkserver => "chunkserver",
            Self::Client => "client",
            Self::Operator => "operator",
        })
    }
}

/// The identity of a peer, which its key proves.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// Its role.
    pub role: Role,
    /// Its id within that role.
    pub id: String,
}

impl Identity {
    /// Returns the name of the key's holder, and the number of the root key that the key was issued from. A key from a later
    /// root than the first has that number at the end of its id, as in `ann@2`.
    #[must_use]
    pub fn name_and_root(&self) -> (&str, u32) {
        let split = self.id.rsplit_once('@');
        let numbered = split.and_then(|(name, root)| Some((name, root.parse().ok()?)));
        numbered.unwrap_or((&self.id, FIRST_ROOT))
    }

    /// Returns the identity without the number of a root key. Grants, revocations and sessions belong to this identity, so
    /// they apply to the holder's keys from every root.
    #[must_use]
    pub fn holder(&self) -> Self {
        Self {
            role: self.role,
            id: self.name_and_root().0.to_owned(),
        }
    }
}

/// Returns the error for a peer whose key was issued from a root key that has been retired.
#[must_use]
pub fn root_retired(identity: &Identity) -> WireError {
    let (holder, root) = (identity.holder(), identity.name_and_root().1);
    let message =
        format!("authentication failed: the key for {holder} is from root key {root}, which has been retired");
    WireError::new(ErrorCode::WrongKey, message).help("ask an operator for a key from the current root key")
}

/// Returns whether `name` may be the name of a key's holder.
#[must_use]
pub fn is_key_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_');
    (1..=crate::limits::KEY_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The id in a hello is logged before it is proved, so anybody can choose it.
        write!(f, "{} {}", self.role, crate::text::printable(&self.id))
    }
}

/// The use of a key. Each has its own label in the MAC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Deriving an identity's key from the root key.
    Identity,
    /// The proof of the side that opened the connection, in the handshake.
    ProofOfDialer,
    /// The proof of the side that accepted the connection, in the handshake.
    ProofOfAcceptor,
    /// Signing chunk tokens.
    Token,
    /// Deriving a connection's key from a ticket.
    Ticket,
    /// Wrapping a connection's key.
    Wrap,
    /// Signing the records that a chunkserver passes on to the masters.
    Record,
    /// Identifying a root key to operators.
    Fingerprint,
}

impl Purpose {
    fn label(self) -> &'static [u8] {
        match self {
            Self::Identity => b"gabion identity v1",
            Self::ProofOfDialer => b"gabion proof dialer v1",
            Self::ProofOfAcceptor => b"gabion proof acceptor v1",
            Self::Token => b"gabion token v1",
            Self::Ticket => b"gabion ticket v1",
            Self::Wrap => b"gabion wrap v1",
            Self::Record => b"gabion record v1",
            Self::Fingerprint => b"gabion fingerprint v1",
        }
    }
}

/// A secret of 256 bits.
#[derive(Clone)]
pub struct Key {
    bytes: [u8; 32],
    /// The HMAC that has processed the key already: this saves half the work of a short MAC, and every small file takes
    /// six.
    keyed: Hmac<Sha256>,
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(secret)")
    }
}

impl Key {
    /// Returns a new random key.
    ///
    /// # Panics
    /// If the operating system provides no randomness.
    #[must_use]
    pub fn random() -> Self {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).expect("the operating system provides randomness");
        Self::from_bytes(bytes)
    }

    /// Returns the key with these bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        let keyed = Hmac::new_from_slice(&bytes).expect("HMAC takes keys of any length");
        Self { bytes, keyed }
    }

    fn hmac(&self, purpose: Purpose, data: &[u8]) -> Hmac<Sha256> {
        let mut mac = self.keyed.clone();
        let label = purpose.label();
        // The label's length comes first, so that no label and data together equal another label and data.
        mac.update(&[label.len() as u8]);
        mac.update(label);
        mac.update(data);
        mac
    }

    /// Returns a key that is derived from this one for `purpose` and `data`.
    #[must_use]
    pub fn derive(&self, purpose: Purpose, data: &[u8]) -> Self {
        Self::from_bytes(self.hmac(purpose, data).finalize().into_bytes().into())
    }

    /// Returns the MAC of `data` for `purpose`, truncated to [`MAC_BYTES`].
    #[must_use]
    pub fn mac(&self, purpose: Purpose, data: &[u8]) -> [u8; MAC_BYTES] {
        let full: [u8; 32] = self.hmac(purpose, data).finalize().into_bytes().into();
        let mut mac = [0; MAC_BYTES];
        mac.copy_from_slice(&full[..MAC_BYTES]);
        mac
    }

    /// Returns whether `mac` is this key's MAC of `data` for `purpose`, in constant time.
    #[must_use]
    pub fn verify(&self, purpose: Purpose, data: &[u8], mac: &[u8; MAC_BYTES]) -> bool {
        self.hmac(purpose, data).verify_truncated_left(mac).is_ok()
    }

    /// Returns the key of `identity` in `cluster`, derived from this root key.
    #[must_use]
    pub fn identity_key(&self, cluster: ClusterId, identity: &Identity) -> Self {
        self.derive(Purpose::Identity, &encode(&(cluster, identity)))
    }
}

/// What a client or chunkserver presents to a chunkserver to connect to it. Worthless without its connection key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// The identity that may present it.
    pub bearer: Identity,
    /// The chunkserver that accepts it.
    pub server: ServerId,
    /// State time at which it expires.
    pub expires: StateTime,
    /// A random number, so that no two tickets share a key.
    pub nonce: [u8; 16],
}

/// Returns the key of the connection that `ticket` opens. The target server and the masters derive the same one.
#[must_use]
pub fn connection_key(server_key: &Key, ticket: &Ticket) -> Key {
    server_key.derive(Purpose::Ticket, &encode(ticket))
}

/// Returns the connection key of `ticket`, wrapped so that only the ticket's bearer can read it.
#[must_use]
pub fn wrap_connection_key(server_key: &Key, bearer_key: &Key, ticket: &Ticket) -> [u8; 32] {
    xor(&connection_key(server_key, ticket).bytes, &wrapping(bearer_key, ticket))
}

/// Returns the connection key that [`wrap_connection_key`] wrapped. With another `bearer_key` the result is noise, and
/// the handshake fails.
#[must_use]
pub fn unwrap_connection_key(bearer_key: &Key, ticket: &Ticket, wrapped: &[u8; 32]) -> Key {
    Key::from_bytes(xor(wrapped, &wrapping(bearer_key, ticket)))
}

/// Returns a one-time pad: the ticket's nonce makes it a new one for each ticket.
fn wrapping(bearer_key: &Key, ticket: &Ticket) -> Key {
    bearer_key.derive(Purpose::Wrap, &encode(ticket))
}

fn xor(bytes: &[u8; 32], pad: &Key) -> [u8; 32] {
    std::array::from_fn(|i| bytes[i] ^ pad.bytes[i])
}

/// Returns the SHA-256 of `parts`, one after the other.
#[must_use]
pub fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = Sha256::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().into()
}

/// Returns `bytes` as lower-case hexadecimal digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    use fmt::Write as _;
    bytes
        .iter()
        .fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        })
}

/// Returns the `N` bytes that `text` spells as hexadecimal digits; `None` if it is anything else.
#[must_use]
pub fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    if text.len() != N * 2 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let mut bytes = [0; N];
    for (i, byte) in bytes.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[i * 2..i * 2 + 2], 16).ok()?;
    }
    Some(bytes)
}

fn describe_io(path: &str, error: &std::io::Error) -> String {
    if error.kind() == std::io::ErrorKind::AlreadyExists {
        format!("cannot create {path}: it already exists, and key files are never overwritten")
    } else {
        format!("cannot use key file {path}: {error}")
    }
}

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("{}", describe_io(.path, .source))]
    Io {
        /// The file.
        path: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// Group or others may access the file.
    #[error("key file {path} is accessible to other users (mode {mode:o}); run `chmod 600 {path}`")]
    TooOpen {
        /// The file.
        path: String,
        /// Its permission bits.
        mode: u32,
    },
    /// The file does not hold a key.
    #[error("{path} is not a valid key file: {why}")]
    Malformed {
        /// The file.
        path: String,
        /// What is wrong; never the key itself.
        why: String,
    },
    /// The file holds the key of another owner than is needed here.
    #[error("key file {path} contains the key for {found}, but the key for {needed} is required")]
    WrongHolder {
        /// The file.
        path: String,
        /// The owner of the key in the file.
        found: String,
        /// The owner whose key is needed.
        needed: String,
    },
}

/// The owner of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOwner {
    /// The cluster, whose key is the root key.
    Root,
    /// One identity.
    One(Identity),
}

impl fmt::Display for KeyOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => f.write_str("the cluster's root"),
            Self::One(identity) => identity.fmt(f),
        }
    }
}

/// The content of a key file.
#[derive(Debug, Clone)]
pub struct KeyFile {
    /// The cluster that the key belongs to.
    pub cluster: ClusterId,
    /// The owner of the key.
    pub holder: KeyOwner,
    /// The key.
    pub key: Key,
}

/// One of a cluster's root keys.
#[derive(Debug, Clone)]
pub struct RootKey {
    /// The cluster that the key belongs to.
    pub cluster: ClusterId,
    /// The number of the key, from [`FIRST_ROOT`] on.
    pub number: u32,
    /// The key.
    pub key: Key,
}

impl RootKey {
    /// Returns the first root key of a new cluster.
    #[must_use]
    pub fn random() -> Self {
        Self::of(KeyFile::new_root(), FIRST_ROOT)
    }

    /// Returns the root key of clusters without authentication, which is public.
    #[must_use]
    pub fn insecure() -> Self {
        Self::of(KeyFile::insecure_root(), FIRST_ROOT)
    }

    fn of(KeyFile { cluster, key, .. }: KeyFile, number: u32) -> Self {
        Self { cluster, number, key }
    }

    /// Returns a random successor, which cannot be computed from this key; `None` if there is no higher number.
    #[must_use]
    pub fn next(&self) -> Option<Self> {
        Some(Self {
            cluster: self.cluster,
            number: self.number.checked_add(1)?,
            key: Key::random(),
        })
    }

    /// Returns a value that identifies this key, and does not reveal it.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 8] {
        let mac = self.key.mac(Purpose::Fingerprint, &[]);
        std::array::from_fn(|i| mac[i])
    }

    /// Returns the identity that `holder` has under this root key, and the key that proves it.
    #[must_use]
    pub fn key_for(&self, holder: &Identity) -> (Identity, Key) {
        let id = match self.number {
            FIRST_ROOT => holder.id.clone(),
            number => format!("{}@{number}", holder.id),
        };
        let identity = Identity { role: holder.role, id };
        let key = self.key.identity_key(self.cluster, &identity);
        (identity, key)
    }

    /// Returns the content of a key file for `holder`.
    #[must_use]
    pub fn issue(&self, holder: &Identity) -> KeyFile {
        let (identity, key) = self.key_for(holder);
        KeyFile {
            cluster: self.cluster,
            holder: KeyOwner::One(identity),
            key,
        }
    }

    /// Reads the root key in the file at `path`.
    ///
    /// # Errors
    /// As [`KeyFile::load_for`].
    pub fn load(path: &Path) -> Result<Self, KeyFileError> {
        let (file, number) = KeyFile::read(path)?;
        match file.holder {
            KeyOwner::Root => Ok(Self::of(file, number.unwrap_or(FIRST_ROOT))),
            KeyOwner::One(found) => Err(wrong_holder(path, &found, &KeyOwner::Root)),
        }
    }

    /// Writes the key to a new file at `path`.
    ///
    /// # Errors
    /// As [`KeyFile::create`].
    pub fn create(&self, path: &Path) -> Result<(), KeyFileError> {
        let file = KeyFile {
            cluster: self.cluster,
            holder: KeyOwner::Root,
            key: self.key.clone(),
        };
        file.write(path, (self.number != FIRST_ROOT).then_some(self.number))
    }
}

fn wrong_holder(path: &Path, found: &dyn fmt::Display, needed: &dyn fmt::Display) -> KeyFileError {
    KeyFileError::WrongHolder {
        path: path.display().to_string(),
        found: found.to_string(),
        needed: needed.to_string(),
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFileText {
    cluster: String,
    role: String,
    #[serde(default)]
    id: String,
    /// The number of a root key after the first. Releases that know only one root key refuse a file with this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    number: Option<u32>,
    key: String,
}

impl KeyFile {
    /// Returns the root key of a new cluster.
    #[must_use]
    pub fn new_root() -> Self {
        Self {
            cluster: ClusterId::random(),
            holder: KeyOwner::Root,
            key: Key::random(),
        }
    }

    /// Returns the root key of clusters without authentication, which is public.
    #[must_use]
    pub fn insecure_root() -> Self {
        Self {
            cluster: ClusterId([0; 16]),
            holder: KeyOwner::Root,
            key: Key::from_bytes([0; 32]),
        }
    }

    /// Returns the key of `identity`, derived from this root key.
    ///
    /// # Panics
    /// If this is not a root key.
    #[must_use]
    pub fn issue(&self, identity: Identity) -> Self {
        assert_eq!(self.holder, KeyOwner::Root, "only the root key issues keys");
        Self {
            cluster: self.cluster,
            key: self.key.identity_key(self.cluster, &identity),
            holder: KeyOwner::One(identity),
        }
    }

    /// Reads the key file at `path`.
    ///
    /// # Errors
    /// [`KeyFileError::Io`] if it cannot be read, [`KeyFileError::TooOpen`] if group or others may access it,
    /// [`KeyFileError::Malformed`] if it does not hold a key, [`KeyFileError::WrongHolder`] if it holds a later root key than
    /// the cluster's first.
    pub fn load(path: &Path) -> Result<Self, KeyFileError> {
        match Self::read(path)? {
            (file, None) => Ok(file),
            // `issue` would not know the number.
            (file, Some(_)) => Err(wrong_holder(
                path,
                &file.holder,
                &"a client, an operator or a chunkserver",
            )),
        }
    }

    /// Returns the key in the file at `path`, and its number if it is a later root key than the first.
    fn read(path: &Path) -> Result<(Self, Option<u32>), KeyFileError> {
        let shown = path.display().to_string();
        let io = |source| KeyFileError::Io {
            path: shown.clone(),
            source,
        };
        let mode = std::fs::metadata(path).map_err(io)?.permissions().mode() & 0o7777;
        if mode & 0o077 != 0 {
            return Err(KeyFileError::TooOpen { path: shown, mode });
        }
        let text = text_file::read(path).map_err(io)?;
        Self::parse(&text).map_err(|why| KeyFileError::Malformed { path: shown, why })
    }

    /// Reads the key file at `path`, which must hold the key of `needed`. That key may be from any root key.
    ///
    /// # Errors
    /// As [`Self::load`], and [`KeyFileError::WrongHolder`] if it holds another key.
    pub fn load_for(path: &Path, needed: &KeyOwner) -> Result<Self, KeyFileError> {
        let file = Self::load(path)?;
        match (&file.holder, needed) {
            (found, _) if found == needed => Ok(file),
            (KeyOwner::One(found), KeyOwner::One(holder)) if found.holder() == *holder => Ok(file),
            (found, _) => Err(wrong_holder(path, found, needed)),
        }
    }

    fn parse(text: &str) -> Result<(Self, Option<u32>), String> {
        // A parse error of toml quotes the line, which may be the key: so the error does not contain it.
        let text: KeyFileText = toml::from_str(text)
            .map_err(|_| "expected TOML with the fields `cluster`, `role`, `id` and `key`".to_owned())?;
        let holder = match text.role.as_str() {
            "root" => KeyOwner::Root,
            role => KeyOwner::One(Identity {
                role: match role {
                    "master" => Role::Master,
                    "chunkserver" => Role::Chunkserver,
                    "client" => Role::Client,
                    "operator" => Role::Operator,
                    other => return Err(format!("unknown role {other:?}")),
                },
                id: text.id,
            }),
        };
        if text
            .number
            .is_some_and(|number| number <= FIRST_ROOT || holder != KeyOwner::Root)
        {
            return Err("only a root key has the field `number`, which must be at least 2".to_owned());
        }
        let file = Self {
            cluster: text
                .cluster
                .parse()
                .map_err(|e: crate::ids::IdParseError| e.to_string())?,
            holder,
            key: Key::from_bytes(unhex(&text.key).ok_or("the key must consist of 64 hexadecimal digits")?),
        };
        Ok((file, text.number))
    }

    /// Writes the key to a new file at `path` that only its owner can read. An existing file is never replaced: a lost
    /// root key is a lost cluster.
    ///
    /// # Errors
    /// [`KeyFileError::Io`], also if the file exists.
    pub fn create(&self, path: &Path) -> Result<(), KeyFileError> {
        self.write(path, None)
    }

    fn write(&self, path: &Path, number: Option<u32>) -> Result<(), KeyFileError> {
        let (role, id) = match &self.holder {
            KeyOwner::Root => ("root".to_owned(), String::new()),
            KeyOwner::One(identity) => (identity.role.to_string(), identity.id.clone()),
        };
        let text = toml::to_string(&KeyFileText {
            cluster: self.cluster.to_string(),
            role,
            id,
            number,
            key: hex(&self.key.bytes),
        })
        .expect("strings and a number are valid TOML");
        let write = || {
            use std::io::Write as _;
            let mut file = std::fs::OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().map_err(|source| KeyFileError::Io {
            path: path.display().to_string(),
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(role: Role, id: &str) -> Identity {
        Identity { role, id: id.into() }
    }

    #[test]
    fn golden_derivation() {
        let root = Key::from_bytes([1; 32]);
        let key = root.identity_key(ClusterId([2; 16]), &identity(Role::Client, "a"));
        assert_eq!(hex(&key.mac(Purpose::Token, b"x")).len(), 32);
        // Frozen: a change here makes every issued key useless.
        assert_eq!(hex(&key.bytes), include_str!("golden/identity_key.hex").trim());
    }

    #[test]
    fn keys_differ_by_role_id_cluster_and_purpose() {
        let root = Key::from_bytes([1; 32]);
        let cluster = ClusterId([2; 16]);
        let key = |c, role, id: &str| root.identity_key(c, &identity(role, id));
        let base = key(cluster, Role::Client, "a");
        assert_ne!(base, key(cluster, Role::Operator, "a"));
        assert_ne!(base, key(cluster, Role::Client, "b"));
        assert_ne!(base, key(ClusterId([3; 16]), Role::Client, "a"));
        assert!(!base.verify(Purpose::Ticket, b"x", &base.mac(Purpose::Token, b"x")));
        assert_eq!(format!("{base:?}"), "Key(secret)");
    }

    #[test]
    fn a_wrapped_key_opens_only_for_its_bearer() {
        let (server, bearer) = (Key::random(), Key::random());
        let ticket = Ticket {
            bearer: identity(Role::Client, "a"),
            server: ServerId(1),
            expires: StateTime(9),
            nonce: [7; 16],
        };
        let wrapped = wrap_connection_key(&server, &bearer, &ticket);
        assert_eq!(
            unwrap_connection_key(&bearer, &ticket, &wrapped),
            connection_key(&server, &ticket)
        );
        assert_ne!(
            unwrap_connection_key(&Key::random(), &ticket, &wrapped),
            connection_key(&server, &ticket)
        );
    }

    #[test]
    fn root_keys_have_golden_files_and_number_the_keys_that_they_issue() {
        let dir = tempfile::tempdir().unwrap();
        let ann = identity(Role::Client, "ann");
        for (number, line, id) in [(1, "", "ann"), (2, "number = 2\n", "ann@2")] {
            let (cluster, key) = (ClusterId([2; 16]), Key::from_bytes([1; 32]));
            let (root, path) = (RootKey { cluster, number, key }, dir.path().join(number.to_string()));
            root.create(&path).unwrap();
            let digits = "01".repeat(32);
            let golden = format!("cluster = \"{cluster}\"\nrole = \"root\"\nid = \"\"\n{line}key = \"{digits}\"\n");
            assert_eq!(std::fs::read_to_string(&path).unwrap(), golden);
            assert_eq!(hex(&root.fingerprint()), "94315a6585280a51");
            assert_eq!(KeyFile::load(&path).is_ok(), number == 1);

            let issued = dir.path().join(id);
            RootKey::load(&path).unwrap().issue(&ann).create(&issued).unwrap();
            let file = KeyFile::load_for(&issued, &KeyOwner::One(ann.clone())).unwrap();
            let numbered = identity(Role::Client, id);
            assert_eq!(numbered.name_and_root(), ("ann", number));
            assert_eq!(file.key, root.key.identity_key(cluster, &numbered));
            assert_eq!(file.holder, KeyOwner::One(numbered));
            assert!(matches!(RootKey::load(&issued), Err(KeyFileError::WrongHolder { .. })));
            assert_ne!(root.next().unwrap().key, root.next().unwrap().key);
        }
    }

    #[test]
    fn key_files_are_private_and_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("root.key");
        let root = KeyFile::new_root();
        root.create(&path).unwrap();
        assert!(matches!(root.create(&path), Err(KeyFileError::Io { .. })));
        let loaded = KeyFile::load_for(&path, &KeyOwner::Root).unwrap();
        assert_eq!((loaded.cluster, &loaded.key), (root.cluster, &root.key));
        let needed = KeyOwner::One(identity(Role::Client, "a"));
        assert!(matches!(
            KeyFile::load_for(&path, &needed),
            Err(KeyFileError::WrongHolder { .. })
        ));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(KeyFile::load(&path), Err(KeyFileError::TooOpen { .. })));
        let wrong = dir.path().join("wrong.key");
        std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&wrong)
            .unwrap();
        assert!(matches!(KeyFile::load(&wrong), Err(KeyFileError::Malformed { .. })));
    }
}
