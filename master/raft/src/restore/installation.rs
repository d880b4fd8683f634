//! Replaces the content of a master's directory by a restored one, so that a crash at any point leaves one of the two.
//!
//! The directory itself cannot be renamed, because it may be a mount point. So its parts are moved, and the name of the
//! subdirectory that holds the new parts says how far that is:
//!
//! | name | meaning |
//! |---|---|
//! | `restore.tmp` | The new parts are being written. The old ones are unchanged and valid. |
//! | `restore.ready` | The new parts are complete. The old ones are being moved to `before-restore-N`. |
//! | `restore.moving` | The old parts are gone. The new ones are being moved into place. |
//!
//! Both a start and another restore complete the last two steps first.

use std::path::{Path, PathBuf};

use crate::store::{StoreError, durable};
use crate::{INCOMING_DIR, LOG_DIR, SNAPSHOT_DIR, STATE_DIR};

const READY: &str = "restore.ready";
const MOVING: &str = "restore.moving";
/// The file among the new parts that names the subdirectory for the old ones.
const ASIDE_NAME: &str = "aside";
/// The old parts that are moved.
const MOVED: [&str; 5] = [LOG_DIR, STATE_DIR, SNAPSHOT_DIR, INCOMING_DIR, "peers"];
/// The old parts that are copied. They stay until new ones replace them, so that no program takes the directory for a new one.
const COPIED: [&str; 4] = ["identity", "life", "boot", "complete"];

/// Returns where the new parts of `directory` are to be written.
pub(crate) fn staging(directory: &Path) -> PathBuf {
    directory.join("restore.tmp")
}

/// Installs the parts in [`staging`]. The old ones are kept in the subdirectory `aside`.
pub(crate) fn install(directory: &Path, aside: &str) -> Result<(), StoreError> {
    durable::write_file(&staging(directory).join(ASIDE_NAME), aside.as_bytes())?;
    durable::publish(&staging(directory), &directory.join(READY))?;
    complete(directory)
}

/// Returns whether an installation was interrupted after the new parts were complete.
pub(crate) fn is_pending(directory: &Path) -> bool {
    directory.join(READY).exists() || directory.join(MOVING).exists()
}

/// Completes an installation that has begun. The caller holds the directory's lock.
pub(crate) fn complete(directory: &Path) -> Result<(), StoreError> {
    let (ready, moving) = (directory.join(READY), directory.join(MOVING));
    if let Some(aside) = durable::read_file(&ready.join(ASIDE_NAME))? {
        let aside = directory.join(&*String::from_utf8_lossy(&aside));
        for name in COPIED {
            if let Some(content) = durable::read_file(&directory.join(name))? {
                durable::create_dir(&aside)?;
                durable::write_file(&aside.join(name), &content)?;
            }
        }
        for name in MOVED.into_iter().filter(|name| directory.join(name).exists()) {
            durable::create_dir(&aside)?;
            durable::publish(&directory.join(name), &aside.join(name))?;
        }
        durable::publish(&ready, &moving)?;
    }
    if moving.exists() {
        for name in durable::list(&moving)?.iter().filter(|name| *name != ASIDE_NAME) {
            durable::publish(&moving.join(name), &directory.join(name))?;
        }
        durable::remove_dir(&moving)?;
        durable::sync_dir(directory)?;
    }
    Ok(())
}
