//! Small files in the user's cache directory that save a later transfer from comparing bytes again.
//!
//! Invariant: a transfer has the same result without them, so no error here is reported.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use sha2::{Digest as _, Sha256};

/// How long a file is kept after its last use.
const KEEP: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// The place of one cached file.
#[derive(Debug, Clone)]
pub(crate) struct CacheFile(PathBuf);

impl CacheFile {
    /// Returns the place for `subject`, or `None` if the user has no cache directory.
    pub(crate) fn about(subject: &str) -> Option<Self> {
        let variable = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let caches = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")))?;
        let digest = Sha256::digest(subject.as_bytes());
        let name = u128::from_be_bytes(*digest.first_chunk()?);
        Some(Self(caches.join(format!("gabion/transfers/{name:032x}"))))
    }

    /// Returns the content, which is empty unless this user has written some.
    pub(crate) fn read(&self) -> Vec<u8> {
        let read = || {
            let mut file = File::open(&self.0)
                .ok()
                .filter(|file| file.metadata().is_ok_and(|found| is_own(&found)))?;
            let _ = file.set_modified(SystemTime::now());
            let mut bytes = Vec::new();
            std::io::copy(&mut file, &mut bytes).ok()?;
            Some(bytes)
        };
        read().unwrap_or_default()
    }

    /// Opens the file for appending. Creating it deletes the others that are no longer in use.
    pub(crate) fn append(&self) -> Option<File> {
        let directory = self.0.parent()?;
        // Under `sudo`, the home may be another user's, who must not find directories of root in it.
        let existing = directory.ancestors().find_map(|above| above.metadata().ok());
        existing.filter(is_own)?;
        if !self.0.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(directory).ok()?;
            remove_unused(directory);
        }
        File::options().append(true).create(true).mode(0o600).open(&self.0).ok()
    }

    pub(crate) fn remove(&self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn is_own(found: &std::fs::Metadata) -> bool {
    found.uid() == rustix::process::geteuid().as_raw()
}

fn remove_unused(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let age = entry
            .metadata()
            .ok()
            .and_then(|found| found.modified().ok()?.elapsed().ok());
        if age.is_some_and(|age| age > KEEP) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}
