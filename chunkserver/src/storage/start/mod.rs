//! The start of a store: directories are locked, it is decided which of them are disks of this server ([`disk_set`]), and
//! new ones get their identity.
//!
//! A new disk stores its identity before the list of any other disk names it: a crash in between leaves a disk that is known and
//! not a name without a disk.

pub(super) mod disk_set;
pub(super) mod layout;
pub(super) mod parallel;
pub(super) mod recover;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gabion_protocol::{ClusterId, DiskId};

use super::disks::disk::Claimed;
use super::disks::identity::DiskIdentity;
use super::disks::threads::DISK_TIMEOUT;
use super::error::DiskError;
use disk_set::{DirectoryInfo, DirectoryRole, DiskSet};

/// The result of examining the configured directories.
#[derive(Debug)]
pub(super) struct Start {
    /// Directories that are disks of this server, each with its identity for this run.
    pub(super) disks: Vec<(Claimed, DiskIdentity)>,
    /// The other directories, each with the reason.
    pub(super) absent: Vec<(PathBuf, DiskError)>,
}

impl Start {
    /// Locks and reads the directories, decides their roles, and gives new disks their identity.
    ///
    /// # Errors
    /// [`DiskError::Locked`], [`DiskError::Identity`] or [`DiskError::WrongCluster`] if a directory is in use or belongs elsewhere.
    pub(super) fn prepare(dirs: &[PathBuf], cluster: ClusterId, patience: Duration) -> Result<Self, DiskError> {
        let mut absent = Vec::new();
        let claimed = claim(dirs, patience, &mut absent)?;
        let seen = see(&claimed, None);
        let DiskSet { fates, missing, disks } = disk_set::identify_disks(&seen, !absent.is_empty());
        let mut common = disk_set::merge_identities(&seen, cluster, disks)?;
        let mut ours = Vec::new();
        for (disk, fate) in claimed.into_iter().zip(fates) {
            let own = match (&disk.identity, fate) {
                (Some(own), _) => Ok(own.clone()),
                (None, DirectoryRole::LeftOut) => Err(not_mounted(&disk.dir, &missing)),
                (None, DirectoryRole::Known | DirectoryRole::New) => make_new(&disk, &mut common),
            };
            match own {
                Ok(own) => ours.push((disk, own)),
                Err(error) => leave_out(&mut absent, &disk.dir, error),
            }
        }
        let disks = ours.into_iter().map(|(disk, own)| {
            let identity = DiskIdentity {
                disk: own.disk,
                indexed: own.indexed,
                ..common.clone()
            };
            (disk, identity)
        });
        Ok(Self {
            disks: disks.collect(),
            absent,
        })
    }
}

/// Makes the empty directory `dir`, one of `dirs`, a new disk of the stopped server whose other disks are in `dirs`, although
/// disks are missing, and returns its id. [`disk_set`] decides which of the missing ones are taken off the list. The next
/// start creates its index.
///
/// # Errors
/// [`DiskError::Adopt`] if `dir` is not such a directory; otherwise as [`super::Store::open`].
pub fn adopt(dirs: &[PathBuf], cluster: ClusterId, dir: &Path) -> Result<DiskId, DiskError> {
    let refused = |why: &str| DiskError::Adopt {
        dir: dir.to_owned(),
        why: why.to_owned(),
    };
    let mut absent = Vec::new();
    if !dirs.iter().any(|configured| configured == dir) {
        return Err(refused("it is not listed in the `dirs` setting"));
    }
    let claimed = claim(dirs, DISK_TIMEOUT, &mut absent)?;
    if let Some(at) = absent.iter().position(|(failed, _)| failed == dir) {
        return Err(absent.swap_remove(at).1);
    }
    let seen = see(&claimed, Some(dir));
    let roster = disk_set::identify_disks(&seen, !absent.is_empty());
    let mut common = disk_set::merge_identities(&seen, cluster, roster.disks)?;
    if !claimed.iter().any(|disk| disk.identity.is_some()) {
        return Err(refused(
            "this chunkserver has no existing disks, so --adopt-disk is not needed; start the chunkserver, and it \
             will initialise all its directories as new disks",
        ));
    }
    match claimed.iter().find(|disk| disk.dir == dir) {
        Some(disk) if disk.identity.is_none() => make_new(disk, &mut common).map(|own| own.disk),
        _ => Err(refused("it is already one of this chunkserver's disks")),
    }
}

/// Locks every directory and reads its identity. Those that fail are added to `absent`.
///
/// # Errors
/// [`DiskError::Locked`] and [`DiskError::SameDirectory`], which no start may ignore.
fn claim(
    dirs: &[PathBuf],
    patience: Duration,
    absent: &mut Vec<(PathBuf, DiskError)>,
) -> Result<Vec<Claimed>, DiskError> {
    let mut claimed = Vec::new();
    let asked = dirs.iter().map(|dir| (dir.clone(), ())).collect();
    for (dir, disk) in parallel::for_each_disk(asked, patience, |dir, (), _| Claimed::claim(&dir)) {
        match disk {
            Ok(disk) => claimed.push(disk),
            // This process may hold the lock itself, through another entry of `dirs`.
            Err(e @ DiskError::Locked { .. }) => return layout::require_distinct(dirs).and(Err(e)),
            Err(e) => leave_out(absent, &dir, e),
        }
    }
    Ok(claimed)
}

/// Returns what is known of the directories; `asked` is the one that the operator wants to adopt.
fn see<'a>(claimed: &'a [Claimed], asked: Option<&Path>) -> Vec<DirectoryInfo<'a>> {
    let seen = claimed.iter().map(|disk| DirectoryInfo {
        dir: &disk.dir,
        identity: disk.identity.as_ref(),
        mount_point: disk.mount_point,
        asked: asked == Some(&disk.dir),
    });
    seen.collect()
}

/// Gives a directory the identity of a new disk, durably, and adds its id to the list of disks in `common`.
fn make_new(disk: &Claimed, common: &mut DiskIdentity) -> Result<DiskIdentity, DiskError> {
    let mut own = common.clone();
    own.disk = DiskId::random();
    own.indexed = false;
    own.disks.insert(own.disk);
    own.store(&disk.dir)?;
    tracing::info!(dir = %disk.dir.display(), disk = %own.disk, "initialised new disk");
    common.disks.clone_from(&own.disks);
    Ok(own)
}

fn not_mounted(dir: &Path, missing: &BTreeSet<DiskId>) -> DiskError {
    let why = match (missing.first(), missing.len()) {
        (None, _) => "another data directory is inaccessible".to_owned(),
        (Some(one), 1) => format!("this chunkserver's disk {one} is missing"),
        (Some(first), all) => format!(
            "several of this chunkserver's disks are missing ({first} and {} more)",
            all - 1
        ),
    };
    DiskError::NotMounted {
        dir: dir.to_owned(),
        why,
    }
}

/// Logs that a directory is not in service, and adds it to `absent`.
pub(super) fn leave_out(absent: &mut Vec<(PathBuf, DiskError)>, dir: &Path, error: DiskError) {
    let help = error.to_wire().help.unwrap_or_default();
    tracing::error!(dir = %dir.display(), %error, help, "disk not in service");
    absent.push((dir.to_owned(), error));
}
