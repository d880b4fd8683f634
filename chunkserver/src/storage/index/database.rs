//! RocksDB as the index of a disk uses it: its directory and its settings.
//!
//! It writes no log of its own: rows that are not in tables yet are in the log of the disk ([`crate::storage::log`]).
//!
//! All databases of a process write and compact their tables on the same threads. A thread waits for as long as its disk hangs.
//! So there are as many as all databases can use at one time, and one disk that hangs delays no other.

use std::ffi::{OsString, c_int};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::path::{Path, PathBuf};

use gabion_protocol::record_files;
use parking_lot::Mutex;
use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, DB, Env, Options};

use crate::storage::error::{DiskError, index_damaged, index_error};

/// The index's directory in its disk's directory.
pub(crate) const DIR_NAME: &str = "index";

// One memory cap for the index of a disk: cache, two write buffers, and the tables' own indexes inside the cache.
const CACHE_BYTES: usize = 16 << 20;
const WRITE_BUFFER_BYTES: usize = 16 << 20;
const BYTES_PER_SYNC: u64 = 1 << 20;
/// Free space that RocksDB needs for its small files, besides the rows that it has in memory.
const ROOM_BYTES: u64 = 1 << 20;

/// RocksDB inserts a row into a write buffer near the last one of its kind, and does not search from the top: new chunks come
/// nearly in the order of their keys.
const INSERT_NEAR_THE_LAST: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.1";

/// Background jobs of one database: RocksDB uses one of the two for writing tables and one for compactions.
const JOBS: c_int = 2;

/// The number of databases that are open in this process.
static OPEN: Mutex<c_int> = Mutex::new(0);

/// An open RocksDB, with its part of the background threads.
pub(in crate::storage) struct Database {
    db: DB,
    // Last, because closing the database waits for its jobs.
    _threads: Share,
}

impl Deref for Database {
    type Target = DB;

    fn deref(&self) -> &DB {
        &self.db
    }
}

/// The background threads that one open database adds to those of the process: one that writes tables and one that compacts them.
struct Share;

impl Share {
    fn take() -> Self {
        Self::change(1);
        Self
    }

    fn change(by: c_int) {
        let mut open = OPEN.lock();
        *open += by;
        if let Ok(mut env) = Env::new() {
            env.set_background_threads(*open);
            env.set_high_priority_background_threads(*open);
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        Self::change(-1);
    }
}

/// Returns how many bytes must be free for RocksDB to flush the rows that it has in memory.
pub(super) fn room_to_flush(db: &DB) -> u64 {
    let held = db.property_int_value("rocksdb.cur-size-all-mem-tables");
    held.ok().flatten().unwrap_or(2 * WRITE_BUFFER_BYTES as u64) + ROOM_BYTES
}

/// Opens the index of the disk in `disk_dir` with `open`, unless it has damage that RocksDB would mishandle. An index without any
/// files counts as damaged, unless it `may_be_new`.
fn open_with(
    disk_dir: &Path,
    may_be_new: bool,
    open: impl FnOnce(PathBuf) -> Result<DB, rocksdb::Error>,
) -> Result<Database, DiskError> {
    let (path, threads) = (disk_dir.join(DIR_NAME), Share::take());
    record_files::check(&path).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => index_damaged(disk_dir, error),
        _ => DiskError::io("read", &path, error),
    })?;
    if !path.join("CURRENT").exists() && tables_in(&path).is_ok_and(|tables| !may_be_new || !tables.is_empty()) {
        return Err(index_damaged(disk_dir, "the file CURRENT is missing"));
    }
    let db = open(path).map_err(|error| index_error(disk_dir, error.into_string()))?;
    Ok(Database { db, _threads: threads })
}

/// Returns the names of the tables in the directory `path`.
pub(super) fn tables_in(path: &Path) -> io::Result<Vec<OsString>> {
    let names = std::fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| name.as_encoded_bytes().ends_with(b".sst"));
    Ok(names)
}

/// Opens the RocksDB of the disk in `disk_dir` for reading: no log is replayed into tables and nothing changes.
pub(super) fn open_db_to_read(disk_dir: &Path) -> Result<Database, DiskError> {
    open_with(disk_dir, false, |path| DB::open_for_read_only(&options(), path, false))
}

/// As [`open_db_to_read`], but a table that cannot be opened fails only the lookups that need it.
pub(super) fn open_despite_damage(disk_dir: &Path) -> Result<Database, DiskError> {
    let mut options = options();
    options.set_paranoid_checks(false);
    open_with(disk_dir, false, |path| DB::open_for_read_only(&options, path, false))
}

