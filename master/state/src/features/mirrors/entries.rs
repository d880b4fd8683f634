//! Changes the entries of a target's directory.
//!
//! An entry that is removed or replaced is first *parked* under a temporary name. A later step can therefore still move it, or anything
//! below it, to a new place, and renames need no particular order. Parked entries go to the trash at the end of the round,
//! under their former paths.
//!
//! An entry from a subdirectory loses the protection of the directories above it, so it is parked in a private directory. An entry of
//! the top directory is parked there, because its paths might not fit one level deeper.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::HARD_LINKS_MAX;
use gabion_protocol::messages::master::mirrors::{EntryChange, NewFile, NodeKind, Placement};
use gabion_protocol::messages::master::{AuditAction, TrashCause, UploadOptions};
use gabion_protocol::path::FsPath;

use super::kept::{self, Kept};
use super::retained::Start;
use super::{losses, nodes, outside_links};
use crate::features::mirror_guard;
use crate::features::versions::object_metadata::ObjectMetadata;
use crate::files::uploads;
use crate::history::{self, version_index};
use crate::namespace::entries::join;
use crate::namespace::totals::Weight;
use crate::namespace::trash_rows::Departed;
use crate::namespace::{arrival, entries, names, symlinks, trash_rule, trash_truncation};
use crate::store::key::{
    self, AttributesKey, Body, DentryKey, Inode, InodeKey, Key as _, Parent, Revision, Total, TotalKey, TrashKey,
};
use crate::store::reply::Refusal;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The most entries that one command deletes **[format]**.
const SWEPT_MAX: usize = 400;
/// The generation of a new file until it is complete. No cache must mistake a part of the file for the generation that it gets then.
const UNFINISHED_GENERATION: u32 = 1 << 31;

/// A target's directory during a round.
pub(super) struct Tree {
    pub(super) root: Ino,
    path: FsPath,
    pub(super) start: Start,
    /// The revision at which the round began.
    began: u64,
    /// The beginning of the names of parked entries.
    parked: String,
    pub(super) wall_ms: i64,
}

impl Tree {
    /// Returns the directory `root` for the round that `began` at this revision.
    pub(super) fn new(tx: &Tx<'_>, root: Ino, start: Start, began: u64, wall_ms: i64) -> Result<Self, ApplyError> {
        let (path, parked) = (
            names::absolute(tx.rows(), root, &FsPath::root())?,
            format!(".mirror-{began}-"),
        );
        Ok(Self {
            root,
            path,
            start,
            began,
            parked,
            wall_ms,
        })
    }

    /// Returns the live inode at `path`. Symlinks are never followed.
    pub(super) fn find(&self, tx: &Tx<'_>, path: &FsPath) -> Result<Ino, ApplyError> {
        self.find_as_of(tx, path, None)
    }

    /// Returns the inode that had `path` at the revision `at`, or the live one.
    pub(super) fn find_as_of(&self, tx: &Tx<'_>, path: &FsPath, at: Option<Revision>) -> Result<Ino, ApplyError> {
        // The old values of what this command has changed reach the history only at its end.
        let rows = if at.is_some() { tx.base() } else { tx.rows() };
        path.names().try_fold(self.root, |directory, name| {
            let dentry = history::get(rows, &DentryKey::new(directory, name), at)?;
            Ok(dentry.ok_or_else(|| Refusal::NotFound { path: path.clone() })?.ino)
        })
    }

    /// Changes the entry at `path`, and returns the inode that is there afterwards.
    pub(super) fn change(
        &self,
        tx: &mut Tx<'_>,
        path: &FsPath,
        change: &EntryChange,
        new_file: Option<NewFile>,
    ) -> Result<Option<Ino>, ApplyError> {
        let ino = match &change.placement {
            Placement::Kept => Some(self.find(tx, path)?),
            placement => self.replace(tx, path, placement, new_file)?,
        };
        if let Some(ino) = ino
            && outside_links::separate(tx, self.root, ino)?
        {
            self.drop_stray_version(tx, ino)?;
        }
        if let Some((ino, node)) = ino.zip(change.node.as_deref()) {
            let inode = tx.require(&InodeKey(ino))?;
            self.start.check_state(tx, (ino, &inode), node.versions)?;
            let metadata = ObjectMetadata::of(tx, &tx.get(&AttributesKey(ino))?.unwrap_or_default());
            nodes::set(tx, path, ino, node, self.wall_ms)?;
            if metadata.is_replaced_by(tx, &tx.get(&AttributesKey(ino))?.unwrap_or_default()) {
                self.start.keep(tx, ino)?;
            }
        }
        if let Some(ino) = ino
            && tx.is_upgraded()
            && version_index::contains_versioned(tx.rows(), self.root)?
        {
            self.record_losses(tx, path, ino)?;
        }
        Ok(ino)
    }

