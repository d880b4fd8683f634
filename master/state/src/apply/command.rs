//! Commands: the entries of the masters' Raft log **[format]**.
//!
//! An encoded command is a version byte and a postcard enum whose variants are only ever appended. It carries
//! everything that `apply` must not find out by itself, because masters would differ: how much time has passed, the
//! wall clock, and the chunkservers that the leader chose. A new command must wait for the upgrade: see [`super::level`].

use gabion_protocol::health::Event;
use gabion_protocol::ids::{ChunkId, ClusterId, Incarnation, Ino, ReplicaNumber, ServerId, Timeline};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{
    CommandFields, Damage, KeyChange, KeyUse, ProviderAccount, Registration, Verdict,
};
use gabion_protocol::messages::{DecodeError, Retired};
use serde::{Deserialize, Serialize};

use crate::chunks::plans::{
    CompactionPlan, CompactionStep, CreatedReplica, GatherPlan, ReplicaDrop, ReplicaMove, ReplicationPlan,
};
use crate::cluster::events::HealthChange;
use crate::cluster::settings::SettingUpdate;
use crate::features::erasure::ErasureStep;
use crate::features::locks::LockCommand;
use crate::features::recovery::RecoveryStep;
use crate::store::client_command::rules;
pub use crate::store::client_command::{ClientCommand, ClientRequest, Sender};
use crate::store::key::{Revision, Settings};

/// The version byte of an encoded command.
pub const COMMAND_VERSION: u8 = 1;

