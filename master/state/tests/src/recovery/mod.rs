//! Restores and salvage.

mod restores;
mod salvage;
