//! One memory limit for all RocksDB databases of the process: they share a block cache, and their write buffers are
//! counted together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, Env, LogLevel, Options,
    WriteBufferManager,
};

/// RocksDB inserts a row into a write buffer near the last one with the same first bytes: kind and server, or the upper
/// half of an inode's number. New rows mostly come in key order, and changed rows are soon changed again. Without this
/// each insertion would search from the top, through memory that is in no processor's cache.
const INSERT_NEAR_THE_LAST: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.5";

/// Number of databases of a master: the Raft log, and the rows. For each the process has one thread that flushes its
/// tables and one for RocksDB compactions, so that neither database waits for the other.
const DATABASES: i32 = 2;

/// The cache is one of this many parts of the state rows' size on disk. That holds their filters and indexes, without which
/// the thread that applies the log would wait for the disk at every lookup.
const CACHED_PART: u64 = 4;

/// How much memory RocksDB may use.
#[derive(Debug, Clone, Copy)]
pub struct MemoryLimits {
    /// Bytes of cached blocks, for all databases together.
    pub block_cache_bytes: usize,
    /// The cache grows up to this size as the state rows grow. A lower value than its first size has no effect.
    pub block_cache_bytes_max: usize,
    /// Size of one write buffer in bytes; a database has at most a few.
    pub write_buffer_bytes: usize,
    /// Bytes of write buffers, for all databases together: above this they are flushed early.
    pub write_buffers_bytes: usize,
}

impl Default for MemoryLimits {
    /// Keeps a master's RocksDB near 100 MiB.
    fn default() -> Self {
        Self {
            block_cache_bytes: 32 << 20,
            block_cache_bytes_max: 0,
            write_buffer_bytes: 16 << 20,
            write_buffers_bytes: 64 << 20,
        }
    }
}

/// The block cache and the write buffer manager of the process; clones share them.
#[derive(Clone, derive_more::Debug)]
#[debug("Memory({limits:?})")]
pub struct Memory {
    limits: MemoryLimits,
    cache: Cache,
    /// The present size of the cache.
    cache_bytes: Arc<AtomicUsize>,
    buffers: WriteBufferManager,
}

impl Memory {
    /// Creates the cache and the manager with the given limits.
    #[must_use]
    pub fn new(limits: MemoryLimits) -> Self {
        Self {
            limits,
            cache: Cache::new_lru_cache(limits.block_cache_bytes),
            cache_bytes: Arc::new(limits.block_cache_bytes.into()),
            // It does not stall writers: the limits of a single database stop a writer that outruns its disk.
            buffers: WriteBufferManager::new_write_buffer_manager(limits.write_buffers_bytes, false),
        }
    }

    /// Lets the cache grow to suit state rows that take `state_bytes` on disk.
    pub(super) fn grow_cache_for(&self, state_bytes: u64) {
        let wanted = usize::try_from(state_bytes / CACHED_PART).unwrap_or(usize::MAX);
        let wanted = wanted.min(self.limits.block_cache_bytes_max);
        if self.cache_bytes.fetch_max(wanted, Ordering::Relaxed) < wanted {
            self.cache.clone().set_capacity(wanted);
        }
    }

    /// Returns the options that the tables of all databases share.
    fn table(&self) -> BlockBasedOptions {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&self.cache);
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_format_version(5);
        table
    }

    /// Returns the options that all databases share.
    fn common(&self) -> Options {
        // Set by a string because there is no function for it, and first because the other settings would not be kept.
        let mut options = Options::default()
            .get_options_from_string(INSERT_NEAR_THE_LAST)
            .unwrap_or_default();
        if let Ok(mut env) = Env::new() {
            // These threads keep their priority. With a lower one they starve on a busy machine, and RocksDB then stalls all writes.
            env.set_background_threads(DATABASES);
            env.set_high_priority_background_threads(DATABASES);
            options.set_env(&env);
        }
        options.create_if_missing(true);
        options.set_paranoid_checks(true);
        // One thread writes each database.
        options.set_allow_concurrent_memtable_write(false);
        options.set_write_buffer_manager(&self.buffers);
        options.set_write_buffer_size(self.limits.write_buffer_bytes);
        options.set_max_background_jobs(2);
        options.set_bytes_per_sync(1 << 20);
        options.set_log_level(LogLevel::Warn);
        options.set_keep_log_file_num(2);
        options.set_max_log_file_size(4 << 20);
        options.set_block_based_table_factory(&self.table());
        options
    }

    /// Returns the options for the Raft log: every batch is synced, and most entries are removed before they leave the
    /// write buffer.
    pub(crate) fn log_options(&self) -> Options {
        let mut options = self.common();
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_max_write_buffer_number(4);
        options.set_max_total_wal_size(256 << 20);
        options.set_wal_bytes_per_sync(1 << 20);
        options.set_level_zero_slowdown_writes_trigger(32);
        options.set_level_zero_stop_writes_trigger(64);
        // A record that a crash has cut short at the very end was never acknowledged. Anything else that does not
        // verify is damage, and opening fails then, instead of giving a shorter log. A recycled log needs other checks, which
        // `log::wal` adds.
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        options.set_track_and_verify_wals_in_manifest(true);
        options
    }

    /// Returns the options for state rows: long-lived, read at random, written without a write-ahead log.
    pub(crate) fn state_options(&self) -> Options {
        let mut table = self.table();
        table.set_bloom_filter(10.0, false);
        // Partitioned, because filters and indexes of large tables do not fit into the cache's shards.
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        table.set_partition_filters(true);
        table.set_pin_top_level_index_and_filter(true);
        let mut options = self.common();
        options.set_block_based_table_factory(&table);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_max_write_buffer_number(3);
        // Most uncached rows that are looked for do not exist yet. A filter says so without a search of the write buffer.
        options.set_memtable_prefix_bloom_ratio(0.02);
        options.set_memtable_whole_key_filtering(true);
        options.set_level_compaction_dynamic_level_bytes(true);
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_follows_the_state_within_its_limits() {
        let sizes = |block_cache_bytes_max| {
            let memory = Memory::new(MemoryLimits {
                block_cache_bytes_max,
                ..MemoryLimits::default()
            });
            [100, 1000, 100, 100_000].map(|state_mib| {
                memory.grow_cache_for(state_mib << 20);
                memory.cache_bytes.load(Ordering::Relaxed) >> 20
            })
        };
        assert_eq!(sizes(1 << 30), [32, 250, 250, 1024]);
        assert_eq!(sizes(0), [32; 4]);
    }

    /// A RocksDB release that does not know the option would only be slower.
    #[test]
    fn the_option_without_a_function_is_known() {
        assert!(Options::default().get_options_from_string(INSERT_NEAR_THE_LAST).is_ok());
    }
}
