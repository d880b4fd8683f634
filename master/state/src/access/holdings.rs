//! Limits the sessions and uploads of each confined key. The cluster has no limit for them, and no quota counts them, so one key
//! could otherwise fill the masters' disks.

use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{KEY_SESSIONS_MAX, KEY_UPLOADS_MAX};

use crate::migrate::levels::Added;
use crate::store::key::{Charge, ChargeKey, Held, Holdings, HoldingsKey};
use crate::store::refusal::{Refusal, SharedTable};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Counts `held` for the confined `key`, or refuses it if the key has reached its limit.
pub(crate) fn charge(tx: &mut Tx<'_>, key: &Identity, held: Held) -> Result<(), ApplyError> {
    if tx.predates(Added::SharedTables) {
        return Ok(());
    }
    let (table, limit) = match held {
        Held::Session(_) => (SharedTable::Sessions, KEY_SESSIONS_MAX),
        Held::Upload(_) => (SharedTable::Uploads, KEY_UPLOADS_MAX),
    };
    let row = HoldingsKey(key.clone());
    let mut holdings = tx.get(&row)?.unwrap_or_default();
    let count = holdings.count_of(held);
    if *count >= limit {
        return Err(Refusal::KeyHasTooMany { table, held: *count }.into());
    }
    *count += 1;
    tx.put(&row, &holdings);
    tx.put(&ChargeKey(held), &Charge(key.clone()));
    Ok(())
}

/// Counts `held` for the sender of the command, if its key is confined.
pub(crate) fn charge_sender(tx: &mut Tx<'_>, held: Held) -> Result<(), ApplyError> {
    match tx.command.sender().filter(|_| tx.rows().rights().is_some()) {
        Some(sender) => charge(tx, &sender.key, held),
        None => Ok(()),
    }
}

/// Stops counting `held`, which has ended.
pub(crate) fn release(tx: &mut Tx<'_>, held: Held) -> Result<(), RowsError> {
    let Some(Charge(key)) = tx.get(&ChargeKey(held))? else {
        return Ok(());
    };
    tx.delete(&ChargeKey(held));
    let row = HoldingsKey(key);
    let mut holdings = tx.require(&row)?;
    *holdings.count_of(held) -= 1;
    tx.set(&row, (holdings != Holdings::default()).then_some(&holdings));
    Ok(())
}
