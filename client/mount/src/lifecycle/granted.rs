//! Remembers which directories the key has been granted, so that one whose grant is withdrawn never looks removed.
//!
//! A backup script often mounts for each run. A local file therefore passes the paths on to the next mount of the same directory with
//! the same key. Each path in it follows a zero byte **[format]**.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use gabion_client::FsPath;
use gabion_protocol::keys::hex;
use gabion_protocol::output::note;
use sha2::{Digest as _, Sha256};

use super::directories::{open_private, outside};
use crate::options::MountOptions;

#[derive(Debug, Default)]
pub(crate) struct Granted {
    pub(crate) paths: BTreeSet<FsPath>,
    /// The files that keep `paths`.
    pub(crate) files: Vec<PathBuf>,
    /// The one that gets new paths, unless no directory is writable.
    written: Option<PathBuf>,
}

impl Granted {
    /// Returns what the earlier mounts with these `options` have remembered.
    pub(crate) fn load(options: &MountOptions) -> Self {
        if !options.remember_grants {
            return Self::default();
        }
        let key = &options.config.key;
        let hash = Sha256::digest(format!("{} {} {}", key.cluster, key.holder, options.directory.as_str()));
        let name = format!("{}.grants", hex(&hash[..16]));
        let directories = outside(&options.mountpoint, "/var/lib");
        Self::read(directories.iter().map(|directory| directory.join(&name)).collect())
    }

    /// Reads all `files`, because an earlier mount may have had other variables, or a directory that is now read-only.
    fn read(mut files: Vec<PathBuf>) -> Self {
        let written = files.iter().find(|file| open_private(file).is_ok()).cloned();
        files.retain(|file| file.is_file());
        let paths = written.iter().flat_map(|file| paths_in(file)).collect();
        let all = Vec::from_iter(files.iter().flat_map(|file| paths_in(file)));
        let mut granted = Self { paths, files, written };
        // The preferred file gets every path, because a reboot can remove another one, or the next mount may not look there.
        granted.add(all);
        granted
    }

    /// Remembers `paths`, and returns whether any of them is new.
    pub(crate) fn add(&mut self, paths: impl IntoIterator<Item = FsPath>) -> bool {
        let new = paths.into_iter().filter(|path| self.paths.insert(path.clone()));
        let text = String::from_iter(new.map(|path| format!("\0{}", path.as_str())));
        if let Some(file) = self.written.as_ref().filter(|_| !text.is_empty())
            && let Err(error) = append(file, &text)
        {
            note(format_args!(
                "warning: cannot remember the key's grants in {}: {error}",
                file.display()
            ));
        }
        !text.is_empty()
    }
}

fn paths_in(file: &Path) -> Vec<FsPath> {
    let bytes = std::fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.split('\0').filter_map(|path| FsPath::parse(path).ok()).collect()
}

fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = open_private(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_mount_knows_the_grants_of_all_earlier_ones() {
        let directory = tempfile::tempdir().unwrap();
        let read = || Granted::read(vec![directory.path().join("state/ann.grants")]);
        let paths = ["/a", "/b c"].map(|path| FsPath::parse(path).unwrap());
        for (mut mount, path) in [read(), read()].into_iter().zip(&paths) {
            assert!(mount.add([path.clone()]));
        }
        assert!(!read().add(paths.clone()));
        assert_eq!(read().paths, BTreeSet::from(paths));
    }

    #[test]
    fn a_file_counts_even_if_another_directory_is_preferred() {
        let directory = tempfile::tempdir().unwrap();
        let [new, old, missing] = ["new", "old", "missing"].map(|name| directory.path().join(name));
        let path = FsPath::parse("/a").unwrap();
        assert!(Granted::read(vec![old.clone()]).add([path.clone()]));
        let later = Granted::read(vec![new.clone(), old.clone(), missing]);
        assert_eq!(later.paths, BTreeSet::from([path]));
        assert_eq!(later.files, [new.clone(), old]);
        assert_eq!(Granted::read(vec![new]).paths, later.paths);
    }
}
