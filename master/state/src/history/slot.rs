//! Finds the versioned directory above a path, and the versions at that path. No path here contains a symlink.

use gabion_protocol::access::hidden::STAMP_PREFIX;
use gabion_protocol::access::s3::{FIRST_STAMP, KEYS_DIRECTORY, UPLOADS_DIRECTORY};
use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{
    SHORT_NAME_BYTES_MAX, VERSION_SEPARATOR, VERSIONS_DIRECTORY, VersionId, Versioning, archived_path,
    split_version_position, version_position,
};
use gabion_protocol::path::FsPath;

use super::{lookup, version_index};
use crate::migrate::levels::{Added, predates};
use crate::store::key::{self, AttributesKey, DentryKey, Inode, InodeKey, Key as _, Parent, Version};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// The number of a symlink or special file that predates versioning. S3 owns the null version.
pub(crate) const FIRST_HIDDEN: u64 = 1;

/// A path in a versioned directory.
#[derive(Debug, Clone)]
pub struct Slot {
    pub(crate) path: FsPath,
    /// The versioned directory.
    pub(crate) root: Ino,
    /// The length of that directory's path.
    root_bytes: usize,
    pub(crate) settings: Versioning,
    /// Whether the archive can hold the versions of long names. It cannot in old logs.
    allows_long_names: bool,
    /// Whether the cluster has feature level 6, from which symlinks and special files have versions.
    is_upgraded: bool,
    /// Whether the path belongs to an S3 gateway: to its access keys, or to its unfinished uploads.
    pub(crate) is_gateway_file: bool,
}

/// A version, and the file that holds it.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) ino: Ino,
    pub(crate) version: Version,
    /// Whether it is a symlink, a special file, or the delete marker of one. S3 sees none of those.
    pub(crate) is_hidden: bool,
}

