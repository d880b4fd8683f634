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
//! | [`error`] | errors that tell the caller what to do, and the exit-code table |
//! | [`frame`] | the one frame on every connection, as a codec |
//! | [`hello`], [`keys`], [`token`] | how peers prove their identity, and what each may do |
//! | [`messages`] | the messages to masters and to chunkservers |
//! | [`net`] | connections that carry many streams |
//! | [`buffer`] | reused, page-aligned buffers for payloads |
//! | [`batcher`] | sends small items for one destination in batches |
//! | [`wal_tail`] | what a power cut leaves of a write-ahead log |
//! | [`reserve`] | space that is reserved for the recovery from a full disk |
//! | [`inventory`] | digests of a chunkserver's replicas |
//! | [`hint`] | what is stored beside a chunk for salvage |
//! | [`backup`], `timeline` | backups of the masters' state in a directory; the numbers with which a restore begins |
//! | [`health`] | the checks that find what is wrong with a cluster, and what each finding means |
//! | [`text`] | sizes, spans and names as people read them |
//! | [`config`], [`text_file`] | config file, then environment, then flag; files as editors save them |
//! | [`mounts`] | detects a data directory whose disk is not mounted |
//! | [`http_port`] | where servers answer HTTP by default |
//! | [`process`] | what every server process does at start: logging, limits, panic, signals |
//! | [`service`] | readiness and watchdog, for a service manager |
//! | [`output`] | writes data to standard output, and notes to standard error |
//! | `setup` | the settings files of a new cluster |
//!
//! Invariants: bytes on the wire and on disk are pinned by golden tests; no decoder panics or allocates above its
//! limit on any input; numbers that travel have explicit widths.

pub mod backup;
pub mod batcher;
pub mod buffer;
pub mod checksum;
pub mod config;
pub mod error;
pub mod frame;
pub mod health;
pub mod hello;
pub mod hint;
pub mod http_port;
pub mod ids;
pub mod inventory;
pub mod keys;
pub mod limits;
pub mod messages;
pub mod mounts;
pub mod net;
pub mod output;
pub mod path;
pub mod process;
pub mod reserve;
pub mod service;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod setup;
pub mod text;
pub mod text_file;
mod timeline;
pub mod token;
pub mod wal_tail;

pub use error::{Action, ErrorCode, WireError};
pub use ids::*;
pub use path::FsPath;
