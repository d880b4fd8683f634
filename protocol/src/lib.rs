//! What every Gabion process shares: ids, units, paths, limits, checksums, frames, messages, errors.
//!
//! Nothing here decides anything about files or chunks; it only defines how such decisions are named and sent.
//!
//! | module | what it holds |
//! |---|---|
//! | [`ids`] | ids of clusters, servers, inodes, chunks, sessions: one type per concept |
//! | [`limits`] | every maximum, each with its reason |
//! | [`path`] | the one path parser, for authorisation and for storage |
//! | [`checksum`] | CRC-32 per 64 KiB block, combined to chunk and file |
//! | [`classes`] | SSDs and hard disks, and the policies that choose between them |
//! | [`erasure`] | how a chunk is cut into shards, and how their parity is computed |
//! | [`error`] | errors that tell the caller what to do, and the exit-code table |
//! | [`frame`] | the one frame on every connection, as a codec |
//! | [`hello`], [`keys`], [`token`] | how peers prove their identity, and what each may do |
//! | [`previous`] | translates the messages of the previous release |
//! | [`access`] | the directories that a client key is granted |
//! | [`permissions`] | modes and ACLs, and what a new file inherits |
//! | [`locks`] | locked ranges of files |
//! | [`messages`] | the messages to masters and to chunkservers |
//! | [`net`], [`round_trip`] | connections that carry many streams, and timeouts that suit their paths |
//! | [`paths`] | finds network paths that are broken, lossy or slow |
//! | [`buffer`] | reused, page-aligned buffers for payloads |
//! | [`batcher`] | sends small items for one destination in batches |
//! | `busy_time` | measures how long overlapping activities take together |
//! | [`inventory`] | digests of a chunkserver's replicas |
//! | [`hint`] | what is stored beside a chunk for salvage |
//! | [`backup`], `timeline` | backups of the masters' state in a directory; the numbers with which a restore begins |
//! | [`health`] | the checks that find what is wrong with a cluster, and what each finding means |
//! | [`text`] | sizes, spans and names as people read them |
//! | `host` | everything besides the wire, such as [`config`], [`process`] and [`wal_tail`], which are exported from here |
//!
//! The folders `base`, `data` and `transport` only group small modules, which are exported from here.
//!
//! Invariants: bytes on the wire and on disk are pinned by golden tests; no decoder panics or allocates above its
//! limit on any input; numbers that travel have explicit widths.

pub mod access;
pub mod backup;
mod base;
mod data;
pub mod health;
mod host;
pub mod keys;
pub mod messages;
pub mod net;
pub mod paths;
pub mod permissions;
pub mod previous;
mod transport;

pub use base::{error, ids, limits, locks, path, text};
pub use classes::{StorageClass, StoragePolicy};
pub use data::{checksum, classes, erasure, hint, inventory};
pub use error::{Action, ErrorCause, ErrorCode, WireError};
#[doc(hidden)]
pub use host::encryption;
#[doc(hidden)]
pub use host::processor;
#[doc(hidden)]
pub use host::record_files;
#[doc(hidden)]
pub use host::settings;
pub use host::{
    config, durable, http_port, machine, mounts, output, process, reserve, service, setup, text_file, wal_tail,
};
pub use ids::*;
pub use keys::token;
pub use path::FsPath;
pub use transport::{batcher, buffer, busy_time, frame, hello, round_trip, tls};
