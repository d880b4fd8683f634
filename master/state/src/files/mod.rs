//! The content of files: uploads, later changes, and compaction.
//!
//! | module | subject |
//! |---|---|
//! | `uploads`, `upload_end` | files that are being written, until they are committed or aborted |
//! | `upload_targets` | the directory in which an upload appears, even if it is renamed meanwhile |
//! | `resumable` | uploads that outlive their client |
//! | `chunk_pools` | chunks that are allocated in advance for small files |
//! | `holes` | ranges that read as zeros and have no chunk |
//! | `changes`, `ranges` | append, overwrite and truncate; many ranges in one command |
//! | `refills` | whether a restore puts a former content back into its file |
//! | `write_leases` | the permission to be the only writer of a file |
//! | `file_copies` | copying files by reference |
//! | [`compaction`] | replacing many small chunks with one large chunk |
//! | [`tree_copies`] | copying directories by reference |
//! | `new_files` | FIFOs, sockets and devices; files that begin without a name |
//! | `replicas` | changing the replica count of a file |

pub(super) mod changes;
pub(super) mod chunk_pools;
pub mod compaction;
pub(super) mod file_copies;
pub(super) mod holes;
pub(crate) mod new_files;
pub(super) mod ranges;
pub(crate) mod refills;
pub(crate) mod replicas;
pub(super) mod resumable;
pub mod tree_copies;
pub(super) mod upload_end;
pub(super) mod upload_targets;
pub(super) mod uploads;
pub(super) mod write_leases;
