//! Lists quotas with their use.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::DirectoryQuota;

use crate::key::{self, Key as _, QuotaKey, TotalKey};
use crate::lookup;
use crate::namespace::quotas::usage;
use crate::rows::{Rows, RowsError};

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
            let usage = usage(depth, limits, &key::require(rows, &TotalKey(directory))?);
            quotas.push(DirectoryQuota { directory, path, usage });
        }
    }
    Ok((quotas, found.last().filter(|_| more).map(|(row, _)| row.0)))
}