/// A logged command. The order of the variants is the format: append only.
///
/// "Answer" names the variant of [`crate::store::reply::Outcome`] that a successful command returns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Initialises the cluster; its first command. Repeating it for the same cluster does nothing. Answer: `Done`.
    Bootstrap(Bootstrap),
    /// Was a client's command without a sender.
    Retired1(Retired),
    /// Advances state time, then does a bounded part of the work that is due by then. Answer: `Ticked`.
    Tick {
        /// Milliseconds of the leader's monotonic clock since its last tick.
        advance_ms: u64,
    },
    /// Was the registration of a chunkserver without the number of its root key.
    Retired3(Retired),
    /// Removes the rows of replicas that a chunkserver has deleted as ordered. Answer: `Done`.
    ReplicasDropped {
        /// The chunkserver.
        server: ServerId,
        /// The deleted replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        done: Vec<(ChunkId, ReplicaNumber)>,
    },
    /// Stores damage that a chunkserver found in replicas of its own. Answer: `Done`.
    DamageFound {
        /// The chunkserver.
        server: ServerId,
        /// The damaged replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        found: Vec<Damage>,
    },
    /// Deletes damage reports about replicas that their chunkserver has read again and found intact. Answer: `Done`.
    DamageCleared {
        /// The chunkserver.
        server: ServerId,
        /// The intact replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        intact: Vec<(ChunkId, ReplicaNumber)>,
    },
    /// Makes every master hash its state as of this entry, so that the hashes can be compared. Answer: `Marked`.
    MarkHash,
    /// Raises the feature level of the cluster, after every master has announced that it knows the new one. Answer:
    /// `Done`.
    SetLevel {
        /// The new level.
        level: u32,
    },
    /// Sets how long removed files can be restored, unless that is set already. Answer: `Done`.
    BeginTrash {
        /// Milliseconds of state time; 0 turns the trash off.
        keep_ms: u64,
    },
    /// Adds background replicas to sealed chunks, for repair. Answer: `Repaired`.
    AddReplicas {
        /// The replicas to make, of at most [`crate::features::replication::repair::REPAIR_BATCH_MAX`] chunks.
        plans: Vec<ReplicationPlan>,
    },
    /// Makes background replicas live that a chunkserver has written and verified. Answer: `Repaired`.
    ReplicasCreated {
        /// The chunkserver.
        server: ServerId,
        /// The replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        made: Vec<CreatedReplica>,
    },
    /// Gives up background replicas that failed or are not needed any more, and orders them dropped. Answer: `Done`.
    ReplicasAbandoned {
        /// The replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        replicas: Vec<(ChunkId, ServerId, ReplicaNumber)>,
    },
    /// Orders replicas dropped that are surplus or damaged, as long as enough good ones remain. Answer: `Repaired`.
    DropReplicas {
        /// The replicas to drop, at most [`crate::features::replication::repair::REPAIR_BATCH_MAX`].
        drops: Vec<ReplicaDrop>,
    },
    /// Stores damage that a chunkserver met in other servers' replicas while it copied from them. Answer: `Done`.
    DamageSuspected {
        /// The server that holds each suspected replica, and what was found; at most
        /// [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        found: Vec<(ServerId, Damage)>,
    },
    /// Quarantines unknown replicas: a chunkserver holds them, and no row names them. Answer: `Done`.
    UnknownFound {
        /// The chunkserver.
        server: ServerId,
        /// How many replicas the server holds in all; a share of them may be unknown
        /// ([`crate::features::replication::inventory::unknown_limit`]).
        held: u64,
        /// How long the replicas are kept before they may be dropped, in milliseconds of state time.
        keep_ms: u64,
        /// The unknown replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        replicas: Vec<(ChunkId, ReplicaNumber)>,
    },
    /// An operator accepts that a chunkserver has more unknown replicas than the limit allows. Answer: `Done`.
    UnknownAccepted {
        /// The chunkserver.
        server: ServerId,
    },
    /// Reopens damage reports: a chunkserver lists replicas as intact that it had reported as damaged. Answer: `Done`.
    DamageDoubted {
        /// The chunkserver.
        server: ServerId,
        /// The replicas, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        replicas: Vec<(ChunkId, ReplicaNumber)>,
    },
    /// Moves the id counters past ids that chunkservers hold and these masters never issued: the masters have lost
    /// their latest state. Answer: `Done`.
    AdvanceIdCounters {
        /// The highest chunk id that a chunkserver holds.
        highest: ChunkId,
        /// The highest replica number that a chunkserver holds.
        number: ReplicaNumber,
    },
    /// Begins to move replicas of sealed chunks to emptier chunkservers, for balance. Answer: `Repaired`.
    MoveReplicas {
        /// The replicas to move, at most [`crate::features::replication::repair::REPAIR_BATCH_MAX`].
        moves: Vec<ReplicaMove>,
    },
    /// A step of a compaction, which replaces many small chunks of a file by a large one. Answer: `Done`.
    Merge(CompactionStep),
    /// Keeps an unlinked file for longer, because a client still reads it. Answer: `Done`, also if the file is gone
    /// already.
    ExtendUnlinked {
        /// The file.
        file: Ino,
    },
    /// Frees data of unlinked files before its time, because chunkservers lack space; a bounded number of rows. Answer:
    /// `Ticked`, whose `more` says whether one command was not enough.
    ReclaimEarly {
        /// Bytes to free, with all replicas counted.
        bytes: u64,
        /// Whether files that a client has asked for since they were unlinked are freed too.
        with_readers: bool,
    },
    /// Stores an event, and makes the change that it reports. Answer: `Done`.
    RecordEvent {
        /// The event, whose number is ignored: it gets the next one.
        event: Event,
        /// What changes with it.
        change: HealthChange,
    },
    /// A step of a backup or a restore. Answer: `Done`.
    Recovery(RecoveryStep),
    /// Changes a setting for the whole cluster. Answer: `Done`, even if another change came first and nothing was changed.
    ChangeSetting {
        /// The change.
        update: SettingUpdate,
        /// The event that reports the change. It is stored together with it.
        event: Event,
    },
    /// Was a client's command without optional fields.
    Retired26(Retired),
    /// Changes what keys may do. Answer: `Done`.
    ChangeKeys {
        /// The operator's key, which must not be revoked.
        by: Identity,
        /// The change.
        change: KeyChange,
        /// The event that reports the change. It is stored together with it, unless nothing changes.
        event: Event,
    },
    /// Records that keys are in use. Answer: `Done`.
    KeysUsed(Vec<(Identity, KeyUse)>),
    /// Registers a chunkserver, or admits a known one again after a restart. Answer: `Registered`.
    RegisterServer {
        /// The name in its key, without the number of the root key.
        name: String,
        /// The number of that root key.
        root: u32,
        /// What the chunkserver reports about itself: its number, incarnation, boot counter, address and rack.
        registration: Registration,
    },
    /// Permanently retires root keys. Answer: `Done`.
    RetireRoots {
        /// The number of the oldest root key that remains valid.
        oldest: u32,
        /// The event that reports the change. It is stored together with it, unless nothing changes.
        event: Event,
    },
    /// A command about file locks. Answer: `Done`.
    Locks(LockCommand),
    /// A step of erasure coding. Answer: `Done`, unless the step names another.
    Erasure(ErasureStep),
    /// A client's command, which runs exactly once. Answer: see [`ClientCommand`].
    Client {
        /// Who sent the command. The key's rights are checked when the command is applied.
        sender: Sender,
        /// The command.
        request: ClientRequest,
        /// The optional fields as the client has sent them. A master that does not know one of them cannot decode the command.
        fields: CommandFields,
    },
    /// Records that a process may hold leases on directories. Answer: `Done`.
    Subscribe(Incarnation),
    /// Records that these processes, which have subscribed at these revisions, hold no more leases. Answer: `Done`.
    Unsubscribe(Vec<(Incarnation, Revision)>),
    /// Takes or removes scheduled snapshots.
    Schedule {
        /// The work.
        step: crate::features::schedules::ScheduleStep,
        /// The leader's wall clock, in milliseconds since 1970.
        wall_ms: i64,
    },
    /// Deletes history that no snapshot sees any more.
    Prune(crate::history::prune::PruneStep),
    /// Sets or removes the storage policy of a directory. Answer: `Done`.
    SetStoragePolicy {
        /// The directory.
        directory: Ino,
        /// Its new policy, if any.
        policy: Option<gabion_protocol::StoragePolicy>,
    },
    /// As [`Self::ChangeSetting`], for the limit on retentions and on the locks of snapshots.
    LimitRetention {
        /// The change.
        update: SettingUpdate,
        /// The new limit in milliseconds, if any.
        limit_ms: Option<u64>,
        /// The event that reports the change. It is stored together with it.
        event: Event,
    },
    /// Replaces the groups of a person whom a client key has signed in. Answer: `Done`.
    SetGroups {
        /// The holder of the person's key.
        person: Identity,
        /// The names of the groups.
        groups: Vec<String>,
    },
    /// Deletes old versions that have expired. Answer: `Done`.
    ExpireVersions {
        /// Their inodes, the oldest of each path first.
        versions: Vec<Ino>,
        /// The leader's wall clock, in milliseconds since 1970.
        wall_ms: i64,
    },
    /// Deletes entries of the trash before their time, because space is lacking. Those that have left it are skipped. Answer: `Done`.
    GiveUpTrash {
        /// The entries, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        entries: Vec<gabion_protocol::messages::master::TrashId>,
    },
    /// Records what a provider has said about a console user. It pins a name that is free. Answer: `Done`.
    RecordVerdict {
        /// The holder of the person's key.
        person: Identity,
        /// The account that uses the name. Nothing changes if the name is pinned to another one.
        account: ProviderAccount,
        /// What the provider has said.
        verdict: Verdict,
    },
    /// Pins the name of a console user to an account, and ends the credentials that the name has had. Answer: `Done`.
    PinName {
        /// The operator's key, which must not be revoked.
        by: Identity,
        /// The holder of the person's key.
        person: Identity,
        /// The account.
        account: ProviderAccount,
        /// The event that reports the change. It is stored together with it, unless nothing changes.
        event: Event,
    },
}

