//! The masters' consensus: one log, stored by a majority and applied by all masters. It uses openraft, and no code
//! outside this crate names openraft. The crate also holds what the log needs around it: the stored rows, the check for free
//! space, the root keys and the chunkservers' heartbeats.
//!
//! Start reading at [`start`]. It returns a [`RaftHandle`], through which the rest of the master proposes
//! commands and reads state.
//!
//! | module | what it holds |
//! |---|---|
//! | `node` | the start, which puts all other modules together |
//! | `handle` | proposes commands, reads rows, follows the leader, changes the members, and stops Raft |
//! | `log` | the log on RocksDB, its encoding, its verification and its retention |
//! | `machine` | applies committed entries to the rows, and hashes the rows |
//! | `snapshots` | complete copies of the rows, and their transfer to masters that lag too far behind the log |
//! | `network` | the messages and connections between masters, and the masters' addresses |
//! | `leadership` | heartbeats, leases and elections; replaces a leader that has stopped or cannot do its job |
//! | [`directory`] | identifies a master's directory, detects a stale one, and reads one without running Raft |
//! | `restore` | creates a new group from restored rows, and keeps it apart from the former group |
//! | [`store`] | the rows in RocksDB |
//! | [`space`] | watches the free space on the master's own disk |
//! | [`root_keys`] | the root keys that this master holds |
//! | [`fleet`] | tracks the chunkservers' heartbeats |
//! | [`types`], `failure` | the types that Raft is instantiated with, its errors, and the reasons why it stops |

pub mod blocking;
pub mod directory;
mod failure;
pub mod fleet;
mod handle;
mod leadership;
mod log;
mod machine;
mod network;
mod node;
mod restore;
pub mod root_keys;
mod snapshots;
pub mod space;
pub mod store;
pub mod timer;
pub mod types;

pub use directory::peers::{STALE_HELP, STALE_WHY};
pub use directory::{inspect, offline};
pub use failure::Failure;
pub use handle::levels::PeerLevel;
pub use handle::membership::MembershipError;
pub use handle::metrics::Metrics;
pub use handle::{Leadership, RaftHandle};
pub use leadership::fitness::survey::Relay;
pub use leadership::fitness::watch::NetworkFaults;
pub use leadership::timings::Timings;
pub use log::chain::LogError;
pub use log::codec;
pub use log::codec::CodecError;
pub use machine::Machine;
pub use network::addresses::book::{OwnAddress, Profile};
pub use network::addresses::record::AddressReport;
pub use node::{RaftOptions, StartError, Tuning, start};
pub use restore::replaced::REPLACED_HELP;
pub use restore::restart;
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
