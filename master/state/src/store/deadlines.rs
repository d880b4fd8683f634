//! Deadlines by state time: which rows are due, and how long data waits for clients that read it.

use gabion_protocol::ids::StateTime;
use gabion_protocol::limits::READ_TOKEN_MS;

use super::key::{self, Field, Key, Settings};
use super::rows::RowsError;
use super::tx::Tx;

/// Rows of each kind that a tick processes: it keeps the log entry a matter of a few milliseconds, because all others
/// wait for it.
pub const TICK_ROWS_MAX: usize = 200;

/// Returns how long a client's token to read a chunk is valid, in milliseconds.
#[must_use]
pub fn read_token_ms(settings: &Settings) -> u64 {
    settings.token_ms.min(READ_TOKEN_MS)
}

/// Returns at most `limit` keys of an index by deadline whose deadline has passed, and whether more are due.
///
/// `swept` moves up to the first of them, so that later scans begin there. No row is ever added before it, because
/// deadlines are never in the past when they are set.
pub(crate) fn due<K: Key<First = StateTime>>(
    tx: &Tx<'_>,
    swept: &mut StateTime,
    limit: usize,
) -> Result<(Vec<K>, bool), RowsError> {
    debug_assert!(*swept <= tx.now(), "state time has gone back from {swept}");
    let (from, to) = (K::prefix(*swept), K::prefix(tx.now().plus(1)));
    let mut rows = tx.rows().scan(&from, &to, limit.saturating_add(1))?;
    let first = rows.first().and_then(|(key, _)| Field::read(&mut key.get(1..)?));
    *swept = first.unwrap_or_else(|| tx.now());
    let more = key::cut(&mut rows, limit);
    let keys = rows.iter().map(|(key, _)| key::decode::<K>(key));
    Ok((keys.collect::<Result<_, _>>()?, more))
}
