//! The cluster's feature level, as far as this master has read it.

use std::sync::atomic::AtomicU32;
#[cfg(test)]
use std::sync::atomic::Ordering;

use tokio::sync::RwLock;

use gabion_state::Command;

/// What a master keeps in memory of the cluster's feature level.
#[derive(Debug, Default)]
pub(crate) struct Levels {
    /// The level as it was read last. It never goes down, so a command that it allows needs no further read.
    pub(crate) seen: AtomicU32,
    /// Held shared while a master is added or a chunkserver registers, and exclusively while the level rises. So no server
    /// joins unchecked.
    pub(crate) rising: RwLock<()>,
    #[cfg(test)]
    pretended: AtomicU32,
}

impl Levels {
    /// Returns the level that `command` needs.
    pub(crate) fn needed(&self, command: &Command) -> u32 {
        let needs = command.needs_level();
        #[cfg(test)]
        if needs > 0 {
            return needs.max(self.pretended.load(Ordering::Relaxed));
        }
        needs
    }

    /// Makes every command that needs any level need at least this one.
    #[cfg(test)]
    pub(crate) fn pretend(&self, level: u32) {
        self.pretended.store(level, Ordering::Relaxed);
    }
}
