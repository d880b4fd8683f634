//! The mounts that take locks, and the fence around those that have ended.
//!
//! Bytes enter a file only through a command. Refusing the commands of a holder's sessions is therefore the whole fence, and
//! chunkservers need to know nothing about it.

use gabion_protocol::ids::{HolderId, SessionId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{HOLDER_DESCRIPTION_BYTES_MAX, HOLDERS_MAX};
use gabion_protocol::messages::master::{HOLDER_SEQUENCE_FIRST, HolderCommand};

use crate::access::room;
use crate::features::write_back::delegations;
use crate::migrate::levels::Added;
use crate::store::client_command::{ClientCommand, ClientRequest};
use crate::store::key::{
    self, BacklogKey, HolderGrantKey, Key as _, LockGrantKey, LockHolder, LockHolderKey, SessionHolder,
    SessionHolderKey, WriteBackState,
};
use crate::store::refusal::SharedTable;
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns at most `limit` holders in the order of their ids, beginning after `after`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page(rows: &dyn Rows, after: Option<HolderId>, limit: usize) -> Result<Vec<(HolderId, LockHolder)>, RowsError> {
    let page = key::scan_after(rows, LockHolderKey::ALL, after.map(LockHolderKey).as_ref(), limit)?;
    Ok(page.into_iter().map(|(LockHolderKey(id), row)| (id, row)).collect())
}

/// Returns the holder `id`, if it exists and belongs to `key`. Another key's holder looks like one that has ended.
pub(crate) fn own(rows: &dyn Rows, key: &Identity, id: HolderId) -> Result<LockHolder, ApplyError> {
    let holder = key::get(rows, &LockHolderKey(id))?.filter(|holder| holder.key == *key);
    Ok(holder.ok_or(Refusal::HolderEnded)?)
}

/// Carries out a client's command in `session`.
pub(crate) fn run(
    tx: &mut Tx<'_>,
    session: SessionId,
    command: &HolderCommand,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let key = &tx.command.sender().ok_or(Refusal::SenderUnknown)?.key;
    match command {
        HolderCommand::Open { description } => return open(tx, key, description, wall_ms).map(Outcome::Holder),
        HolderCommand::Join(id) => {
            own(tx.rows(), key, *id)?;
            tx.put(&SessionHolderKey(session), &SessionHolder(*id));
        }
        HolderCommand::Close(id) => {
            let holder = own(tx.rows(), key, *id)?;
            end(tx, *id)?;
            if holder.write_back.delegations > 0 {
                return Ok(Outcome::Returned);
            }
        }
    }
    Ok(Outcome::Done)
}

fn open(tx: &mut Tx<'_>, key: &Identity, description: &str, opened_ms: i64) -> Result<HolderId, ApplyError> {
    at_most(description.len(), HOLDER_DESCRIPTION_BYTES_MAX)?;
    let all = page(tx.rows(), None, HOLDERS_MAX)?;
    let own = |key: &Identity| Ok(all.iter().filter(|(_, holder)| holder.key == *key).count());
    room::require(tx, SharedTable::Holders, (all.len(), HOLDERS_MAX), own)?;
    at_most(all.len() + 1, HOLDERS_MAX)?;
    let id = HolderId(tx.moment().0);
    let holder = LockHolder {
        key: key.clone(),
        description: description.to_owned(),
        opened_ms,
        grants: 0,
        write_back: WriteBackState::default(),
    };
    tx.put(&LockHolderKey(id), &holder);
    Ok(id)
}

/// Refuses a command that is numbered as that of a holder, unless its session has joined a holder that still exists.
pub(crate) fn check_fence(tx: &Tx<'_>, request: &ClientRequest) -> Result<(), ApplyError> {
    if request.request.sequence < HOLDER_SEQUENCE_FIRST || tx.predates(Added::Locks) {
        return Ok(());
    }
    let is_allowed = match tx.get(&SessionHolderKey(request.request.session))? {
        Some(SessionHolder(id)) => tx.get(&LockHolderKey(id))?.is_some(),
        None => matches!(request.op, ClientCommand::Holder(HolderCommand::Join(_))),
    };
    if is_allowed {
        Ok(())
    } else {
        Err(Refusal::HolderEnded.into())
    }
}

/// Deletes the holder `id` with its grants and delegations. Returns whether it existed.
pub(crate) fn end(tx: &mut Tx<'_>, id: HolderId) -> Result<bool, RowsError> {
    if tx
        .get(&LockHolderKey(id))?
        .is_some_and(|holder| holder.write_back.delegations > 0)
    {
        delegations::end_all(tx, id)?;
    }
    for (row, _) in key::scan_prefix::<HolderGrantKey>(tx.rows(), &HolderGrantKey::prefix(id), usize::MAX)? {
        tx.delete(&LockGrantKey {
            target: row.target,
            holder: id,
        });
        tx.delete(&row);
    }
    tx.remove(&BacklogKey(id))?;
    tx.remove(&LockHolderKey(id))
}

/// Ends every holder for which `is_affected` is true.
pub(crate) fn end_all(tx: &mut Tx<'_>, is_affected: impl Fn(&LockHolder) -> bool) -> Result<(), RowsError> {
    for (id, holder) in page(tx.rows(), None, usize::MAX)? {
        if is_affected(&holder) {
            end(tx, id)?;
        }
    }
    Ok(())
}
