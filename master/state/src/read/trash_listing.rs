//! Finds the removals for a page of the trash, which is in the order of their deadlines.
//!
//! The index by deadline mixes the removals of all teams. If a confined key meets another team's removal there, its own are looked up
//! by path and sorted instead. Each page has to repeat that, so a key with very many removals keeps reading the index by deadline.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;

use crate::access::paths::{self, Need};
use crate::key::{self, Key as _, ReclaimKey, TrashKey, TrashPathKey, TrashRecord};
use crate::rows::{Rows, RowsError};

/// The most removals that are sorted for one page.
const SORTED_MAX: usize = 8192;

type Removals = Vec<(Ino, TrashRecord)>;

/// Returns at most `limit` removals that the key may read, from the encoded [`ReclaimKey`] `from` on, and whether more may follow.
pub(super) fn page(rows: &dyn Rows, mut from: Vec<u8>, limit: usize) -> Result<(Removals, bool), RowsError> {
    let (end, mut may_sort) = (key::prefix_end(ReclaimKey::ALL), true);
    // Clients take an empty page for the end, so the scan continues past the entries of other keys.
    loop {
        let mut found = key::scan::<ReclaimKey>(rows, &from, &end, limit + 1)?;
        let (more, mut readable) = (key::cut(&mut found, limit), Vec::new());
        for (row, _) in &found {
            let removal = key::require(rows, &TrashKey(row.ino))?;
            if paths::allows(rows, Need::READ, &removal.path) {
                readable.push((row.ino, removal));
            } else if std::mem::take(&mut may_sort)
                && let Some(mut own) = by_path(rows, &from)?
            {
                let more = key::cut(&mut own, limit);
                return Ok((own, more));
            }
        }
        match found.last() {
            Some((last, _)) if more && readable.is_empty() => from = key::after(last),
            _ => return Ok((readable, more)),
        }
    }
}

/// Returns the removals inside a confined key's grants, in order and from `from` on; `None` if there are too many.
fn by_path(rows: &dyn Rows, from: &[u8]) -> Result<Option<Removals>, RowsError> {
    let mut found = Vec::new();
    for grant in rows.rights().iter().flat_map(|rights| &rights.grants) {
        let below = [
            TrashPathKey::ALL,
            grant.path.as_str().trim_end_matches('/').as_bytes(),
            b"/",
        ]
        .concat();
        for prefix in [TrashPathKey::prefix(grant.path.clone()), below] {
            found.extend(key::scan_prefix::<TrashPathKey>(
                rows,
                &prefix,
                SORTED_MAX + 1 - found.len(),
            )?);
            if found.len() > SORTED_MAX {
                return Ok(None);
            }
        }
    }
    // Grants may overlap, and the map drops the duplicates.
    let mut sorted = BTreeMap::new();
    for (_, key::TrashPath { ino }) in found {
        let removal = key::require(rows, &TrashKey(ino))?;
        let deadline = removal.deadline;
        sorted.insert(ReclaimKey { deadline, ino }.encode(), (ino, removal));
    }
    Ok(Some(sorted.split_off(from).into_values().collect()))
}