    /// Records what `path` has lost, which now leads to `ino`. If that has become an old version, its former paths have lost it.
    fn record_losses(&self, tx: &mut Tx<'_>, path: &FsPath, ino: Ino) -> Result<(), ApplyError> {
        let whole = path.names().try_fold(self.path.clone(), |path, name| join(&path, name));
        let mut paths = Vec::from_iter(whole.ok());
        if tx.require(&InodeKey(ino))?.is_old_version()
            && let Some(before) = history::get(tx.base(), &InodeKey(ino), Some(self.start.revision))?
        {
            for name in before.names() {
                paths.extend(self.former_path(tx, name.clone())?.map(|(_, former)| former));
            }
        }
        for path in paths {
            losses::record(tx, &path, (self.start.revision, self.began), self.wall_ms)?;
        }
        Ok(())
    }

    /// Removes the version number of a file that has lost its last versioned name. The source does not report that.
    fn drop_stray_version(&self, tx: &mut Tx<'_>, ino: Ino) -> Result<(), ApplyError> {
        let mut inode = tx.require(&InodeKey(ino))?;
        if outside_links::has_stray_version(tx, &inode)? {
            self.start.keep(tx, ino)?;
            inode.versions = None;
            tx.put_changed(ino, &mut inode);
        }
        Ok(())
    }

    fn replace(
        &self,
        tx: &mut Tx<'_>,
        path: &FsPath,
        placement: &Placement,
        new_file: Option<NewFile>,
    ) -> Result<Option<Ino>, ApplyError> {
        let (above, name) = path.parent_and_name().ok_or(Refusal::Root)?;
        if path.is_in_snapshot() {
            return Err(Refusal::InSnapshot { path: path.clone() }.into());
        }
        let above = above
            .names()
            .try_fold(self.path.clone(), |path, name| join(&path, name))?;
        let parent = match names::find_directory(tx.rows(), &above) {
            // An adoption also removes the entries of a directory that it has displaced.
            Err(ApplyError::Refused(_)) if *placement == Placement::Removed => return Ok(None),
            found => found?,
        };
        let whole = join(&above, name)?;
        if let Some(displaced) = tx.get(&DentryKey::new(parent, name))? {
            self.park(tx, (parent, &whole), displaced.ino)?;
        }
        let (ino, inode) = match placement {
            Placement::Removed | Placement::Kept => return Ok(None),
            Placement::New(kind) => self.create(tx, kind, new_file)?,
            Placement::LinkToNew(first) => {
                let ino = self.find(tx, first)?;
                (ino, tx.require(&InodeKey(ino))?)
            }
            Placement::LinkToOld(former) => self.detach(tx, former, None)?,
            Placement::Moved(former) => self.detach(tx, former, Some(parent))?,
        };
        if inode.is_directory() && inode.has_name() {
            return Err(Refusal::IsDirectory { path: whole }.into());
        }
        link(tx, parent, &whole, ino, inode)?;
        // Its attributes say whether somebody has asked for the directory.
        arrival::make_implicit(tx, ino)?;
        self.start.check_place(tx, ino, &whole)?;
        Ok(Some(ino))
    }

    /// Returns the entry that stands for the name of `ino` with this `number` if that is parked in the directory `place`.
    fn parked_entry(&self, place: Ino, ino: Ino, number: usize) -> DentryKey {
        let prefix = if place == self.root { self.parked.as_str() } else { "" };
        match number {
            0 => DentryKey::new(place, &format!("{prefix}{ino}")),
            _ => DentryKey::new(place, &format!("{prefix}{ino}-{number}")),
        }
    }

    /// Returns the position of `name` in `directory` among the names that `ino` had when the round began, or else 0. The trash needs
    /// each hard link, so each is parked under its own number.
    fn name_number(&self, tx: &Tx<'_>, ino: Ino, (directory, name): (Ino, &str)) -> Result<usize, ApplyError> {
        if !tx.is_upgraded() {
            return Ok(0);
        }
        let Some(old) = history::get(tx.base(), &InodeKey(ino), Some(self.start.revision))? else {
            return Ok(0);
        };
        let number = old
            .names()
            .position(|other| other.ino == directory && other.name == name);
        Ok(number.unwrap_or(0))
    }

