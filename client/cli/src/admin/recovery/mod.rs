//! Commands for backups, restores of the masters, and salvage.

pub(super) mod backup;
pub(super) mod restore;
pub(super) mod salvage;
