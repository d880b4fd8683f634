//! Key files, and the root keys that issue them **[format]**.

use std::fmt;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{FIRST_ROOT, Identity, Key, Purpose, Role, hex, unhex};
use crate::host::{durable, text_file};
use crate::ids::ClusterId;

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
    /// Other users may access the file. Only a file that root owns may be readable by its group.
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
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum KeyOwner {
    /// The cluster, whose key is the root key.
    #[display("the cluster's root")]
    Root,
    /// One identity.
    One(Identity),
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

    /// Reads a root key from the content of its file.
    ///
    /// # Errors
    /// The reason why `text` is no root key. The reason never quotes the secret.
    pub fn from_text(text: &str) -> Result<Self, String> {
        let (file, number) = KeyFile::parse(text)?;
        match file.holder {
            KeyOwner::Root => Ok(Self::of(file, number.unwrap_or(FIRST_ROOT))),
            KeyOwner::One(found) => Err(format!("it is the key for {found}")),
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

/// Returns whether a file with this owner and mode may hold a key. As in PostgreSQL, the group may read a file that root owns,
/// because that is how Kubernetes gives a Secret to a process without privileges.
fn is_private(owner: u32, mode: u32) -> bool {
    let forbidden = if owner == 0 { 0o037 } else { 0o077 };
    mode & forbidden == 0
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
    /// [`KeyFileError::Io`] if it cannot be read, [`KeyFileError::TooOpen`] if other users may access it,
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
        let metadata = std::fs::metadata(path).map_err(io)?;
        let mode = metadata.permissions().mode() & 0o7777;
        if !is_private(metadata.uid(), mode) {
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

    /// Reads a key from the content of a key file, such as a secret in an environment variable.
    ///
    /// # Errors
    /// The reason why `text` is no key, or that it is a root key. The reason never quotes the secret.
    pub fn from_text(text: &str) -> Result<Self, String> {
        match Self::parse(text)? {
            (file, None) if file.holder != KeyOwner::Root => Ok(file),
            _ => Err("it is the cluster's root key, which only masters may use".to_owned()),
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

    /// Returns the content of the key's file, including the secret.
    #[must_use]
    pub fn to_text(&self) -> String {
        self.text(None)
    }

    fn text(&self, number: Option<u32>) -> String {
        let (role, id) = match &self.holder {
            KeyOwner::Root => ("root".to_owned(), String::new()),
            KeyOwner::One(identity) => (identity.role.to_string(), identity.id.clone()),
        };
        toml::to_string(&KeyFileText {
            cluster: self.cluster.to_string(),
            role,
            id,
            number,
            key: hex(&self.key.bytes),
        })
        .expect("strings and a number are valid TOML")
    }

    fn write(&self, path: &Path, number: Option<u32>) -> Result<(), KeyFileError> {
        durable::create_file(path, self.text(number).as_bytes(), 0o600).map_err(|source| KeyFileError::Io {
            path: path.display().to_string(),
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::OpenOptionsExt as _;

    use super::super::tests::identity;
    use super::*;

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
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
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

    #[test]
    fn only_root_may_let_the_group_read_a_key() {
        let modes = [0o400, 0o600, 0o440, 0o640, 0o660, 0o604];
        assert_eq!(
            modes.map(|mode| is_private(0, mode)),
            [true, true, true, true, false, false]
        );
        assert_eq!(
            modes.map(|mode| is_private(7, mode)),
            [true, true, false, false, false, false]
        );
    }
}
