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
//! | [`program`], [`options`] | the command line, signals, and going into the background |
//! | [`lifecycle`] | mounting, unmounting, and restarts that programs survive |
//! | [`kernel`] | the kernel's requests, the threads that send them, and notices to the kernel |
//! | [`filesystem`] | what each request does |
//! | [`mod@file`] | an open file: buffered writes, read-ahead, and keeping the kernel's pages correct |
//! | [`locks`] | file locks across machines, and the fence around programs that have lost one |
//! | [`write_back`] | delegated directories, in which changes are queued |
//! | [`cache`] | cached metadata and small files |
//! | [`posix`] | inode numbers, owners, times and errors, as programs see them |
//! | [`context`] | what all requests share |
//!
//! Invariants:
//! * Every component of a path is resolved by the masters, or under a lease or a delegation. The kernel caches no live names.
//! * The changes of a file are committed in the order in which they were flushed, and none after one that failed.
//! * `fsync` and `close` succeed only if all that was written through their handle is durable. With `--write-back`, `close`
//!   needs it only to be queued.
//! * Memory grows with what is open, not with the number of live files that were seen.

mod cache;
mod context;
mod file;
mod filesystem;
mod kernel;
mod lifecycle;
mod locks;
mod options;
mod posix;
mod program;
mod write_back;

pub use lifecycle::mount_table::{remount, unmount};
pub use lifecycle::serve::{Mount, Stop, mount, serve_device};
pub use options::{KernelFlag, MountOptions};
pub use program::{command, main};
