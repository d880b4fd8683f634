//! Lists the earlier states of a path from snapshots, the trash and versions, one page at a time.

use std::collections::BTreeSet;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{
    AttributeFilter, Author, Computed, EarlierState, FormerName, HistoryEvent, HistoryPage, HistoryPart, KeyQuery,
    ListedVersion, Metadata, PathThen, SnapshotAfter, Store, TrashCause, split_version_position, version_position,
};
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::ACL_ATTRIBUTES;

use super::key_listing::Budget;
use super::past::Sides;
use super::{Place, ReadError, former_names, metadata, trash_listing, versions};
use crate::access::paths::{self, Need};
use crate::access::{granted_directories, inodes, past, s3_buckets};
use crate::history::slot::Slot;
use crate::history::{absences, lookup, trail, version_index};
use crate::namespace::entries;
use crate::namespace::snapshot_search::Trace;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{
    self, AttributesKey, FormerPlace, HistoryKey, Inode, InodeKey, Key as _, SnapshotAuthorKey, SnapshotKey, TrashKey,
    TrashPathKey, TrashRecord, Value as _,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::if_allowed;

/// The most snapshots, entries of the trash or versions that one page examines.
const EXAMINED_MAX: usize = 250;
/// A page ends once its states have this many encoded bytes.
const PAGE_BYTES: usize = 48 << 10;

/// Returns the page of the history of `path` that begins at `part`, and the path without symlinks. Nothing need be at that path.
///
/// # Errors
/// A refusal if the key may not read `path`, or [`ReadError::Rows`].
pub fn page(rows: &dyn Rows, path: &FsPath, part: &HistoryPart) -> Result<(FsPath, HistoryPage), ReadError> {
    let path = symlinks::walk(rows, path, FinalSymlink::Keep)?.path;
    if path.is_in_snapshot() || Slot::of(rows, &path)?.is_some_and(|slot| slot.is_in_archive()) {
        return Ok((path, HistoryPage::default()));
    }
    let mut search = Search {
        rows,
        path: &path,
        trace: Trace::new(rows, path.names().collect())?,
        page: HistoryPage::default(),
        bytes: 0,
    };
    let next = match part.clone() {
        HistoryPart::Snapshots(after) => Some(search.snapshots(after)?),
        HistoryPart::TrashedDirectories => Some(search.trashed_directories()?),
        HistoryPart::Trash(after) => Some(search.trash(after)?),
        HistoryPart::Versions {
            is_below,
            directory,
            after,
            is_after_marker,
        } => {
            let next = search.versions(is_below, directory.as_ref(), after, is_after_marker)?;
            search.follow_versioned_directory()?;
            next
        }
        HistoryPart::VersionedDirectories(after) => search.versioned_directories(after.as_ref())?,
        HistoryPart::PathAt(ino, at_ms) => search.path_at(ino, at_ms).map(|()| None)?,
        HistoryPart::GrantedInodes => {
            if paths::allows(rows, Need::READ, &path) {
                search.page.granted_inodes = granted_directories::inodes(rows, &path)?;
            }
            None
        }
        HistoryPart::BucketInodes => {
            if paths::allows(rows, Need::READ, &path) {
                search.page.granted_inodes = bucket_inodes(rows, &path)?;
            }
            None
        }
    };
    let page = HistoryPage { next, ..search.page };
    Ok((path, page))
}

/// Returns the inode of the bucket at `path`, and the directories that have gone to the trash from there with the same identity.
fn bucket_inodes(rows: &dyn Rows, path: &FsPath) -> Result<BTreeSet<Ino>, RowsError> {
    let identity = |ino: Ino| -> Result<Option<Vec<u8>>, RowsError> {
        let attributes = key::get(rows, &AttributesKey(ino))?.unwrap_or_default();
        Ok(s3_buckets::identity(&attributes).cloned())
    };
    let Some(present) = granted_directories::present(rows, path)? else {
        return Ok(BTreeSet::new());
    };
    let (own, mut found) = (identity(present)?, BTreeSet::from([present]));
    for depth in 1..=path.names().count() {
        let prefix = TrashPathKey::prefix(entries::prefix(path, depth));
        for (_, top) in key::scan_prefix::<TrashPathKey>(rows, &prefix, EXAMINED_MAX)? {
            if let Some(ino) = lookup::descend(rows, top.ino, path.names().skip(depth), None)?
                && own.is_some()
                && own == identity(ino)?
            {
                found.insert(ino);
            }
        }
    }
    Ok(found)
}

/// Each method that searches one part returns where the next page begins.
struct Search<'a> {
    rows: &'a dyn Rows,
    path: &'a FsPath,
    trace: Trace<'a>,
    page: HistoryPage,
    bytes: usize,
}