/// The command that initialises a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// Id of the new cluster.
    pub cluster: ClusterId,
    /// 1 for a new cluster, more after restorations from a backup.
    pub timeline: Timeline,
    /// The settings that the operator chose.
    pub settings: Settings,
    /// The leader's wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
}

impl Command {
    /// Returns the client's request, if this command carries one.
    #[must_use]
    pub fn client_request(&self) -> Option<&ClientRequest> {
        match self {
            Self::Client { request, .. } => Some(request),
            _ => None,
        }
    }

    /// Returns the command's bytes as they are logged.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        crate::store::key::versioned(COMMAND_VERSION, self)
    }

    /// Decodes a logged command. One that only older releases log is translated into its present form.
    ///
    /// # Errors
    /// [`CommandError`] if the bytes are no command that this program knows.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.split_first() {
            Some((&COMMAND_VERSION, rest)) => Ok(crate::migrate::commands::decode(rest)?),
            Some((&version, _)) => Err(CommandError::Version { version }),
            None => Err(CommandError::Empty),
        }
    }

    /// Returns the beginning of an error message that says what the command was to do: `cannot remove /a`.
    #[must_use]
    pub fn cannot(&self) -> String {
        match self {
            Self::Retired1(never) | Self::Retired3(never) | Self::Retired26(never) => match *never {},
            Self::Bootstrap(_) => "cannot initialise the cluster".to_owned(),
            Self::Client { request, .. } => rules(&request.op).cannot(),
            Self::ChangeKeys { change, .. } => match change {
                KeyChange::Grant { path, .. } => format!("cannot grant access to {path}"),
                KeyChange::Withdraw { path, .. } => format!("cannot withdraw access to {path}"),
                KeyChange::Forget { .. } => "cannot forget the lost grants".to_owned(),
                KeyChange::Default(_) => "cannot change the default for client keys".to_owned(),
                KeyChange::Revoke(key) => format!("cannot revoke the key for {key}"),
                KeyChange::RevokePerson(name) => format!("cannot revoke {}", gabion_protocol::text::printable(name)),
            },
            Self::SetGroups { person, .. } => format!("cannot record the groups of {person}"),
            Self::RecordVerdict { person, .. } | Self::PinName { person, .. } => format!("cannot pin {person}"),
            Self::KeysUsed(_) => "cannot record the use of keys".to_owned(),
            Self::Tick { .. } => "cannot advance the cluster clock".to_owned(),
            Self::RetireRoots { .. } => "cannot retire the old root key".to_owned(),
            Self::RegisterServer { name, .. } => {
                format!("cannot register chunkserver {name}")
            }
            Self::ReplicasDropped { server, .. } => {
                format!("cannot mark replicas on chunkserver number {server} as removed")
            }
            Self::DamageFound { server, .. } => {
                format!("cannot mark replicas on chunkserver number {server} as damaged")
            }
            Self::DamageCleared { server, .. } => {
                format!("cannot mark replicas on chunkserver number {server} as intact")
            }
            Self::RecordEvent { .. } => "cannot record an event".to_owned(),
            Self::Recovery(step) => step.cannot().to_owned(),
            Self::Locks(command) => command.cannot(),
            Self::Erasure(step) => step.cannot(),
            Self::Subscribe(_) => "cannot grant leases".to_owned(),
            Self::Unsubscribe(_) => "cannot end leases".to_owned(),
            Self::Schedule { step, .. } => step.cannot(),
            Self::ExpireVersions { .. } => "cannot delete expired versions".to_owned(),
            Self::Prune(_) => "cannot delete the history of removed snapshots".to_owned(),
            Self::SetStoragePolicy { .. } => "cannot change the storage policy".to_owned(),
            Self::MarkHash => "cannot request a state hash".to_owned(),
            Self::SetLevel { level } => format!("cannot set the feature level to {level}"),
            Self::BeginTrash { .. } => "cannot set up the trash".to_owned(),
            Self::AddReplicas { .. } => "cannot add replicas".to_owned(),
            Self::ReplicasCreated { server, .. } => {
                format!("cannot mark the new replicas on chunkserver number {server} as complete")
            }
            Self::ReplicasAbandoned { .. } => "cannot abandon replicas".to_owned(),
            Self::DropReplicas { .. } => "cannot drop replicas".to_owned(),
            Self::DamageSuspected { .. } => "cannot mark replicas as possibly damaged".to_owned(),
            Self::UnknownFound { server, .. } => {
                format!("cannot record that chunkserver number {server} holds replicas that are unknown to the masters")
            }
            Self::UnknownAccepted { server } => {
                format!("cannot approve the removal of unknown replicas on chunkserver number {server}")
            }
            Self::DamageDoubted { server, .. } => {
                format!("cannot request verification of replicas on chunkserver number {server}")
            }
            Self::AdvanceIdCounters { highest, .. } => {
                format!("cannot record that chunk ids up to {highest} are already in use")
            }
            Self::MoveReplicas { .. } => "cannot move replicas".to_owned(),
            Self::Merge(
                CompactionStep::Begin(CompactionPlan { file, .. })
                | CompactionStep::Gather {
                    plan: GatherPlan { file, .. },
                    ..
                },
            ) => format!("cannot start compacting inode {file}"),
            Self::Merge(CompactionStep::Commit { seal }) => {
                format!("cannot commit compacted chunk {}", seal.chunk)
            }
            Self::Merge(CompactionStep::Abort { chunk }) => format!("cannot abandon compacted chunk {chunk}"),
            Self::Merge(CompactionStep::MarkFileDone { file, .. }) => {
                format!("cannot mark inode {file} as compacted")
            }
            Self::ExtendUnlinked { file } => format!(
                "cannot keep the deleted file (inode {file}) available to clients \
                that have it open"
            ),
            Self::ReclaimEarly { .. } | Self::GiveUpTrash { .. } => "cannot reclaim space early".to_owned(),
            Self::ChangeSetting { update, .. } | Self::LimitRetention { update, .. } => {
                format!("cannot change {}", update.key)
            }
        }
    }
}

/// Why bytes do not decode as a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// There are no bytes.
    #[error("the command is empty")]
    Empty,
    /// Another version of the format wrote them.
    #[error("unknown command version {version}; this release uses version {COMMAND_VERSION}")]
    Version {
        /// The version byte that was found.
        version: u8,
    },
    /// The bytes after the version do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}
