//! The client library of Gabion, a distributed file system: programs use it to store, read and manage files in a
//! cluster.
//!
//! # Start
//!
//! ```no_run
//! use gabion_client::{Client, CreateOptions, FsPath};
//!
//! # async fn example() -> Result<(), gabion_client::Error> {
//! let client = Client::from_env().await?;
//! let path = FsPath::parse("/greeting")?;
//!
//! let mut file = client.create(&path, CreateOptions::default()).await?;
//! file.write("hello").await?;
//! file.finish().await?; // on the disks of all its replicas, or an error
//!
//! assert_eq!(client.read(&path).await?, "hello");
//! # Ok(()) }
//! ```
//!
//! [`Client::from_env`] takes the addresses of the masters from `GABION_MASTERS` and the key from `GABION_KEY_FILE`, or
//! from `~/.config/gabion/config.toml` ([`Config::discover`]); [`Client::builder`] sets them in the program. The
//! programs in `examples` store a directory in parallel, append from many tasks, follow a log and compare snapshots.
//!
//! # Concepts
//!
//! * A **client** is a handle to one cluster. Clone it into every task: clones share connections, and the limits for
//!   memory and bandwidth.
//! * A **path** ([`FsPath`]) is absolute and is checked when it is parsed. Reading and writing follow symlinks;
//!   [`Client::stat`], [`Client::move_to`] and [`Client::delete`] do not follow one at the end of a path.
//! * A **new file** is written from its beginning to its end by a [`FileWriter`], or taken from a local file
//!   ([`Client::upload_file`]). It appears at its path when it is complete, and others never see a part of it.
//! * An **existing file** is read through a [`FileReader`] and changed through a [`File`]. Both stay with their file
//!   when it is renamed.
//! * A **record** is what one [`File::append`] adds: in one piece, behind the records of others, whoever appends at the
//!   same time. An [`Appender`] takes a long stream instead, and puts it into the file in large pieces.
//! * A **version** ([`FileVersion`]) stands for one content of one file. [`Client::put_if`] replaces a file only if it
//!   still has the version that was read. [`Client::at`] has such calls for every change, with paths that begin at an
//!   inode and attributes that are set in the same step.
//! * A **snapshot** keeps a directory as it is at one moment. Making one takes no space and a few milliseconds; it is
//!   read like any directory, at [`snapshot_path`].
//! * A **lease** makes a client the only writer of a file ([`Client::open_exclusive`]). The client renews it, and it
//!   ends by itself when the client is gone.
//! * The **trash** keeps what was removed for a while: [`Client::move_to_trash`], [`Client::restore`].
//! * A **grant** gives a key a right on a directory. A call outside the key's grants fails with
//!   [`Error::is_permission_denied`], and [`Client::rights`] lists them.
//! * A **procedure** is a job of many steps, such as a sync, a recursive transfer or a backup. See [`procedures`].
//! * [`Client::operator`] has the calls that watch and change the cluster itself.
//!
//! # What is promised
//!
//! * When a call that writes has succeeded, its bytes are synced to the disks of all chunkservers of their chunk, and a
//!   majority of masters has logged the change.
//! * A change is made once, however often it has to be sent.
//! * No byte is returned unless its checksum matches.
//! * A file that is replaced holds the old content or the new one, never a mixture.
//! * Queues and buffers have limits ([`Config::memory_bytes_max`]).
//!
//! # Failures
//!
//! The client itself looks for the leading master, takes another replica, and writes a chunk again elsewhere. It
//! returns an error when nothing of that has helped for [`Config::wait`], or at once if waiting cannot help. [`Error`]
//! tells them apart: [`Error::is_not_found`] and others are for programs, [`Error::report`] is for people. Two of them
//! need care:
//!
//! * [`Error::is_outcome_unknown`]: no master has confirmed the change, and it may have been made. Look before you
//!   repeat it.
//! * [`Error::is_conflict`]: another client was faster. Read again what the change was based on.
//!
//! # Cancellation
//!
//! Every future may be dropped. What a request has begun at the masters may be completed all the same. In particular:
//!
//! * A [`FileWriter`] or [`TreeCopier`] that is dropped leaves nothing behind. If only the future of a
//!   [`FileWriter::write`] is dropped, the file cannot be finished any more, because bytes could be missing.
//! * If the future of a [`File::append`] is dropped, the record may be in the file, in one piece.
//! * [`FileStream::next`] and [`Walk::next`] may be dropped and called again: nothing is skipped.
//!
//! # Blocking
//!
//! All calls need a tokio runtime with timers and I/O. None blocks its thread: local files are read and written on
//! threads of their own. Programs without a runtime make one and use [`block_on`](tokio::runtime::Runtime::block_on).
//!
//! # Features
//!
//! `terminal`, on by default, adds the tables and progress bars of Gabion's own programs. Other programs save its
//! dependencies with `default-features = false`.

