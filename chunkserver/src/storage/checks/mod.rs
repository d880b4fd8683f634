//! Verifies and lists the stored replicas.
//!
//! | module | subject |
//! |---|---|
//! | `reread`, `verify` | reads a chunk from its disk and checks every block; does so in pieces, behind foreground work |
//! | `files` | compares the files of a large disk with their records after the start |
//! | `unrecorded` | gives a file its lost record back |
//! | `scrub` | the progress of the scrub on one disk |
//! | `inventory`, `disk_inventory` | digests of the replicas of a server and of one disk |
//! | `listing` | lists all replicas page by page, for salvage |

pub(super) mod disk_inventory;
mod files;
pub(super) mod inventory;
pub(super) mod listing;
pub(super) mod reread;
pub(super) mod scrub;
mod unrecorded;
pub(super) mod verify;
