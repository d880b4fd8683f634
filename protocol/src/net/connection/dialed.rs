//! The connections that this process has dialed, so that it can tell for which server it waits.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::shared::Shared;

/// Those that have ended are removed before the list grows.
static DIALED: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());

pub(super) fn add_dialed(connection: &Arc<Shared>) {
    let mut dialed = DIALED.lock();
    if dialed.len() == dialed.capacity() {
        dialed.retain(|other| other.strong_count() > 0);
        let open = dialed.len();
        dialed.reserve(open);
    }
    dialed.push(Arc::downgrade(connection));
}

pub(super) fn all_dialed() -> Vec<Arc<Shared>> {
    let dialed = DIALED.lock().clone();
    dialed.iter().filter_map(Weak::upgrade).collect()
}
