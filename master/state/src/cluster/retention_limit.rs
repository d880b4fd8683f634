//! The operator's limit on retentions and on the locks of snapshots.
//!
//! A request for a longer lock is refused. A lock that the masters derive from an earlier setting, or copy from another cluster, is
//! cut to the limit instead, because a refusal would stop all writes or the mirror.
//!
//! Without an operator's limit, a client key can ask for a year at most. That default cuts nothing, because nobody has chosen it.
//!
//! Invariant: the limit never shortens a lock that exists.

use gabion_protocol::keys::Role;

use crate::store::key::RetentionLimitKey;
use crate::store::reply::VersionRefusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The longest lock that a client key can ask for unless an operator has set a limit: 366 days **[format]**.
const CLIENT_LIMIT_MS: u64 = 366 * 24 * 60 * 60 * 1000;

/// Refuses a lock of `ms` milliseconds if that is beyond the limit.
pub(crate) fn check(tx: &Tx<'_>, ms: u64) -> Result<(), ApplyError> {
    let is_client = tx
        .command
        .sender()
        .is_some_and(|sender| sender.key.role == Role::Client);
    let default = (is_client && tx.is_upgraded()).then_some(CLIENT_LIMIT_MS);
    match tx.get(&RetentionLimitKey)?.map(|limit| limit.0).or(default) {
        Some(limit_ms) if limit_ms < ms => Err(VersionRefusal::BeyondLimit { limit_ms }.into()),
        _ => Ok(()),
    }
}

/// Returns the length of a lock of `ms` milliseconds after it is cut to the limit.
pub(crate) fn cut(tx: &Tx<'_>, ms: u64) -> Result<u64, RowsError> {
    Ok(tx.get(&RetentionLimitKey)?.map_or(ms, |limit| ms.min(limit.0)))
}