// The folders are layers, and each uses only those before it: `policy`, `base`, `local`, `connections`, `data`, `api`, `procedures`
// and `terminal`. ARCHITECTURE.md describes them.
mod api;
mod base;
mod connections;
mod data;
mod local;
mod policy;
pub mod procedures;
#[cfg(feature = "terminal")]
#[doc(hidden)]
pub mod terminal;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use api::admin::StoredExtent;
pub use api::admin::{Operator, ScrubStarted};
pub use api::builder::ClientBuilder;
pub use api::client::{Client, Removed};
#[doc(hidden)]
pub use api::clock::Clocks;
pub use api::file::File;
#[doc(hidden)]
pub use api::mount::channel::{Channel, ChannelOptions};
#[doc(hidden)]
pub use api::mount::holder::Holder;
#[doc(hidden)]
pub use api::mount::leases::Leases;
#[doc(hidden)]
pub use api::mount::write_back::WriteBackSession;
pub use api::namespace::{At, CopyOptions, DirOptions, LinkOptions, Trashed, TreeCopier, Walk, snapshot_path};
pub use api::unlinked_file::KeptOpen;
pub use api::versions;
#[doc(hidden)]
pub use api::{buffered, objects};
pub use base::config::{ClientTls, Config, DiskCacheConfig, Settings};
pub use base::error::Error;
#[doc(hidden)]
pub use base::umask::process_umask;
pub use connections::masters::on_behalf_of;
#[doc(hidden)]
pub use connections::masters::{for_actors, verbatim};
pub use data::disk_cache::DiskCache;
#[doc(hidden)]
pub use data::read::{CachedFile, FilePart};
pub use data::read::{DownloadOptions, FileReader, FileStream, ResumedDownload};
#[doc(hidden)]
pub use data::write::QueuedChange;
pub use data::write::{Appender, CreateOptions, FileWriter, RangeWrite, ResumedUpload, WriteStream};
pub use gabion_protocol::access::{DirectoryGrant, Right, Rights};
pub use gabion_protocol::error::Tried;
pub use gabion_protocol::keys::{Identity, KeyFile, KeyFileError, Role};
pub use gabion_protocol::messages::master::{
    AttributeChange, AttributeFilter, AttributeUpdate, Attributes, AuditAction, AuditEntry, AuditGap, AuditPage,
    AuditQuery, AuditRecord, Capacity, ChangeOptions, CompactionStatus, ConnectionKind, Credential, CredentialKind,
    DefaultAccess, Defaults, Entry, EntryKind, Extent, FileVersion, Health, KeptIn, KeyChange, KeyInfo, KeyList,
    KeyPage, KeyPlan, KeyQuery, KeyUse, ListedKey, Load, LockEnd, MasterInfo, Metadata, MetadataPage, Overview,
    OverviewDetails, OverviewParts, OwnRights, Page, Period, Person, Precondition, QuotaChange, QuotaLimits,
    QuotaReport, QuotaUse, Replica, Requirement, ScheduleInfo, ScheduleRule, ServerInfo, SnapshotDetails, SnapshotInfo,
    SourceRange, TrashAfter, TrashCause, TrashEntry, TrashId, TrashLoss, TrashOrigin, TrashPage, TrashRef, TrashTotals,
    TreeProgress,
};
pub use gabion_protocol::path::PathError;
pub use gabion_protocol::permissions::NewMode;
pub use gabion_protocol::{
    Action, ChunkId, ClusterId, ErrorCause, ErrorCode, FsPath, IdParseError, Ino, MasterId, ServerId, StateTime,
    WireError,
};
#[doc(hidden)]
pub use local::name_encoding;
#[doc(hidden)]
pub use policy::time_split::TimeSplit;

/// Compiles the examples of the manual as documentation tests of this crate.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/library.md")]
#[doc = include_str!("../README.md")]
struct Manual;
