//! Versions and Object Lock. `docs/design/versions.md` explains the design.
//!
//! The current version is the ordinary file at its path. Older versions and delete markers are ordinary files in the *archive*,
//! which is the subdirectory `.versions` of the versioned directory.
//!
//! | module | subject |
//! |---|---|
//! | `archive` | adding files to the archive, and taking them out |
//! | `rules` | what happens when a file gets a name, loses one, or is written to |
//! | `attribute_rules` | what happens when attributes change |
//! | `succession` | the number and the retention of a new version; delete markers |
//! | `imports` | versions that keep the time which they had in another store |
//! | `revival` | versions that come back from a snapshot |
//! | `trees`, `large_moves`, `stand_ins` | moving a directory in one command, and in several |
//! | `successors` | handing the attributes and the settings of a directory to the one that takes its entries |
//! | `drafts` | when a file that is still being written needs no old version |
//! | [`expiry`] | deleting old versions by their age |
//! | `object_metadata` | the attributes whose change counts as a write, and the one that a write removes |
//! | `settings`, `retention` | the settings of a directory; the lock of a version |
//! | `directories` | the permissions of removed directories |
//! | `folders` | the lock of an S3 key that ends in a slash |
//! | `transfer` | the state that clients see and mirrors copy |
//!
//! Invariants: a path has a file exactly if its newest version is no delete marker; only an explicit deletion or an expiry destroys a
//! permanent version, except that a new null version replaces the previous one.

pub(crate) mod archive;
pub(crate) mod attribute_rules;
pub(crate) mod directories;
pub(crate) mod drafts;
pub mod expiry;
pub(crate) mod folders;
pub(crate) mod imports;
pub(crate) mod large_moves;
pub(crate) mod object_metadata;
pub(crate) mod retention;
pub(crate) mod revival;
pub(crate) mod rules;
pub(crate) mod settings;
pub(crate) mod stand_ins;
pub(crate) mod succession;
pub(crate) mod successors;
pub(crate) mod transfer;
pub(crate) mod trees;

pub use crate::history::slot::Slot;
pub use crate::history::version_index::{archives_within, compliance_until};
pub use transfer::{export, import};

/// Returns whether a versioned directory allows all that a plain one does. It does not in old logs.
pub(crate) fn is_ordinary(tx: &crate::store::tx::Tx<'_>) -> bool {
    !tx.predates(crate::migrate::levels::Added::OrdinaryVersions)
}
