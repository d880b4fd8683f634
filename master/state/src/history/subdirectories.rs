//! Searches a small tree for directories, so that a request need not read an index of the whole cluster.

use gabion_protocol::ids::Ino;

use crate::migrate::levels::{Added, predates};
use crate::store::key::{self, DentryKey, Key as _};
use crate::store::rows::{Rows, RowsError};

/// Returns `top` and the directories below it in the order of their numbers. Only those are listed for which `may_lead_further` is
/// true. Returns `None` if that would read more than `budget` entries, which should be the size of the index.
pub(crate) fn search(
    rows: &dyn Rows,
    top: Ino,
    mut budget: usize,
    may_lead_further: impl Fn(Ino) -> Result<bool, RowsError>,
) -> Result<Option<Vec<Ino>>, RowsError> {
    // What a command reads decides which delegations it recalls, so an old log must be replayed with the same reads.
    if predates(rows, Added::SharedTables)? {
        return Ok(None);
    }
    let (mut found, mut next) = (vec![top], 0);
    while let Some(&directory) = found.get(next) {
        next += 1;
        if !may_lead_further(directory)? {
            continue;
        }
        let entries = key::scan_prefix::<DentryKey>(rows, &DentryKey::prefix(directory), budget + 1)?;
        let Some(left) = budget.checked_sub(entries.len()) else {
            return Ok(None);
        };
        budget = left;
        found.extend(
            entries
                .iter()
                .filter(|(_, entry)| entry.directory)
                .map(|(_, entry)| entry.ino),
        );
    }
    found.sort_unstable();
    Ok(Some(found))
}
