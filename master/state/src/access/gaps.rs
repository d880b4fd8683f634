//! Records the periods in which a granted directory was not at its path. Whatever was there then is foreign to the grant.
//!
//! Each period is a row, so a grant gains at most one whenever its directory leaves the path. The rows are deleted with the grant.
//!
//! Invariant: only a [`key::Binding::Bound`] has gaps, and each of them ends no later than the next one begins.

use gabion_protocol::path::FsPath;

use crate::store::key::{self, Gap, GapKey, Key as _, Revision};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// The periods in which the directory of one grant was away.
pub(super) struct Gaps(Vec<u8>);

impl Gaps {
    /// Returns those of the grant that `holder` has on `path`.
    pub(super) fn of(path: &FsPath, holder: &str) -> Self {
        Self(GapKey::grant_of(path.as_str(), holder))
    }

    fn ending_at(&self, last: u64) -> GapKey {
        let (grant, last) = (self.0.clone(), Revision(last));
        GapKey { grant, last }
    }

    /// Returns whether the directory was away at `revision`.
    pub(super) fn include(&self, rows: &dyn Rows, revision: u64) -> Result<bool, RowsError> {
        let from = self.ending_at(revision).encode();
        let to = key::prefix_end(&GapKey::prefix(self.0.clone()));
        let next = key::scan::<GapKey>(rows, &from, &to, 1)?.pop();
        Ok(next.is_some_and(|(_, gap)| gap.first <= revision))
    }

    /// Begins a gap at the revision `first`, unless one is open.
    pub(super) fn open(&self, tx: &mut Tx<'_>, first: u64) -> Result<(), RowsError> {
        let row = self.ending_at(u64::MAX);
        if tx.get(&row)?.is_none() {
            tx.put(&row, &Gap { first });
        }
        Ok(())
    }

    /// Ends the open gap, if there is one, with the revision `last`.
    pub(super) fn close(&self, tx: &mut Tx<'_>, last: u64) -> Result<(), RowsError> {
        let open = self.ending_at(u64::MAX);
        if let Some(gap) = tx.get(&open)? {
            tx.delete(&open);
            let closed = self.ending_at(last);
            // An earlier gap that ends with the same revision includes this one.
            if gap.first <= last && tx.get(&closed)?.is_none() {
                tx.put(&closed, &gap);
            }
        }
        Ok(())
    }

    /// Deletes all of them.
    pub(super) fn forget(&self, tx: &mut Tx<'_>) -> Result<(), RowsError> {
        for (row, _) in key::scan_prefix::<GapKey>(tx.rows(), &GapKey::prefix(self.0.clone()), usize::MAX)? {
            tx.delete(&row);
        }
        Ok(())
    }
}
