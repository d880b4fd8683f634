//! Keeps a database whose connections share memory on one machine at a time.
//!
//! All connections to such a database map a file beside it, which we call its *index*. Two machines cannot share memory, so they would
//! overwrite each other's commits. Every connection holds a shared lock on one byte of the index for as long as it is open. The mount
//! needs an exclusive grant for that lock, and so only the connections of one mount can hold it.
//!
//! FUSE does not report memory maps, so an index is recognised by its name and by that byte.

use gabion_protocol::locks::LockRange;

/// SQLite calls this byte the dead man's switch.
const SQLITE_LOCK: LockRange = exclusive_byte(128);
const LMDB_LOCK: LockRange = exclusive_byte(0);
/// The bytes that connections lock, as the mount must be granted them.
pub(crate) const CONNECTION_LOCKS: [LockRange; 2] = [SQLITE_LOCK, LMDB_LOCK];

/// For each kind of database: how the name of its index ends, its lock, and how the names of its other files end.
const KINDS: [(&str, LockRange, &[&str]); 5] = [
    ("-shm", SQLITE_LOCK, &["", "-wal"]),
    ("lock.mdb", LMDB_LOCK, &["data.mdb"]),
    ("-lock", LMDB_LOCK, &[""]),
    // libmdbx is derived from LMDB.
    ("mdbx.lck", LMDB_LOCK, &["mdbx.dat"]),
    ("-lck", LMDB_LOCK, &[""]),
];

const fn exclusive_byte(offset: u64) -> LockRange {
    LockRange {
        start: offset,
        end: offset,
        is_exclusive: true,
    }
}

/// Returns the names of the other files of a database, if `name` is that of its index.
pub(crate) fn files_of(name: &str) -> Vec<String> {
    let files = KINDS.iter().find_map(|(index, _, others)| {
        let stem = name.strip_suffix(index)?;
        Some(others.iter().map(|ending| format!("{stem}{ending}")).collect())
    });
    files.unwrap_or_default()
}

/// Returns whether locking `range` opens a connection. `name` returns the name of the file.
pub(crate) fn is_connection_lock(range: LockRange, name: impl Fn() -> String) -> bool {
    let is_same = |lock: &LockRange| (range.start, range.end) == (lock.start, lock.end);
    KINDS
        .iter()
        .any(|(index, lock, _)| is_same(lock) && name().ends_with(index))
}

/// Returns whether a connection tests its lock on `range` before it takes it, as SQLite does. LMDB waits for its lock instead.
pub(crate) fn is_tested_first(range: LockRange) -> bool {
    range.start == SQLITE_LOCK.start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_is_recognised_by_its_name_together_with_its_byte() {
        for (name, byte, files) in [
            ("db-shm", 128, &["db", "db-wal"][..]),
            ("lock.mdb", 0, &["data.mdb"]),
            ("db-lock", 0, &["db"]),
        ] {
            let opens = |range| is_connection_lock(range, || name.to_owned());
            assert!(opens(exclusive_byte(byte)));
            assert!(!opens(exclusive_byte(128 - byte)) && !opens(LockRange::whole(false)));
            assert_eq!(files_of(name), files);
        }
        assert!(!is_connection_lock(LMDB_LOCK, || "job.lock".to_owned()) && files_of("job.lock").is_empty());
    }
}
