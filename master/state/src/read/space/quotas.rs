//! Lists quotas with their use.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{DirectoryQuota, QuotaCounts, QuotaUse};

use crate::history::lookup;
use crate::namespace::quotas::{counted, usage};
use crate::store::key::{self, Key as _, QuotaKey};
use crate::store::rows::{Rows, RowsError};

/// Examines at most `limit` quotas after that of the directory `after`. Returns those whose directories have not been removed, and
/// the directory after which the next page begins.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page(
    rows: &dyn Rows,
    after: Option<Ino>,
    limit: usize,
) -> Result<(Vec<DirectoryQuota>, Option<Ino>), RowsError> {
    let mut found = key::scan_after(rows, QuotaKey::ALL, after.map(QuotaKey).as_ref(), limit + 1)?;
    let more = key::cut(&mut found, limit);
    let mut quotas = Vec::new();
    for &(QuotaKey(directory), limits) in &found {
        if let Some(path) = lookup::path_of(rows, directory)? {
            let depth = path.split('/').filter(|name| !name.is_empty()).count();
            let usage = usage(depth, limits, &counted(rows, directory)?);
            quotas.push(DirectoryQuota { directory, path, usage });
        }
    }
    Ok((quotas, found.last().filter(|_| more).map(|(row, _)| row.0)))
}

/// Counts all quotas by how full they are.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn count(rows: &dyn Rows) -> Result<QuotaCounts, RowsError> {
    let (mut counts, mut after) = (QuotaCounts::default(), None);
    loop {
        let (quotas, next) = page(rows, after, LIST_PAGE_MAX)?;
        for DirectoryQuota { usage, .. } in quotas {
            let percent = |limit: Option<u64>, left: Option<u64>| Some(QuotaUse::percent_of(limit? - left?, limit?));
            let of_bytes = percent(usage.limits.bytes, usage.bytes_left());
            *match of_bytes.max(percent(usage.limits.entries, usage.entries_left())) {
                Some(99..) => &mut counts.full,
                Some(90..) => &mut counts.nearly_full,
                _ => &mut counts.ok,
            } += 1;
        }
        if next.is_none() {
            return Ok(counts);
        }
        after = next;
    }
}
