//! The masters' consensus: one log, stored by a majority and applied by all masters. It uses openraft, and no code
//! outside this crate names openraft. The crate also holds what the log needs around it: the stored rows, the check for free
//! space, the root keys and the chunkservers' heartbeats.
//!
//! Start reading at [`node`]: [`node::start`] returns a [`RaftHandle`], through which the rest of the master proposes
//! commands and reads state.
//!
//! | module | what it holds |
//! |---|---|
//! | [`types`] | the types that Raft is instantiated with; errors |
//! | [`codec`], `applied` | how the log's entries are encoded on disk; the log position that is stored with the rows |
//! | `log_store`, `log_tail`, `log_queue`, `log_writer`, `log_scan`, `log_chain`, `log_keys` | the log on RocksDB, one thread that batches syncs |
//! | `journal` | a small file in front of that database, which syncs faster |
//! | `log_retention`, `log_sizes`, `old_entries` | how many old entries the log keeps, and their verification |
//! | [`machine`], `replay`, `state_hashes` | applies committed entries to the state rows; recovers after a start; hashes them |
//! | [`snapshots`] | complete copies of the rows, for masters that lag too far behind the log |
//! | `snapshot_sender`, `snapshot_receiver` | the resumable transfer of such a snapshot between masters |
//! | `wire`, `connections`, `network`, `pipeline`, `service` | messages, connections, the asking and the answering side |
//! | [`directory`], `peers`, `acked_states`, `stale_directory` | whose directory it is, and whether the peers know it |
//! | `restart`, `installation`, `replaced`, `exports` | a new group from restored rows; its separation from the former one; copies for backups |
//! | [`timings`], `suspend`, `slow_disk` | heartbeats, leases and elections; suspended machines; slow disks |
//! | `succession` | replaces a leader whose process has ended, before the timeouts would |
//! | [`node`] | the start, which puts all of the above together |
//! | [`handle`], `membership`, `levels`, `metrics` | propose, read, follow the leader, change members, stop |
//! | `roots` | tells the other masters which root keys this one holds, and which are retired |
//! | `overviews` | carries the leader's overview of the cluster to followers |
//! | `addresses` | finds masters that have moved, and records their new addresses |
//! | `inspect`, [`offline`] | reads the directory of a master that may be running; verifies that of a stopped one |
//! | [`store`] | the rows in RocksDB |
//! | [`space`] | watches the free space on the master's own disk |
//! | [`root_keys`] | the root keys that this master holds |
//! | [`fleet`] | tracks the chunkservers' heartbeats |

mod acked_states;
mod addresses;
mod applied;
pub mod blocking;
pub mod codec;
mod connections;
pub mod directory;
mod exports;
pub mod fleet;
pub mod handle;
pub mod inspect;
mod installation;
mod journal;
mod levels;
pub(crate) mod log_chain;
mod log_keys;
mod log_queue;
mod log_retention;
pub(crate) mod log_scan;
mod log_sizes;
pub(crate) mod log_store;
mod log_tail;
mod log_writer;
pub mod machine;
mod membership;
mod metrics;
mod network;
pub mod node;
pub mod offline;
mod old_entries;
mod overviews;
mod peers;
mod pipeline;
mod proposal;
mod propose;
mod replaced;
mod replay;
pub mod restart;
pub mod root_keys;
mod roots;
mod service;
mod slow_disk;
mod snapshot_receiver;
mod snapshot_sender;
pub mod snapshots;
pub mod space;
mod stale_directory;
mod state_hashes;
pub mod store;
mod succession;
mod suspend;
pub mod timer;
pub mod timings;
pub mod types;
mod wire;

pub use addresses::book::{OwnAddress, Profile};
pub use addresses::record::AddressReport;
pub use codec::CodecError;
pub use handle::{Leadership, RaftHandle};
pub use journal::LEVEL_JOURNAL;
pub use levels::PeerLevel;
pub use log_chain::LogError;
pub use machine::Machine;
pub use membership::MembershipError;
pub use metrics::Metrics;
pub use node::{RaftOptions, StartError, Tuning, start};
pub use peers::{STALE_HELP, STALE_WHY};
pub use replaced::{REPLACED_HELP, says_replaced};
pub use timings::Timings;
pub use types::{MasterNode, ProposeError};

/// Subdirectory of a master's directory that holds the Raft log.
pub(crate) const LOG_DIR: &str = "raft";
/// Subdirectory of a master's directory that holds the state rows.
pub const STATE_DIR: &str = "state";
/// Subdirectory of a master's directory that holds the snapshots.
pub(crate) const SNAPSHOT_DIR: &str = "snapshots";
/// Subdirectory of a master's directory into which a snapshot is received.
pub(crate) const INCOMING_DIR: &str = "incoming";
/// Subdirectory of a master's directory that holds copies of the rows while a backup reads them.
pub const EXPORT_DIR: &str = "exports";
