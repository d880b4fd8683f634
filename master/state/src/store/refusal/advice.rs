//! The error that a client gets for a refusal, with advice. It is made when the reply leaves the master.

use gabion_protocol::error::{ErrorCode, WireError};

use super::Refusal;

impl Refusal {
    /// Returns the error that is sent to the client. Its message begins with `cannot` ([`crate::apply::command::Command::cannot`]).
    #[must_use]
    pub fn to_wire(&self, cannot: &str) -> WireError {
        let error = WireError::new(self.code(), format!("{cannot}: {self}"));
        match self.help() {
            Some(help) => error.help(help),
            None => error,
        }
    }

    /// Returns what the user or operator may do next, if there is anything to say.
    fn help(&self) -> Option<&'static str> {
        let text = match self {
            Self::Level { .. } => "run `gabion admin upgrade status` to see how to raise the feature level",
            Self::Denied { .. } | Self::NoGrant { .. } => {
                "`gabion whoami` shows what this key may do; an operator can grant more with `gabion admin key grant`"
            }
            Self::Versions(refusal) => return refusal.help(),
            Self::Mirror(refusal) => refusal.help(),
            Self::LostGrant { .. } => {
                "an operator can accept the loss with `gabion admin key forget`, or withdraw the grant if it is suspended"
            }
            Self::KeyRevoked { .. } => "ask an operator for a new key, which must have a different name",
            Self::OwnerRevoked { .. } => "choose another name, or name another owner with `--owner`",
            Self::TooManyGrants { .. } => {
                "grant a common parent directory instead, or withdraw some of the key's grants"
            }
            Self::NotRevocable => {
                "to revoke an operator's key, issue another operator key and run the command with that"
            }
            Self::Symlink { .. } => "remove the symlink, or name the directory that it points to as the destination",
            Self::MustUseTrash => "remove it without --now; the trash counts against no quota",
            Self::TooLargeForTrash => "remove the file and create a new one",
            Self::NotInTrash { .. } => {
                "list the trash with `gabion trash list`; `gabion history PATH` also finds old versions and snapshots"
            }
            Self::InTrashedDirectory { .. } => "name that directory instead",
            Self::NoPlaceToRestore { .. } => {
                "add --parents to create the missing directories, or restore to another path with --to PATH"
            }
            Self::PlaceTaken { .. } => "restore to another path with --to PATH",
            Self::ReplicaCountsDiffer { .. } => "use `gabion setrep` to give all the files the same number of replicas",
            Self::PreconditionFailed { .. } => "nothing was changed; check the current version with `gabion stat`",
            Self::SourceChanged { .. } => "start the copy again",
            Self::NotSalvageable { .. } => "run the same command again",
            Self::ReplicaDiffers { .. } => {
                "the replica will be copied again automatically; check that chunkserver's disks"
            }
            Self::FileGone { .. } => "reopen the path to write to the current file",
            Self::Leased { .. } => {
                "try again later; the lease ends when its holder closes the file or stops renewing the lease"
            }
            Self::Delegated { .. } => {
                "try again later; if this persists, find the mount with `gabion admin holder list` and check its log"
            }
            Self::LeaseLost { .. } => "check the contents of the file, then open it again",
            Self::TooManyPieces { .. } => "split the write into smaller writes",
            Self::QuotaExceeded { reserved: 0, .. } => {
                "check the usage with `gabion quota get`, then delete files in that directory or ask an operator to \
                 raise the quota with `gabion quota set`"
            }
            Self::QuotaExceeded { .. } => {
                "check the usage with `gabion quota get`, then wait for the writes in progress to finish, delete files \
                 in that directory, or ask an operator to raise the quota with `gabion quota set`"
            }
            Self::NoLimit => {
                "set a limit with `gabion quota set PATH --bytes SIZE --entries N`, or remove the quota with `gabion \
                 quota clear`"
            }
            Self::HasSnapshots { .. } => {
                "find the snapshots with `gabion snapshot list` and remove them first; if a copy is in progress, wait \
                 for it to finish"
            }
            Self::Snapshot(refusal) => return refusal.help(),
            Self::KeyHasTooMany { table, .. } => table.help(),
            Self::TooManySnapshots => {
                "list the snapshots with `gabion snapshot list`, and remove some with `gabion snapshot rm`"
            }
            Self::TooManyLinks { .. } => "check for a symlink loop with `gabion readlink`",
            Self::InSnapshot { .. } => "copy the files out of the snapshot with `gabion cp`, and modify the copies",
            Self::ServerRemoved { .. } => {
                "the cluster no longer uses that chunkserver's replicas; to add the machine again, start the \
                 chunkserver with empty directories, and it will join under a new number"
            }
            Self::ServerForeign { .. } => {
                "start the chunkserver with its own directories and name; to give it a new name, first revoke its previous \
                 key, and then use a name that no chunkserver has"
            }
            Self::MaintenanceTime { .. } => {
                "for a longer outage, drain the chunkserver with `gabion admin server drain`"
            }
            Self::BalanceStopped => "resume rebalancing with `gabion admin balance start --apply`",
            Self::ServerUnknown { .. } => {
                "do not delete the chunkserver's directories: either the masters were restored from a backup, or the \
                 directories belong to another cluster"
            }
            _ => match self.code() {
                ErrorCode::Exists => "choose another name, or use the option that replaces an existing file",
                ErrorCode::NotEmpty => "empty the directory first, or remove it recursively",
                ErrorCode::OutcomeUnknown => "before you try again, check whether the change took effect",
                ErrorCode::Fenced => "start the upload again",
                ErrorCode::ChecksumMismatch => {
                    "upload the file again; if the error persists, check the client machine for faulty memory"
                }
                ErrorCode::StaleDirectory => {
                    "start the chunkserver with its most recent directories, or with empty directories and a new name"
                }
                _ => return None,
            },
        };
        Some(text)
    }
}
