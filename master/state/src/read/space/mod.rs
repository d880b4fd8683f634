//! Answers operators' questions about space. Nothing here changes a row. `docs/design/scale.md` explains the design.
//!
//! | module | subject |
//! |---|---|
//! | [`quotas`] | lists quotas with their use |
//! | [`breakdown`] | divides the space in use among files, versions, the trash, snapshots and garbage |
//! | [`tree`] | does the same for one tree and its subdirectories |
//! | [`removal`] | finds what removing some snapshots would free |
//! | `holders` | finds out why the extents of an inode still exist |

pub mod breakdown;
mod holders;
pub mod quotas;
pub mod removal;
pub mod tree;
