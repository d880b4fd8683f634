//! Queries about file locks, on behalf of the key of a holder.

use gabion_protocol::access::Right;
use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{GrantChange, LockProbe};

use super::ReadError;
use crate::features::locks::grants::{self, Grants};
use crate::features::locks::holders;
use crate::store::key::LockHolder;
use crate::store::rows::Rows;

/// Returns the row of `holder`, if it exists and belongs to `key`.
///
/// # Errors
/// [`crate::store::reply::Refusal::HolderEnded`], or [`ReadError::Rows`].
pub fn check_holder(rows: &dyn Rows, key: &Identity, holder: HolderId) -> Result<LockHolder, ReadError> {
    holders::own(rows, key, holder)
}

/// Returns the grants on the target before `change`, or `None` if the change would have no effect.
///
/// # Errors
/// The reason why the change would be refused, or [`ReadError::Rows`].
pub fn plan_grant(rows: &dyn Rows, key: &Identity, change: &GrantChange) -> Result<Option<Grants>, ReadError> {
    grants::plan(rows, key, change)
}

/// Returns the grants on the target of `probe`. A key that may read a file may ask about any lock on it, but can wait only for
/// a lock that it could be granted.
///
/// # Errors
/// [`crate::store::reply::Refusal::HolderEnded`], the denial, or [`ReadError::Rows`].
pub fn probed_grants(rows: &dyn Rows, key: &Identity, probe: &LockProbe) -> Result<Grants, ReadError> {
    holders::own(rows, key, probe.holder)?;
    let right = match probe.waits && probe.range.is_exclusive {
        true => Right::Write,
        false => Right::Read,
    };
    grants::require(rows, key, probe.target, right)?;
    Ok(grants::on(rows, probe.target)?)
}
