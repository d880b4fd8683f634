//! Begins, advances and ends the rounds of a target.

use std::ops::Range;

use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::messages::master::mirrors::{
    Cursor, MIRROR_INODES, MirrorAnswer, Round, RoundAction, RoundKind, Step,
};

use super::bases::Bases;
use super::content;
use super::entries::Tree;
use super::retained::Start;
use crate::commands::reply::{MirrorRefusal, Refusal};
use crate::key::Mirror;
use crate::tx::{ApplyError, Tx, at_most};

/// A command begins no further step after it has changed this many rows **[format]**, because other commands wait meanwhile.
const ROWS_MAX: usize = 2000;
/// The most ranges of reserved inode numbers **[format]**.
const RESERVATIONS_MAX: usize = 16;

pub(super) fn begin(tx: &Tx<'_>, row: &mut Mirror, kind: RoundKind) {
    row.swept = None;
    row.state.round = Some(Round {
        kind,
        began: tx.moment().0,
        cursor: None,
        is_applied: false,
        entries: 0,
        bytes: 0,
    });
}

/// Carries out an action of the target's writer. Returns the answer, unless that is the state of the end.
pub(super) fn run(
    tx: &mut Tx<'_>,
    session: SessionId,
    row: &mut Mirror,
    action: &RoundAction,
    bases: Bases,
) -> Result<Option<MirrorAnswer>, ApplyError> {
    // Directories must keep the times of the source, and the source's audit trail already says who removed what.
    tx.change_ms = None;
    tx.is_verbatim = true;
    let start = Start::of(&row.state, bases);
    let Some(round) = &mut row.state.round else {
        let RoundAction::Begin(snapshot) = action else {
            return Err(Refusal::OutOfOrder.into());
        };
        gabion_protocol::path::check_name(&snapshot.name).map_err(|_| Refusal::SnapshotName)?;
        begin(tx, row, RoundKind::Receive(snapshot.clone()));
        return Ok(None);
    };
    let tree = Tree::new(tx, bases.root, start, round.began, bases.wall_ms)?;
    match action {
        RoundAction::Undo if matches!(round.kind, RoundKind::Receive(_)) => {
            let unfinished = bases.take(tx, "unfinished", &row.state.name)?;
            begin(tx, row, RoundKind::Undo(unfinished));
        }
        RoundAction::Reserve => {
            at_most(row.reserved.len() + 1, RESERVATIONS_MAX)?;
            let inodes = tx.reserve_inos(MIRROR_INODES)?;
            row.reserved.push(inodes.clone());
            return Ok(Some(MirrorAnswer::Inodes(inodes)));
        }
        RoundAction::Apply(steps) if !round.is_applied => {
            let mut done = 0;
            for step in steps {
                if tx.changes().len() >= ROWS_MAX || !apply(tx, session, &tree, (&mut *round, &mut row.reserved), step)?
                {
                    break;
                }
                done += 1;
            }
            return Ok(Some(MirrorAnswer::Applied(done)));
        }
        RoundAction::Finish => {
            round.is_applied = true;
            row.swept = tree.sweep(tx, row.swept.take())?;
            // The new base gets a command of its own, so that nothing changes at its revision.
            if row.swept.is_none() && tx.changes().is_empty() {
                finish(tx, row, bases)?;
            }
        }
        RoundAction::Begin(_) | RoundAction::Undo | RoundAction::Apply(_) => return Err(Refusal::OutOfOrder.into()),
    }
    Ok(None)
}

/// Applies one step, or a part of it. Returns whether it is complete.
fn apply(
    tx: &mut Tx<'_>,
    session: SessionId,
    tree: &Tree,
    (round, reserved): (&mut Round, &mut Vec<Range<u64>>),
    step: &Step,
) -> Result<bool, ApplyError> {
    let (ino, mut offset) = match (&round.cursor, &step.entry) {
        (
            Some(Cursor {
                path,
                offset: Some(offset),
            }),
            _,
        ) if *path == step.path => (Some(tree.find(tx, path)?), Some(*offset)),
        (last, Some(entry))
            if last
                .as_ref()
                .is_none_or(|last| last.offset.is_none() && last.path.names().lt(step.path.names())) =>
        {
            if let Some(file) = step.new_file {
                take_reserved(reserved, file.ino)?;
            }
            round.entries += 1;
            (
                tree.change(tx, &step.path, entry, step.new_file)?,
                step.content.as_ref().map(|_| 0),
            )
        }
        _ => return Err(Refusal::OutOfOrder.into()),
    };
    let mut is_complete = true;
    if let Some((changes, end)) = &step.content {
        let file = ino.ok_or(Refusal::OutOfOrder)?;
        tree.start.keep(tx, file)?;
        is_complete = content::write(tx, session, file, (changes, *end), tree.wall_ms)?;
        if is_complete {
            offset = end.next_offset();
            round.bytes += changes.chunk.as_ref().map_or(0, |chunk| chunk.seal.length);
        }
    }
    round.cursor = Some(Cursor {
        path: step.path.clone(),
        offset,
    });
    Ok(is_complete)
}

/// Uses up the reserved number `ino`, and all lower ones.
fn take_reserved(reserved: &mut Vec<Range<u64>>, Ino(ino): Ino) -> Result<(), Refusal> {
    reserved.retain(|range| range.end > ino);
    let first = reserved.first_mut().filter(|range| range.contains(&ino));
    first.ok_or(Refusal::OutOfOrder)?.start = ino + 1;
    Ok(())
}

/// Compares the totals with the expected ones, and replaces the base.
fn finish(tx: &mut Tx<'_>, row: &mut Mirror, bases: Bases) -> Result<(), ApplyError> {
    let state = &mut row.state;
    let round = state.round.take().ok_or(Refusal::OutOfOrder)?;
    let new = bases.take(tx, "mirror", &state.name)?;
    let old = std::mem::replace(&mut state.base, new);
    let expected = match round.kind {
        RoundKind::Receive(snapshot) => state.received.insert(snapshot).totals,
        RoundKind::Rejoin(_) if round.entries > 0 => old.totals,
        RoundKind::Rejoin(from) | RoundKind::Undo(from) => {
            bases.release(tx, &from)?;
            old.totals
        }
    };
    if state.base.totals != expected {
        return Err(MirrorRefusal::Differs.into());
    }
    row.reserved.clear();
    bases.release(tx, &old)
}
