//! What each disk remembers about its speed.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::meter::Meter;

/// The measurements of one disk, and the leader's verdict on them.
#[derive(Debug, Default)]
pub(in crate::storage) struct Speed {
    pub(super) meter: Mutex<Meter>,
    pub(super) is_avoided: AtomicBool,
}

impl Speed {
    /// Returns whether reads and new chunks should go elsewhere if they can.
    pub(in crate::storage) fn is_avoided(&self) -> bool {
        self.is_avoided.load(Ordering::Relaxed)
    }
}
