//! Climbs from an inode to the root, and looks at the pins of the directories on the way. Other pins cost nothing.
//!
//! The climb carries a range of revisions. Where an inode has moved within that range, the range is split, and each part continues
//! in the directories that held the inode then. History has those places whenever a pin sees the inode.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;

use crate::store::key::{
    self, DirectoryPinsKey, HistoryKey, Inode, InodeKey, Key as _, Revision, SnapshotRef, Value as _,
};
use crate::store::rows::{Rows, RowsError};

pub(super) struct IndexedScope<'a> {
    inodes: &'a dyn Rows,
    pins: &'a dyn Rows,
    /// No pin is newer than this.
    newest: Revision,
    live: BTreeMap<Ino, Rc<LiveInode>>,
    past: BTreeMap<Ino, Rc<[Stay]>>,
}

/// The directories that had an entry for an inode during a range of revisions.
struct Stay {
    during: Range<Revision>,
    directories: Vec<Ino>,
}

struct LiveInode {
    /// The range is empty if the inode is gone.
    stay: Stay,
    pins: Vec<Revision>,
}

impl<'a> IndexedScope<'a> {
    pub(super) fn new(inodes: &'a dyn Rows, pins: &'a dyn Rows, newest: Revision) -> Self {
        let (live, past) = (BTreeMap::new(), BTreeMap::new());
        Self {
            inodes,
            pins,
            newest,
            live,
            past,
        }
    }

    /// Returns the newest pin in `during` whose tree contains `ino`. The climb has passed `height` inodes so far.
    pub(super) fn newest(
        &mut self,
        ino: Ino,
        during: Range<Revision>,
        height: usize,
    ) -> Result<Option<SnapshotRef>, RowsError> {
        if during.is_empty() || during.start > self.newest || height > DEPTH_MAX + 1 {
            return Ok(None);
        }
        let live = self.live(ino)?;
        let earlier = &live.pins[..live.pins.partition_point(|moment| *moment < during.end)];
        let own = earlier.last().filter(|moment| **moment >= during.start);
        let own = own.map(|&moment| SnapshotRef { moment, root: ino });
        if ino == Ino::ROOT {
            return Ok(own);
        }
        // Only newer pins than its own are still of interest.
        let during = own.map_or(during.start, |pin| Revision(pin.moment.0 + 1))..during.end;
        if let Some(pin) = self.above(&live.stay, &during, height)? {
            return Ok(Some(pin));
        }
        let before = during.start..during.end.min(live.stay.during.start);
        if !before.is_empty() {
            for stay in self.past(ino)?.iter().rev() {
                if let Some(pin) = self.above(stay, &before, height)? {
                    return Ok(Some(pin));
                }
            }
        }
        Ok(own)
    }

    /// Continues the climb in the directories of `stay`.
    fn above(
        &mut self,
        stay: &Stay,
        during: &Range<Revision>,
        height: usize,
    ) -> Result<Option<SnapshotRef>, RowsError> {
        let during = during.start.max(stay.during.start)..during.end.min(stay.during.end);
        let mut newest = None;
        for directory in &stay.directories {
            newest = newest.max(self.newest(*directory, during.clone(), height + 1)?);
        }
        Ok(newest)
    }

    fn live(&mut self, ino: Ino) -> Result<Rc<LiveInode>, RowsError> {
        if let Some(known) = self.live.get(&ino) {
            return Ok(Rc::clone(known));
        }
        let inode = key::get(self.inodes, &InodeKey(ino))?;
        let since = match &inode {
            None => Revision::MAX,
            Some(inode) if inode.has_several_names() => inode.since,
            Some(inode) => inode.parent.since,
        };
        let pins = match inode.as_ref().is_some_and(Inode::is_directory) {
            true => key::get(self.pins, &DirectoryPinsKey(ino))?.unwrap_or_default().0,
            false => Vec::new(),
        };
        let stay = Stay {
            during: since..Revision::MAX,
            directories: inode.iter().flat_map(Inode::names).map(|name| name.ino).collect(),
        };
        Ok(Rc::clone(
            self.live
                .entry(ino)
                .or_insert_with(|| Rc::new(LiveInode { stay, pins })),
        ))
    }

    /// Returns the places that history has for an inode, the oldest first.
    fn past(&mut self, ino: Ino) -> Result<Rc<[Stay]>, RowsError> {
        if let Some(known) = self.past.get(&ino) {
            return Ok(Rc::clone(known));
        }
        let (prefix, mut stays) = (HistoryKey::prefix(InodeKey(ino).encode()), Vec::new());
        for (row, past) in key::scan_prefix::<HistoryKey>(self.inodes, &prefix, usize::MAX)? {
            let inode = Inode::decode(&past.value).map_err(|why| key::corrupt(&row.key, why))?;
            stays.push(Stay {
                during: past.since..row.until,
                directories: inode.names().map(|name| name.ino).collect(),
            });
        }
        Ok(Rc::clone(self.past.entry(ino).or_insert_with(|| stays.into())))
    }
}
