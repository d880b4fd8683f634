//! A master's directory: which master it belongs to, which process uses it, and how often it was started.
//!
//! ```text
//! reserve    free space kept for when the disk is full
//! lock       locked by the running process, contains its process id
//! identity   cluster id and master id, written once
//! life       identifies the directory, drawn when it is first used
//! boot       number of starts
//! complete   marks that log and rows exist, written once
//! peers      what this master remembers of the other masters' starts
//! tls        the cluster's TLS mode, once it has been set
//! roots      which root keys are retired, once one is
//! raft/      the log           state/<n>/  rows           snapshots/  incoming/  exports/
//! ```

pub(crate) mod acked_states;
pub mod inspect;
pub(crate) mod marker;
pub mod offline;
pub(crate) mod peers;
pub(crate) mod stale;

use std::fs::{File, TryLockError};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gabion_protocol::ids::{ClusterId, Incarnation};
use gabion_protocol::keys::{hex, unhex};

use crate::log::wal;
use crate::space::{Space, SpaceOptions};
use crate::store::{StoreError, durable};

pub(crate) const COMPLETE: &str = "complete";

/// Why this master must not use a directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process uses it.
    #[error("{path} is in use by process {pid}; stop that process, or configure another directory for this master")]
    InUse {
        /// The directory.
        path: PathBuf,
        /// Id of that process, as the lock file names it.
        pid: String,
    },
    /// It belongs to another master or to another cluster.
    #[error("{path} belongs to {found}, but this process is {expected}; check the `dir`, `key_file` and `id` settings")]
    NotOurs {
        /// The directory.
        path: PathBuf,
        /// The cluster and master id that the directory names.
        found: String,
        /// The cluster and master id of this master.
        expected: String,
    },
    /// A part of it is missing.
    #[error("{path} is incomplete: {missing} is missing")]
    Incomplete {
        /// The directory.
        path: PathBuf,
        /// What is missing.
        missing: &'static str,
    },
    /// A file in it cannot be read or written, or is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A locked directory; the lock is released when this is dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    boot: u64,
    life: DirectoryId,
    space: Arc<Space>,
    _lock: File,
}

/// Identifies a directory; drawn when it is first used, so that an emptied directory that is used again has another id.
pub(crate) type DirectoryId = [u8; 8];

impl Directory {
    /// Locks the directory `path`, frees its reserve if the disk is full, checks that it belongs to master `id` of `cluster`,
    /// and counts the start durably. A directory that does not exist is created.
    ///
    /// # Errors
    /// [`DirectoryError`]; a refused directory does not count a start.
    pub(crate) fn open(path: &Path, cluster: ClusterId, id: u64, room: SpaceOptions) -> Result<Self, DirectoryError> {
        durable::create_dir(path)?;
        let mut lock = lock(path)?;
        // After the lock, because the reserve may belong to another process; before the first write, which may need the
        // space.
        let space = Space::open(path, room)?;
        name_owner(path, &mut lock)?;
        crate::restore::installation::complete(path)?;
        make_private(path);
        let identity = identity(cluster, id);
        let (identity_path, boot_path) = (path.join("identity"), path.join("boot"));
        let (boot, life) = match durable::read_file(&identity_path)? {
            Some(found) if found == identity.as_bytes() => (
                read_value(path, "boot", "not a number", |text| text.parse::<u64>().ok())?,
                read_value(path, "life", "not 16 hexadecimal digits", unhex)?,
            ),
            Some(found) => {
                return Err(DirectoryError::NotOurs {
                    path: path.to_owned(),
                    found: one_line(&String::from_utf8_lossy(&found)),
                    expected: one_line(&identity),
                });
            }
            None if path.join(crate::LOG_DIR).exists() || path.join(crate::STATE_DIR).exists() => {
                return Err(DirectoryError::Incomplete {
                    path: path.to_owned(),
                    missing: "identity",
                });
            }
            None => (0, initialise(path, cluster, id, 0)?),
        };
        let boot = boot + 1;
        durable::write_file(&boot_path, format!("{boot}\n").as_bytes())?;
        Ok(Self {
            path: path.to_owned(),
            boot,
            life,
            space,
            _lock: lock,
        })
    }

