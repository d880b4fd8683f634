//! Turns a takeover on and off, and keeps it in step with the role of its end.

use std::collections::BTreeSet;

use gabion_protocol::keys::{Role, is_key_name};
use gabion_protocol::messages::master::mirrors::{
    ItemKind, MirrorAction, MirrorCondition, MirrorEnd, MirrorRole, MirrorState, TakeoverAction,
};

use super::install::{self, Destination};
use super::{buckets, guests, rehearsal, table};
use crate::cluster::events;
use crate::history::lookup;
use crate::store::key::{self, Revision, Takeover, TakeoverKey};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// The most keys that can be excluded **[format]**.
const EXCLUDED_MAX: usize = 64;

fn is_operator(tx: &Tx<'_>) -> bool {
    tx.command
        .sender()
        .is_some_and(|sender| sender.key.role == Role::Operator)
}

/// Carries out an operator's `action` for `end`.
pub(in crate::features::mirrors) fn run(
    tx: &mut Tx<'_>,
    (end, state): (MirrorEnd, &MirrorState),
    action: &TakeoverAction,
    wall_ms: i64,
) -> Result<(), ApplyError> {
    if !is_operator(tx) {
        return Err(MirrorRefusal::NeedsOperator.into());
    }
    let row = table::row_key(end, state);
    let mut takeover = match tx.get(&row)? {
        Some(found) => found,
        None => Takeover {
            cluster: state.peer.cluster,
            pairing: None,
            accepts_keys: false,
            s3: None,
            path: lookup::parsed_path_of(tx.rows(), end.root)?.ok_or(Refusal::FileGone { file: end.root })?,
            excluded: BTreeSet::new(),
            items: 0,
            progress: None,
            imported: None,
            had_round: false,
            round_began: 0,
            newest: None,
            was_source: false,
            diverged: BTreeSet::new(),
            is_active: false,
            rehearsal: None,
        },
    };
    if takeover.cluster != state.peer.cluster || takeover.pairing.as_ref().is_some_and(|(id, _)| *id != end.id) {
        return Err(MirrorRefusal::Overlap.into());
    }
    let verb = match action {
        TakeoverAction::Pair {
            secret,
            accepts_keys,
            s3,
            excluded,
        } => {
            at_most(excluded.len(), EXCLUDED_MAX)?;
            if !excluded.iter().all(|name| is_key_name(name)) {
                return Err(Refusal::KeyName.into());
            }
            takeover.excluded = excluded.iter().cloned().collect();
            // No earlier page fits the new secret.
            takeover.newest = None;
            takeover.pairing = Some((end.id, secret.clone()));
            if *accepts_keys && !takeover.accepts_keys || s3.is_some() && *s3 != takeover.s3 {
                // The items that have arrived no longer say what a promotion should take over.
                takeover.had_round = takeover.has_settings(table::received(state));
                (takeover.progress, takeover.imported) = (None, None);
            }
            takeover.accepts_keys |= accepts_keys;
            takeover.s3 = s3.clone().or(takeover.s3);
            "turned on the takeover"
        }
        TakeoverAction::Unpair => {
            clear(tx, &row, &mut takeover)?;
            "turned off the takeover"
        }
        TakeoverAction::Rehearse(Some(top)) => {
            rehearsal::begin(tx, (&row, &mut takeover), state, top, wall_ms)?;
            "began a rehearsal"
        }
        TakeoverAction::Rehearse(None) => {
            takeover.rehearsal = None;
            "ended the rehearsal"
        }
        TakeoverAction::WithdrawS3Key(_) | TakeoverAction::Refresh(_) => return Err(Refusal::Malformed.into()),
    };
    store(tx, &row, &takeover);
    let text = format!("{verb} of the mirror {}", state.name);
    Ok(events::record_for_sender(tx, &text, wall_ms)?)
}

fn store(tx: &mut Tx<'_>, row: &TakeoverKey, takeover: &Takeover) {
    let is_needed = takeover.pairing.is_some() || takeover.items > 0 || takeover.rehearsal.is_some();
    tx.set(row, is_needed.then_some(takeover));
}

