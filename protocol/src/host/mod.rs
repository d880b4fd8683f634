//! What a process needs on its own machine. Nothing here travels between processes.
//!
//! | module | subject |
//! |---|---|
//! | [`config`], [`text_file`] | settings from a file, the environment and flags; files as editors save them |
//! | `settings` | declares the settings of a server |
//! | `setup` | the settings files of a new cluster |
//! | `durable` | writes key, configuration and backup files so that they survive a power failure |
//! | [`http_port`] | the default HTTP port of a server |
//! | [`process`] | the start of every server: logging, limits, panics, signals |
//! | [`machine`] | the memory that a process may use |
//! | `processor` | checks that the processor can run this build |
//! | `logging` | writes the log, and summarises repeated warnings |
//! | [`service`] | readiness and watchdog messages for a service manager |
//! | [`output`] | writes data to standard output, and notes to standard error |
//! | [`mounts`] | detects a data directory whose disk is not mounted |
//! | `encryption` | detects whether a directory is on encrypted devices |
//! | [`reserve`] | space that is allocated for the recovery from a full disk |
//! | `record_files` | finds damage that would hang or mislead RocksDB |
//! | [`wal_tail`] | repairs RocksDB's write-ahead log after a power failure |

pub mod config;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod durable;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod encryption;
pub mod http_port;
mod logging;
pub mod machine;
pub mod mounts;
pub mod output;
pub mod process;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod processor;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod record_files;
pub mod reserve;
pub mod service;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod settings;
// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub mod setup;
pub mod text_file;
pub mod wal_tail;
