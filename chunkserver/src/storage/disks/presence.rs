//! Notices that a disk's directories were removed, replaced or unmounted while the server runs.
//!
//! No operation would notice that by itself: the log and the index stay open, so writes to them still succeed, although no start
//! will ever find them again.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::identity;
use crate::storage::chunks::data_dirs::DATA;
use crate::storage::error::{DiskError, is_lack};
use crate::storage::index::database;
use crate::storage::log;

/// The directories of a disk as they were at the start. They are held open, so that no other directory gets their inode numbers.
#[derive(Debug)]
pub(super) struct Presence {
    dirs: Vec<(PathBuf, File)>,
    identity: PathBuf,
}

impl Presence {
    /// Opens the directories of the disk in `dir`.
    pub(super) fn open(dir: &Path) -> Result<Self, DiskError> {
        let parts = [DATA, log::DIR_NAME, database::DIR_NAME].map(|name| dir.join(name));
        let open = |path: PathBuf| match File::open(&path) {
            Ok(file) => Ok((path, file)),
            Err(error) => Err(DiskError::io("open", &path, error)),
        };
        let dirs = [dir.to_owned()].into_iter().chain(parts).map(open);
        Ok(Self {
            dirs: dirs.collect::<Result<_, _>>()?,
            identity: dir.join(identity::FILE_NAME),
        })
    }

    /// Returns why the disk's paths no longer lead to the disk, or `None` if they do. It blocks until the disk answers.
    pub(super) fn loss(&self) -> Option<String> {
        let of_dirs = self.dirs.iter().find_map(|(path, held)| {
            let inode = |meta: std::fs::Metadata| (meta.dev(), meta.ino());
            let is_same = std::fs::metadata(path).and_then(|now| Ok(inode(now) == inode(held.metadata()?)));
            match is_same {
                Ok(true) => None,
                Ok(false) => Some(format!(
                    "{} was replaced, or its file system was unmounted",
                    path.display()
                )),
                Err(error) => describe(path, &error),
            }
        });
        of_dirs.or_else(|| describe(&self.identity, &std::fs::metadata(&self.identity).err()?))
    }
}

/// Describes why `path` cannot be examined, unless this process only lacked resources.
fn describe(path: &Path, error: &std::io::Error) -> Option<String> {
    let path = path.display();
    match error.kind() {
        _ if is_lack(error) => None,
        ErrorKind::NotFound => Some(format!("{path} was removed, or its file system was unmounted")),
        _ => Some(format!("cannot stat {path}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use gabion_protocol::messages::master::DiskState;

    use super::*;
    use crate::storage::testing::{new, open, packet};

    #[tokio::test]
    async fn a_disk_whose_log_segment_is_deleted_gives_its_replicas_away() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        store.put_small(new(1, 1), packet(1, 100)).await.unwrap();
        fs::remove_file(dir.path().join("log/00000001")).unwrap();
        store.disks()[0].check_presence();
        assert_eq!(store.disk_infos()[0].state, DiskState::Failing);
        let (leaving, _) = store.leaving(None, 10).await.unwrap();
        let (chunk, replica) = leaving[0];
        store.read(chunk, replica, 0, 100).await.unwrap();
        assert!(store.put_small(new(2, 2), packet(2, 100)).await.is_err());
    }

    #[tokio::test]
    async fn a_disk_whose_directories_are_gone_is_out_of_service() {
        let mishaps: [fn(&Path); 6] = [
            |dir| fs::remove_dir_all(dir).unwrap(),
            |dir| fs::remove_dir_all(dir.join(DATA)).unwrap(),
            |dir| fs::remove_dir_all(dir.join(log::DIR_NAME)).unwrap(),
            |dir| fs::remove_file(dir.join(identity::FILE_NAME)).unwrap(),
            |dir| {
                fs::remove_dir_all(dir.join(database::DIR_NAME)).unwrap();
                fs::create_dir(dir.join(database::DIR_NAME)).unwrap();
            },
            |dir| {
                fs::rename(dir, dir.with_extension("away")).unwrap();
                fs::create_dir(dir).unwrap();
            },
        ];
        for mishap in mishaps {
            let base = tempfile::tempdir().unwrap();
            let [kept, lost] = ["kept", "lost"].map(|name| base.path().join(name));
            let store = open(&[&kept, &lost]);
            let states = || {
                store.disks().iter().for_each(|disk| disk.check_presence());
                Vec::from_iter(store.disk_infos().iter().map(|disk| disk.state))
            };
            assert_eq!(states(), [DiskState::Serving; 2]);
            mishap(&lost);
            assert_eq!(states(), [DiskState::Serving, DiskState::OutOfService]);
            assert!(!store.stock().complete);
            for counter in 1..=8 {
                store.put_small(new(counter, 1), packet(counter, 100)).await.unwrap();
            }
            assert_eq!(store.disks()[0].chunk_count(), 8);
        }
    }
}