impl Slot {
    /// Returns the slot for `path` if a directory above it is versioned.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn of(rows: &dyn Rows, path: &FsPath) -> Result<Option<Self>, RowsError> {
        Ok(Self::of_directory(rows, path)?.filter(|slot| !slot.key().is_empty()))
    }

    /// As [`Self::of`], but `path` may also be the versioned directory itself.
    pub(crate) fn of_directory(rows: &dyn Rows, path: &FsPath) -> Result<Option<Self>, RowsError> {
        let (mut root, mut root_bytes, mut names) = (Ino::ROOT, 0, path.names());
        while version_index::contains_versioned(rows, root)? {
            if let Some(settings) = key::require(rows, &InodeKey(root))?.versioning() {
                let is_upgraded = lookup::level(rows)? >= LEVEL_MAX;
                return Ok(Some(Self {
                    path: path.clone(),
                    root,
                    root_bytes,
                    settings,
                    allows_long_names: !predates(rows, Added::OrdinaryVersions)?,
                    is_upgraded,
                    is_gateway_file: is_upgraded && belongs_to_gateway(rows, path)?,
                }));
            }
            let Some(name) = names.next() else { break };
            let Some(below) = key::get(rows, &DentryKey::new(root, name))? else {
                break;
            };
            (root, root_bytes) = (below.ino, root_bytes + 1 + name.len());
        }
        Ok(None)
    }

    /// Returns the slot for the first of `names` that is in a versioned directory.
    pub(crate) fn of_names<'a>(
        rows: &dyn Rows,
        names: impl IntoIterator<Item = &'a Parent>,
    ) -> Result<Option<Self>, RowsError> {
        for name in names {
            if let (Ino::ROOT, path) = lookup::climb(rows, name.clone())?
                && let Ok(path) = FsPath::parse(&path)
                && let Some(slot) = Self::of(rows, &path)?
            {
                return Ok(Some(slot));
            }
        }
        Ok(None)
    }

    /// Returns the slots for all of `names` that are in a versioned directory.
    pub(crate) fn all_of<'a>(
        rows: &dyn Rows,
        names: impl IntoIterator<Item = &'a Parent>,
    ) -> Result<Vec<Self>, RowsError> {
        let slots = names.into_iter().map(|name| Self::of_names(rows, [name]));
        slots.filter_map(Result::transpose).collect()
    }

    /// Returns the slots for paths below this one. Each begins with a slash.
    pub(crate) fn below(&self, paths: &[String]) -> Result<Vec<Self>, Refusal> {
        let slot = |below| {
            let path = FsPath::parse(&format!("{}{below}", self.path)).map_err(|_| Refusal::PathsTooLong)?;
            Ok(Self { path, ..*self })
        };
        paths.iter().map(slot).collect()
    }

    /// Returns the path below the archive of the version `number`.
    fn position(&self, number: u64) -> String {
        match self.allows_long_names {
            true => archived_path(self.key(), number),
            false => version_position(self.key(), number),
        }
    }

    /// Returns the path relative to the versioned directory.
    pub(crate) fn key(&self) -> &str {
        self.path.as_str().get(self.root_bytes + 1..).unwrap_or_default()
    }

    /// Returns whether `other` is in the same versioned directory.
    pub(crate) fn shares_root_with(&self, other: &FsPath) -> bool {
        let rest = other.as_str().strip_prefix(&self.path.as_str()[..self.root_bytes]);
        rest.is_some_and(|rest| rest.starts_with('/'))
    }

    /// Returns whether the path is the archive, or leads into it.
    pub(crate) fn is_in_archive(&self) -> bool {
        self.key().split('/').next() == Some(VERSIONS_DIRECTORY)
    }

    /// Returns the slot whose old version is stored at this path, if that is in the archive.
    pub(crate) fn before_archiving(&self) -> Option<Self> {
        let (key, _) = split_version_position(self.key().strip_prefix(VERSIONS_DIRECTORY)?.strip_prefix('/')?)?;
        let path = format!(
            "{}/{}",
            &self.path.as_str()[..self.root_bytes],
            key.trim_end_matches('/')
        );
        let path = FsPath::parse(&path).ok()?;
        Some(Self { path, ..*self })
    }

    /// Returns whether `version` survives when a newer one is created here.
    pub(crate) fn keeps(&self, version: &Version) -> bool {
        !(self.settings.is_suspended && version.is_null() || self.ignores(version))
    }

    /// Returns whether `version` leaves no trace here. A gateway's old files would pile up, and hold the secrets of withdrawn keys.
    pub(crate) fn ignores(&self, version: &Version) -> bool {
        self.is_gateway_file && version.retention.is_none() && !version.has_legal_hold
    }

    /// Returns whether a symlink or special file at this path becomes a version.
    pub(crate) fn takes_hidden(&self) -> bool {
        self.is_upgraded && !self.settings.is_suspended && self.archive_path(0).is_ok()
    }

    /// Returns the version that `inode` is at this path. A symlink or special file that predates versioning has [`FIRST_HIDDEN`].
    /// It has none if that number would put it before the old versions of the path.
    pub(crate) fn version_of(&self, rows: &dyn Rows, inode: &Inode) -> Result<Option<Version>, RowsError> {
        if inode.versions.is_some() || !inode.is_symlink_or_special() {
            return Ok(inode.version());
        }
        let is_first = self.takes_hidden() && self.newest_old(rows)?.is_none();
        Ok(is_first.then(|| Version {
            number: FIRST_HIDDEN,
            created_ms: inode.created_ms(),
            ..Version::default()
        }))
    }

    /// As [`Self::version_of`], for an inode that is about to leave a version here. A symlink or special file that has none then
    /// follows the newest old version.
    pub(crate) fn version_to_keep(&self, rows: &dyn Rows, inode: &Inode) -> Result<Option<Version>, RowsError> {
        let version = self.version_of(rows, inode)?;
        if version.is_some() || !inode.is_symlink_or_special() || !self.takes_hidden() {
            return Ok(version);
        }
        Ok(self.newest_old(rows)?.map(|old| Version {
            number: old.version.number + 1,
            created_ms: inode.created_ms().max(old.version.created_ms),
            ..Version::default()
        }))
    }

    /// Returns the path at which the version `number` is stored once it is old.
    pub(crate) fn archive_path(&self, number: u64) -> Result<FsPath, VersionRefusal> {
        let (root, position) = (&self.path.as_str()[..self.root_bytes], self.position(number));
        let path = FsPath::parse(&format!("{root}/{VERSIONS_DIRECTORY}/{position}")).ok();
        path.filter(|_| !self.key().contains(VERSION_SEPARATOR))
            .ok_or(VersionRefusal::Name)
    }

    /// Returns the path at which `version` is stored now.
    pub(crate) fn path_of(&self, version: &Version) -> Result<FsPath, VersionRefusal> {
        match version.is_old {
            true => self.archive_path(version.number),
            false => Ok(self.path.clone()),
        }
    }

    /// Returns the directory in the archive that holds the old versions below this path.
    pub(crate) fn archive_directory(&self, rows: &dyn Rows) -> Result<Option<Ino>, RowsError> {
        self.in_archive(rows, self.key())
    }

    fn in_archive(&self, rows: &dyn Rows, path: &str) -> Result<Option<Ino>, RowsError> {
        let names = [VERSIONS_DIRECTORY].into_iter().chain(path.split_terminator('/'));
        lookup::descend(rows, self.root, names, None)
    }

    /// Returns the newest version in the archive.
    pub(crate) fn newest_old(&self, rows: &dyn Rows) -> Result<Option<Found>, RowsError> {
        Ok(self.old_versions(rows, None, 1)?.pop())
    }

    /// Returns at most `limit` versions in the archive, the newest first. They are `below` a number, if that is given.
    pub(crate) fn old_versions(
        &self,
        rows: &dyn Rows,
        below: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Found>, RowsError> {
        let (above, name) = match self.key().rsplit_once('/').unwrap_or_else(|| ("", self.key())) {
            (_, name) if self.allows_long_names && name.len() > SHORT_NAME_BYTES_MAX => (self.key(), ""),
            split => split,
        };
        let Some(directory) = self.in_archive(rows, above)? else {
            return Ok(Vec::new());
        };
        let prefix = DentryKey::new(directory, &format!("{name}{VERSION_SEPARATOR}")).encode();
        let mut versions = Vec::new();
        let position = below.map(|number| self.position(number));
        let after = position.and_then(|position| Some(DentryKey::new(directory, position.rsplit('/').next()?)));
        for (_, dentry) in key::scan_after(rows, &prefix, after.as_ref(), limit)? {
            versions.extend(read(rows, Some(dentry.ino), None)?);
        }
        Ok(versions)
    }

    /// Returns the number of the null version if that is in the archive. Otherwise the result belongs to no old null version.
    pub(crate) fn old_null_number(&self, rows: &dyn Rows) -> Result<u64, RowsError> {
        Ok(self.newest_old(rows)?.map_or(0, |found| found.version.null_number))
    }

    /// Returns the version `number` if it is in the archive.
    pub(crate) fn old(&self, rows: &dyn Rows, number: u64) -> Result<Option<Found>, RowsError> {
        read(rows, self.in_archive(rows, &self.position(number))?, None)
    }
}