/// Forgets the secret and all items. The settings that a promotion has installed stay. So do this site's withdrawals, which a later
/// takeover must not undo.
fn clear(tx: &mut Tx<'_>, row: &TakeoverKey, takeover: &mut Takeover) -> Result<(), RowsError> {
    let remains = guests::remains(tx.rows(), row, takeover)?;
    for kind in ItemKind::ALL {
        for (item_row, taken) in table::items(tx.rows(), row, kind)? {
            if kind == ItemKind::Key {
                guests::update(tx, takeover, &item_row.name, (taken.admitted(), None), &taken.withheld)?;
            }
            tx.delete(&item_row);
        }
    }
    (takeover.pairing, takeover.progress, takeover.imported, takeover.s3) = (None, None, None, None);
    (
        takeover.items,
        takeover.accepts_keys,
        takeover.is_active,
        takeover.had_round,
    ) = (0, false, false, false);
    if tx.is_upgraded() {
        for (place, taken) in &remains {
            tx.put(place, taken);
        }
        (takeover.items, takeover.was_source) = (remains.len() as u64, false);
    }
    Ok(())
}

/// Updates the takeover of `end` after `action` has changed it from the role `old` to `state`.
pub(in crate::features::mirrors) fn follow_role(
    tx: &mut Tx<'_>,
    (end, state): (MirrorEnd, &MirrorState),
    (action, old): (&MirrorAction, MirrorRole),
    wall_ms: i64,
) -> Result<(), ApplyError> {
    let row = table::row_key(end, state);
    let Some(mut takeover) = tx.get(&row)?.filter(|takeover| !takeover.has_ended()) else {
        return Ok(());
    };
    let is_paired = takeover.pairing.as_ref().map(|(id, _)| *id == end.id);
    match action {
        MirrorAction::Create(_) | MirrorAction::Reverse { .. } if state.role == MirrorRole::Target => {
            install::undo(tx, &row)?;
            takeover.was_source |= matches!(action, MirrorAction::Reverse { .. });
            takeover.had_round = false;
            (takeover.is_active, takeover.progress, takeover.imported) = (false, None, None);
            takeover.diverged = buckets::changed_since(tx.base(), end.root, &takeover, Revision(state.base.revision))?;
        }
        MirrorAction::Offer if is_paired == Some(true) => {
            // The target compares the age of the items with the snapshot, so a repeated offer must not make them look newer.
            takeover.round_began = match state.offered.as_ref().filter(|_| tx.is_upgraded()) {
                Some(offered) => offered.revision.max(takeover.round_began),
                None => tx.moment().0,
            };
        }
        MirrorAction::Promote if is_paired == Some(true) => {
            guests::follow_move(tx, &row, &mut takeover)?;
            if old == MirrorRole::Target {
                install::run(tx, (&row, &takeover), state, Destination::Target, wall_ms)?;
                takeover.diverged.clear();
            }
            // A key that may only manage the directory could otherwise promote it to read the other site's S3 secrets.
            if is_operator(tx) && is_waiting(&takeover) {
                takeover.is_active = true;
                let text = format!("activated the other site's keys for the mirror {}", state.name);
                events::record_for_sender(tx, &text, wall_ms)?;
            }
        }
        MirrorAction::Remove if is_paired != Some(false) => {
            // After a promotion, the teams depend on their keys even if the other site never returns.
            if !takeover.is_active {
                clear(tx, &row, &mut takeover)?;
            }
            (takeover.pairing, takeover.rehearsal) = (None, None);
        }
        _ => return Ok(()),
    }
    store(tx, &row, &takeover);
    Ok(())
}

/// Returns whether the other site's keys have arrived, but do not work yet.
fn is_waiting(takeover: &Takeover) -> bool {
    takeover.accepts_keys && (takeover.imported.is_some() || takeover.had_round) && !takeover.is_active
}

/// Adds what the takeover of `end` is doing to its `condition`.
pub(in crate::features::mirrors) fn describe(
    rows: &dyn Rows,
    (end, state): (MirrorEnd, &MirrorState),
    condition: MirrorCondition,
) -> Result<MirrorCondition, RowsError> {
    let Some(takeover) = key::get(rows, &table::row_key(end, state))? else {
        return Ok(condition);
    };
    let is_paired = takeover.pairing.as_ref().is_some_and(|(id, _)| *id == end.id);
    Ok(condition
        .has_takeover(is_paired)
        .are_guests_waiting(is_paired && is_waiting(&takeover))
        .are_guests_active(takeover.is_active)
        .is_rehearsing(takeover.rehearsal.is_some()))
}