    /// Returns the entry of the private directory. No inode has its number, and the sweep deletes it like a parked one.
    fn private_entry(&self) -> DentryKey {
        self.parked_entry(self.root, Ino(0), 0)
    }

    fn private_directory(&self, tx: &Tx<'_>) -> Result<Option<Ino>, ApplyError> {
        let found = tx.is_upgraded().then(|| tx.get(&self.private_entry())).transpose()?;
        Ok(found.flatten().filter(|found| found.directory).map(|found| found.ino))
    }

    /// Returns the directory in which the entries of `parent` are parked, and creates it if necessary.
    fn parking_place(&self, tx: &mut Tx<'_>, parent: Ino) -> Result<Ino, ApplyError> {
        if parent == self.root || !tx.is_upgraded() {
            return Ok(self.root);
        }
        if let Some(private) = self.private_directory(tx)? {
            return Ok(private);
        }
        let entry = self.private_entry();
        let path = join(&self.path, &entry.name)?;
        if tx.get(&entry)?.is_some() {
            return Err(Refusal::Exists { path }.into());
        }
        Ok(entries::make(tx, self.root, &entry.name, kept::MODE, self.wall_ms)?)
    }

    fn park(&self, tx: &mut Tx<'_>, (parent, path): (Ino, &FsPath), ino: Ino) -> Result<(), ApplyError> {
        let place = self.parking_place(tx, parent)?;
        let (mut inode, _) = names::unlink(tx, path, ino)?;
        // Parked names must leave room for the new ones.
        let number = match inode.names().count() < HARD_LINKS_MAX {
            true => self.name_number(tx, ino, (parent, path.name().unwrap_or_default()))?,
            false => 0,
        };
        let entry = self.parked_entry(place, ino, number);
        let path = path_of(tx, &entry)?;
        match tx.get(&entry)? {
            None => link(tx, entry.parent, &path, ino, inode)?,
            Some(parked) if parked.ino == ino => tx.put_changed(ino, &mut inode),
            Some(_) => return Err(Refusal::Exists { path }.into()),
        }
        Ok(())
    }

    /// Returns the inode that had the path `former` when the round began. If it `moves_to` a directory, it loses that name, or else its
    /// parked one. The caller must store it.
    fn detach(&self, tx: &mut Tx<'_>, former: &FsPath, moves_to: Option<Ino>) -> Result<(Ino, Inode), ApplyError> {
        let (above, name) = former.parent_and_name().ok_or(Refusal::Root)?;
        let ino = self.find_as_of(tx, former, Some(self.start.revision))?;
        // Only the recovery from a backup removes files behind the mirror's back.
        if !mirror_guard::any_within(tx.rows(), vec![ino], &[self.root].into())? {
            return Err(Refusal::FileGone { file: ino }.into());
        }
        if let Some(parent) = moves_to {
            if mirror_guard::any_within(tx.rows(), vec![parent], &[ino].into())? {
                return Err(Refusal::IntoItself.into());
            }
            let directory = self.find_as_of(tx, &above, Some(self.start.revision))?;
            let (private, number) = (
                self.private_directory(tx)?,
                self.name_number(tx, ino, (directory, name))?,
            );
            let parked = [self.root]
                .into_iter()
                .chain(private)
                .map(|place| self.parked_entry(place, ino, number));
            for entry in [DentryKey::new(directory, name)].into_iter().chain(parked) {
                if tx.get(&entry)?.is_some_and(|found| found.ino == ino) {
                    let path = path_of(tx, &entry)?;
                    let (mut inode, _) = names::unlink(tx, &path, ino)?;
                    if let Ok(former) = former
                        .names()
                        .try_fold(self.path.clone(), |path, name| join(&path, name))
                    {
                        history::trail::rename_in_mirror(tx, (ino, &mut inode), (directory, &former), self.wall_ms)?;
                    }
                    return Ok((ino, inode));
                }
            }
        }
        Ok((ino, tx.require(&InodeKey(ino))?))
    }

