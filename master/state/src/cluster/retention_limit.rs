//! The operator's limit on retentions and on the locks of snapshots.
//!
//! A request for a longer lock is refused. A lock that the masters derive from an earlier setting, or copy from another cluster, is
//! cut to the limit instead, because a refusal would stop all writes or the mirror.
//!
//! Invariant: the limit never shortens a lock that exists.

use crate::commands::reply::VersionRefusal;
use crate::key::RetentionLimitKey;
use crate::rows::RowsError;
use crate::tx::{ApplyError, Tx};

/// Refuses a lock of `ms` milliseconds if that is beyond the limit.
pub(crate) fn check(tx: &Tx<'_>, ms: u64) -> Result<(), ApplyError> {
    match cut(tx, ms)? {
        limit_ms if limit_ms < ms => Err(VersionRefusal::BeyondLimit { limit_ms }.into()),
        _ => Ok(()),
    }
}

/// Returns the length of a lock of `ms` milliseconds after it is cut to the limit.
pub(crate) fn cut(tx: &Tx<'_>, ms: u64) -> Result<u64, RowsError> {
    Ok(tx.get(&RetentionLimitKey)?.map_or(ms, |limit| ms.min(limit.0)))
}
