//! Copies of the state rows for backups.

use std::path::Path;

use crate::handle::RaftHandle;
use crate::store::StoreError;
use crate::store::state_db::StateDb;

impl RaftHandle {
    /// Writes a copy of the rows to `target`, which must not exist, while commands go on. The copy contains everything that an
    /// earlier view has shown. It consists of hard links for the most part. This waits for the disk.
    pub fn export_rows(&self, target: &Path) -> Result<StateDb, StoreError> {
        self.0.machine.states.current().checkpoint(target)?;
        self.0.machine.snapshots.open_copy(target)
    }
}
