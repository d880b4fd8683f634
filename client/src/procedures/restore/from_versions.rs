//! Chooses the versions that a restore brings back.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::hidden::{HIDDEN_PREFIX, VERSION_ORIGINAL, VERSIONS_LOST_UNTIL};
use gabion_protocol::messages::master::split_version_position;

use super::comparison::{Comparison, Old, Origin, Replaces, above, filter, is_old, known};
use crate::procedures::tree::lookup::is_absent;
use crate::procedures::tree::place::remote_below;
use crate::versions::{VERSIONS_DIRECTORY, VersionId, VersionPage, Versioning, archived_path, existed_since_ms};
use crate::{Entry, Error, ErrorCode, FsPath, Ino, KeptIn, KeyQuery, Metadata};

pub(super) fn is_marker(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.is_marker)
}

pub(super) fn is_null(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.id() == VersionId::Null)
}

/// Returns the one of a file's `versions` that was current at `at_ms`, and whether a later one is the null version.
///
/// While versioning is suspended, a file becomes a new null version when it is restored. Only its modification time then shows that
/// it is older. It counts if that lies before `at_ms`, and after the time of the numbered version.
fn pick(versions: &[Metadata], at_ms: i64, is_suspended: bool) -> (Option<&Metadata>, bool) {
    let later = versions
        .iter()
        .take_while(|version| existed_since_ms(version) > at_ms)
        .count();
    let null = versions[..later]
        .iter()
        .find(|version| is_suspended && is_null(version));
    let candidates = null
        .filter(|null| null.entry.modified_ms <= at_ms)
        .into_iter()
        .chain(versions.get(later));
    (
        candidates
            .filter(|version| !is_marker(version))
            .max_by_key(|version| version.entry.modified_ms),
        null.is_some(),
    )
}

/// Returns where the `version` of `path` in the versioned directory `root` can be read.
pub(super) fn stored_at(root: &FsPath, path: &FsPath, version: &Metadata) -> Result<FsPath, Error> {
    let key = Vec::from_iter(path.names().skip(root.names().count())).join("/");
    Ok(match version.version_info().filter(|info| info.is_old) {
        Some(info) => remote_below(&root.join(VERSIONS_DIRECTORY)?, &archived_path(&key, info.number))?,
        None => path.clone(),
    })
}

/// Describes the `version` of `path` in the versioned directory `root`. All `versions` of that path begin with the newest.
pub(super) fn stored(root: &FsPath, path: &FsPath, version: &Metadata, versions: &[Metadata]) -> Result<Old, Error> {
    let is_comparable = |last: &&Metadata| !is_marker(last) && last.entry.is_file() == version.entry.is_file();
    let last = versions.iter().find(is_comparable).cloned().map(Box::new);
    let mut old = Old::new(version.clone(), Origin::Stored(stored_at(root, path, version)?));
    old.found
        .attributes
        .extended
        .retain(|(name, _)| !name.starts_with(HIDDEN_PREFIX));
    let original = version.attribute(VERSION_ORIGINAL).and_then(|bytes| {
        let (ino, names) = bytes.split_first_chunk()?;
        Some((
            Ino(u64::from_be_bytes(*ino)),
            u16::from_be_bytes(*names.first_chunk()?).into(),
        ))
    });
    let file = original.or(Some((version.entry.ino, 1)));
    let mut changes = versions.array_windows();
    let end = changes.find(|[_, earlier]| earlier.entry.ino == version.entry.ino);
    old.last_seen_ms = end.map(|[later, _]| existed_since_ms(later).saturating_sub(1).max(existed_since_ms(version)));
    old.last_path = Some(path.clone());
    Ok(Old { last, file, ..old })
}

