//! The disk layer: stores chunks on the disks of a chunkserver, and acknowledges nothing that a power cut could take back.
//!
//! One [`Store`] has one or more disks. A disk is a directory **[format]**:
//!
//! ```text
//! lock           held exclusively while a server runs; names its process
//! disk.id        which cluster, server and disk this is, and which other disks there are   identity.rs
//! reserve        space for the index when others have taken the rest                       reserve_file.rs
//! log/           changes of the index in order, and small chunks' bytes                    log
//! index/         RocksDB: a record for each chunk, for lookups                             record.rs, index.rs
//! data/xx/ID     a large chunk: exactly its bytes; xx is the id's last byte                file.rs
//! ```
//!
//! Order of writes, so that a crash between any two leaves an open chunk or a sealed one, never a half:
//!
//! * *open*: the record (open, synced) before any byte is acknowledged, so that a drop order finds whatever is left;
//! * *seal*: the file's data and length, then its directory, then the record (sealed, synced), then the answer;
//! * *small chunk*: bytes and record (sealed) in one synced entry of the log;
//! * *drop*: the record, then the file, then its directory, then the answer: a record never outlives its bytes, and a
//!   file that outlives its record goes when the masters repeat the order (removal.rs).
//!
//! What is never done here: deleting without a master's order; taking damage for absence; trying a failed sync again;
//! changing a sealed chunk's bytes.
//!
//! Start reading at [`Store`].

mod change;
mod data_dirs;
mod database;
mod disk;
mod disk_inventory;
mod disk_set;
mod drain;
mod drained_disks;
mod dropped;
mod durable;
mod error;
mod file;
mod handle_cache;
mod identity;
mod index;
mod index_state;
mod inventory;
mod layout;
mod listing;
mod lock;
mod log;
mod lookup;
mod newest_chunks;
mod open_files;
mod options;
mod page_cache;
mod parallel;
mod placement;
mod read;
mod reclaim;
mod record;
mod recover;
mod removal;
mod report;
mod reread;
mod reserve_file;
mod rows;
mod scrub;
mod space;
mod start;
mod store;
#[cfg(test)]
pub(crate) mod testing;
mod threads;
mod verify;
mod write;
mod write_small;
mod writer;

pub use error::DiskError;
pub use identity::DiskIdentity;
pub use layout::inspect;
pub use options::StoreOptions;
pub use read::{Blocks, Data};
pub use record::{Place, Record, State};
pub use recover::Recovered;
pub use space::Space;
pub use start::adopt;
pub use store::Store;
pub use threads::DISK_TIMEOUT;
pub use write::{HintedChunk, NewChunk, OpenChunk, Packet};

pub(crate) use data_dirs::{chunk_path, for_each_file};
pub(crate) use disk::Disk;
pub(crate) use index::Index;
pub(crate) use layout::nested_in_own_files;
pub(crate) use lock::DirLock;
pub(crate) use reread::{check_blob, check_file};
pub(crate) use scrub::Next;