/// Creates a database below `scratch` from links to the intact tables of the disk in `disk_dir`, and opens it for reading. Also
/// returns whether all tables were intact. Only its scans are reliable, because RocksDB has to guess the order of the tables.
pub(super) fn open_intact_tables(disk_dir: &Path, scratch: &Path) -> Result<(Database, bool), DiskError> {
    let [from, to] = [disk_dir, scratch].map(|dir| dir.join(DIR_NAME));
    let tables = tables_in(&from).map_err(|e| DiskError::io("list", &from, e))?;
    std::fs::create_dir_all(&to).map_err(|e| DiskError::io("create", &to, e))?;
    if tables.is_empty() {
        return Ok((open_db(scratch, true)?, false));
    }
    for name in &tables {
        std::fs::hard_link(from.join(name), to.join(name)).map_err(|e| DiskError::io("link a table into", &to, e))?;
    }
    DB::repair(&options(), &to).map_err(|error| index_error(disk_dir, error.into_string()))?;
    // The repair has moved the other tables away.
    let has_all = tables.iter().all(|name| to.join(name).exists());
    Ok((open_db_to_read(scratch)?, has_all))
}

/// Opens the RocksDB of the disk in `disk_dir` for writing; it is created only if `make` is set.
pub(super) fn open_db(disk_dir: &Path, make: bool) -> Result<Database, DiskError> {
    let mut options = options();
    options.create_if_missing(make);
    open_with(disk_dir, make, |path| DB::open(&options, path))
}

/// Returns all settings except whether a missing database is created.
fn options() -> Options {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
    tables.set_cache_index_and_filter_blocks(true);
    tables.set_bloom_filter(10.0, false);
    // The index of a table is partitioned. As a whole it outgrows a shard of the cache, and is then decoded again for every read.
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    tables.set_partition_filters(true);
    tables.set_pin_top_level_index_and_filter(true);
    // Set by a string because there is no function for it, and first because the other settings would not be kept.
    let mut options = Options::default()
        .get_options_from_string(INSERT_NEAR_THE_LAST)
        .unwrap_or_default();
    // One thread writes the index, and hints need that.
    options.set_allow_concurrent_memtable_write(false);
    if let Ok(mut env) = Env::new() {
        // Compactions give way to requests: servers that were filled alike compact at the same moment.
        env.lower_thread_pool_cpu_priority();
        options.set_env(&env);
    }
    options.set_block_based_table_factory(&tables);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(2);
    options.set_max_background_jobs(JOBS);
    // Tables go to the disk as they are written and not all at their end, when every sync of the log would wait for them.
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    options.set_max_open_files(256);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(1 << 20);
    options.set_paranoid_checks(true);
    options
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::mpsc::channel;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::storage::index::rows::without_log;

    /// Has every write of a table there hang until [`relieve`]: whoever opens such a file waits for a reader.
    fn hang_at_tables(disk_dir: &Path) -> Vec<PathBuf> {
        let tables = (1..40).map(|number| disk_dir.join(DIR_NAME).join(format!("{number:06}.sst")));
        let tables: Vec<_> = tables.filter(|path| !path.exists()).collect();
        assert!(Command::new("mkfifo").args(&tables).status().unwrap().success());
        tables
    }

    fn relieve(tables: &[PathBuf]) {
        for path in tables {
            // Both ends, so that this waits for nobody.
            let both = std::fs::File::options().read(true).write(true).open(path);
            // It stays open: the writer must find a reader whenever it comes.
            std::mem::forget(both.unwrap());
        }
    }

    /// A RocksDB release that does not know the option would only be slower.
    #[test]
    fn the_option_without_a_function_is_known() {
        assert!(Options::default().get_options_from_string(INSERT_NEAR_THE_LAST).is_ok());
    }

    #[test]
    fn a_disk_that_hangs_does_not_keep_another_from_being_written() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [hanging, healthy] = dirs.each_ref().map(|dir| open_db(dir.path(), true).unwrap());
        let tables = hang_at_tables(dirs[0].path());
        hanging.put_opt("a", "b", &without_log()).unwrap();
        let flushing = std::thread::spawn(move || hanging.flush());
        let (done, written) = channel();
        let writing = std::thread::spawn(move || {
            let begun = Instant::now();
            // Far more than fits into memory: whoever writes on waits for tables.
            for row in 0..8 * WRITE_BUFFER_BYTES as u64 / (64 << 10) {
                let value = vec![row as u8; 64 << 10];
                healthy.put_opt(row.to_be_bytes(), value, &without_log()).unwrap();
            }
            healthy.flush().unwrap();
            done.send(begun.elapsed()).unwrap();
        });
        let in_time = written.recv_timeout(Duration::from_secs(60));
        let hung = !flushing.is_finished();
        relieve(&tables);
        writing.join().unwrap();
        // A pipe is no place for a table, so this may have failed.
        let _ = flushing.join().unwrap();
        assert!(hung, "void: no disk hung");
        in_time.expect("the healthy disk waits for the one that hangs");
    }
}