    /// Returns the incarnation that this master names to its peers: the directory's id, followed by the second half of `run`.
    /// By it they recognize old copies of a directory and emptied ones.
    pub(crate) fn incarnation(&self, run: Incarnation) -> Incarnation {
        let mut both = run;
        both.0[..8].copy_from_slice(&self.life);
        both
    }

    /// Returns the free space on the directory's disk.
    pub(crate) fn space(&self) -> &Arc<Space> {
        &self.space
    }

    /// Returns how often the directory was started, this start included.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns the path of the file or subdirectory `name`.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Checks that log and rows are still there if they ever were. Without them the master would have forgotten its votes or
    /// the entries that it has applied.
    ///
    /// # Errors
    /// [`DirectoryError::Incomplete`] names the part that is missing.
    pub(crate) fn check_complete(&self) -> Result<(), DirectoryError> {
        if !self.join(COMPLETE).exists() {
            return Ok(());
        }
        let has = |part: &str| self.join(part).join("CURRENT").exists();
        let missing = match (has(crate::LOG_DIR), has(crate::STATE_DIR)) {
            (true, true) if wal::is_missing(&self.join(crate::LOG_DIR)) => "the content of raft/*.log",
            (true, true) => return Ok(()),
            (false, true | false) => "raft/",
            (true, false) => "state/",
        };
        Err(DirectoryError::Incomplete {
            path: self.path.clone(),
            missing,
        })
    }

    /// Records durably that log and rows exist: each later start requires them.
    pub(crate) fn mark_complete(&self) -> Result<(), DirectoryError> {
        let path = self.join(COMPLETE);
        if !path.exists() {
            durable::write_file(&path, b"")?;
        }
        Ok(())
    }
}

/// Closes the subdirectories with metadata to other users. Earlier releases and copies of a directory may have left them open.
fn make_private(path: &Path) {
    for name in [crate::LOG_DIR, crate::STATE_DIR, crate::SNAPSHOT_DIR] {
        if let Err(error) = std::fs::set_permissions(path.join(name), PermissionsExt::from_mode(0o700))
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(dir = %path.display(), name, %error, "cannot make a directory private");
        }
    }
}

/// Returns the content of the file `identity`.
fn identity(cluster: ClusterId, id: u64) -> String {
    format!("gabion master 1\ncluster {cluster}\nid {id}\n")
}

/// Returns the id of the master that the directory `path` belongs to; `None` if it has no valid identity.
pub(crate) fn owner(path: &Path) -> Result<Option<u64>, StoreError> {
    let identity = durable::read_file(&path.join("identity"))?.unwrap_or_default();
    let identity = String::from_utf8_lossy(&identity);
    Ok(identity.lines().find_map(|line| line.strip_prefix("id ")?.parse().ok()))
}

/// Makes `path` the directory of master `id`, as if it had been started `boot` times. Returns the id of the directory.
pub(crate) fn initialise(path: &Path, cluster: ClusterId, id: u64, boot: u64) -> Result<DirectoryId, StoreError> {
    let mut life = DirectoryId::default();
    life.copy_from_slice(&Incarnation::random().0[..8]);
    // Counter and directory id first: where there is an identity, they must exist.
    durable::write_file(&path.join("boot"), format!("{boot}\n").as_bytes())?;
    durable::write_file(&path.join("life"), format!("{}\n", hex(&life)).as_bytes())?;
    durable::write_file(&path.join("identity"), identity(cluster, id).as_bytes())?;
    Ok(life)
}

/// Returns whether a master has used the directory `path` before.
pub fn has_identity(path: &Path) -> bool {
    path.join("identity").exists()
}

fn one_line(text: &str) -> String {
    text.trim_end().replace('\n', ", ")
}

