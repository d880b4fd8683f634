//! Which root keys are retired, and which one each chunkserver uses.

use gabion_protocol::health::Event;
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::FIRST_ROOT;

use super::events::{self, HealthChange};
use crate::store::key::{self, OldestRoot, OldestRootKey, ServerRoot, ServerRootKey};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Returns the number of the oldest root key that is not retired.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn oldest(rows: &dyn Rows) -> Result<u32, RowsError> {
    Ok(key::get(rows, &OldestRootKey)?.map_or(FIRST_ROOT, |row| row.0))
}

/// Returns the number of the root key that the chunkserver `server` last registered with.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of_server(rows: &dyn Rows, server: ServerId) -> Result<u32, RowsError> {
    Ok(key::get(rows, &ServerRootKey(server))?.map_or(FIRST_ROOT, |row| row.0))
}

/// Records that the chunkserver `server` uses the root key `root`. The first root key needs no row.
pub(crate) fn set_for_server(tx: &mut Tx<'_>, server: ServerId, root: u32) -> Result<(), RowsError> {
    if root > FIRST_ROOT {
        tx.put(&ServerRootKey(server), &ServerRoot(root));
    } else {
        tx.remove(&ServerRootKey(server))?;
    }
    Ok(())
}

/// Retires the root keys before `number`, and stores `event`. Does nothing if they are retired already.
pub(crate) fn retire(tx: &mut Tx<'_>, number: u32, event: &Event) -> Result<Outcome, ApplyError> {
    if number <= oldest(tx.rows())? {
        return Ok(Outcome::Done);
    }
    tx.put(&OldestRootKey, &OldestRoot(number));
    events::record(tx, event, &HealthChange::Nothing)
}
