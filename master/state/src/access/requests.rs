//! The rule for every command and query of a confined key, as one table. No `match` here has a wildcard, so a new request
//! does not compile without a rule. `master/state/tests/src/access` then tries each one with every kind of key.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{
    Change, EditAction, HolderCommand, LinkChange, MetadataRead, Query, TreeCopy, WriteBack,
};
use gabion_protocol::path::FsPath;

use super::inodes;
use super::paths::Need;
use crate::commands::client_command::ClientCommand;
use crate::commands::reply::Refusal;
use crate::rows::Rows;
use crate::tx::ApplyError;

/// What a confined key needs for a request.
enum Rule {
    /// Nothing: the request concerns only the key itself or its own session.
    Anybody,
    /// This right on any directory.
    Somewhere(Right),
    /// This right on `/`.
    Everywhere(Right),
    /// This right on an inode.
    Inode(Ino, Right),
    /// A right on each path in the request, which is checked where the path is resolved. Lists are filtered.
    Paths,
}

#[rustfmt::skip]
fn command_rule(command: &ClientCommand) -> Rule {
    use ClientCommand as Is;
    match command {
        Is::Mkdir { .. } | Is::CreateFile { .. } | Is::PutFile { .. }
        | Is::OpenUpload { .. } | Is::OpenSized { .. } | Is::ResumeUpload { .. } | Is::ResumeSized { .. } | Is::Commit { .. }
        | Is::Rename { .. } | Is::Remove { .. } | Is::MoveToTrash { .. } | Is::Restore { .. } | Is::EmptyTrash { .. }
        | Is::SetAttributes { .. } | Is::ChangeAttributes { .. }
        | Is::Link(LinkChange::Make { .. } | LinkChange::SetAttributes { .. } | LinkChange::ChangeAttributes { .. })
        | Is::Copy(_) | Is::CopyExtents { .. } | Is::CopyTree(TreeCopy::Begin { .. } | TreeCopy::GoOn { .. })
        | Is::CreateSnapshot { .. } | Is::RemoveSnapshot { .. } => Rule::Paths,
        // See `edit_need`.
        Is::Edit(_) | Is::Mutate(_) => Rule::Paths,
        Is::ChangeFile(change) => match change.what {
            Change::Splice { .. } | Change::Truncate { .. } | Change::SetReplicas { .. } | Change::AppendShared { .. }
            | Change::TakeLease { .. } | Change::EndLease => Rule::Inode(change.file, Right::Write),
        },
        Is::OpenChunkPool { .. } | Is::GrantChunks { .. } => Rule::Somewhere(Right::Write),
        Is::SealChunks { .. } | Is::SealSparse { .. } | Is::Renew { .. } | Is::AbortUpload { .. } => Rule::Anybody,
        // Each lock is checked when it is granted. See `locks::grants`.
        Is::Holder(HolderCommand::Open { .. }) => Rule::Somewhere(Right::Read),
        Is::Holder(HolderCommand::Join(_) | HolderCommand::Close(_)) => Rule::Anybody,
        Is::WriteBack(step) => match step {
            WriteBack::Delegate { directory, .. } => Rule::Inode(*directory, Right::Write),
            WriteBack::Return { .. } | WriteBack::Stall { .. } => Rule::Anybody,
            WriteBack::Reserve { .. } => Rule::Somewhere(Right::Write),
            WriteBack::Store { .. } => Rule::Paths,
        },
        // A report deletes nothing: the chunkserver reads its replica again.
        Is::ReportDamage { .. } => Rule::Somewhere(Right::Read),
        // The leader accepts these only from operators. A confined key would not pass here either.
        Is::SetQuota { .. } | Is::SetCondition { .. } | Is::SetBalance { .. } | Is::Salvage(_) => Rule::Everywhere(Right::Manage),
    }
}

#[rustfmt::skip]
fn query_rule(query: &Query) -> Rule {
    use Query as Is;
    match query {
        Is::Rights => Rule::Anybody,
        // `gabion df` and a mount's `statfs` need these.
        Is::Status | Is::Reclaimable | Is::ErasureSavings => Rule::Somewhere(Right::Read),
        // The length and CRC of a chunk can give away a small file.
        Is::Chunk { .. } | Is::Troubled { .. } | Is::Repairs | Is::Servers | Is::ServerPlan { .. } | Is::BalancePlan
        | Is::Merges | Is::StateHash { .. } | Is::Stripe { .. } | Is::ServerEstimate { .. } => Rule::Everywhere(Right::Read),
        Is::Stat { .. } | Is::List { .. } | Is::Resolve { .. } | Is::Place { .. } | Is::Attributes { .. } | Is::Locate { .. }
        | Is::Keys { .. } | Is::Quota { .. } | Is::Snapshots { .. } | Is::Trash { .. } | Is::Trashed { .. }
        | Is::CheckRight { .. } => Rule::Paths,
        Is::Metadata(query) => match query.read {
            MetadataRead::Stat | MetadataRead::Walk | MetadataRead::List { .. } | MetadataRead::Open { .. } => Rule::Paths,
        },
    }
}

/// Returns what an edit needs on its own place. Its sources are checked as in the corresponding plain command.
#[rustfmt::skip]
pub(crate) fn edit_need(action: &EditAction) -> Need {
    use EditAction as Is;
    match action {
        Is::Update | Is::Write(_) | Is::KeepOpen | Is::Release | Is::Claim | Is::Share(_) | Is::Allocate(_)
        | Is::CreateUnnamed { .. } => Need::WRITE,
        Is::Mkdir { .. } | Is::Symlink { .. } | Is::CreateFile { .. } | Is::Commit { .. } | Is::Compose { .. }
        | Is::CopyRange(_) | Is::Rename { .. } | Is::Remove | Is::MoveToTrash
        | Is::HardLink { .. } | Is::CreateSpecial { .. } | Is::Exchange { .. } => Need::Name,
    }
}

/// Refuses a command that its sender may not send, as far as that is known before its paths are resolved.
pub(crate) fn check_command(rows: &dyn Rows, command: &ClientCommand) -> Result<(), ApplyError> {
    check(rows, &command_rule(command))
}

/// Does the same for a query.
pub(crate) fn check_query(rows: &dyn Rows, query: &Query) -> Result<(), ApplyError> {
    check(rows, &query_rule(query))
}

/// Refuses a ticket for a chunkserver to a key that may read nothing.
pub(crate) fn check_ticket(rows: &dyn Rows) -> Result<(), ApplyError> {
    check(rows, &Rule::Somewhere(Right::Read))
}

fn check(rows: &dyn Rows, rule: &Rule) -> Result<(), ApplyError> {
    let Some(rights) = rows.rights() else {
        return Ok(());
    };
    match *rule {
        Rule::Somewhere(right) if !rights.allows_somewhere(right) => {
            let key = rights.key.clone();
            Err(Refusal::NoGrant { key, right }.into())
        }
        Rule::Everywhere(right) if !rights.allows(right, &FsPath::root()) => {
            Err(Need::Entry(right).denial(rights, &FsPath::root()).into())
        }
        Rule::Inode(ino, right) => inodes::require(rows, ino, right),
        Rule::Anybody | Rule::Somewhere(_) | Rule::Everywhere(_) | Rule::Paths => Ok(()),
    }
}