fn first_versions(is_below: bool, directory: Option<FsPath>) -> HistoryPart {
    HistoryPart::Versions {
        is_below,
        directory,
        after: None,
        is_after_marker: false,
    }
}

impl Search<'_> {
    fn is_full(&self) -> bool {
        self.bytes >= PAGE_BYTES
    }

    fn add(&mut self, state: EarlierState) {
        self.bytes += encode(&state).len();
        self.page.states.push(state);
    }

    fn add_kept_name(&mut self, revision: u64, former: FormerName) {
        let known = &mut self.page.kept_names;
        if let Some(index) = known.iter().position(|(_, other)| *other == former) {
            known[index].0 = known[index].0.min(revision);
        } else if self.bytes < 2 * PAGE_BYTES && paths::allows(self.rows, Need::READ, &former.path) {
            // The limit leaves room for the names of the state that fills the page.
            self.bytes += encode(&former).len();
            known.push((revision, former));
        }
    }

    /// Continues the history under the paths that `file` had before it became a backup of the path, if it is one.
    fn follow_backup(&mut self, file: Ino) -> Result<(), RowsError> {
        if let Some((left, names)) = former_names::of_backup(self.rows, file, self.path)? {
            for former in names {
                self.add_kept_name(left, former);
            }
        }
        Ok(())
    }

    /// Notes where `file` has gone from the path. The inode `state` has its earlier content.
    fn note_move(&mut self, state: Ino, file: Ino) -> Result<(), RowsError> {
        if let Some(path) = former_names::destination(self.rows, file, self.path)?
            && paths::allows(self.rows, Need::READ, &path)
        {
            self.bytes += path.as_str().len();
            self.page.moved_away.push((state, path));
        }
        Ok(())
    }

    fn describe(&self, place: &Place, path: &FsPath, sides: Sides) -> Result<Metadata, RowsError> {
        let filter = AttributeFilter::computed(&[Computed::Posix], ACL_ATTRIBUTES);
        Ok(Metadata {
            past: Some(sides.finish()),
            ..metadata::of_place(self.rows, path.name().unwrap_or("/"), place, &filter)?
        })
    }

    /// Describes a `place` in the trash or among the old versions, which had `path` until `revision`.
    fn describe_kept(&mut self, place: &Place, path: &FsPath, revision: u64) -> Result<Option<Metadata>, RowsError> {
        let Some(mut sides) = Sides::of_kept(self.rows, place)? else {
            return Ok(None);
        };
        if path == self.path {
            for former in former_names::of_inode(self.rows, &place.inode)? {
                self.add_kept_name(revision, former);
            }
            if let Some(file) = place.inode.last_place().and_then(|last| last.original) {
                self.note_move(place.ino, file)?;
                self.follow_backup(file)?;
            }
        } else {
            let above = self.trace.names.len().min(self.trace.inodes.len());
            sides.require_listing(&self.trace.inodes[..above]);
        }
        self.describe(place, path, sides).map(Some)
    }

    /// Versions move with their versioned directory, so this adds the former paths once more, below the present path of that.
    fn follow_versioned_directory(&mut self) -> Result<(), RowsError> {
        let Some(slot) = Slot::of(self.rows, self.path)? else {
            return Ok(());
        };
        let live = former_names::of_live(self.rows, self.path, &self.trace.inodes)?;
        let live = live.into_iter().map(|former| (u64::MAX, former));
        for (left, former) in live.chain(self.page.kept_names.clone()) {
            if let Some(moved) = former_names::moved_with(self.rows, slot.root, &former)? {
                self.add_kept_name(left, moved);
            }
        }
        Ok(())
    }

    /// Returns the inodes on the path, and all directories that are or were above them in any snapshot.
    fn ever_above(&self) -> Result<BTreeSet<Ino>, RowsError> {
        let (mut found, mut unvisited) = (BTreeSet::new(), self.trace.inodes.clone());
        while let Some(ino) = unvisited.pop() {
            if !found.insert(ino) {
                continue;
            }
            let mut states = Vec::from_iter(key::get(self.rows, &InodeKey(ino))?);
            let prefix = HistoryKey::prefix(InodeKey(ino).encode());
            for (row, old) in key::scan_prefix::<HistoryKey>(self.rows, &prefix, usize::MAX)? {
                states.push(Inode::decode(&old.value).map_err(|why| key::corrupt(&row.key, why))?);
            }
            unvisited.extend(states.iter().flat_map(Inode::names).map(|name| name.ino));
        }
        Ok(found)
    }

    fn snapshots(&mut self, after: Option<SnapshotAfter>) -> Result<HistoryPart, RowsError> {
        if after.is_none() {
            self.page.former_names = former_names::of_live(self.rows, self.path, &self.trace.inodes)?;
        }
        let (rows, mut examined) = (self.rows, 0);
        let after = after.map(|SnapshotAfter { root, name }| SnapshotKey { root, name });
        for root in self
            .ever_above()?
            .split_off(&after.as_ref().map_or(Ino(0), |after| after.root))
        {
            let Some(directory) = lookup::parsed_path_of(rows, root)? else {
                continue;
            };
            let after = after.as_ref().filter(|after| after.root == root);
            for (row, snapshot) in key::scan_after(rows, &SnapshotKey::prefix(root), after, EXAMINED_MAX)? {
                for found in self.trace.in_snapshot(rows, &directory, (&row, &snapshot))? {
                    let mut place = Place::read(rows, found.ino, Some(found.at))?;
                    if let Some(entry) = found.way.last() {
                        place = place.named(entry.parent, &entry.name);
                    }
                    let mut sides = Sides::in_snapshot(rows, &place, &found.way)?;
                    sides.pass_through(rows, root)?;
                    self.note_move(found.ino, found.ino)?;
                    let (directory, name) = (directory.clone(), row.name.clone());
                    self.add(EarlierState {
                        by: key::get(
                            rows,
                            &SnapshotAuthorKey {
                                root,
                                name: name.clone(),
                            },
                        )?,
                        store: Store::Snapshot { directory, name },
                        metadata: self.describe(&place, &found.path, sides)?,
                        path: found.path,
                        event: match snapshot.deadlines.expiry {
                            Some(_) => HistoryEvent::Scheduled,
                            None => HistoryEvent::Snapshot,
                        },
                        time_ms: snapshot.created_ms,
                        revision: snapshot.moment.0,
                    });
                }
                examined += 1;
                if examined == EXAMINED_MAX || self.is_full() {
                    return Ok(HistoryPart::Snapshots(Some(SnapshotAfter { root, name: row.name })));
                }
            }
        }
        Ok(HistoryPart::TrashedDirectories)
    }

    fn add_trashed(&mut self, store: Store, ino: Ino, path: FsPath, removal: TrashRecord) -> Result<(), RowsError> {
        if paths::hides(self.rows, &removal)? || crate::namespace::trash_rows::is_directory_record(self.rows, ino)? {
            return Ok(());
        }
        let revision = removal.revision();
        let Some(metadata) = self.describe_kept(&Place::read(self.rows, ino, None)?, &path, revision)? else {
            return Ok(());
        };
        let origin = removal.origin.as_ref();
        self.add(EarlierState {
            store,
            path,
            event: match origin.map(|origin| origin.cause) {
                Some(TrashCause::Removed) | None => HistoryEvent::Removed,
                Some(
                    TrashCause::Replaced
                    | TrashCause::Truncated
                    | TrashCause::Overwritten
                    | TrashCause::Changed
                    | TrashCause::Renamed,
                ) => HistoryEvent::Replaced,
            },
            time_ms: removal.removed_ms,
            revision,
            by: origin.and_then(|origin| {
                let user = origin.user.clone().or_else(|| Some(format!("uid {}", origin.uid?)));
                origin.key.as_ref().map(|key| Author {
                    key: key.holder(),
                    user,
                })
            }),
            metadata,
        });
        Ok(())
    }

    fn trashed_directories(&mut self) -> Result<HistoryPart, RowsError> {
        let (rows, now) = (self.rows, lookup::now(self.rows)?);
        let has_history = past::reach_of_present(rows, self.path) == Reach::Inside;
        for depth in 1..self.trace.names.len() {
            let above = entries::prefix(self.path, depth);
            if !has_history && !paths::allows(rows, Need::READ, &above) {
                continue;
            }
            for (_, top) in key::scan_prefix::<TrashPathKey>(rows, &TrashPathKey::prefix(above), EXAMINED_MAX)? {
                let removal = key::require(rows, &TrashKey(top.ino))?;
                if removal.deadline > now
                    && key::require(rows, &InodeKey(top.ino))?.is_directory()
                    && !paths::hides(rows, &removal)?
                    && !crate::namespace::trash_rows::is_directory_record(rows, top.ino)?
                {
                    let revision = removal.revision();
                    for former in former_names::below_removed(rows, top.ino, &self.trace.names[depth..], revision)? {
                        self.add_kept_name(revision, former);
                    }
                }
                if removal.deadline > now
                    && !self.is_full()
                    && let Some(ino) = lookup::descend(rows, top.ino, self.path.names().skip(depth), None)?
                {
                    self.add_trashed(Store::TrashedDirectory(top.ino), ino, self.path.clone(), removal)?;
                }
            }
        }
        for (ino, removal) in crate::namespace::trash::under_other_names(rows, self.path)?
            .into_iter()
            .rev()
        {
            if !self.is_full() {
                self.add_trashed(Store::Trash(ino), ino, self.path.clone(), removal)?;
            }
        }
        self.backups()?;
        Ok(HistoryPart::Trash(None))
    }

    /// Adds the files that an editor has moved from the path to a longer name, such as `f~`, and removed from there.
    fn backups(&mut self) -> Result<(), RowsError> {
        let (rows, now) = (self.rows, lookup::now(self.rows)?);
        let prefix = [TrashPathKey::ALL, self.path.as_str().as_bytes()].concat();
        // The entries of the path itself, and those below it, lie between these ranges.
        let bound = |next: u8| [&prefix[..], &[next]].concat();
        for (from, to) in [(bound(1), bound(b'/')), (bound(b'/' + 1), bound(u8::MAX))] {
            for (row, removed) in key::scan::<TrashPathKey>(rows, &from, &to, EXAMINED_MAX)? {
                let inode = key::require(rows, &InodeKey(removed.ino))?;
                if inode
                    .former_names()
                    .last()
                    .is_some_and(|former| former.path == *self.path)
                    && !inode.is_directory()
                    && !self.is_full()
                    && paths::allows(rows, Need::READ, &row.path)
                    && let Some(removal) = key::get(rows, &TrashKey(removed.ino))?.filter(|kept| kept.deadline > now)
                {
                    if !paths::hides(rows, &removal)? {
                        self.follow_backup(removed.ino)?;
                    }
                    self.add_trashed(Store::Trash(removed.ino), removed.ino, row.path, removal)?;
                }
            }
        }
        // Some editors leave the backup in place.
        if let Ok(backup) = FsPath::parse(&format!("{}~", self.path))
            && paths::allows(rows, Need::READ, &backup)
            && let Some(ino) = lookup::descend(rows, Ino::ROOT, backup.names(), None)?
        {
            self.follow_backup(ino)?;
        }
        Ok(())
    }

    fn trash(&mut self, mut after: Option<(FsPath, u64)>) -> Result<HistoryPart, RowsError> {
        let now = lookup::now(self.rows)?;
        let (removals, more) = trash_listing::below(self.rows, self.path, after.take(), now, EXAMINED_MAX)?;
        for (ino, removal) in removals {
            if self.is_full() {
                return Ok(HistoryPart::Trash(after));
            }
            after = Some((removal.path.clone(), removal.removed.0));
            // A version that was displaced from its archive has no path to return to.
            if split_version_position(removal.path.as_str()).is_none() {
                self.add_trashed(Store::Trash(ino), ino, removal.path.clone(), removal)?;
            }
        }
        Ok(if more {
            HistoryPart::Trash(after)
        } else {
            first_versions(false, None)
        })
    }

    fn versions(
        &mut self,
        is_below: bool,
        from: Option<&FsPath>,
        mut after: Option<String>,
        mut is_after_marker: bool,
    ) -> Result<Option<HistoryPart>, RowsError> {
        // The listing would follow a symlink, and return the versions of another directory.
        if is_below && key::require(self.rows, &InodeKey(self.trace.last()))?.is_symlink() {
            return Ok(None);
        }
        let mut following = (!is_below).then(|| first_versions(true, None));
        let (directory, name) = match self.path.parent_and_name() {
            _ if is_below && Slot::of_directory(self.rows, self.path)?.is_some() => (self.path.clone(), ""),
            _ if is_below => {
                let mut roots = self.versioned_below()?.into_iter().filter(|root| Some(root) >= from);
                let Some(root) = roots.next() else { return Ok(None) };
                following = roots.next().map(|next| first_versions(true, Some(next)));
                // The directory of the previous page may be gone.
                after = after.filter(|_| from == Some(&root));
                (root, "")
            }
            Some(split) => split,
            None => return Ok(following),
        };
        if Slot::of_directory(self.rows, &directory)?.is_none() {
            return Ok(following);
        }
        let query = KeyQuery {
            prefix: name.to_owned(),
            after: after.clone(),
            is_recursive: is_below,
            limit: EXAMINED_MAX as u32,
            attributes: AttributeFilter::None.and_symlinks(),
            ..KeyQuery::default()
        };
        let budget = Budget {
            names: 4 * EXAMINED_MAX,
            bytes: 4 * PAGE_BYTES,
        };
        // The key may lack the right to the history.
        let Some(page) = if_allowed(versions::list(self.rows, &directory, &query, budget))? else {
            return Ok(following);
        };
        let end = version_position(name, 0);
        let mut next = page.next.filter(|next| is_below || *next < end);
        for version in page.versions.iter().filter(|version| is_below || version.key == name) {
            if self.is_full() {
                next = after;
                break;
            }
            after = Some(version.position());
            self.add_version(&directory, version, &mut is_after_marker)?;
        }
        let continued = next.map(|next| HistoryPart::Versions {
            is_below,
            directory: Some(directory),
            after: Some(next),
            is_after_marker,
        });
        Ok(continued.or(following))
    }

    /// Returns the versioned directories at or below the path that have old versions, and that the key may read.
    fn versioned_below(&self) -> Result<BTreeSet<FsPath>, RowsError> {
        let mut found = BTreeSet::new();
        if let Some(top) = lookup::descend(self.rows, Ino::ROOT, self.path.names(), None)? {
            for (ino, _) in version_index::archives_within(self.rows, top)? {
                found.extend(lookup::parsed_path_of(self.rows, ino)?);
            }
        }
        found.retain(|path| paths::allows(self.rows, Need::READ, path));
        Ok(found)
    }

    fn versioned_directories(&mut self, after: Option<&FsPath>) -> Result<Option<HistoryPart>, RowsError> {
        for path in self.versioned_below()? {
            if Some(&path) > after {
                self.bytes += path.as_str().len();
                self.page.versioned_directories.push(path.clone());
                if self.is_full() {
                    return Ok(Some(HistoryPart::VersionedDirectories(Some(path))));
                }
            }
        }
        Ok(None)
    }

    fn path_at(&mut self, ino: Ino, at_ms: i64) -> Result<(), RowsError> {
        let (rows, mut top) = (self.rows, (Ino::ROOT, FsPath::root()));
        for (depth, directory) in self.trace.inodes.iter().enumerate() {
            if key::require(rows, &InodeKey(*directory))?.versioning().is_some() {
                top = (*directory, entries::prefix(self.path, depth));
            }
        }
        let inode = key::get(rows, &InodeKey(ino))?.filter(|inode| inode.created_ms() <= at_ms);
        if let Some(inode) = inode
            && inodes::reach(rows, ino)? == Reach::Inside
        {
            let (is_later, mut away) = (|former: &FormerPlace| former.until_ms > at_ms, Vec::new());
            let then = trail::path_before(rows, ino, top, is_later, |on| away.extend(absences::at(on, at_ms)))?;
            // The renames of a hard link do not say which of its names they concern.
            self.page.path_then = match then.filter(|_| !inode.posix.was_linked && away.is_empty()) {
                _ if away.iter().any(|absence| !absence.is_merged) => PathThen::Absent,
                Some((path, _)) if paths::allows(rows, Need::READ, &path) => PathThen::Known(path),
                Some(_) => PathThen::Absent,
                None => PathThen::Forgotten,
            };
            let departed = inode.trail.iter().flat_map(|trail| &trail.departed);
            self.page.departed = Vec::from_iter(departed.filter(|(_, ms)| *ms > at_ms).map(|(ino, _)| *ino));
        }
        Ok(())
    }

    /// Adds an old version from a listing of `directory`. `is_after_marker` says whether the listing has just passed a delete marker.
    fn add_version(
        &mut self,
        directory: &FsPath,
        version: &ListedVersion,
        is_after_marker: &mut bool,
    ) -> Result<(), RowsError> {
        let has_marker = std::mem::take(is_after_marker) && !version.is_latest;
        let found = version
            .metadata
            .as_ref()
            .and_then(|found| Some((found, found.version_info()?)));
        let (Some((found, info)), Ok(path)) = (found, FsPath::parse(&format!("{directory}/{}", version.key))) else {
            return Ok(());
        };
        *is_after_marker = info.is_marker;
        if info.is_marker || !info.is_old {
            return Ok(());
        }
        let place = Place::read(self.rows, found.entry.ino, None)?;
        let revision = place.inode.parent.since.0;
        let Some(metadata) = self.describe_kept(&place, &path, revision)? else {
            return Ok(());
        };
        let last = place.inode.last_place();
        let original = last
            .and_then(|last| last.original)
            .map(|ino| key::get(self.rows, &InodeKey(ino)));
        let has_moved = original
            .transpose()?
            .flatten()
            .is_some_and(|inode| !inode.posix.was_linked);
        let (time_ms, by) = last
            .and_then(|last| last.archived.clone())
            .unwrap_or((found.changed_ms, None));
        self.add(EarlierState {
            store: Store::Version(info.id()),
            path,
            event: match (has_marker, has_moved) {
                (false, _) => HistoryEvent::Replaced,
                (true, true) => HistoryEvent::Renamed,
                (true, false) => HistoryEvent::Removed,
            },
            time_ms,
            revision,
            by,
            metadata,
        });
        Ok(())
    }
}
