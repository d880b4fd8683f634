//! What each key may do.
//!
//! A command is checked when it is applied, so the log orders grants, renames and writes, and all masters decide alike. A
//! query is checked in the view that answers it. In both cases the rights of a confined key travel with the rows
//! ([`crate::store::rows::Rows::rights`]), and the two ways to reach a file consult them:
//!
//! * A **path** is resolved only by `namespace::symlinks`. It refuses every step that is neither inside a grant nor on the way
//!   to one, before it looks the name up. A command must say which right it needs on the result ([`paths::Need`]).
//! * An **inode number** is checked by `inodes`, which finds the inode's path. An inode that the key cannot see is reported as
//!   gone.
//!
//! | module | subject |
//! |---|---|
//! | [`keys`] | the grants and revocations of keys |
//! | `granted_directories` | suspends a grant while its directory is not at the granted path |
//! | `lost_grants` | which listings lack what a key could once see |
//! | `gaps` | the periods in which that directory was away |
//! | [`delegates`] | the people whom a key signs in |
//! | [`owners`] | whom a credential belongs to, and whether it still works |
//! | [`people`] | all that a person has |
//! | `uses` | when keys were last used |
//! | [`requests`] | the table with the rule for every command and query |
//! | [`paths`], `inodes` | the checks of paths and of inode numbers |
//! | `need` | the right that a request needs on a path |
//! | `past` | the right to read the history of a directory |
//! | `protection` | what a key needs to destroy snapshots, versions and the trash |
//! | [`room`] | how much of a shared table a key may fill |
//! | `holdings` | how many sessions and uploads it may have |
//! | `guest_grants` | which grants of another site's key count |
//! | `s3_buckets` | which settings and keys are valid for an S3 bucket |
//! | `s3_keys` | which S3 keys are valid at a gateway's root, and who may read them |
//! | `tenures` | which holder of a name a credential belongs to |
//!
//! Invariants: a confined key changes nothing outside its `write` grants, except the totals of the directories above them; and
//! its answers, including errors, do not depend on names, attributes or checksums that it may not read.

pub mod delegates;
mod gaps;
pub(crate) mod granted_directories;
pub(crate) mod guest_grants;
pub(super) mod holdings;
pub(super) mod inodes;
pub mod keys;
pub(crate) mod lost_grants;
mod need;
pub mod owners;
pub(super) mod past;
pub mod paths;
pub mod people;
pub(super) mod protection;
pub mod requests;
pub mod room;
pub(crate) mod s3_buckets;
pub(crate) mod s3_keys;
pub(crate) mod tenures;
pub(super) mod uses;
