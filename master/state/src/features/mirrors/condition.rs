//! Records the problems that a mirror's process has seen, and reports them together with those that the cluster sees itself.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::HEALTH_TEXT_BYTES_MAX;
use gabion_protocol::messages::master::mirrors::{
    MIRRORS_MAX, MirrorCondition, MirrorEnd, MirrorRole, MirrorState, Observation,
};
use gabion_protocol::text::cut;

use super::ends;
use super::takeover::pairing;
use crate::access::inodes;
use crate::namespace::displacement;
use crate::store::key::{self, Key as _, Mirror, MirrorKey, MirrorNotes};
use crate::store::reply::MirrorRefusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// The most bytes of an error that are stored **[format]**.
const ERROR_BYTES_MAX: usize = 4 * HEALTH_TEXT_BYTES_MAX;

pub(super) fn record(row: &mut Mirror, observation: &Observation) {
    match observation {
        // The round began before this end was promoted, and no later round would end its failure.
        Observation::Round { .. } if row.state.role != MirrorRole::Target && row.state.received.is_some() => {}
        Observation::Round { error, displacement } => {
            row.notes.error = error.as_deref().map(|error| cut(error, ERROR_BYTES_MAX).to_owned());
            row.notes.peer_displacement.clone_from(displacement);
        }
        // The report may arrive after a failback has begun.
        Observation::BothWritable(is_so) => {
            row.notes.are_both_writable = *is_so && row.state.role == MirrorRole::Source
        }
    }
}

/// Forgets the observations, because they were about another role.
pub(super) fn forget(notes: &mut MirrorNotes) {
    (notes.error, notes.are_both_writable, notes.peer_displacement) = (None, false, None);
}

fn of(rows: &dyn Rows, root: Ino, notes: MirrorNotes) -> Result<MirrorCondition, RowsError> {
    let is_mirrored = |other| Ok(!key::scan_prefix::<MirrorKey>(rows, &MirrorKey::prefix(other), 1)?.is_empty());
    Ok(MirrorCondition::default()
        .displacement(displacement::find(rows, root, &notes.paths, &is_mirrored)?)
        .error(notes.error)
        .are_both_writable(notes.are_both_writable)
        .peer_displacement(notes.peer_displacement)
        .allowed_key(notes.allowed_key))
}

/// Returns the condition of one end.
///
/// # Errors
/// A refusal if the end does not exist, or if the key may not read its directory.
pub fn show(rows: &dyn Rows, end: MirrorEnd) -> Result<MirrorCondition, ApplyError> {
    inodes::require(rows, end.root, Right::Read)?;
    let row = key::get(rows, &ends::row_key(end))?.ok_or(MirrorRefusal::Unknown)?;
    Ok(pairing::describe(
        rows,
        (end, &row.state),
        of(rows, end.root, row.notes)?,
    )?)
}

/// Returns the states and the conditions of all ends in this cluster.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn all(rows: &dyn Rows) -> Result<Vec<(MirrorState, MirrorCondition)>, RowsError> {
    let all = key::scan_prefix::<MirrorKey>(rows, MirrorKey::ALL, MIRRORS_MAX)?.into_iter();
    all.map(|(end, row)| Ok((row.state, of(rows, end.root, row.notes)?)))
        .collect()
}
