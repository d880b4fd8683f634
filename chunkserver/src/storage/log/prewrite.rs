//! Decides when zeros are written ahead of the end of the log.
//!
//! The first write to a preallocated block changes the file's metadata, so its sync also commits the file system's journal. That
//! takes a second flush and several seeks. An entry that has to pay for this therefore takes zeros along, and the following
//! entries only overwrite them. The zeros need no sync of their own, and an idle log writes none.

/// The limits for the zeros behind one entry. A hard disk needs about 50 ms for the larger amount, and commits wait meanwhile.
const ZEROS_MIN: u64 = 128 << 10;
const ZEROS_MAX: u64 = 8 << 20;
/// The zeros make room for at most this many entries like the current one.
const ENTRIES_AHEAD: u64 = 128;
/// For longer entries, writing every block twice costs a hard disk more than the journal does.
const ENTRY_BYTES_MAX: u64 = 2 << 20;
/// The same limit for a batch on a disk that syncs quickly. Its chunks share a journal commit that is cheap anyway.
const FAST_BATCH_BYTES_MAX: u64 = 32 << 10;

/// Returns how many zeros should follow an entry of `entry_bytes` that ends in unwritten blocks. The log has received
/// `logged_bytes` since it was opened.
pub(super) fn zeros_after(entry_bytes: u64, logged_bytes: u64, is_batch_on_fast_disk: bool) -> u64 {
    if entry_bytes > ENTRY_BYTES_MAX || (is_batch_on_fast_disk && entry_bytes > FAST_BATCH_BYTES_MAX) {
        return 0;
    }
    let expected = (ENTRIES_AHEAD * entry_bytes).min(2 * logged_bytes);
    expected.clamp(ZEROS_MIN, ZEROS_MAX)
}
