//! The Raft log, stored in a RocksDB database of its own. Start reading at `store`.

pub(crate) mod chain;
pub mod codec;
pub(crate) mod database;
pub(crate) mod keys;
mod migrate;
pub(crate) mod old_entries;
pub(crate) mod retention;
pub(crate) mod scan;
pub(crate) mod sizes;
pub(crate) mod store;
pub(crate) mod tail;
pub(crate) mod wal;
pub(crate) mod writer;
