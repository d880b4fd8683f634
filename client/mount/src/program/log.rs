//! The log file. It is the only place where a mount in the background can explain an error such as `EIO`.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use gabion_client::terminal::Failure;
use gabion_protocol::output::note;

use super::args::Arguments;
use crate::lifecycle::mount_table::{leads_into, resolve};

/// A default log of this size is set aside at the next start.
const BYTES_MAX: u64 = 10 << 20;
/// How many bytes from the end of a mount point's path are used for the name of its log.
const NAME_BYTES_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Log {
    pub(super) path: PathBuf,
    pub(super) file: File,
}

/// Opens the log of the process that serves `place`, which is a mount point or a keeper's socket. Returns `None` for standard error.
pub(super) fn open(arguments: &Arguments, place: &Path) -> Result<Option<Log>, Failure> {
    if let Some(path) = arguments.log.clone() {
        let opened = File::options().append(true).create(true).open(&path);
        let file = opened.map_err(|error| Failure::local("open", path.display(), &error))?;
        return Ok(Some(Log { path, file }));
    }
    if arguments.foreground {
        return Ok(None);
    }
    let place = resolve(place).or_else(|_| std::path::absolute(place));
    let place = place.map_err(|error| Failure::local("find", "the working directory", &error))?;
    let mut outside =
        directories().filter(|directory| !directory.starts_with(&place) && !leads_into(directory, &place));
    let log = outside.find_map(|directory| open_default(&directory, &place).ok());
    if log.is_none() {
        note(format_args!(
            "warning: there is no writable directory for the log; choose a file with --log"
        ));
    }
    Ok(log)
}

/// Returns the directories for default logs, the preferred one first.
fn directories() -> impl Iterator<Item = PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let is_root = rustix::process::geteuid().is_root();
    let parents = [
        variable("XDG_STATE_HOME"),
        is_root.then(|| "/var/log".into()),
        variable("HOME").map(|home| home.join(".local/state")),
        variable("XDG_RUNTIME_DIR"),
    ];
    parents.into_iter().flatten().map(|parent| parent.join("gabion-mount"))
}

/// Opens the log for `place` in `directory`. It names files, so other users may not read it.
fn open_default(directory: &Path, place: &Path) -> io::Result<Log> {
    let name = place.to_string_lossy().replace('/', "-");
    let start = name.ceil_char_boundary(name.len().saturating_sub(NAME_BYTES_MAX));
    let path = directory.join(format!("{}.log", name[start..].trim_start_matches('-')));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    if path.metadata().is_ok_and(|log| log.len() >= BYTES_MAX) {
        std::fs::rename(&path, path.with_extension("log.old"))?;
    }
    let file = File::options().append(true).create(true).mode(0o600).open(&path)?;
    Ok(Log { path, file })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_log_is_continued_until_it_is_large() {
        let directory = tempfile::tempdir().unwrap();
        let open = || open_default(directory.path(), Path::new("/mnt/photos")).unwrap();
        for (bytes, kept) in [(9, 9), (BYTES_MAX, 0)] {
            open().file.set_len(bytes).unwrap();
            assert_eq!(open().file.metadata().unwrap().len(), kept);
        }
        assert!(directory.path().join("mnt-photos.log.old").exists());
        open_default(directory.path(), Path::new(&"/é".repeat(300))).unwrap();
    }
}
