//! The key space of the Raft log's database **[format]**: one byte of kind, then the index big-endian.

/// A key of the log's database with its value.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// This key never has a value.
pub(crate) const UNUSED: [u8; 1] = [0x00];
pub(crate) const VOTE: [u8; 1] = [0x01];
pub(crate) const COMMITTED: [u8; 1] = [0x02];
pub(crate) const PURGED: [u8; 1] = [0x03];
/// The number of the last record of the journal that the database has, big-endian. Only release 0.2.0 writes this key.
pub(crate) const JOURNAL: [u8; 1] = [0x04];
const ENTRY: u8 = 0x10;

/// Returns the key of the entry at `index`.
pub(crate) fn entry(index: u64) -> [u8; 9] {
    let mut key = [ENTRY; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Returns a key that sorts after all entries.
pub(crate) fn entry_end() -> [u8; 9] {
    let mut key = [0; 9];
    key[0] = ENTRY + 1;
    key
}

/// Returns the index of the entry with the key `key`, or `None` if it is not an entry's key.
pub(crate) fn entry_index(key: &[u8]) -> Option<u64> {
    let (kind, index) = key.split_first()?;
    (*kind == ENTRY).then_some(u64::from_be_bytes(index.try_into().ok()?))
}
