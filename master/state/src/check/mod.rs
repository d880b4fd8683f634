//! Checks the invariants of the state: reads all rows, and compares each with those that it must agree with.
//!
//! This runs after every test program, and when a stopped master's directory is verified. It holds all
//! rows in memory, so it is not for a master that serves.

use std::collections::{BTreeMap, BTreeSet, btree_map};

use gabion_protocol::ids::{ChunkId, Ino, StateTime, Timeline};

use super::key::*;
use crate::chunks;
use crate::features::replication::balance;
use crate::namespace::symlinks;
use crate::store::rows::{Rows, RowsError};

pub use crate::store::key::row_decodes;

mod access;
mod attributes;
mod content;
mod erasure;
mod identities;
mod inventory;
mod locks;
mod mirrors;
mod owners;
mod posix;
mod quotas;
mod snapshots;
mod trash;
mod uploads;
mod versions;
mod write_back;

/// Findings that are kept, so that the report of a badly damaged state remains readable.
const FINDINGS_MAX: usize = 1000;
/// Rows that are read at a time.
const PAGE_ROWS: usize = 4096;

/// The kinds of index rows that follow from chunks.
const INDEXES: [Kind; 8] = [
    Kind::Replica,
    Kind::Dropping,
    Kind::Degraded,
    Kind::Garbage,
    Kind::Replication,
    Kind::Surplus,
    Kind::Encoding,
    Kind::Decoding,
];

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Number of rows of the state.
    pub rows: u64,
    /// Descriptions of what is wrong, at most 1,000.
    pub findings: Vec<String>,
}

impl Report {
    /// Adds a finding, unless there are too many already.
    fn find(&mut self, what: String) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(what);
        }
    }
}

/// Checks all invariants of the state in `rows`, and reports what is wrong.
///
/// # Errors
/// [`RowsError::Read`] if the store fails. Rows that do not decode are findings.
pub fn check(rows: &dyn Rows) -> Result<Report, RowsError> {
    let mut report = Report::default();
    let state = Loaded::read(rows, &mut report)?;
    if report.rows == 0 {
        return Ok(report);
    }
    state.check_names(&mut report);
    state.check_totals(&mut report);
    state.check_posix(&mut report);
    state.check_versions(&mut report);
    state.check_quotas(&mut report);
    state.check_link_credits(&mut report);
    state.check_tree_copies(&mut report);
    state.check_trash(&mut report);
    state.check_unlinked(&mut report);
    state.check_resumable(&mut report);
    state.check_attributes(&mut report);
    state.check_extents(&mut report);
    state.check_degraded(&mut report);
    state.check_owners(&mut report);
    state.check_merges(&mut report);
    state.check_chunks(&mut report);
    state.check_erasure(&mut report);
    state.check_index(&mut report);
    state.check_inventory(&mut report);
    state.check_sessions(&mut report);
    state.check_keys(&mut report);
    state.check_audit(&mut report);
    state.check_locks(&mut report);
    state.check_mirrors(&mut report);
    state.check_write_back(&mut report);
    state.check_servers(&mut report);
    state.check_clock(&mut report);
    state.check_events(&mut report);
    state.check_snapshots(rows, &mut report)?;
    Ok(report)
}

/// All rows that decode.
#[derive(Default)]
struct Loaded {
    inodes: BTreeMap<Ino, Inode>,
    chunks: BTreeMap<ChunkId, Chunk>,
    /// The rows of all other kinds, which are looked up less often, as they are stored.
    others: BTreeMap<Vec<u8>, Vec<u8>>,
    /// When each inode is due to be reclaimed.
    trash: BTreeMap<Ino, StateTime>,
    /// Unlinked inodes that clients may still read, each with all its rows, of which there should be one.
    unlinked: BTreeMap<Ino, Vec<Unlinked>>,
    /// The uploads that have a row by deadline.
    leases: BTreeSet<Ino>,
}

impl Loaded {
    /// Reads all rows. Those that cannot be decoded become findings.
    fn read(rows: &dyn Rows, report: &mut Report) -> Result<Self, RowsError> {
        let mut state = Self::default();
        let mut from = vec![1];
        loop {
            let page = rows.scan(&from, &[u8::MAX], PAGE_ROWS)?;
            let Some((last, _)) = page.last() else {
                return Ok(state);
            };
            from = last.clone();
            from.push(0);
            for (key, value) in page {
                report.rows += 1;
                match row_decodes(&key, &value) {
                    Ok(_) => state.take(key, value),
                    Err(why) => report.find(format!("row {key:02x?} cannot be decoded: {why}")),
                }
            }
        }
    }