/// Returns whether `path` leads into one of the directories that an S3 gateway keeps in its root, which has a stamp.
fn belongs_to_gateway(rows: &dyn Rows, path: &FsPath) -> Result<bool, RowsError> {
    let is_reserved = |(_, name): &(usize, &str)| [KEYS_DIRECTORY, UPLOADS_DIRECTORY].contains(name);
    for (depth, _) in path.names().enumerate().filter(is_reserved) {
        if let Some(above) = lookup::descend(rows, Ino::ROOT, path.names().take(depth), None)?
            && let Some(attributes) = key::get(rows, &AttributesKey(above))?
            && attributes
                .extended
                .contains_key(&format!("{STAMP_PREFIX}{FIRST_STAMP}"))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the version that `ino` holds, if any. `slot` is its path if it is current and versioned.
fn read(rows: &dyn Rows, ino: Option<Ino>, slot: Option<&Slot>) -> Result<Option<Found>, RowsError> {
    let Some(ino) = ino else { return Ok(None) };
    let inode: Inode = key::require(rows, &InodeKey(ino))?;
    let version = slot.map_or_else(|| Ok(inode.version()), |slot| slot.version_of(rows, &inode))?;
    Ok(version.map(|version| Found {
        ino,
        version,
        is_hidden: inode.is_symlink_or_special(),
    }))
}

/// Returns the regular file at `path`.
pub(crate) fn current(rows: &dyn Rows, path: &FsPath) -> Result<Option<Found>, RowsError> {
    let found = read(rows, lookup::descend(rows, Ino::ROOT, path.names(), None)?, None)?;
    Ok(found.filter(|found| !found.is_hidden))
}

/// Returns the version `id` at `path`, or the newest one. Outside versioned directories, each file is a null version.
pub(crate) fn find(rows: &dyn Rows, path: &FsPath, id: Option<VersionId>) -> Result<Option<Found>, RowsError> {
    let slot = Slot::of(rows, path)?;
    let live = lookup::descend(rows, Ino::ROOT, path.names(), None)?;
    let newest = match (read(rows, live, slot.as_ref())?, &slot) {
        (_, Some(slot)) if slot.is_in_archive() => None,
        (None, Some(slot)) => slot.newest_old(rows)?,
        (current, _) => current,
    };
    let Some(newest) = newest else { return Ok(None) };
    let number = match (id, &slot) {
        (Some(VersionId::Number(number)), _) => number,
        // The current version cannot lead to the null version, because it may be shared by several paths.
        (Some(VersionId::Null), Some(slot)) if !newest.version.is_null() => slot.old_null_number(rows)?,
        (Some(VersionId::Null) | None, _) => newest.version.number,
    };
    let found = match slot {
        _ if number == newest.version.number => Some(newest),
        Some(slot) => slot.old(rows, number)?,
        None => None,
    };
    Ok(found.filter(|found| id != Some(VersionId::Null) || found.version.is_null()))
}

/// Refuses a change at `path` if that leads into an archive.
pub(crate) fn refuse_archive(rows: &dyn Rows, path: &FsPath) -> Result<(), ApplyError> {
    if path.has_name(VERSIONS_DIRECTORY) && Slot::of(rows, path)?.is_some_and(|slot| slot.is_in_archive()) {
        return Err(VersionRefusal::ReadOnly.into());
    }
    Ok(())
}
