//! Grants, revocation and the audit trail. Queries and the other requests need a running master, and have their table in
//! `server::tests::access`.

use gabion_protocol::access::Right;
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{
    AttributeChange, AuditAction, AuditPage, AuditQuery, ChangeOptions, DefaultAccess, Edit, EditAction, KeyChange,
    LinkChange, QuotaChange, QuotaLimits,
};
use gabion_protocol::messages::{DecodeError, decode};

use super::*;
use gabion_state::access::keys;
use gabion_state::audit;
use gabion_state::events::note;

#[cfg(test)]
mod audit_trail;
#[cfg(test)]
mod bypasses;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod delegates;
#[cfg(test)]
mod granted_directories;
#[cfg(test)]
mod hard_links;
#[cfg(test)]
mod key_changes;
#[cfg(test)]
mod lost_grants;
#[cfg(test)]
mod owners;
#[cfg(test)]
mod protection;
#[cfg(test)]
mod public_links;
#[cfg(test)]
mod room;
#[cfg(test)]
mod s3_keys;
#[cfg(test)]
mod sample_commands;
#[cfg(test)]
mod teams;
#[cfg(test)]
mod trash_costs;
#[cfg(test)]
mod trash_rule;

/// What a client key needs for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Only not to be revoked.
    Nothing,
    /// Any grant.
    AnyGrant,
    /// `write` on any directory.
    AnyWrite,
    /// `read` on the target.
    Read,
    /// `write` on the target.
    Write,
    /// `manage` on the target.
    Manage,
    /// A grant on `/`.
    Everything,
    /// The role of an operator or a chunkserver.
    OtherRole,
}

/// The kinds of key that try each request on a target in `/t/a`. Each is allowed less than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    Full,
    Managing,
    Writing,
    Reading,
    Foreign,
    Ungranted,
    Revoked,
}

impl Holder {
    pub const ALL: [Self; 7] = [
        Self::Full,
        Self::Managing,
        Self::Writing,
        Self::Reading,
        Self::Foreign,
        Self::Ungranted,
        Self::Revoked,
    ];

    /// Returns the changes that make `name` such a key. A key with any grant may also manage `/home`.
    pub fn changes(self, name: &str) -> Vec<KeyChange> {
        let with_home = |at, right| vec![grant(name, at, right), grant(name, "/home", Right::Manage)];
        match self {
            Self::Full => with_home("/", Right::Manage),
            Self::Managing => with_home("/t/a", Right::Manage),
            Self::Writing => with_home("/t/a", Right::Write),
            Self::Reading => with_home("/t/a", Right::Read),
            Self::Foreign => with_home("/t/ab", Right::Manage),
            Self::Ungranted => vec![KeyChange::Default(DefaultAccess::None)],
            Self::Revoked => vec![grant(name, "/", Right::Manage), KeyChange::Revoke(identity(name))],
        }
    }

    pub fn has(self, needs: Needs) -> bool {
        match needs {
            Needs::Nothing => self <= Self::Ungranted,
            Needs::AnyGrant | Needs::AnyWrite => self <= Self::Foreign,
            Needs::Read => self <= Self::Reading,
            Needs::Write => self <= Self::Writing,
            Needs::Manage => self <= Self::Managing,
            Needs::Everything => self == Self::Full,
            Needs::OtherRole => false,
        }
    }
}

/// Returns samples of an enum, each with what it [`Needs`]. A line is `Needs: Variant fields,` and a variant may have several.
/// The lines also become a `match` without a wildcard, and their variants are counted against those that the decoder knows.
#[macro_export]
macro_rules! samples {
    ($type:ident $(without $retired:ident)?: $($needs:ident: $variant:ident $({ $($named:tt)* })? $(( $($unnamed:tt)* ))?,)+) => {{
        #[allow(unreachable_patterns, reason = "a variant may have several samples")]
        let _every_variant_has_a_sample = |value: &$type| match value {
            $($type::$variant { .. } => (),)+
            $($type::$retired(_) => (),)?
        };
        let names = std::collections::BTreeSet::from([$(stringify!($variant),)+ $(stringify!($retired))?]);
        assert_eq!(names.len(), $crate::access::variants::<$type>());
        vec![$((
            $crate::access::Needs::$needs,
            $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?,
        )),+]
    }};
}
pub use samples;

/// Returns how many variants of the enum `T` the decoder knows.
pub fn variants<T: serde::de::DeserializeOwned>() -> usize {
    let is_cut_short = |error| error == DecodeError::Truncated;
    (0..128)
        .take_while(|number| decode::<T>(&[*number]).err().is_none_or(is_cut_short))
        .count()
}

/// Returns the client key `name`, or the operator's key if that is `root`.
pub fn identity(name: &str) -> Identity {
    let role = if name == "root" { Role::Operator } else { Role::Client };
    Identity {
        role,
        id: name.to_owned(),
    }
}

pub fn grant(name: &str, at: &str, right: Right) -> KeyChange {
    KeyChange::Grant {
        names: vec![name.to_owned()],
        path: path(at),
        right,
    }
}

fn withdraw(name: &str, at: &str) -> KeyChange {
    KeyChange::Withdraw {
        names: vec![name.to_owned()],
        path: path(at),
    }
}

impl Machine {
    fn with_access_control() -> Self {
        let mut machine = Self::new();
        machine
            .apply(&Command::SetLevel {
                level: gabion_protocol::hello::LEVEL_MAX,
            })
            .0
            .unwrap();
        machine
    }

    fn change_keys_as(&mut self, by: Identity, change: KeyChange) -> Result<Outcome, Refusal> {
        let event = note("KEYS_CHANGED", "changed", 1);
        self.apply(&Command::ChangeKeys { by, change, event }).0
    }

