//! The subcommand `gabion-master keys`: creates the root keys of a cluster, and issues keys from them. It works on
//! files alone; no master needs to run.

use std::io::ErrorKind;
use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, KeyFileError, Role, RootKey, hex, is_key_name};
use gabion_protocol::limits::KEY_NAME_BYTES_MAX;

/// What to do with keys.
#[derive(Debug, Clone, Subcommand)]
pub enum KeysCommand {
    /// Create the root key for a new cluster. Only the masters need this key, so keep it secret.
    #[command(after_help = "\
Copy the key to every master, and keep a copy in a safe place: you cannot restore a backup without it.

Example:
  gabion-master keys new --out root.key")]
    New {
        /// The key file to create. An existing file is never overwritten.
        #[arg(long)]
        out: PathBuf,
    },
    /// Create the next root key for an existing cluster, to replace its current one.
    #[command(after_help = "\
Run this command once, and copy the new key to every master. `gabion admin root rotate` does this for you, and guides
you through all the other steps.

Example:
  gabion-master keys next --root previous-root.key --out root.key")]
    Next {
        /// The file with the root key that you are replacing. It is not changed.
        #[arg(long)]
        root: PathBuf,
        /// The key file to create. An existing file is never overwritten.
        #[arg(long)]
        out: PathBuf,
    },
    /// Issue a key for a client, an operator or a chunkserver.
    #[command(after_help = "\
Examples:
  gabion-master keys issue --root root.key --role client --id ann --out ann.key
  gabion-master keys issue --root root.key --role operator --id admin --out admin.key
  gabion-master keys issue --root root.key --role chunkserver --id c4 --out c4.key")]
    Issue {
        /// The cluster's root key file.
        #[arg(long)]
        root: PathBuf,
        /// The key's role, which determines its permissions.
        #[arg(long)]
        role: IssuedRole,
        /// The name of the key's holder. For a chunkserver, it must match `name` in the chunkserver's configuration.
        #[arg(long)]
        id: String,
        /// The key file to create. An existing file is never overwritten.
        #[arg(long)]
        out: PathBuf,
    },
}

/// The roles that keys are issued for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum IssuedRole {
    /// Can read and write files.
    Client,
    /// Can read and write files, and administer the cluster.
    Operator,
    /// Can join the cluster as a chunkserver.
    Chunkserver,
}

impl From<IssuedRole> for Role {
    fn from(role: IssuedRole) -> Self {
        match role {
            IssuedRole::Client => Self::Client,
            IssuedRole::Operator => Self::Operator,
            IssuedRole::Chunkserver => Self::Chunkserver,
        }
    }
}

fn file_error(error: KeyFileError) -> WireError {
    let code = match &error {
        KeyFileError::Io { source, .. } if source.kind() == ErrorKind::AlreadyExists => ErrorCode::Exists,
        KeyFileError::Io { source, .. } if source.kind() == ErrorKind::NotFound => ErrorCode::NotFound,
        _ => ErrorCode::WrongKey,
    };
    WireError::new(code, error.to_string())
}

/// Executes `command` and returns a sentence for the operator that says which key was written to which file.
///
/// # Errors
/// If the holder's name is not valid, or a key file cannot be read, is not the root key, or already exists. Nothing is written then.
pub fn run(command: &KeysCommand) -> Result<String, WireError> {
    let invalid = |message| WireError::new(ErrorCode::InvalidArgument, message);
    match command {
        KeysCommand::New { out } => {
            let root = RootKey::random();
            root.create(out).map_err(file_error)?;
            Ok(format!(
                "created the root key for cluster {} in {}",
                root.cluster,
                out.display()
            ))
        }
        KeysCommand::Next { root, out } => {
            let next = RootKey::load(root).map_err(file_error)?.next();
            let why = "has the highest possible number, so it cannot be replaced";
            let next = next.ok_or_else(|| invalid(format!("the root key in {} {why}", root.display())))?;
            next.create(out).map_err(file_error)?;
            Ok(format!(
                "created root key {} (fingerprint {}) for cluster {} in {}",
                next.number,
                hex(&next.fingerprint()),
                next.cluster,
                out.display()
            ))
        }
        KeysCommand::Issue { root, role, id, out } => {
            if !is_key_name(id) {
                let advice = format!("use 1 to {KEY_NAME_BYTES_MAX} letters, digits, dots, dashes or underscores");
                return Err(invalid(format!("--id {id:?} is not a valid name: {advice}")));
            }
            let identity = Identity {
                role: (*role).into(),
                id: id.clone(),
            };
            let issued = RootKey::load(root).map_err(file_error)?.issue(&identity);
            issued.create(out).map_err(file_error)?;
            Ok(format!("issued a key for {} in {}", issued.holder, out.display()))
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::keys::KeyFile;

    use super::*;

    #[test]
    fn keys_are_issued_once_and_from_the_root_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let new = KeysCommand::New { out: path("root.key") };
        run(&new).unwrap();
        assert!(run(&new).is_err(), "a root key is never replaced");
        let issue = |root: &str, id: &str, out: &str| KeysCommand::Issue {
            root: path(root),
            role: IssuedRole::Client,
            id: id.to_owned(),
            out: path(out),
        };
        run(&issue("root.key", "ann", "ann.key")).unwrap();
        let root = KeyFile::load(&path("root.key")).unwrap();
        let ann = KeyFile::load(&path("ann.key")).unwrap();
        let identity = Identity {
            role: Role::Client,
            id: "ann".to_owned(),
        };
        assert_eq!(ann.key, root.key.identity_key(root.cluster, &identity));
        assert!(
            run(&issue("root.key", "ann", "ann.key")).is_err(),
            "nor is an issued one"
        );
        let not_root = RootKey::load(&path("ann.key")).unwrap_err();
        assert!(matches!(not_root, KeyFileError::WrongHolder { .. }));
        assert_eq!(
            run(&issue("ann.key", "bob", "bob.key")),
            Err(WireError::new(ErrorCode::WrongKey, not_root.to_string()))
        );
        let bad_name = run(&issue("root.key", "../x", "x.key")).unwrap_err();
        assert_eq!(bad_name.code, ErrorCode::InvalidArgument);
    }
}
