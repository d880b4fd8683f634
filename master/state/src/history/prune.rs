//! Deletes the old values that no pin sees any more.
//!
//! The leader scans history outside the log, and logs only the keys to delete. In logs below feature level 4, the ticks scan it.

use serde::{Deserialize, Serialize};

use super::scope::SnapshotScope;
use crate::chunks;
use crate::migrate::levels::Added;
use crate::store::deadlines::TICK_ROWS_MAX;
use crate::store::key::{self, HistoryKey, Key as _, OldValue, PruneRequest, PruneRequestKey, Pruning, PruningKey};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// The most pages of history that one step of a [`Scan`] reads.
const SCAN_PAGES_MAX: usize = 50;

/// What a step of the leader's scan has found **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PruneStep {
    /// The keys of the history rows to delete, at most [`TICK_ROWS_MAX`].
    pub keys: Vec<Vec<u8>>,
    /// If the scan has reached the end, the request for which it began.
    pub finishes: Option<PruneRequest>,
}

/// The position of the leader's scan. If a step cannot be logged, the scan must be dropped.
#[derive(Debug, Default)]
pub struct Scan {
    request: Option<PruneRequest>,
    after: Option<HistoryKey>,
}

impl Scan {
    /// Scans the next part of history. Returns `None` if no scan is needed, and an empty step if there is nothing to log yet.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn advance(&mut self, rows: &dyn Rows) -> Result<Option<PruneStep>, RowsError> {
        self.request = self.request.or(key::get(rows, &PruneRequestKey)?);
        if self.request.is_none() {
            return Ok(None);
        }
        let (mut scope, mut step) = (SnapshotScope::new(rows)?, PruneStep::default());
        for _ in 0..SCAN_PAGES_MAX {
            let page = key::scan_after(rows, HistoryKey::ALL, self.after.as_ref(), TICK_ROWS_MAX)?;
            if page.is_empty() {
                step.finishes = std::mem::take(self).request;
                break;
            }
            for (row, past) in page {
                if !scope.sees(&row.key, past.since..row.until)? {
                    step.keys.push(row.encode());
                }
                self.after = Some(row);
                if step.keys.len() == TICK_ROWS_MAX {
                    return Ok(Some(step));
                }
            }
        }
        Ok(Some(step))
    }
}

/// Records that a pin was removed, so that history is scanned again.
pub(super) fn request(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    if !tx.predates(Added::Schedules) {
        tx.put(&PruneRequestKey, &PruneRequest(tx.moment()));
        return Ok(());
    }
    let begun = tx.get(&PruningKey)?;
    let pruning = Pruning {
        again: begun.is_some(),
        last: begun.map(|begun| begun.last).unwrap_or_default(),
    };
    tx.put(&PruningKey, &pruning);
    Ok(())
}

/// Applies a step of the leader's scan. Each key is checked again, so a wrong or repeated step does no harm.
pub(crate) fn apply(tx: &mut Tx<'_>, step: &PruneStep) -> Result<Outcome, ApplyError> {
    at_most(step.keys.len(), TICK_ROWS_MAX)?;
    let mut found = Vec::new();
    for row in step.keys.iter().filter_map(|row| HistoryKey::decode(row)) {
        found.extend(tx.get(&row)?.map(|past| (row, past)));
    }
    delete_unseen(tx, &found)?;
    // After a later removal the request stays, because the scan may have passed what only that pin saw.
    if step.finishes.is_some() && step.finishes == tx.get(&PruneRequestKey)? {
        tx.delete(&PruneRequestKey);
    }
    Ok(Outcome::Done)
}

/// Leaves a scan that was requested below feature level 4 to the leader.
pub(crate) fn leave_to_leader(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    match tx.remove(&PruningKey)? {
        true => request(tx),
        false => Ok(()),
    }
}

/// Continues a scan that was requested below feature level 4 by at most `limit` rows. Returns whether more is to be done.
pub(crate) fn in_tick(tx: &mut Tx<'_>, limit: usize) -> Result<bool, RowsError> {
    let Some(mut pruning) = tx.get(&PruningKey)? else {
        return Ok(false);
    };
    let after = match pruning.last.as_slice() {
        [] => None,
        last => Some(key::decode::<HistoryKey>(last)?),
    };
    let page = key::scan_after(tx.rows(), HistoryKey::ALL, after.as_ref(), limit)?;
    delete_unseen(tx, &page)?;
    match page.last() {
        Some((last, _)) if page.len() == limit => pruning.last = last.encode(),
        // Another snapshot was removed meanwhile, and what only that saw may lie before this place.
        _ if pruning.again => pruning = Pruning::default(),
        _ => {
            tx.delete(&PruningKey);
            return Ok(false);
        }
    }
    tx.put(&PruningKey, &pruning);
    Ok(true)
}

/// Deletes those of the `candidates` that no pin sees.
fn delete_unseen(tx: &mut Tx<'_>, candidates: &[(HistoryKey, OldValue)]) -> Result<(), RowsError> {
    let (mut scope, mut unseen) = (SnapshotScope::during_command(tx.base(), tx.rows())?, Vec::new());
    for (row, past) in candidates {
        if !scope.sees(&row.key, past.since..row.until)? {
            unseen.push((row, past.chunk(&row.key)?));
        }
    }
    for (row, chunk) in unseen {
        if tx.remove(row)?
            && let Some(chunk) = chunk
        {
            chunks::remove_reference(tx, chunk)?;
        }
    }
    Ok(())
}
