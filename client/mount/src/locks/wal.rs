//! Keeps a SQLite database in WAL mode on one machine at a time.
//!
//! All connections to such a database share an index, which they map from the file `NAME-shm`. Two machines cannot share memory, so
//! they would overwrite each other's commits. Every connection holds a shared lock on one byte of the index for as long as it is open.
//! The mount needs an exclusive grant for that lock, and so only the connections of one mount can hold it.

use gabion_protocol::locks::LockRange;

/// The byte that each connection locks, as the mount must be granted it. SQLite calls it the dead man's switch.
pub(crate) const CONNECTION_LOCK: LockRange = LockRange {
    start: 128,
    end: 128,
    is_exclusive: true,
};

/// Returns the name of the database if `name` is that of an index.
pub(crate) fn database_of(name: &str) -> Option<&str> {
    name.strip_suffix("-shm")
}

/// Returns whether `name` is that of `database` or of its log.
pub(crate) fn belongs_to(database: &str, name: &str) -> bool {
    matches!(name.strip_prefix(database), Some("" | "-wal"))
}

/// Returns whether locking `range` opens a connection. `name` returns the name of the file.
pub(crate) fn is_connection_lock(range: LockRange, name: impl FnOnce() -> String) -> bool {
    (range.start, range.end) == (CONNECTION_LOCK.start, CONNECTION_LOCK.end) && database_of(&name()).is_some()
}
