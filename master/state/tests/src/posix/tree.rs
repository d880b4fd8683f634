//! A naive file system with hard links. It keeps no totals and no lists of names: everything is found by a walk.

use std::collections::BTreeSet;

use super::*;

const LINK_TARGET: &str = "nowhere";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Directory,
    File(Vec<u8>),
    Fifo,
    Symlink,
}

/// What a program sees of an inode, apart from its link count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) ino: Ino,
    pub(super) kind: Kind,
    pub(super) modified: FileTime,
    pub(super) accessed: FileTime,
}

/// Everything below a directory, by its path from there.
pub(super) type Listing = BTreeMap<String, Node>;

pub(super) fn create_symlink() -> EditAction {
    EditAction::Symlink {
        target: LINK_TARGET.to_owned(),
    }
}

#[derive(Debug, Clone)]
pub(super) struct Tree {
    pub(super) nodes: BTreeMap<Ino, Node>,
    entries: BTreeMap<(Ino, String), Ino>,
    /// The files that are kept open, and those among them that have never had a name.
    pub(super) kept: BTreeSet<Ino>,
    unnamed: BTreeSet<Ino>,
    /// The inodes that have ever had several names. A release does not end their keeping.
    pub(super) linked: BTreeSet<Ino>,
    /// The directories that have snapshots.
    pub(super) pinned: Vec<Ino>,
}

impl Tree {
    pub(super) fn new() -> Self {
        let time = FileTime::from_ms(1);
        let root = Node {
            ino: Ino::ROOT,
            kind: Kind::Directory,
            modified: time,
            accessed: time,
        };
        Self {
            nodes: [(Ino::ROOT, root)].into(),
            entries: BTreeMap::new(),
            kept: BTreeSet::new(),
            unnamed: BTreeSet::new(),
            linked: BTreeSet::new(),
            pinned: Vec::new(),
        }
    }

    pub(super) fn list(&self, directory: Ino) -> Listing {
        let mut listing = Listing::new();
        for ((_, name), ino) in self
            .entries
            .range((directory, String::new())..(Ino(directory.0 + 1), String::new()))
        {
            listing.insert(format!("/{name}"), self.nodes[ino].clone());
            listing.extend(
                self.list(*ino)
                    .into_iter()
                    .map(|(below, node)| (format!("/{name}{below}"), node)),
            );
        }
        listing
    }

    /// Returns the bytes below a directory. Each name counts, unless each file is to count `once`.
    pub(super) fn bytes(&self, directory: Ino, once: bool) -> u64 {
        let bytes = |node: Node| match node.kind {
            Kind::File(bytes) => bytes.len(),
            Kind::Symlink => LINK_TARGET.len(),
            Kind::Directory | Kind::Fifo => 0,
        };
        let mut seen = BTreeSet::new();
        let nodes = self.list(directory).into_values();
        nodes
            .filter(|node| seen.insert(node.ino) || !once)
            .map(bytes)
            .sum::<usize>() as u64
    }

    /// Returns how many names `ino` has below `directory`.
    pub(super) fn names(&self, directory: Ino, ino: Ino) -> u64 {
        self.list(directory).values().filter(|node| node.ino == ino).count() as u64
    }

    pub(super) fn is_live(&self, ino: Ino) -> bool {
        ino == Ino::ROOT || self.names(Ino::ROOT, ino) > 0
    }

    pub(super) fn find(&self, at: &FsPath) -> Option<Ino> {
        at.names().try_fold(Ino::ROOT, |directory, name| {
            self.entries.get(&(directory, name.to_owned())).copied()
        })
    }

    fn is_directory(&self, ino: Ino) -> bool {
        self.nodes[&ino].kind == Kind::Directory
    }

    /// Returns the directory and the name of `at`, if that directory exists.
    fn entry(&self, at: &FsPath) -> Option<(Ino, String)> {
        let (above, name) = at.parent_and_name()?;
        Some((
            self.find(&above).filter(|ino| self.is_directory(*ino))?,
            name.to_owned(),
        ))
    }

    /// Adds a name that must be free.
    pub(super) fn add(&mut self, at: &FsPath, ino: Ino, now: FileTime) -> Option<()> {
        let entry = self.entry(at)?;
        self.nodes.get_mut(&entry.0)?.modified = now;
        self.entries.insert(entry, ino).is_none().then_some(())
    }

    fn take(&mut self, at: &FsPath, now: FileTime) -> Option<Ino> {
        let entry = self.entry(at)?;
        self.nodes.get_mut(&entry.0)?.modified = now;
        self.entries.remove(&entry)
    }

    /// Removes a name. A directory must be empty unless the removal `is_recursive`, and must have no snapshots at or below it.
    pub(super) fn remove(&mut self, at: &FsPath, is_recursive: bool, now: FileTime) -> Option<Ino> {
        let ino = self.take(at, now)?;
        let has_snapshots = self
            .pinned
            .iter()
            .any(|pinned| *pinned == ino || self.names(ino, *pinned) > 0);
        (!has_snapshots && (is_recursive || self.list(ino).is_empty())).then_some(ino)
    }

    /// Changes the content of a file that has a path or is kept open.
    fn change(&mut self, ino: Ino, now: FileTime, change: impl FnOnce(&mut Vec<u8>)) -> Option<()> {
        let is_writable = self.is_live(ino) || self.kept.contains(&ino);
        let node = self.nodes.get_mut(&ino).filter(|_| is_writable)?;
        let Kind::File(bytes) = &mut node.kind else { return None };
        change(bytes);
        node.modified = now;
        Some(())
    }

