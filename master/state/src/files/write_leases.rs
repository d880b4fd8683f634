//! Write leases: the right to be a file's only writer, until a state time.
//!
//! Without a lease, any number of clients change a file, in the order of the log. While a client holds one, no other
//! client can change the file. A client that did not renew its lease in time has lost it, whether or not another one
//! took it: others may have written in between, so the client gets an error, and does not go on as if it had been
//! alone.
//!
//! The row of a lease that has ended may stay until the file's next lease or its deletion; it has no effect.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{NAME_BYTES_MAX, WRITE_LEASE_MS_MAX};

use crate::namespace::names;
use crate::store::key::{WriteLease, WriteLeaseKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns the lease of `file` that is valid, if there is one.
fn standing(tx: &Tx<'_>, file: Ino) -> Result<Option<WriteLease>, RowsError> {
    let lease = tx.get(&WriteLeaseKey(file))?;
    Ok(lease.filter(|lease| lease.until > tx.now()))
}

/// Refuses a change of `file` by a client that holds the lease `mine`, or none, if another client holds the lease or
/// `mine` has ended.
pub(crate) fn check(tx: &Tx<'_>, file: Ino, mine: Option<u64>) -> Result<(), ApplyError> {
    match (standing(tx, file)?, mine) {
        (None, None) => Ok(()),
        (Some(lease), Some(mine)) if lease.number == mine => Ok(()),
        (Some(WriteLease { holder, until, .. }), None) => Err(Refusal::Leased { holder, until }.into()),
        (lease, Some(_)) => {
            let holder = lease.map(|lease| lease.holder);
            Err(Refusal::LeaseLost { holder }.into())
        }
    }
}

/// Takes the write lease of `file` for `ms` of state time, or renews the lease `mine`.
pub(crate) fn take(
    tx: &mut Tx<'_>,
    file: Ino,
    mine: Option<u64>,
    ms: u64,
    holder: &str,
) -> Result<Outcome, ApplyError> {
    if !(1..=WRITE_LEASE_MS_MAX).contains(&ms) {
        return Err(Refusal::LeaseTime { asked: ms }.into());
    }
    at_most(holder.len(), NAME_BYTES_MAX)?;
    names::reachable(tx, file)?;
    check(tx, file, mine)?;
    let lease = WriteLease {
        number: mine.unwrap_or_else(|| tx.moment().0),
        until: tx.now().plus(ms),
        holder: holder.to_owned(),
    };
    tx.put(&WriteLeaseKey(file), &lease);
    Ok(Outcome::WriteLease {
        lease: lease.number,
        until: lease.until,
    })
}

/// Ends the lease `mine`. The lease of another client stays.
pub(crate) fn end(tx: &mut Tx<'_>, file: Ino, mine: Option<u64>) -> Result<Outcome, ApplyError> {
    let lease = tx.get(&WriteLeaseKey(file))?;
    if lease.is_some_and(|lease| Some(lease.number) == mine) {
        tx.delete(&WriteLeaseKey(file));
    }
    Ok(Outcome::Done)
}
