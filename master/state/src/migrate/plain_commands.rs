//! Carries out the [plain commands](gabion_protocol::previous::commands) of old logs and of clients of the previous release.
//!
//! Each one calls the same function as the edit that has replaced it, but skips the edit's own checks and its longer answer. Replies
//! and refusals are stored as rows, so they must stay exactly what the command's own release has stored.

use gabion_protocol::ids::SessionId;
use gabion_protocol::messages::master::{AttributeChange, ChangeOrRequirement, FileTime, LinkChange, SizeHint};
use gabion_protocol::path::FsPath;

use crate::access::paths::Need;
use crate::files::upload_end::{self, CommitChecksum};
use crate::files::uploads::{self, Owner};
use crate::files::{chunk_pools, file_copies, resumable};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::{attributes, link_changes, names, permissions, revisions, trash};
use crate::store::client_command::ClientCommand;
use crate::store::reply::Outcome;
use crate::store::tx::{ApplyError, Tx};

/// Carries out `command`, which must be a plain one.
#[rustfmt::skip]
pub(crate) fn run(tx: &mut Tx<'_>, session: SessionId, command: &ClientCommand, wall_ms: i64) -> Result<Outcome, ApplyError> {
    use ClientCommand as Is;
    use FinalSymlink::{Follow, Keep};
    match command {
        Is::Mkdir { path, parents, mode } => names::mkdir(tx, path, *parents, *mode, wall_ms),
        Is::Rename { from, to, replace } => names::rename(tx, from, to, *replace),
        Is::Remove { path, recursive } => trash::bypass(tx, &resolve(tx, path)?, *recursive, wall_ms),
        Is::MoveToTrash { path, recursive } => trash::put(tx, &resolve(tx, path)?, *recursive, wall_ms),
        Is::Copy(copy) => file_copies::copy(tx, copy, wall_ms),
        Is::CreateFile { path, options } => uploads::create_empty(tx, path, options, wall_ms),
        Is::PutFile { path, options, pool, generation, seal } => {
            chunk_pools::put_file(tx, Owner::new(session, *pool, *generation), path, options, seal, wall_ms)
        }
        Is::OpenUpload { path, options, placements } => uploads::open(tx, session, path, options, placements, SizeHint::Growing),
        Is::ResumeUpload { path, options, owner, keep_ms } => {
            resumable::open(tx, session, path, options, resumable::terms(owner, *keep_ms), SizeHint::Growing)
        }
        Is::SealChunks { upload, generation, seals } => {
            let owner = Owner::new(session, *upload, *generation);
            let (inode, mut state) = owner.claim(tx)?;
            uploads::record(tx, *upload, &mut state, seals)?;
            uploads::save(tx, owner, inode, state)?;
            Ok(Outcome::Done)
        }
        Is::Commit { upload, generation, seals, length, crc } => {
            let whole = CommitChecksum { length: *length, crc: *crc, wall_ms };
            upload_end::commit(tx, Owner::new(session, *upload, *generation), seals, whole)
        }
        Is::Link(LinkChange::Make { path, target, replace, parents, modified_ms }) => {
            link_changes::make(tx, path, target, (*replace, *parents), *modified_ms, wall_ms)
        }
        Is::SetAttributes { path, mode, modified_ms } => update(tx, (path, Follow), (*mode, *modified_ms), None),
        Is::ChangeAttributes { path, change } => update(tx, (path, Follow), (None, None), Some(change)),
        Is::Link(LinkChange::ChangeAttributes { path, change }) => update(tx, (path, Keep), (None, None), Some(change)),
        Is::Link(LinkChange::SetAttributes { path, modified_ms, owner, group }) => {
            let change = AttributeChange::Owner { owner: owner.clone(), group: group.clone() };
            update(tx, (path, Keep), (None, *modified_ms), (owner.is_some() || group.is_some()).then_some(&change.into()))
        }
        _ => unreachable!("`carry_out` has an arm for every other command"),
    }
}

/// Resolves the path of a name that the command removes.
fn resolve(tx: &Tx<'_>, path: &FsPath) -> Result<FsPath, ApplyError> {
    symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::Name)
}

/// Sets the mode, the modification time and the attributes of what is at `path`, where they are given.
fn update(
    tx: &mut Tx<'_>,
    (path, last): (&FsPath, FinalSymlink),
    (mode, modified_ms): (Option<u32>, Option<i64>),
    change: Option<&ChangeOrRequirement>,
) -> Result<Outcome, ApplyError> {
    names::check_mode(mode)?;
    let path = &symlinks::resolve_writable(tx.rows(), path, last, Need::WRITE)?;
    let (ino, follows) = (names::find(tx.rows(), path)?.ino, last == FinalSymlink::Follow);
    if let Some(mode) = mode {
        permissions::set_mode(tx, ino, mode)?;
    }
    // `SetAttributes` always counts as a change of the inode.
    if modified_ms.is_some() || (follows && change.is_none()) {
        names::set_mode_and_time(tx, ino, None, modified_ms.map(FileTime::from_ms))?;
    }
    if let Some(change) = change {
        let (changes, requirements) = match change {
            ChangeOrRequirement::Change(change) => (std::slice::from_ref(change), &[][..]),
            ChangeOrRequirement::Requirement(requirement) => (&[][..], std::slice::from_ref(requirement)),
        };
        revisions::compare(tx, requirements, path, Some(ino))?;
        if follows {
            permissions::before_owner_change(tx, ino, changes)?;
        }
        attributes::change_of(tx, path, ino, changes, requirements)?;
    }
    names::answer(tx, path, ino)
}
