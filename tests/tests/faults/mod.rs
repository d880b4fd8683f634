//! Servers, disks, networks and clocks fail, and no acknowledged write is lost.

mod bad_blocks;
pub(crate) mod busy_data_path;
pub(crate) mod chunkservers;
pub(crate) mod clocks;
pub(crate) mod damage;
pub(crate) mod disks;
pub(crate) mod followers;
pub(crate) mod full_disk;
pub(crate) mod late_orders;
pub(crate) mod leader;
pub(crate) mod log_sync;
pub(crate) mod restart;
pub(crate) mod swapped_disks;
