//! State time, and the work that is due by it.

use gabion_protocol::ids::StateTime;

use crate::chunks;
use crate::cluster::sessions;
use crate::features::replication::{conditions, inventory};
use crate::files::{tree_copies, upload_end};
use crate::history::prune;
use crate::migrate::levels::Added;
use crate::namespace::{link_credits, reclaim, removed_directories, unlinked};
use crate::store::deadlines::TICK_ROWS_MAX;
use crate::store::key::ClockKey;
use crate::store::reply::Outcome;
use crate::store::restored;
use crate::store::rows::RowsError;
use crate::store::tx::Tx;

/// Advances state time by `advance_ms`, then does a bounded part of the work that is due. A tick of zero does only the
/// latter.
pub(crate) fn tick(tx: &mut Tx<'_>, advance_ms: u64) -> Result<Outcome, RowsError> {
    let mut clock = tx.require(&ClockKey)?;
    clock.now = clock.now.plus(advance_ms);
    tx.world.now = clock.now;
    // Each kind of work has its own share of rows, so that none waits for another. The order matters, because one feeds
    // the next: expired uploads are reclaimed, and reclaimed files and pruned history leave garbage chunks.
    let swept = &mut clock.swept;
    let may_delete = !restored::is_open(tx.rows())?;
    let more = [
        sessions::expire(tx, &mut swept.sessions, TICK_ROWS_MAX)?,
        upload_end::expire(tx, &mut swept.uploads, TICK_ROWS_MAX)?,
        reclaim(tx, &mut swept.trash)?,
        removed_directories::expire(tx, TICK_ROWS_MAX)?,
        link_credits::recount_due(tx)?,
        tree_copies::forget_links(tx, TICK_ROWS_MAX)?,
        prune::in_tick(tx, TICK_ROWS_MAX)?,
        may_delete && chunks::drop_garbage(tx, &mut swept.garbage, TICK_ROWS_MAX)?,
        conditions::advance_removals(tx, TICK_ROWS_MAX)?,
        may_delete && inventory::expire(tx, TICK_ROWS_MAX)?,
    ];
    tx.put(&ClockKey, &clock);
    Ok(Outcome::Ticked {
        now: clock.now,
        more: more.contains(&true),
    })
}

/// Reclaims unlinked files and directories that are due, once no client reads them; returns whether more is due.
/// `swept` stands for both indexes by deadline, because the stored clock has only one field for them.
fn reclaim(tx: &mut Tx<'_>, swept: &mut StateTime) -> Result<bool, RowsError> {
    if tx.predates(Added::UnlinkedReaders) {
        return reclaim::reclaim_due(tx, swept, TICK_ROWS_MAX);
    }
    let mut unlinked_swept = *swept;
    let more_unlinked = unlinked::expire(tx, &mut unlinked_swept, TICK_ROWS_MAX)?;
    let more = reclaim::reclaim_due(tx, swept, TICK_ROWS_MAX)?;
    *swept = unlinked_swept.min(*swept);
    Ok(more_unlinked || more)
}
