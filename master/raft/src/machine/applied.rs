//! Reads and writes the log position that is stored with the state rows. The store treats it as opaque bytes.

use crate::log::codec::{self, AppliedState};
use crate::store::StoreError;
use crate::store::state_db::{APPLIED, StateDb, View};
use gabion_state::rows::{Rows, RowsError};

impl AppliedState {
    /// Returns the bytes that `db` stores for this position.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the membership cannot be encoded.
    pub fn encode_for(&self, db: &StateDb) -> Result<Vec<u8>, StoreError> {
        codec::encode_applied(self).map_err(|error| StoreError::damaged(db.path(), error))
    }

    /// Checks that the rows of `db` are at this position.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if they are not.
    pub(crate) fn check(&self, db: &StateDb) -> Result<(), StoreError> {
        let found = db.applied()?;
        if found == *self {
            return Ok(());
        }
        let why = format!("expected log position {:?}, found {:?}", self.last, found.last);
        Err(StoreError::damaged(db.path(), why))
    }
}

impl StateDb {
    /// Returns how far the log is applied to these rows.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the stored value does not decode.
    pub fn applied(&self) -> Result<AppliedState, StoreError> {
        match self.position()? {
            None => Ok(AppliedState::default()),
            Some(bytes) => codec::decode_applied(&bytes).map_err(|error| StoreError::damaged(self.path(), error)),
        }
    }

    /// Stores `changes` in a write of their own.
    pub fn store(&self, changes: gabion_state::rows::Changes, applied: &AppliedState) -> Result<(), StoreError> {
        let mut write = crate::store::staged_write::StagedWrite::begin(self);
        write.stage(changes);
        write.store(&applied.encode_for(self)?)
    }
}

impl View {
    /// Returns the index of the last log entry that is applied to these rows, 0 for none.
    ///
    /// # Errors
    /// [`RowsError`] if it cannot be read.
    pub fn applied_index(&self) -> Result<u64, RowsError> {
        let Some(bytes) = self.get(&APPLIED)? else {
            return Ok(0);
        };
        let applied = codec::decode_applied(&bytes).map_err(|error| RowsError::Corrupt {
            key: "0001".to_owned(),
            why: error.to_string(),
        })?;
        Ok(applied.last.map_or(0, |id| id.index))
    }
}