    /// Applies a mutation, after which the tree is undefined if the result is `None`. `new` is the number of a new inode, and
    /// `chunks` has the bytes that are written.
    pub(super) fn apply(&mut self, mutation: &Mutation, new: Ino, chunks: &BTreeMap<ChunkId, Vec<u8>>) -> Option<()> {
        let (
            Edit {
                base,
                path: at,
                action,
                options,
            },
            now,
        ) = (&mutation.edit, mutation.times.now);
        let found = if at.is_root() { Some(*base) } else { self.find(at) };
        let mut create = |kind| {
            self.nodes.insert(
                new,
                Node {
                    ino: new,
                    kind,
                    modified: now,
                    accessed: now,
                },
            );
        };
        match action {
            EditAction::CreateFile { .. } | EditAction::CreateUnnamed { .. } => create(Kind::File(Vec::new())),
            EditAction::Mkdir { .. } => create(Kind::Directory),
            EditAction::Symlink { .. } => create(Kind::Symlink),
            EditAction::CreateSpecial { .. } => create(Kind::Fifo),
            _ => {}
        }
        match action {
            EditAction::CreateUnnamed { .. } => {
                found.filter(|ino| self.is_directory(*ino))?;
                self.kept.insert(new);
                self.unnamed.insert(new);
            }
            EditAction::CreateFile { .. }
            | EditAction::Mkdir { .. }
            | EditAction::Symlink { .. }
            | EditAction::CreateSpecial { .. } => {
                self.add(at, new, now)?;
            }
            EditAction::HardLink { file } => {
                if self.is_live(*file) {
                    self.linked.insert(*file);
                }
                let is_linkable = self.is_live(*file) || (self.unnamed.remove(file) && self.kept.remove(file));
                (is_linkable && !self.is_directory(*file)).then_some(())?;
                self.add(at, *file, now)?;
            }
            EditAction::Remove | EditAction::MoveToTrash => self.remove(at, false, now).map(drop)?,
            EditAction::Rename { from, .. } => self.rename(from, at, now)?,
            EditAction::Exchange { other, .. } if found? != self.find(other)? => {
                (!at.holds(other) && !other.holds(at)).then_some(())?;
                let (here, there) = (self.take(at, now)?, self.take(other, now)?);
                self.add(at, there, now)?;
                self.add(other, here, now)?;
            }
            EditAction::Exchange { .. } => {}
            EditAction::Write(RangeChanges {
                chunk: Some(chunk),
                ranges,
                ..
            }) => {
                self.change(found?, now, |bytes| {
                    put(bytes, ranges[0].offset, &chunks[&chunk.seal.chunk])
                })?;
            }
            EditAction::Write(write) => {
                self.change(found?, now, |bytes| bytes.resize(write.length.unwrap() as usize, 0))?
            }
            EditAction::Share(range) => {
                let Kind::File(source) = self.nodes[&range.source.base].kind.clone() else {
                    unreachable!()
                };
                let part: Vec<u8> = source
                    .into_iter()
                    .skip(range.source_offset as usize)
                    .take(range.length as usize)
                    .collect();
                match part.is_empty() {
                    true => (self.is_live(*base) || self.kept.contains(base)).then_some(())?,
                    false => self.change(*base, now, |bytes| put(bytes, range.offset, &part))?,
                }
            }
            EditAction::Update => {
                let node = self.nodes.get_mut(&found?)?;
                node.modified = mutation.times.modified.unwrap_or(node.modified);
                node.accessed = mutation.times.accessed.unwrap_or(node.accessed);
            }
            EditAction::KeepOpen | EditAction::Release if self.is_live(*base) => {}
            EditAction::KeepOpen => self.kept.get(base).map(drop)?,
            EditAction::Release if self.linked.contains(base) => self.kept.get(base).map(drop)?,
            EditAction::Release => self.kept.take(base).map(drop)?,
            EditAction::Commit { .. }
            | EditAction::Compose { .. }
            | EditAction::CopyRange(_)
            | EditAction::Version(_)
            | EditAction::Allocate(_)
            | EditAction::RemoveAll
            | EditAction::Trash { .. }
            | EditAction::Copy { .. }
            | EditAction::Link { .. }
            | EditAction::Restore { .. }
            | EditAction::Revive { .. }
            | EditAction::UpdateTarget => return None,
        }
        if let Some(file) =
            found.filter(|ino| options.keep_open && matches!(self.nodes[ino].kind, Kind::File(_) | Kind::Fifo))
        {
            match self.is_live(file) {
                true => self.kept.remove(&file),
                false => self.kept.insert(file),
            };
        }
        Some(())
    }

    fn rename(&mut self, from: &FsPath, to: &FsPath, now: FileTime) -> Option<()> {
        let source = self.find(from)?;
        match self.find(to) {
            Some(target) if target == source => return Some(()),
            _ if from.holds(to) => return None,
            Some(target) if self.is_directory(target) != self.is_directory(source) => return None,
            Some(_) => self.remove(to, false, now).map(drop)?,
            None => {}
        }
        self.take(from, now)?;
        self.add(to, source, now)
    }
}

fn put(file: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let end = offset as usize + bytes.len();
    file.resize(file.len().max(end), 0);
    file[offset as usize..end].copy_from_slice(bytes);
}
