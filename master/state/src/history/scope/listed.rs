//! Tests listed pins one by one. Masters of earlier releases do the same, and the rows that a command reads decide whether it
//! conflicts with a delegation. This code must therefore keep reading the same rows.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;

use crate::history::read::get;
use crate::store::key::{self, Inode, InodeKey, Parent, Revision, SnapshotRef};
use crate::store::rows::{Rows, RowsError};

/// Says which inodes were below the directory of which snapshot. It remembers the answers while one command asks.
pub(super) struct ListedScope<'a> {
    rows: &'a dyn Rows,
    known: BTreeMap<(Revision, Ino), bool>,
    ways: BTreeMap<Ino, AncestorChain>,
    /// Live inodes: the revision at which each was set, and its directories; `None` for one that is gone.
    live: BTreeMap<Ino, Option<(Revision, Vec<Ino>)>>,
}

/// The live parents of an inode up to the root, with the inode itself, and the revision since which all of them have
/// been so.
struct AncestorChain {
    since: Revision,
    up: Vec<Ino>,
}

impl<'a> ListedScope<'a> {
    /// Returns a scope over `rows`, which must be without the changes of the command that asks.
    pub(super) fn new(rows: &'a dyn Rows) -> Self {
        Self {
            rows,
            known: BTreeMap::new(),
            ways: BTreeMap::new(),
            live: BTreeMap::new(),
        }
    }

    /// Returns whether an inode was below the snapshot's directory, or was that directory. One of a file's names is
    /// enough.
    ///
    /// Most inodes are where they were at the revision of every snapshot: one walk answers for all of these.
    pub(super) fn holds(&mut self, pin: &SnapshotRef, ino: Ino) -> Result<bool, RowsError> {
        if !self.ways.contains_key(&ino) {
            let way = self.way(ino)?;
            self.ways.insert(ino, way);
        }
        match self.ways.get(&ino) {
            Some(way) if way.since <= pin.moment => Ok(way.up.contains(&pin.root)),
            _ => self.held(pin, ino),
        }
    }

    /// Returns the live parents of an inode.
    fn way(&self, ino: Ino) -> Result<AncestorChain, RowsError> {
        let (mut at, mut up, mut since) = (ino, Vec::new(), Revision(0));
        while at != Parent::NOWHERE && up.len() <= DEPTH_MAX + 1 {
            up.push(at);
            let Some(inode) = key::get(self.rows, &InodeKey(at))? else {
                // It is gone, so that the question can only be about an earlier revision.
                since = Revision(u64::MAX);
                break;
            };
            if inode.has_several_names() {
                // No single chain answers for it.
                since = Revision(u64::MAX);
                break;
            }
            since = since.max(inode.parent.since);
            if at == Ino::ROOT {
                break;
            }
            at = inode.parent.ino;
        }
        Ok(AncestorChain { since, up })
    }

    /// Returns the same as [`Self::holds`], by a walk up the parents as of the snapshot's revision.
    fn held(&mut self, pin: &SnapshotRef, ino: Ino) -> Result<bool, RowsError> {
        let (mut at, mut way) = (ino, Vec::new());
        let held = loop {
            if at == pin.root {
                break true;
            }
            if let Some(known) = self.known.get(&(pin.moment, at)) {
                break *known;
            }
            way.push(at);
            if at == Ino::ROOT || way.len() > DEPTH_MAX + 1 {
                break false;
            }
            match self.above(at, pin.moment)?.as_slice() {
                [above] => at = *above,
                directories => break self.holds_any(pin, directories)?,
            }
        };
        for ino in way {
            self.known.insert((pin.moment, ino), held);
        }
        Ok(held)
    }

    /// Returns whether the snapshot holds one of `directories`. Each of them has only one name, so this recurses only once.
    fn holds_any(&mut self, pin: &SnapshotRef, directories: &[Ino]) -> Result<bool, RowsError> {
        for directory in directories {
            if self.holds(pin, *directory)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the directories that had an entry for an inode at the revision `at`. If the inode has not changed since, one
    /// read answers for all snapshots.
    fn above(&mut self, ino: Ino, at: Revision) -> Result<Vec<Ino>, RowsError> {
        let directories = |inode: Inode| inode.names().map(|name| name.ino).collect::<Vec<_>>();
        if !self.live.contains_key(&ino) {
            let live = key::get(self.rows, &InodeKey(ino))?;
            self.live
                .insert(ino, live.map(|inode| (inode.since, directories(inode))));
        }
        match self.live.get(&ino) {
            Some(Some((since, above))) if *since <= at => Ok(above.clone()),
            _ => Ok(get(self.rows, &InodeKey(ino), Some(at))?
                .map(directories)
                .unwrap_or_default()),
        }
    }
}
