//! The commands of a mount that uses write-back: it takes and returns delegations, and stores its queued mutations.

use gabion_protocol::ids::{HolderId, SessionId};
use gabion_protocol::limits::{HOLDER_DELEGATIONS_MAX, MUTATIONS_MAX, RESERVED_INODES};
use gabion_protocol::messages::master::{QueuedMutation, WriteBack};

use crate::edits::mutations;
use crate::features::write_back::{backlogs, delegations};
use crate::history::pins;
use crate::namespace::unlinked::{self, Top};
use crate::store::key::{BacklogKey, LockHolderKey, SessionHolder, SessionHolderKey, WriteBackState};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Carries out a command of the holder that `session` has joined.
pub(crate) fn run(
    tx: &mut Tx<'_>,
    session: SessionId,
    command: &WriteBack,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let SessionHolder(id) = tx.get(&SessionHolderKey(session))?.ok_or(Refusal::HolderEnded)?;
    let mut holder = tx.get(&LockHolderKey(id))?.ok_or(Refusal::HolderEnded)?;
    let outcome = step(tx, (session, id), &mut holder.write_back, command, wall_ms)?;
    tx.put(&LockHolderKey(id), &holder);
    Ok(outcome)
}

fn step(
    tx: &mut Tx<'_>,
    (session, holder): (SessionId, HolderId),
    state: &mut WriteBackState,
    command: &WriteBack,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    Ok(match *command {
        WriteBack::Delegate {
            version,
            directory,
            process,
        }
        | WriteBack::DelegateWithSnapshots {
            version,
            directory,
            process,
        } => {
            advance(state, version)?;
            let allows_snapshots = matches!(command, WriteBack::DelegateWithSnapshots { .. });
            if !delegations::is_held(tx.rows(), directory, holder)? {
                state.delegations += 1;
                at_most(state.delegations as usize, HOLDER_DELEGATIONS_MAX)?;
                delegations::grant(tx, directory, (holder, process), allows_snapshots)?;
            }
            let delegated = Box::new(delegations::describe(tx, directory)?);
            match allows_snapshots && pins::exist_in_subdirectories(tx.rows(), directory)? {
                true => Outcome::DelegatedAboveSnapshots(delegated),
                false => Outcome::Delegated(delegated),
            }
        }
        WriteBack::Return {
            version,
            ref directories,
        } => {
            advance(state, version)?;
            at_most(directories.len(), HOLDER_DELEGATIONS_MAX)?;
            for directory in directories {
                if delegations::is_held(tx.rows(), *directory, holder)? {
                    delegations::end(tx, *directory)?;
                    state.delegations -= 1;
                }
            }
            backlogs::shrink(tx, holder, directories)?;
            Outcome::Returned
        }
        WriteBack::Stall {
            version,
            ref inodes,
            ref directories,
        } => {
            advance(state, version)?;
            backlogs::record(tx, holder, inodes, directories)?;
            Outcome::Done
        }
        WriteBack::Reserve { version } => {
            if advance(state, version)? {
                state.inodes = tx.reserve_inos(RESERVED_INODES)?;
            }
            Outcome::Inodes(state.inodes.clone())
        }
        WriteBack::Store { first, ref mutations } => {
            let known = state.stored.checked_sub(first).ok_or(Refusal::OutOfOrder)?;
            let new = usize::try_from(known).ok().and_then(|known| mutations.get(known..));
            tx.command.edit.position = mutations.len() - new.map_or(0, <[_]>::len);
            store(tx, (session, holder), state, new.unwrap_or_default(), wall_ms)?;
            Outcome::Done
        }
    })
}

/// Records the version of a step, and returns whether the step is new. Refuses one that a later step has overtaken.
fn advance(state: &mut WriteBackState, version: u64) -> Result<bool, Refusal> {
    if version < state.version {
        return Err(Refusal::OutOfOrder);
    }
    Ok(std::mem::replace(&mut state.version, version) < version)
}

fn store(
    tx: &mut Tx<'_>,
    (session, holder): (SessionId, HolderId),
    state: &mut WriteBackState,
    queued: &[QueuedMutation],
    wall_ms: i64,
) -> Result<(), ApplyError> {
    for ino in queued.iter().filter_map(|queued| queued.new) {
        if !state.inodes.contains(&ino.0) {
            return Err(Refusal::OutOfOrder.into());
        }
        state.inodes.start = ino.0 + 1;
    }
    state.stored += queued.len() as u64;
    let numbered = queued.iter().map(|queued| (&queued.mutation, queued.new));
    if tx.get(&BacklogKey(holder))?.is_none() {
        return mutations::apply_all(tx, session, numbered, wall_ms).map(drop);
    }
    at_most(queued.len(), MUTATIONS_MAX)?;
    for (mutation, new) in numbered {
        // Another client may have removed a delegated tree while the queue was stalled. The changes in it are void.
        if matches!(unlinked::top_of(tx.rows(), mutation.edit.base)?, Top::Root) {
            mutations::apply_all(tx, session, [(mutation, new)].into_iter(), wall_ms)?;
        } else {
            tx.command.edit.position += 1;
        }
    }
    Ok(())
}