    /// Returns a new inode without a name.
    fn create(&self, tx: &mut Tx<'_>, kind: &NodeKind, file: Option<NewFile>) -> Result<(Ino, Inode), ApplyError> {
        let ino = file.map_or_else(|| tx.next_ino(), |file| Ok(file.ino))?;
        let options = UploadOptions {
            replicas: file.map(|file| file.replicas),
            chunk_bytes: file.map(|file| file.chunk_bytes),
            ..uploads::NO_OPTIONS
        };
        let empty = Body::File(uploads::empty(tx.world.cluster.settings, &options)?);
        let mut inode = Inode::new(empty, 0, self.wall_ms, tx.moment());
        match kind {
            NodeKind::File => inode.generation = UNFINISHED_GENERATION,
            NodeKind::Special(special) => inode.posix.special = Some(*special),
            NodeKind::Symlink(target) if symlinks::is_target(target) => {
                inode.body = Body::Link { target: target.clone() }
            }
            NodeKind::Symlink(_) => return Err(Refusal::LinkTarget.into()),
            NodeKind::Directory => {
                inode.body = Body::Directory;
                tx.put(&TotalKey(ino), &Total::default());
            }
        }
        Ok((ino, inode))
    }

    /// Deletes some parked entries after the position `swept`, and returns the next position unless none is left. Trees are deleted
    /// entry by entry, because the names in a removed directory would still count as hard links in the new base. A directory with snapshots is
    /// emptied, and then goes to `kept`.
    pub(super) fn sweep(
        &self,
        tx: &mut Tx<'_>,
        swept: Option<(Ino, String)>,
        kept: Option<&Kept>,
    ) -> Result<Option<(Ino, String)>, ApplyError> {
        let (parent, name) = swept.unwrap_or_else(|| (self.root, self.parked.clone()));
        let mut at = DentryKey { parent, name };
        for _ in 0..SWEPT_MAX {
            let next = key::scan_after(tx.rows(), &DentryKey::prefix(at.parent), Some(&at), 1)?.pop();
            let ino;
            (at, ino) =
                match next.filter(|(entry, _)| entry.parent != self.root || entry.name.starts_with(&self.parked)) {
                    Some((_, dentry)) if dentry.directory => {
                        at = DentryKey::new(dentry.ino, "");
                        continue;
                    }
                    Some((entry, dentry)) => (entry, dentry.ino),
                    None if at.parent == self.root => return Ok(None),
                    None => {
                        let emptied = tx.require(&InodeKey(at.parent))?.parent;
                        (DentryKey::new(emptied.ino, &emptied.name), at.parent)
                    }
                };
            let path = path_of(tx, &at)?;
            self.start.keep(tx, ino)?;
            if tx.get(&TotalKey(ino))?.is_some() && history::pins::exist_below(tx.rows(), ino)? {
                let former = history::get(tx.base(), &InodeKey(ino), Some(self.start.revision))?;
                let name = former.map_or_else(|| at.name.clone(), |former| former.parent.name);
                kept.ok_or(Refusal::HasSnapshots { path })?
                    .take_snapshots(tx, ino, &name)?;
            } else {
                self.discard(tx, (&at, &path), ino)?;
                self.drop_stray_version(tx, ino)?;
            }
        }
        Ok(Some((at.parent, at.name)))
    }

    /// Removes the parked `entry`, which has this `path`. The trash gets `ino` if that was in the tree when the round began.
    fn discard(&self, tx: &mut Tx<'_>, (entry, path): (&DentryKey, &FsPath), ino: Ino) -> Result<(), ApplyError> {
        let former = match tx.is_upgraded() && trash_rule::protects(tx, path, ino)? {
            true => self.former_place(tx, entry, ino)?,
            false => None,
        };
        let Some((directory, former)) = former else {
            return names::destroy(tx, ino, path, AuditAction::Remove).map(drop);
        };
        let cause = match if_allowed(names::find(tx.rows(), &former))? {
            Some(_) => TrashCause::Replaced,
            None => TrashCause::Removed,
        };
        let (mut inode, _) = entries::detach(tx, path, ino)?;
        if !inode.has_name() && inode.versioning().is_none() {
            inode.versions = None;
        }
        let departed = Departed {
            path: &former,
            directory,
            cause,
        };
        if let Some(kept) = trash_rule::admit(tx, departed, (ino, inode), self.wall_ms)? {
            self.backdate(tx, kept, (directory, &former))?;
        }
        Ok(())
    }

