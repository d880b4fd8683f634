//! The numbers by which the kernel names files.
//!
//! A live node's number is its inode number, so it needs no table. An inode in a snapshot has the number of the live
//! one, which `find` would take for a loop: those get numbers of their own, for as long as the kernel remembers them. The hard
//! links of a file in one snapshot share a number, so that `cp -a` and `rsync -H` restore them as links.

use std::collections::HashMap;
use std::sync::Arc;

use gabion_client::{FsPath, Ino, Metadata};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use parking_lot::Mutex;

use crate::errors::{Errno, Result};

/// The number of a file, directory or symlink in this mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Node(pub(crate) u64);

impl Node {
    /// Returns the inode number of a live file. For a file in a snapshot, it is a number that no inode has.
    pub(crate) fn ino(self) -> Ino {
        Ino(self.0)
    }
}

/// The mounted directory.
pub(crate) const ROOT: Node = Node(1);
/// The numbers above this one are in snapshots.
const SNAPSHOTS: u64 = 1 << 63;

/// How the masters find a node or a name: by a path that begins at a live inode.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Place {
    pub(crate) base: Ino,
    pub(crate) path: FsPath,
    /// Inode and generation of a node in a snapshot. Another snapshot may get the same name, and hold something else.
    expected: Option<(Ino, u32)>,
}

impl Place {
    pub(crate) fn new(base: Ino, path: FsPath) -> Self {
        Self {
            base,
            path,
            expected: None,
        }
    }

    /// Returns the place of `name` in this directory. Fails if the name or the path is too long.
    pub(crate) fn child(&self, name: &str) -> Result<Self> {
        Ok(Self::new(
            self.base,
            self.path.join(name).map_err(|_| Errno::ENAMETOOLONG)?,
        ))
    }

    pub(crate) fn is_in_snapshot(&self) -> bool {
        self.path.is_in_snapshot()
    }

    /// Returns this place, or `EROFS` if it is in a snapshot.
    pub(crate) fn writable(self) -> Result<Self> {
        if self.is_in_snapshot() {
            Err(Errno::EROFS)
        } else {
            Ok(self)
        }
    }

    /// Returns the inode and the generation that a node in a snapshot stands for.
    pub(crate) fn expected(&self) -> Option<(Ino, u32)> {
        self.expected
    }

    /// Returns the same place with its path cut off after the name of the snapshot.
    fn snapshot(&self) -> Option<Self> {
        let names = self.path.names().position(|name| name == SNAPSHOT_DIRECTORY)? + 2;
        let path = self
            .path
            .names()
            .take(names)
            .try_fold(FsPath::root(), |path, name| path.join(name));
        Some(Self {
            path: path.ok()?,
            ..self.clone()
        })
    }

    /// Fails with `ESTALE` if `found` is not what this place stood for.
    pub(crate) fn check(&self, found: &Metadata) -> Result<()> {
        match self.expected {
            Some(expected) if expected != (found.entry.ino, found.generation) => Err(Errno::ESTALE),
            _ => Ok(()),
        }
    }
}

/// Translates between nodes and places.
#[derive(Debug)]
pub(crate) struct Nodes {
    root: Place,
    snapshots: Mutex<SnapshotNodes>,
}

#[derive(Debug, Default)]
struct SnapshotNodes {
    places: HashMap<Node, SnapshotNode>,
    /// The nodes by their identity.
    nodes: HashMap<Arc<Place>, Node>,
    issued: u64,
}

#[derive(Debug)]
struct SnapshotNode {
    /// Where it was found last.
    place: Arc<Place>,
    /// The same as `place`, except that all hard links of a file have the place of their snapshot.
    identity: Arc<Place>,
    /// The number of lookups that the kernel has not forgotten.
    lookups: u64,
}

impl Nodes {
    pub(crate) fn new(root: Place) -> Self {
        Self {
            root,
            snapshots: Mutex::default(),
        }
    }

    /// Returns the place of `node`, or `ESTALE` if it is forgotten.
    pub(crate) fn place(&self, node: Node) -> Result<Place> {
        match node {
            ROOT => Ok(self.root.clone()),
            Node(..SNAPSHOTS) => Ok(Place::new(Ino(node.0), FsPath::root())),
            _ => Ok(Place::clone(
                &self.snapshots.lock().places.get(&node).ok_or(Errno::ESTALE)?.place,
            )),
        }
    }

    /// Returns the node of a live inode.
    pub(crate) fn live(&self, ino: Ino) -> Node {
        if ino == self.root.base { ROOT } else { Node(ino.0) }
    }

    /// Returns the node of what was `found` at `place`, and counts one lookup of it.
    pub(crate) fn look_up(&self, place: &Place, found: &Metadata) -> Node {
        if !place.is_in_snapshot() {
            return self.live(found.entry.ino);
        }
        let place = Arc::new(Place {
            expected: Some((found.entry.ino, found.generation)),
            ..place.clone()
        });
        let has_links = !found.entry.is_directory() && found.posix().is_some_and(|posix| posix.links > 1);
        let identity = has_links.then(|| place.snapshot()).flatten();
        let identity = identity.map_or_else(|| Arc::clone(&place), Arc::new);
        let table = &mut *self.snapshots.lock();
        let node = *table.nodes.entry(Arc::clone(&identity)).or_insert_with(|| {
            table.issued += 1;
            Node(SNAPSHOTS + table.issued)
        });
        let lookups = table.places.get(&node).map_or(0, |known| known.lookups) + 1;
        table.places.insert(
            node,
            SnapshotNode {
                place,
                identity,
                lookups,
            },
        );
        node
    }

    /// Takes back `lookups` lookups of `node`.
    pub(crate) fn forget(&self, node: Node, lookups: u64) {
        let table = &mut *self.snapshots.lock();
        if let Some(known) = table.places.get_mut(&node) {
            known.lookups = known.lookups.saturating_sub(lookups);
            if known.lookups == 0 {
                table.nodes.remove(&known.identity);
                table.places.remove(&node);
            }
        }
    }
}
