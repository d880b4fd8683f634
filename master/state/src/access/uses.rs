//! Records when keys were last used. Masters do not know which keys have been issued, so this is how they can list them.

use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, NAME_BYTES_MAX};
use gabion_protocol::messages::master::KeyUse;

use crate::store::key::{KeyUses, KeyUsesKey};
use crate::store::reply::Outcome;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Kinds of connection that are remembered for one key: two releases and two root keys, with and without TLS.
const KINDS_MAX: usize = 8;

/// Stores each use in place of the key's previous use of the same kind.
pub(crate) fn record(tx: &mut Tx<'_>, uses: &[(Identity, KeyUse)]) -> Result<Outcome, ApplyError> {
    at_most(uses.len(), BATCH_ROWS_MAX)?;
    for (holder, used) in uses {
        at_most(holder.id.len().max(used.address.len()), NAME_BYTES_MAX)?;
        let row = KeyUsesKey(holder.clone());
        let KeyUses(mut known) = tx.get(&row)?.unwrap_or_default();
        known.retain(|older| older.kind != used.kind);
        known.insert(0, used.clone());
        known.truncate(KINDS_MAX);
        tx.put(&row, &KeyUses(known));
    }
    Ok(Outcome::Done)
}