    /// Makes the entry `kept` of the trash look as if it had left `path` when the round began. It then precedes the round's renames, so
    /// a history finds it under the former path of a file or directory.
    fn backdate(&self, tx: &mut Tx<'_>, kept: Ino, (directory, path): (Ino, &FsPath)) -> Result<(), ApplyError> {
        let mut record = tx.require(&TrashKey(kept))?;
        if let Some(origin) = &mut record.origin {
            origin.revision = self.began;
        }
        tx.put(&TrashKey(kept), &record);
        let place = (directory, path.name().unwrap_or_default());
        Ok(history::trail::unpark(
            tx,
            kept,
            place,
            (self.root, self.start.revision),
        )?)
    }

    /// Gives the trash a part of `file` as it was when the round began. Returns whether the trash needs no more.
    pub(super) fn keep_content(&self, tx: &mut Tx<'_>, file: Ino) -> Result<bool, ApplyError> {
        let at = Some(self.start.revision);
        let old = history::require(tx.base(), &InodeKey(file), at)?;
        let place = old
            .names()
            .find_map(|name| self.former_path(tx, name.clone()).transpose());
        let Some((directory, path)) = place.transpose()? else {
            return Ok(true);
        };
        if !trash_rule::protects(tx, &path, file)? {
            return Ok(true);
        }
        trash_truncation::copy_in_steps(tx, (file, at), |tx, empty| {
            let departed = Departed {
                path: &path,
                directory,
                cause: TrashCause::Truncated,
            };
            let copy = trash_rule::insert_copy(tx, departed, (file, empty), self.wall_ms)?;
            let attributes = history::get(tx.base(), &AttributesKey(file), at)?.unwrap_or_default();
            tx.put_attributes(copy, attributes.without_hidden());
            self.backdate(tx, copy, (directory, &path))?;
            Ok(copy)
        })
    }

    /// Returns the directory and the path that the parked `entry` of `ino` stands for.
    fn former_place(&self, tx: &Tx<'_>, entry: &DentryKey, ino: Ino) -> Result<Option<(Ino, FsPath)>, ApplyError> {
        let Some(inode) = history::get(tx.base(), &InodeKey(ino), Some(self.start.revision))? else {
            return Ok(None);
        };
        let mut lost = None;
        for (number, name) in inode.names().enumerate() {
            let row = DentryKey::new(name.ino, &name.name);
            let may_fit = lost.is_none() || self.parked_entry(entry.parent, ino, number) == *entry;
            if row == *entry || may_fit && tx.get(&row)?.is_none_or(|now| now.ino != ino) {
                lost = Some(name.clone());
            }
        }
        lost.map_or(Ok(None), |place| self.former_path(tx, place))
    }

    /// Returns the directory of `place` and the path that it had when the round began, if that was in the tree.
    fn former_path(&self, tx: &Tx<'_>, mut place: Parent) -> Result<Option<(Ino, FsPath)>, ApplyError> {
        let at_start = |ino| history::get(tx.base(), &InodeKey(ino), Some(self.start.revision));
        let (directory, mut below) = (place.ino, format!("/{}", place.name));
        while place.ino != self.root {
            match at_start(place.ino)?.filter(|above| above.has_name() && place.ino != Ino::ROOT) {
                Some(above) => place = above.parent,
                None => return Ok(None),
            }
            below.insert_str(0, &format!("/{}", place.name));
        }
        let path = FsPath::parse(&format!("{}{below}", self.path.as_str().trim_end_matches('/'))).ok();
        Ok(path
            .filter(|_| !place.name.starts_with(&self.parked))
            .map(|path| (directory, path)))
    }
}

fn path_of(tx: &Tx<'_>, entry: &DentryKey) -> Result<FsPath, ApplyError> {
    names::absolute(tx.rows(), entry.parent, &join(&FsPath::root(), &entry.name)?)
}

/// Gives an inode the free name `path` in the directory `parent`.
fn link(tx: &mut Tx<'_>, parent: Ino, path: &FsPath, ino: Ino, inode: Inode) -> Result<(), ApplyError> {
    if !Weight::of(tx.rows(), ino, &inode)?.fits(path) {
        return Err(Refusal::PathsTooLong.into());
    }
    // Until the round ends, a file may have both its old names and its new ones.
    if inode.names().count() >= 2 * HARD_LINKS_MAX {
        return Err(Refusal::TooManyNames.into());
    }
    names::link(tx, parent, path.name().unwrap_or_default(), ino, inode)?;
    Ok(())
}
