//! Verifies, while a master runs, the old log entries that its start has left out.
//!
//! Most of a long log is kept only for masters that were away ([`crate::log::retention`]), and a start that read all of it would
//! take a second longer. Damage there ends the master as it would have ended its start. The entries cannot just be dropped,
//! though a snapshot covers them: RocksDB would meet the damaged block again when it compacts, and refuse all writes from then on.

use std::time::Duration;

use crate::blocking::blocking;
use crate::log::chain::LogError;
use crate::log::codec;
use crate::log::sizes::LogSizes;
use crate::log::store::LogStore;
use crate::timer::every;

/// Interval between two reads of a message's worth of entries, which leaves most of a core to the election and to clients.
const PACE: Duration = Duration::from_millis(25);

/// Verifies the entries that were left out when `log` was opened, and tells it their sizes.
///
/// # Errors
/// [`LogError`] if one of them is damaged, missing or cannot be read.
pub(crate) async fn verify(log: &LogStore) -> Result<(), LogError> {
    let Some(end) = log.unverified_below() else {
        return Ok(());
    };
    let (mut sizes, mut timer) = (LogSizes::default(), every(PACE));
    let mut next = 0;
    while next <= end {
        timer.tick().await;
        let reader = log.reader();
        // With the entries on both sides, so that each is seen to follow the one before.
        let read = blocking(move || reader.page(next.saturating_sub(1), end + 1)).await;
        let page = read.map_err(|error| LogError::Thread(std::io::Error::other(error)))??;
        let Some(last) = page.last().map(|entry| entry.log_id.index) else {
            break;
        };
        for entry in page.iter().filter(|entry| (next..end).contains(&entry.log_id.index)) {
            sizes.append(entry.log_id.index, codec::entry_bytes(entry));
        }
        next = last.max(next) + 1;
    }
    log.end_verification(sizes);
    Ok(())
}
