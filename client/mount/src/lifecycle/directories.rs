//! The local directories in which a mount keeps its own files.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::mount_table::leads_into;

/// Returns the directories that do not lie on the mount at the resolved path `place`, the preferred one first. Root uses one in `system`.
pub(crate) fn outside(place: &Path, system: &str) -> Vec<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let is_root = rustix::process::geteuid().is_root();
    let parents = [
        variable("XDG_STATE_HOME"),
        is_root.then(|| system.into()),
        variable("HOME").map(|home| home.join(".local/state")),
        variable("XDG_RUNTIME_DIR"),
    ];
    let directories = parents.into_iter().flatten().map(|parent| parent.join("gabion-mount"));
    directories
        .filter(|directory| !directory.starts_with(place) && !leads_into(directory, place))
        .collect()
}

/// Opens or creates the file at `path` for appending. It names files in the cluster, so other users may not read it.
pub(crate) fn open_private(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    File::options().append(true).create(true).mode(0o600).open(path)
}