impl Comparison<'_> {
    pub(super) async fn with_version(&mut self, path: &FsPath, id: Option<VersionId>) -> Result<(), Error> {
        let source = self.resolve(path).await;
        // A symlink may have taken the place of the version's directory. The masters then prefer the path as it is written.
        if source.as_ref().ok() != Some(path)
            && self.options.to.is_some()
            && let Ok((at, found)) = self.named.at(Ino::ROOT).find_version(path, id, filter()).await
            && let Some((key, _)) = split_version_position(at.as_str())
            && key
                .trim_end_matches('/')
                .replacen(&format!("/{VERSIONS_DIRECTORY}/"), "/", 1)
                == path.as_str()
            && id.is_some()
            && !is_marker(&found)
        {
            self.aim(path.clone()).await?;
            return self.add_version(&found, std::slice::from_ref(&found)).await;
        }
        self.aim(source?).await?;
        let versions = self.versions_of(&self.source).await?;
        let found = match id {
            Some(id) => {
                self.client
                    .at(Ino::ROOT)
                    .find_version(&self.source, Some(id), filter())
                    .await?
                    .1
            }
            None => {
                let message = format!("cannot restore {path}: no file at this path has an old version");
                let help = "list the versions with `gabion versions list`; to restore a directory, add --at TIME";
                let previous = versions.iter().find(|version| is_old(version) && !is_marker(version));
                previous
                    .cloned()
                    .ok_or_else(|| Error::refused(ErrorCode::NotFound, message, help))?
            }
        };
        if let (true, Some(id)) = (is_marker(&found), id) {
            return Err(Error::new(
                ErrorCode::InvalidArgument,
                format!("cannot restore {path}: version {id} is a delete marker"),
            ));
        }
        self.add_version(&found, &versions).await
    }

    async fn add_version(&mut self, version: &Metadata, versions: &[Metadata]) -> Result<(), Error> {
        let root = self
            .versioned_directory(&self.source)
            .await?
            .map_or_else(FsPath::root, |(root, _)| root);
        let old = stored(&root, &self.source, version, versions)?;
        self.replaces = if self.is_in_place() || self.options.force {
            Replaces::Files
        } else {
            Replaces::Nothing
        };
        self.always_copies = true;
        let state = BTreeMap::from([(self.source.clone(), Some(old))]);
        self.add(state, |_| (KeptIn::Versions, existed_since_ms(version))).await
    }

    pub(super) async fn with_versions(&mut self, path: &FsPath, at_ms: i64) -> Result<(), Error> {
        self.aim(self.resolve(path).await?).await?;
        let versions = self.versions_of(&self.source).await?;
        if let (Some(version), _) = pick(&versions, at_ms, false) {
            return self.add_version(version, &versions).await;
        }
        let (source, target, is_in_place) = (self.source.clone(), self.target.clone(), self.is_in_place());
        let refuse = |why: &str, help: &str| {
            Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!("cannot restore {source}{why}"),
                help,
            ))
        };
        if !is_in_place && (self.options.delete || source.holds(&target) || target.holds(&source)) {
            return refuse(
                &format!(" to {target}"),
                "choose a directory that is neither inside the tree nor above it, and omit --delete",
            );
        }
        let enable = "enable versioning with `gabion versions enable`";
        let Some((root, Versioning { is_suspended, .. })) = self.versioned_directory(&self.source).await? else {
            return refuse(": it is not in a versioned directory that this key can read", enable);
        };
        if is_suspended && is_in_place && self.client.trash_summary().await?.keep_ms == 0 {
            return refuse(
                ": neither versions nor the trash would keep the files that this replaces",
                enable,
            );
        }
        if is_suspended {
            self.warn("versioning is suspended, so a file that has been overwritten may have no version of that time");
        }
        self.replaces = if self.options.delete {
            Replaces::Everything
        } else {
            Replaces::Files
        };

        let expiry_ms = self
            .stat(&root)
            .await?
            .and_then(|found| found.settings?.version_expiry_ms);
        // More versions may expire while they are listed, so the setting counts too.
        let due_ms = expiry_ms.map_or(i64::MIN, |ms| {
            self.client.clocks().later_ms().saturating_sub_unsigned(ms)
        });
        let lost = self.read_mark(&root, VERSIONS_LOST_UNTIL).await?;
        let lost_ms = <[u8; 8]>::try_from(lost.as_slice()).map_or(i64::MIN, i64::from_be_bytes);
        let expired_ms = due_ms.max(lost_ms);
        if at_ms < expired_ms {
            self.warn(
                "versions of that time may have expired or been deleted, so a file that may have lost its version stays as it is",
            );
        }

        let (mut state, mut directories) = (BTreeMap::new(), BTreeSet::new());
        let (mut displaced, mut altered) = (Vec::new(), None);
        let choose = |path: FsPath, versions: &[Metadata]| {
            let (then, has_later_null) = pick(versions, at_ms, is_suspended);
            let now = versions.first().filter(|newest| !is_marker(newest));
            displaced.extend(has_later_null.then(|| (path.clone(), then.map(|then| then.entry.modified_ms))));
            let is_doubtful =
                |oldest: &Metadata| existed_since_ms(oldest) > at_ms && existed_since_ms(oldest) <= expired_ms;
            let stays = now.is_some() && versions.last().is_some_and(is_doubtful);
            directories.extend(above(&path).filter(|_| then.is_some() || stays));
            match then {
                Some(then) if !is_old(then) && existed_since_ms(then) <= at_ms && then.changed_ms > at_ms => {
                    altered = Some(path.clone())
                }
                Some(then) if existed_since_ms(then) > at_ms => {
                    self.warn(&format!(
                        "{path} was stored after that time, but counts as older because of its modification time"
                    ));
                }
                Some(_) | None => {}
            }
            match then {
                Some(then) if is_old(then) || !is_in_place => {
                    drop(state.insert(path.clone(), Some(stored(&root, &path, then, versions)?)))
                }
                None if now.is_some() && !stays && self.options.delete => drop(state.insert(path, None)),
                Some(_) | None => {}
            }
            Ok(())
        };
        self.each_key(&source, "", choose).await?;
        if let Some(path) = altered {
            self.warn(&format!(
                "{path} may have had other permissions or attributes at that time; only snapshots keep such changes"
            ));
        }
        self.add_displaced(&mut state, displaced, at_ms).await?;
        self.add_unversioned(&mut state, &root, directories, at_ms).await?;
        self.add_forgotten_directories(&mut state, at_ms, Some(at_ms)).await?;
        if state.values().all(Option::is_none)
            && !self
                .stat(&source)
                .await?
                .is_some_and(|found| found.entry.is_directory())
        {
            let message = format!("cannot restore {path}: nothing was there at that time");
            return Err(Error::refused(
                ErrorCode::NotFound,
                message,
                "list the versions with `gabion versions list`",
            ));
        }
        self.add(state, |_| (KeptIn::Versions, at_ms)).await?;
        // The directories of the tree get their old permissions too.
        for (_, pair) in self.pairs.iter_mut().filter(|(path, _)| target.holds(path)) {
            if let Some(old) = pair.old.as_mut().filter(|old| old.origin != Origin::Unknown) {
                old.is_parent = false;
            }
        }
        self.open_trees(false).await
    }

    /// Adds the null versions that have gone to the trash since `at_ms`. `displaced` has the paths whose null version may be there, each
    /// with the modification time of its best numbered version.
    async fn add_displaced(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        displaced: Vec<(FsPath, Option<i64>)>,
        at_ms: i64,
    ) -> Result<(), Error> {
        for (path, version_ms) in displaced {
            let fits =
                |entry: &Entry| entry.is_file() && Some(entry.modified_ms) > version_ms && entry.modified_ms <= at_ms;
            let first = self.find_within(&path, Some(at_ms)).await?;
            if let Some(removal) = first.filter(|(removed, _)| fits(&removed.entry)) {
                self.insert_unversioned(state, path, self.describe_removal(removal).await?);
            }
        }
        Ok(())
    }

    /// Returns the versioned directory at or above `path`.
    pub(super) async fn versioned_directory(&self, path: &FsPath) -> Result<Option<(FsPath, Versioning)>, Error> {
        for path in std::iter::once(path.clone()).chain(above(path)) {
            if let Some(settings) = self.stat(&path).await?.and_then(|found| found.versioning()) {
                return Ok(Some((path, settings)));
            }
        }
        Ok(None)
    }

    /// Returns the versions at `path`, from the newest on.
    pub(super) async fn versions_of(&self, path: &FsPath) -> Result<Vec<Metadata>, Error> {
        match path.parent_and_name() {
            Some((directory, name)) => self.versions_of_key(&directory, name).await,
            None => Ok(Vec::new()),
        }
    }

    pub(super) async fn versions_of_key(&self, directory: &FsPath, key: &str) -> Result<Vec<Metadata>, Error> {
        let mut found = Vec::new();
        let keep = |_, versions: &[Metadata]| {
            found = versions.to_vec();
            Ok(())
        };
        known(self.each_key(directory, key, keep).await)?;
        Ok(found)
    }

    /// Calls `each` with the versions of the key `name` below `directory`. If that is empty or ends in a slash, all keys below it count.
    pub(super) async fn each_key(
        &self,
        directory: &FsPath,
        name: &str,
        mut each: impl FnMut(FsPath, &[Metadata]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut query = KeyQuery {
            prefix: name.to_owned(),
            is_recursive: name.is_empty() || name.ends_with('/'),
            attributes: filter(),
            ..KeyQuery::default()
        };
        let (mut key, mut versions) = (String::new(), Vec::new());
        loop {
            let page = match self.client.list_versions(directory, query.clone()).await {
                Err(error) if is_absent(&error) => VersionPage::default(),
                page => page?,
            };
            query.after = page.next;
            for listed in page.versions {
                if !query.is_recursive && listed.key != name {
                    query.after = None;
                    break;
                }
                if listed.key != key && !versions.is_empty() {
                    each(remote_below(directory, &key)?, &std::mem::take(&mut versions))?;
                }
                key = listed.key;
                versions.extend(listed.metadata);
            }
            match (&query.after, versions.is_empty()) {
                (Some(_), _) => {}
                (None, true) => return Ok(()),
                (None, false) => return each(remote_below(directory, &key)?, &versions),
            }
        }
    }
}
