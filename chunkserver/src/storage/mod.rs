//! The disk layer: stores chunks on the disks of a chunkserver, and acknowledges nothing that a power cut could take back.
//!
//! One [`Store`] has one or more disks. A disk is a directory **[format]**:
//!
//! ```text
//! lock           held exclusively while a server runs; names its process
//! disk.id        which cluster, server and disk this is, and which other disks there are   disks/identity.rs
//! reserve        space for the index when others have taken the rest                       disks/reserve_file.rs
//! incoming       the chunks that are moving to this disk from another one                  chunks/moves.rs
//! log/           changes of the index in order, and small chunks' bytes                    log
//! index/         RocksDB: a record for each chunk, for lookups                             index
//! rebuild/       the new index, while a damaged one is being replaced                      index/rebuild
//! data/xx/ID     a large chunk: exactly its bytes; xx is the id's last byte                chunks/file.rs
//! ```
//!
//! Order of writes, so that a crash between any two leaves an open chunk or a sealed one, never a half:
//!
//! * *open*: the record (open, synced) before any byte is written to a file, so that a drop order finds whatever is left;
//! * *seal*: the file's data and length, then its directory, then the record (sealed, synced), then the answer;
//! * *small chunk*, of less than 1 MiB: bytes and record (sealed) in one synced entry of the log;
//! * *drop*: the record, then the file, then its directory, then the answer: a record never outlives its bytes, and a
//!   file that outlives its record goes when the masters repeat the order (chunks/removal.rs).
//!
//! What is never done here: deleting a server's only copy of a replica without a master's order;
//! taking damage for absence; trying a failed sync again;
//! changing an intact block of a sealed chunk.
//!
//! | module | subject |
//! |---|---|
//! | `store` | all disks of a server as one [`Store`]; start reading here |
//! | `start` | decides which directories are this server's disks, and recovers them after a crash |
//! | `chunks` | writes, reads and removes chunks |
//! | `checks` | verifies and lists the stored replicas |
//! | `classes` | chooses between SSDs and hard disks |
//! | `disks` | one disk: its identity, space, threads and state |
//! | `scheduler` | orders the requests of a hard disk, and measures the speed of any disk |
//! | `index` | the record of each chunk on a disk, and the thread that changes the records |
//! | `log` | the write-ahead log of an index, which also stores small chunks |

mod checks;
mod chunks;
mod classes;
mod disks;
mod error;
mod index;
mod log;
mod options;
mod scheduler;
mod start;
mod store;
#[cfg(test)]
pub(crate) mod testing;

pub use chunks::open_chunk::OpenChunk;
pub use chunks::read::{Blocks, Data};
pub use chunks::write::{NewChunk, Packet};
pub use disks::identity::DiskIdentity;
pub use disks::space::Space;
pub(crate) use disks::speed::DiskObserver;
pub use disks::threads::DISK_TIMEOUT;
pub use error::DiskError;
pub use index::record::{Place, Record, State};
pub use options::StoreOptions;
pub use start::adopt;
pub use start::layout::inspect;
pub use start::recover::Recovered;
pub use store::Store;

pub(crate) use checks::reread::{check_blob, check_file};
pub(crate) use checks::scrub::Next;
pub(crate) use chunks::block_repair::BlockRepair;
pub(crate) use chunks::data_dirs::{chunk_path, for_each_file};
pub(crate) use disks::disk::Disk;
pub(crate) use disks::lock::DirLock;
pub(crate) use index::Index;
pub(crate) use scheduler::{TURN_BYTES, Usage};
pub(crate) use start::layout::nested_in_own_files;