/// Reads the value in the file `name` of the directory `path`; where there is an identity, the file must exist. `what` says how a
/// damaged one differs from those that `parse` accepts.
fn read_value<T>(
    path: &Path,
    name: &'static str,
    what: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T, DirectoryError> {
    let file = path.join(name);
    let bytes = durable::read_file(&file)?.ok_or_else(|| DirectoryError::Incomplete {
        path: path.to_owned(),
        missing: name,
    })?;
    let text = String::from_utf8_lossy(&bytes);
    let damaged = || StoreError::damaged(&file, format!("{text:?} is {what}"));
    Ok(parse(text.trim_end()).ok_or_else(damaged)?)
}

/// Locks the directory for this process, and fails if another process has locked it.
pub(crate) fn lock(path: &Path) -> Result<File, DirectoryError> {
    let lock_path = path.join("lock");
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let mut file = options.open(&lock_path).map_err(StoreError::file("open", &lock_path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            // The process id is only needed for the message.
            let _ = file.read_to_string(&mut pid);
            return Err(DirectoryError::InUse {
                path: path.to_owned(),
                pid: pid.trim_end().to_owned(),
            });
        }
        Err(TryLockError::Error(source)) => {
            return Err(StoreError::file("lock", &lock_path)(source).into());
        }
    }
    Ok(file)
}

/// Writes this process's id into the locked file.
pub(crate) fn name_owner(path: &Path, lock: &mut File) -> Result<(), DirectoryError> {
    let mut write = || {
        lock.set_len(0)?;
        lock.rewind()?;
        writeln!(lock, "{}", std::process::id())
    };
    Ok(write().map_err(StoreError::file("write", path.join("lock")))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([1; 16]);
    const NO_RESERVE: SpaceOptions = SpaceOptions {
        reserve: Some(0),
        write_buffer: 0,
        write_buffers: 0,
    };

    #[test]
    fn starts_are_counted_and_strangers_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("m1");
        let first = Directory::open(&path, CLUSTER, 1, NO_RESERVE).unwrap();
        assert_eq!(first.boot(), 1);
        let in_use = Directory::open(&path, CLUSTER, 1, NO_RESERVE).unwrap_err();
        let text = in_use.to_string();
        assert!(text.contains(&format!("process {}", std::process::id())), "{text}");
        drop(first);
        assert_eq!(Directory::open(&path, CLUSTER, 1, NO_RESERVE).unwrap().boot(), 2);
        for (cluster, id) in [(ClusterId([2; 16]), 1), (CLUSTER, 2)] {
            let refused = Directory::open(&path, cluster, id, NO_RESERVE).unwrap_err();
            assert!(matches!(refused, DirectoryError::NotOurs { .. }));
        }
        assert_eq!(
            Directory::open(&path, CLUSTER, 1, NO_RESERVE).unwrap().boot(),
            3,
            "refusals are no starts"
        );
    }

    #[test]
    fn an_emptied_directory_has_another_life() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("m1");
        let run = Incarnation([9; 16]);
        let life = || Directory::open(&path, CLUSTER, 1, NO_RESERVE).unwrap().incarnation(run);
        let first = life();
        assert_eq!(first, life(), "a restart has the same");
        assert_eq!(first.0[8..], run.0[8..]);
        std::fs::remove_dir_all(&path).unwrap();
        assert_ne!(first, life());
    }

    #[test]
    fn an_incomplete_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        drop(Directory::open(dir.path(), CLUSTER, 1, NO_RESERVE).unwrap());
        std::fs::remove_file(dir.path().join("boot")).unwrap();
        let refused = Directory::open(dir.path(), CLUSTER, 1, NO_RESERVE).unwrap_err();
        assert!(matches!(refused, DirectoryError::Incomplete { missing: "boot", .. }));
        std::fs::remove_file(dir.path().join("identity")).unwrap();
        std::fs::create_dir(dir.path().join("raft")).unwrap();
        let refused = Directory::open(dir.path(), CLUSTER, 1, NO_RESERVE).unwrap_err();
        assert!(matches!(
            refused,
            DirectoryError::Incomplete {
                missing: "identity",
                ..
            }
        ));
    }
}
