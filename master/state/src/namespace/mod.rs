//! The namespace: directories, names, and everything that applies to a whole tree.
//!
//! | module | subject |
//! |---|---|
//! | `names`, `entries`, `totals` | directories and their entries; the totals of each directory |
//! | `targets` | the rules for the path of a new file or symlink |
//! | `symlinks`, `link_changes` | resolving paths through symlinks; creating symlinks |
//! | `attributes` | owner, group and extended attributes |
//! | `arrival` | the age of an entry, and whether a directory is implicit |
//! | `revisions` | the condition that an inode is unchanged |
//! | `quotas` | limits on a directory, and the space that writes in progress reserve |
//! | `link_credits` | counting a file with hard links once in each quota |
//! | `snapshots` | names for a directory's content at one revision |
//! | `snapshot_search` | what a path was in the snapshots of the directories above it |
//! | `displacement` | directories whose mirror or schedule no longer covers their former path |
//! | `trash` | removals that can be undone |
//! | `trash_rule`, `trash_guards` | what goes to the trash; who may get around it |
//! | `trash_truncation` | copying a large file to the trash in steps, before it is truncated |
//! | [`trash_space`] | giving entries up when space is lacking |
//! | `trashed_trees`, `removed_directories` | the entries inside a directory in the trash; the permissions of removed directories |
//! | [`unlinked`], `reclaim` | removed files that clients may still read; deleting them in bounded steps |
//! | `hard_links`, `exchange` | further names for a file; swapping two entries |
//! | [`audit`] | who removed, replaced or renamed what |

pub(super) mod arrival;
pub(super) mod attributes;
pub mod audit;
pub(super) mod displacement;
pub(super) mod entries;
pub(crate) mod exchange;
pub(crate) mod hard_links;
pub(super) mod link_changes;
pub(super) mod link_credits;
pub(super) mod names;
pub(super) mod permissions;
pub(super) mod quotas;
pub(super) mod reclaim;
pub(super) mod removed_directories;
pub(super) mod revisions;
pub(super) mod snapshot_search;
pub(super) mod snapshots;
pub(super) mod symlinks;
pub(super) mod targets;
pub(super) mod totals;
pub(super) mod trash;
pub(crate) mod trash_guards;
pub(crate) mod trash_rows;
pub(crate) mod trash_rule;
pub mod trash_space;
pub(crate) mod trash_truncation;
pub(super) mod trashed_trees;
pub mod unlinked;
