//! Shows a directory of a Gabion cluster as a local one, through FUSE. `docs/reference/mount.md` describes its guarantees.
//! This crate is both the program `gabion-mount` and a library:
//!
//! ```no_run
//! use gabion_client::{Config, FsPath};
//! use gabion_mount::{MountOptions, mount};
//!
//! let mut options = MountOptions::new(Config::discover()?, FsPath::root(), "/mnt/gabion");
//! options.read_only = true;
//! // This returns when the directory is unmounted.
//! mount(options)?.serve(futures_util::stream::empty())?;
//! # Ok::<(), gabion_client::terminal::Failure>(())
//! ```
//!
//! | module | task |
//! |---|---|
//! | [`program`] | the command line, signals, and going into the background |
//! | [`watcher`] | ending a mount whose process was killed |
//! | [`options`], [`serve`], [`mount_table`] | the options; the mount from its start to its end; what is mounted where |
//! | [`session`], [`kernel`], [`device`] | the only modules that name `fuser`: requests of the kernel, notices to it, and resuming its connection |
//! | [`handover`], [`keeper`], [`journal`] | restarts that programs survive |
//! | [`waiting`], [`errors`] | how a request ends that the cluster does not serve |
//! | [`callers`] | the thread and the system call behind a request |
//! | [`filesystem`] | what each request does |
//! | [`mod@file`] | an open file: buffered writes, read-ahead, and keeping the kernel's pages true |
//! | [`locks`] | file locks across machines, and the fence around programs that have lost one |
//! | [`write_back`] | delegated directories, in which changes are queued |
//! | [`context`], [`nodes`], [`attributes`] | what all requests share |
//! | [`owners`] | the names and numbers of users and groups |
//! | [`cache`], [`history`] | the last answer about each node; what the kernel was told |
//! | [`space`], [`times`] | whether a write may be buffered; the clock, and times that do not move when a write is flushed |
//! | [`files_ahead`], [`recent_content`], [`weighted_lru`] | saving the wait for small files, within a memory limit |
//! | [`positions`] | where a listing continues |
//! | [`nfs_delegations`] | reporting an NFS server whose clients read old content |
//! | [`whiteout`] | renames for overlayfs |
//!
//! Invariants:
//! * Every component of a path is resolved by the masters, or under a lease or a delegation. The kernel caches no live names.
//! * The changes of a file are committed in the order in which they were flushed, and none after one that failed.
//! * `fsync` and `close` succeed only if all that was written through their handle is durable. With `--write-back`, `close`
//!   needs it only to be queued.
//! * Memory grows with what is open, not with the number of live files that were seen.

mod attributes;
mod cache;
mod callers;
mod context;
mod device;
mod errors;
mod file;
mod files_ahead;
mod filesystem;
mod handover;
mod history;
mod journal;
mod keeper;
mod kernel;
mod locks;
mod mount_table;
mod nfs_delegations;
mod nodes;
mod options;
mod owners;
mod positions;
mod program;
mod recent_content;
mod serve;
mod session;
mod space;
mod times;
mod waiting;
mod watcher;
mod weighted_lru;
mod whiteout;
mod write_back;

pub use mount_table::{remount, unmount};
pub use options::{KernelFlag, MountOptions};
pub use program::{command, main};
pub use serve::{Mount, Stop, mount, serve_device};
