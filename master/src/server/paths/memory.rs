//! What the leader remembers about network paths. A new leader learns it again from repeated reports.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use gabion_plan::paths::{Detours, Host, PathTable, Route};
use parking_lot::Mutex;

/// The reports, and what follows from them.
#[derive(Debug, Default)]
pub(crate) struct PathMemory {
    pub(crate) table: Mutex<PathTable>,
    detours: Mutex<Arc<Detours>>,
    /// Spares requests the lock while the network is healthy.
    has_detours: AtomicBool,
}

impl PathMemory {
    pub(super) fn set_detours(&self, detours: Detours) {
        self.has_detours.store(!detours.is_empty(), Ordering::Relaxed);
        *self.detours.lock() = Arc::new(detours);
    }

    /// Returns the detours, if there are any.
    pub(crate) fn detours(&self) -> Option<Arc<Detours>> {
        self.has_detours
            .load(Ordering::Relaxed)
            .then(|| Arc::clone(&self.detours.lock()))
    }

    /// Returns what a `host` should avoid.
    pub(crate) fn route(&self, host: impl FnOnce() -> Host) -> Route {
        self.detours()
            .map(|detours| Route::new(detours, host()))
            .unwrap_or_default()
    }
}