    /// Adds a row that can be decoded.
    fn take(&mut self, key: Vec<u8>, value: Vec<u8>) {
        if let Some((InodeKey(ino), inode)) = typed(&key, &value) {
            self.inodes.insert(ino, inode);
        } else if let Some((ChunkKey(id), chunk)) = typed(&key, &value) {
            self.chunks.insert(id, chunk);
        } else {
            if let Some(ReclaimKey { deadline, ino }) = Key::decode(&key) {
                self.trash.insert(ino, deadline);
            } else if let Some((UnlinkedKey { ino, .. }, unlinked)) = typed(&key, &value) {
                self.unlinked.entry(ino).or_default().push(unlinked);
            } else if let Some(UploadLeaseKey { ino, .. }) = Key::decode(&key) {
                self.leases.insert(ino);
            }
            self.others.insert(key, value);
        }
    }

    /// Returns the stored rows whose key begins with `prefix`. Inodes and chunks are not among them.
    fn stored(&self, prefix: &[u8]) -> btree_map::Range<'_, Vec<u8>, Vec<u8>> {
        self.others.range(prefix.to_vec()..prefix_end(prefix))
    }

    /// Returns all rows with the key type `K`, which is not that of inodes or chunks.
    fn all<K: Key>(&self) -> impl Iterator<Item = (K, K::Value)> {
        self.stored(K::ALL).filter_map(|(key, value)| typed(key, value))
    }

    /// Returns the value under `key`, which is not that of an inode or chunk; `None` if there is no row.
    fn get<K: Key>(&self, key: &K) -> Option<K::Value> {
        K::Value::decode(self.others.get(&key.encode())?).ok()
    }

    /// Returns whether [`Self::get`] finds a row.
    fn has(&self, key: &impl Key) -> bool {
        self.others.contains_key(&key.encode())
    }

    /// Checks that the events are exactly those that their log counts.
    fn check_events(&self, report: &mut Report) {
        let HealthLog { expired, last, .. } = self.get(&HealthLogKey).unwrap_or_default();
        // A restore makes the numbers jump to the start of its timeline.
        let continues = |from: u64, to: u64| to == from.max(Timeline::base_of(to));
        let newest = self
            .all::<EventKey>()
            .try_fold(expired, |before, (EventKey(number), row)| {
                let is_next = number == row.event.number && continues(before, number.checked_sub(1)?);
                is_next.then_some(number)
            });
        if !newest.is_some_and(|newest| continues(newest, last)) {
            let count = self.stored(EventKey::ALL).count();
            report.find(format!(
                "the {count} stored events do not form a consecutive sequence that starts after {expired} and ends at \
                 {last}"
            ));
        }
    }

    /// Checks that directory entries and parents agree, and that every inode is reached from the root, is an upload or
    /// is unlinked.
    fn check_names(&self, report: &mut Report) {
        for (DentryKey { parent, name }, Dentry { ino, directory, .. }) in self.all() {
            let mut find = |what: &str| report.find(format!("entry {name:?} in directory {parent} {what}"));
            let Some(inode) = self.inodes.get(&ino) else {
                find(&format!("refers to inode {ino}, which is missing"));
                continue;
            };
            if !inode.names().any(|own| own.ino == parent && own.name == name) {
                find(&format!("refers to inode {ino}, which has a different parent or name"));
            }
            if inode.is_directory() != directory || is_upload(inode) {
                find("has a different type than its inode");
            }
            if !self.inodes.get(&parent).is_some_and(Inode::is_directory) {
                report.find(format!("entry {name:?} is in inode {parent}, which is not a directory"));
            }
        }
        for (ino, inode) in &self.inodes {
            let placed = match &inode.body {
                _ if *ino == Ino::ROOT => inode.is_directory() && inode.parent.ino == Ino::ROOT,
                Body::Upload(_) => inode.parent.ino == Parent::NOWHERE && self.leases.contains(ino),
                Body::Directory | Body::File(_) | Body::Link { .. } if inode.parent.ino == Parent::NOWHERE => {
                    self.trash.contains_key(ino) || self.unlinked.contains_key(ino) || self.is_being_built(*ino)
                }
                Body::Directory | Body::File(_) | Body::Link { .. } => inode.names().all(|name| {
                    let entry = self.get(&DentryKey::new(name.ino, &name.name));
                    entry.is_some_and(|dentry| dentry.ino == *ino)
                }),
            };
            if !placed {
                report.find(format!("inode {ino} is orphaned: {inode:?}"));
            }
            if let Body::Link { target } = &inode.body
                && !symlinks::is_target(target)
            {
                report.find(format!("symlink {ino} has an invalid target: {target:?}"));
            }
            let is_trash = inode.parent.ino == Parent::NOWHERE && !is_upload(inode) && !self.is_being_built(*ino);
            if (self.trash.contains_key(ino) || self.unlinked.contains_key(ino)) != is_trash {
                report.find(format!(
                    "inode {ino} is deleted but still has a name, or is live but has no name"
                ));
            }
            if inode.is_directory() != self.has(&TotalKey(*ino)) {
                report.find(format!(
                    "inode {ino} is a directory but has no usage totals, or has usage totals but is not a directory"
                ));
            }
        }
        let totals = self.all().map(|(TotalKey(ino), _)| ino);
        for ino in self.trash.keys().copied().chain(totals) {
            if !self.inodes.contains_key(&ino) {
                report.find(format!("a trash or totals row refers to inode {ino}, which is missing"));
            }
        }
    }

    /// Checks that the totals of directories equal a walk, for those that hang under the root or are unlinked and
    /// whole. The bounds for depth and length must be at least what the walk measures.
    fn check_totals(&self, report: &mut Report) {
        let mut walked: BTreeMap<Ino, Total> = BTreeMap::new();
        let mut reached = BTreeSet::from([Ino::ROOT]);
        let places = self.inodes.iter().flat_map(|(ino, inode)| {
            let places = std::iter::once(&inode.parent).chain(&inode.posix.other_names);
            places.map(move |place| (ino, inode, place))
        });
        for (ino, inode, mut place) in places {
            let mut at = *ino;
            let (mut names, mut bytes, mut path) = (0u16, 0u16, Vec::new());
            while at != Ino::ROOT && place.ino != Parent::NOWHERE && path.len() < 200 {
                names += 1;
                bytes = bytes.saturating_add(1 + place.name.len() as u16);
                at = place.ino;
                path.push((at, names, bytes));
                match self.inodes.get(&at) {
                    Some(above) => place = &above.parent,
                    None => break,
                }
            }
            if at != Ino::ROOT && !self.is_whole_trash(at) {
                continue;
            }
            reached.insert(*ino);
            for (directory, names, bytes) in path {
                let total = walked.entry(directory).or_default();
                count(total, inode);
                total.deepest = total.deepest.max(names);
                total.longest = total.longest.max(bytes);
            }
        }
        self.sum_reservations(&mut walked);
        self.check_subdirectories(&reached, report);
        for (TotalKey(ino), total) in self.all().filter(|(TotalKey(ino), _)| reached.contains(ino)) {
            let walked = walked.get(&ino).copied().unwrap_or_default();
            let counts = |total: &Total| {
                let reserved = (total.reserved, total.reserved_entries);
                (total.files, total.directories, total.bytes, reserved)
            };
            let measured = total.deepest >= walked.deepest && total.longest >= walked.longest;
            if counts(&total) != counts(&walked) || !measured {
                report.find(format!(
                    "the stored total of directory {ino} is {total:?}, but a scan finds {walked:?}"
                ));
            }
        }
    }

    /// Checks that references equal the extents, that open chunks belong to uploads and compactions, and that replicas
    /// are in states that their chunk allows.
    fn check_chunks(&self, report: &mut Report) {
        let mut references: BTreeMap<ChunkId, u64> = BTreeMap::new();
        for (_, extent) in self.all::<ExtentKey>() {
            *references.entry(extent.chunk).or_default() += 1;
        }
        for (row, past) in self.all::<HistoryKey>() {
            if let Ok(Some(chunk)) = past.chunk(&row.key) {
                *references.entry(chunk).or_default() += 1;
            }
        }
        let mut open: BTreeSet<ChunkId> = BTreeSet::new();
        for inode in self.inodes.values() {
            if let Body::Upload(upload) = &inode.body {
                open.extend(&upload.open);
            }
        }
        open.extend(self.all().map(|(CompactionKey(id), _)| id));
        open.extend(self.chunks.values().filter_map(Chunk::encoding).flat_map(Stripe::ids));
        for (id, chunk) in &self.chunks {
            let named = references.get(id).copied().unwrap_or(0);
            if chunk.references != named {
                report.find(format!(
                    "chunk {id} has a reference count of {}, but {named} extents refer to it",
                    chunk.references
                ));
            }
            let sound = match chunk.phase {
                Phase::Open => named == 0 && open.remove(id) && chunk.live() == 0,
                // A seal needs more than one replica of several wanted; more may be wanted later.
                Phase::Sealed => (named == 0) == chunk.is_shard() && chunk.has_data(),
                Phase::Garbage { .. } => named == 0 && (!chunk.replicas.is_empty() || chunk.stripe().is_some()),
            };
            if !sound {
                report.find(format!("chunk {id} is inconsistent with its phase: {chunk:?}"));
            }
            let mut servers = BTreeSet::new();
            for replica in chunk.kept() {
                if !servers.insert(replica.server) {
                    report.find(format!(
                        "chunk {id} has two replicas on chunkserver number {}",
                        replica.server
                    ));
                }
            }
            if let Some(Replica { server, .. }) = chunk.replicas.iter().find(|r| !self.has(&ServerKey(r.server))) {
                report.find(format!(
                    "chunk {id} has a replica on chunkserver number {server}, which is not registered"
                ));
            }
        }
        for (MoveKey(id), row) in self.all() {
            let chunk = self.chunks.get(&id);
            if !chunk.is_some_and(|chunk| balance::is_under_way(chunk, &row)) {
                report.find(format!(
                    "chunk {id} still has a metadata row for a replica move that has ended: {row:?}, {chunk:?}"
                ));
            }
        }
        for id in open {
            report.find(format!(
                "an upload or compaction refers to the open chunk {id}, which is missing or not open"
            ));
        }
        for (key, damage) in self.all::<DamageKey>() {
            let chunk = self.chunks.get(&key.chunk);
            if !chunk.is_some_and(|chunk| chunk.keeps(key.server, damage.number)) {
                report.find(format!(
                    "a damage report refers to a replica of chunk {} on chunkserver number {}, but there is no such replica",
                    key.chunk, key.server
                ));
            }
        }
    }

    /// Checks that the index rows are exactly those that follow from chunks and unknown replicas.
    fn check_index(&self, report: &mut Report) {
        let mut follow: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        for (id, chunk) in &self.chunks {
            follow.extend(
                chunks::index(*id, chunk)
                    .into_iter()
                    .map(|(key, value)| (key.to_vec(), value)),
            );
        }
        follow.extend(self.unknown_orders());
        for (key, value) in INDEXES.into_iter().flat_map(|kind| self.stored(&[kind as u8])) {
            if follow.remove(key).as_ref() != Some(value) {
                report.find(format!("index row {key:02x?} does not match its chunk"));
            }
        }
        for key in follow.keys() {
            report.find(format!("index row {key:02x?} is missing"));
        }
    }

    /// Checks that no row lies before the time from which ticks search for due ones.
    fn check_clock(&self, report: &mut Report) {
        let Some(clock) = self.get(&ClockKey) else {
            report.find("the clock row is missing".to_owned());
            return;
        };
        for (kind, swept) in [
            (Kind::SessionDue, clock.swept.sessions),
            (Kind::UploadLease, clock.swept.uploads),
            (Kind::Reclaim, clock.swept.trash),
            (Kind::Unlinked, clock.swept.trash),
            (Kind::Garbage, clock.swept.garbage),
        ] {
            let mut limit = vec![kind as u8];
            limit.extend(swept.0.to_be_bytes());
            let first = self.stored(&[kind as u8]).next();
            if first.is_some_and(|(first, _)| *first < limit) || swept > clock.now {
                report.find(format!(
                    "there are {kind:?} rows due before {swept}, which will never be processed"
                ));
            }
        }
    }
}

fn is_upload(inode: &Inode) -> bool {
    matches!(inode.body, Body::Upload(_))
}

/// Returns a row decoded; `None` unless it is one with the key type `K`.
fn typed<K: Key>(key: &[u8], value: &[u8]) -> Option<(K, K::Value)> {
    Some((K::decode(key)?, K::Value::decode(value).ok()?))
}

/// Adds an inode to `total`, without what is below it.
fn count(total: &mut Total, inode: &Inode) {
    let (files, directories, bytes) = match &inode.body {
        Body::Directory => (0, 1, 0),
        Body::File(content) => (1, 0, content.length),
        Body::Link { target } => (1, 0, target.len() as u64),
        Body::Upload(_) => (0, 0, 0),
    };
    total.files += files;
    total.directories += directories;
    total.bytes += bytes;
}