    #[track_caller]
    pub(crate) fn change_keys(&mut self, change: KeyChange) {
        self.change_keys_as(identity("root"), change).unwrap();
    }

    /// Calls `read` with the rows as the key `name` sees them.
    pub(crate) fn read_as<T>(&self, name: &str, read: impl FnOnce(&dyn Rows) -> T) -> T {
        match keys::standing(&self.rows, &identity(name)).unwrap() {
            Standing::Confined(rights) => read(&Confined {
                rows: &self.rows,
                rights: Some(&rights),
                symlinks: Symlinks::Follow,
            }),
            Standing::Full => read(&self.rows),
            Standing::Revoked => panic!("{name} is revoked"),
        }
    }

    fn ino(&self, at: &str) -> Ino {
        read::stat(&self.rows, &path(at)).unwrap().ino
    }

    fn audit(&self, query: &AuditQuery) -> AuditPage {
        audit::page(&self.rows, query, 5, usize::MAX).unwrap()
    }

    /// Returns the keys of the rows that differ from those of `before`, except for the rows of sessions.
    fn changed_since(&self, before: &Self) -> Vec<Vec<u8>> {
        use key::Kind::{Charge, Holdings, Reply, Session, SessionDue, SessionOwner};
        let (old, new) = (&before.rows.0, &self.rows.0);
        let added = new.keys().filter(|row| !old.contains_key(*row));
        let changed = old
            .iter()
            .filter(|(row, value)| new.get(*row) != Some(value))
            .map(|(row, _)| row);
        let counts = |row: &&Vec<u8>| {
            !matches!(
                key::Kind::of(row),
                Some(Reply | Session | SessionDue | SessionOwner | Charge | Holdings)
            )
        };
        changed.chain(added).filter(counts).cloned().collect()
    }
}

/// A client whose commands are logged with its key.
struct KeyClient {
    sender: Sender,
    client: Client,
}

impl KeyClient {
    fn new(machine: &Machine, name: &str, random: u64) -> Self {
        let sender = Sender {
            key: identity(name),
            user: Some(format!("user of {name}")),
        };
        Self {
            sender,
            client: Client::new(machine, random),
        }
    }

    fn command(&mut self, op: ClientCommand) -> Command {
        let request = self.client.command(op).client_request().unwrap().clone();
        sent_by(self.sender.clone(), request)
    }

    fn run(&mut self, machine: &mut Machine, op: ClientCommand) -> Result<Outcome, Refusal> {
        machine.apply(&self.command(op)).0
    }

    #[track_caller]
    fn run_all(&mut self, machine: &mut Machine, ops: impl IntoIterator<Item = ClientCommand>) {
        for op in ops {
            self.run(machine, op).unwrap();
        }
    }

    /// Runs a command that begins an upload, a chunk pool or the copy of a tree, and returns its inode.
    fn begin(&mut self, machine: &mut Machine, op: ClientCommand) -> Ino {
        match self.run(machine, op).unwrap() {
            Outcome::Upload { upload, .. } => upload,
            Outcome::TreeCopied(progress) => progress.copy,
            other => panic!("{other:?}"),
        }
    }

    /// Uploads a file of one chunk.
    fn put(&mut self, machine: &mut Machine, at: &str) -> Ino {
        let upload = self.begin(machine, open(at, 1));
        let seals = vec![first_seal(machine, upload)];
        entry(self.run(
            machine,
            ClientCommand::Commit {
                upload,
                generation: FIRST,
                seals,
                length: 10,
                crc: 7,
            },
        ))
        .ino
    }
}

/// The generation of an upload that has not been taken over.
const FIRST: UploadGeneration = UploadGeneration(1);

/// Returns a seal of 10 bytes with the CRC 7 for the first open chunk of `upload`, or for an unknown chunk if it has none.
fn first_seal(machine: &Machine, upload: Ino) -> Seal {
    let open = read::upload(&machine.rows, upload)
        .unwrap()
        .and_then(|upload| upload.open.first().copied());
    let chunk = open.unwrap_or_else(|| ChunkId::from_bytes([0; 14]));
    Seal {
        chunk,
        generation: Generation(1),
        file_offset: 0,
        length: 10,
        crc: 7,
        members: chain(&[1, 2, 3]),
    }
}

fn open_pool() -> ClientCommand {
    ClientCommand::OpenChunkPool {
        replicas: None,
        placements: vec![chain(&[1, 2, 3]); 2],
    }
}

fn create(at: &str) -> ClientCommand {
    ClientCommand::CreateFile {
        path: path(at),
        options: options(),
    }
}

fn symlink(at: &str, target: &str) -> ClientCommand {
    let (path, target) = (path(at), target.to_owned());
    ClientCommand::Link(LinkChange::Make {
        path,
        target,
        replace: true,
        parents: true,
        modified_ms: None,
    })
}

fn snapshot(at: &str) -> ClientCommand {
    ClientCommand::CreateSnapshot {
        path: path(at),
        name: "s".to_owned(),
    }
}

fn set_attribute(name: &str) -> AttributeChange {
    AttributeChange::Set {
        name: name.to_owned(),
        value: vec![1],
    }
}

fn byte_quota(bytes: u64) -> QuotaChange {
    QuotaChange::Set(QuotaLimits {
        bytes: Some(bytes),
        entries: None,
    })
}

pub(super) fn edit((base, path): (Ino, FsPath), action: EditAction, options: ChangeOptions) -> ClientCommand {
    ClientCommand::Edit(Box::new(Edit {
        base,
        path,
        action,
        options,
    }))
}

fn remove_but_keep_open(at: &str) -> ClientCommand {
    let options = ChangeOptions {
        keep_open: true,
        ..ChangeOptions::default()
    };
    edit((Ino::ROOT, path(at)), EditAction::Remove, options)
}
