//! Commands about chunkservers and their disks.

pub(super) mod balance;
pub(super) mod disk;
pub(super) mod inventory;
pub(super) mod lookup;
pub(super) mod server;
