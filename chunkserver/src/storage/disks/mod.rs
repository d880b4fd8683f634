//! One disk: its identity, its space, its threads and its state.
//!
//! | module | subject |
//! |---|---|
//! | `disk` | a directory with its lock, identity, index and threads |
//! | `identity`, `lock` | the file `disk.id`; the exclusive lock on the directory |
//! | `device` | recognises hard disks |
//! | `presence` | notices that the directory was removed, replaced or unmounted |
//! | `index_rebuild` | returns a disk to service after damage was found in its index |
//! | `threads` | threads for blocking work, so that a hanging disk stops nothing else |
//! | `space`, `reserve_file` | free space; the space that is allocated for the recovery from a full disk |
//! | `drain`, `drained_disks` | marks a disk as draining; takes an empty disk out of the server |
//! | `speed` | measures how fast the disk works, and knows whether it is avoided |
//! | `report` | the state of the disks as the masters receive it |
//! | `durable` | replaces a small file atomically |

pub(super) mod class;
pub(super) mod device;
pub(super) mod disk;
pub(super) mod drain;
pub(super) mod drained_disks;
pub(super) mod durable;
pub(super) mod identity;
pub(super) mod index_rebuild;
pub(super) mod lock;
mod presence;
pub(super) mod report;
pub(super) mod reserve_file;
pub(super) mod space;
pub(super) mod speed;
pub(super) mod threads;
