//! Checks the invariants of the state: reads all rows, and compares each with those that it must agree with.
//!
//! This runs after every test program, and when a stopped master's directory is verified. It holds names, extents and
//! chunks in memory, so it is not for a master that serves.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, Ino, ServerId, StateTime};

use super::balance;
use super::chunks;
use super::key::*;
use super::rows::{Rows, RowsError};
use super::symlinks;

pub use super::key::row_decodes;

mod attributes;
mod content;
mod identities;
mod inventory;
mod quotas;
mod snapshots;
mod trash;
mod uploads;

/// Findings that are kept, so that the report of a badly damaged state remains readable.
const FINDINGS_MAX: usize = 1000;
/// Rows that are read at a time.
const PAGE_ROWS: usize = 4096;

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
    state.check_quotas(&mut report);
    state.check_tree_copies(&mut report);
    state.check_trash(&mut report);
    state.check_unlinked(&mut report);
    state.check_resumable(&mut report);
    state.check_upload_targets(&mut report);
    state.check_attributes(&mut report);
    state.check_extents(&mut report);
    state.check_degraded(&mut report);
    state.check_write_leases(&mut report);
    state.check_merges(&mut report);
    state.check_chunks(&mut report);
    state.check_index(&mut report);
    state.check_inventory(&mut report);
    state.check_sessions(&mut report);
    state.check_servers(&mut report);
    state.check_clock(&mut report);
    state.check_events(&mut report);
    state.check_snapshots(rows, &mut report)?;
    Ok(report)
}

/// All rows that the checks compare, typed.
#[derive(Default)]
struct Loaded {
    inodes: BTreeMap<Ino, Inode>,
    dentries: BTreeMap<(Ino, String), Dentry>,
    extents: BTreeMap<(Ino, u64), Extent>,
    chunks: BTreeMap<ChunkId, Chunk>,
    totals: BTreeMap<Ino, Total>,
    /// When each inode is due to be reclaimed.
    trash: BTreeMap<Ino, StateTime>,
    /// Unlinked inodes that clients may still read, each with its deadline.
    unlinked: BTreeMap<Ino, (StateTime, Unlinked)>,
    unlinked_twice: BTreeSet<Ino>,
    readers: BTreeSet<Ino>,
    kept_open: BTreeSet<Ino>,
    kept: BTreeMap<Ino, TrashRecord>,
    kept_paths: BTreeMap<TrashPathKey, Ino>,
    trash_total: Option<TrashTotal>,
    taken_apart: BTreeMap<Ino, Vec<u8>>,
    leases: BTreeSet<Ino>,
    resumable: Vec<(ResumableKey, Resumable)>,
    upload_targets: BTreeMap<Ino, UploadTarget>,
    attributes: BTreeMap<Ino, Attributes>,
    write_leases: BTreeSet<Ino>,
    quotas: BTreeSet<Ino>,
    reservations: BTreeMap<Ino, Reservation>,
    quotas_in_use: QuotasInUse,
    tree_copies: BTreeMap<Ino, TreeCopy>,
    file_copies: BTreeMap<Ino, FileCopy>,
    fragmented: BTreeSet<Ino>,
    merges: BTreeMap<ChunkId, Compaction>,
    /// The index rows that follow from chunks, as they are stored.
    index: BTreeMap<Vec<u8>, Vec<u8>>,
    damage: Vec<(DamageKey, Damage)>,
    unknown: Vec<(UnknownKey, Unknown)>,
    doubts: BTreeMap<ServerId, UnknownStats>,
    sessions: BTreeSet<[u8; 16]>,
    due: BTreeSet<[u8; 16]>,
    replies: Vec<(ReplyKey, Answered)>,
    servers: BTreeMap<ServerId, Server>,
    names: BTreeMap<String, ServerId>,
    conditions: BTreeSet<ServerId>,
    moves: BTreeMap<ChunkId, Move>,
    history: Vec<(HistoryKey, OldValue)>,
    snapshots: BTreeMap<(Ino, String), (Revision, Ino)>,
    pins: Vec<SnapshotRef>,
    is_pruning: bool,
    clock: Option<Clock>,
    health_log: HealthLog,
    /// The number of each event in its key, and in its value.
    events: Vec<(u64, u64)>,
    /// The first key of each kind.
    first: BTreeMap<Kind, Vec<u8>>,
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
                    Ok(kind) => state.take(kind, key, value),
                    Err(why) => report.find(format!("row {key:02x?} does not decode: {why}")),
                }
            }
        }
    }

    /// Adds a row that can be decoded.
    fn take(&mut self, kind: Kind, key: Vec<u8>, value: Vec<u8>) {
        self.first.entry(kind).or_insert_with(|| key.clone());
        let row = (key.as_slice(), value.as_slice());
        match kind {
            Kind::Inode => put(row, |InodeKey(ino), inode| self.inodes.insert(ino, inode)),
            Kind::Dentry => put(row, |key: DentryKey, dentry| {
                self.dentries.insert((key.parent, key.name), dentry)
            }),
            Kind::Extent => put(row, |key: ExtentKey, extent| {
                self.extents.insert((key.ino, key.offset), extent)
            }),
            Kind::Chunk => put(row, |ChunkKey(id), chunk| self.chunks.insert(id, chunk)),
            Kind::Total => put(row, |TotalKey(ino), total| self.totals.insert(ino, total)),
            Kind::Reclaim => put(row, |key: ReclaimKey, _| self.trash.insert(key.ino, key.deadline)),
            Kind::Unlinked => put(row, |key: UnlinkedKey, unlinked| {
                if self.unlinked.insert(key.ino, (key.deadline, unlinked)).is_some() {
                    self.unlinked_twice.insert(key.ino);
                }
            }),
            Kind::Readers => put(row, |ReadersKey(ino), _| self.readers.insert(ino)),
            Kind::KeptOpen => put(row, |KeptOpenKey(ino), _| self.kept_open.insert(ino)),
            Kind::Trash => put(row, |TrashKey(ino), kept| self.kept.insert(ino, kept)),
            Kind::TrashPath => put(row, |key, TrashPath { ino }| self.kept_paths.insert(key, ino)),
            Kind::ReclaimProgress => put(row, |ReclaimProgressKey(ino), apart| {
                self.taken_apart.insert(ino, apart.last)
            }),
            Kind::UploadLease => put(row, |key: UploadLeaseKey, _| self.leases.insert(key.ino)),
            Kind::Attributes => put(row, |AttributesKey(ino), attributes| {
                self.attributes.insert(ino, attributes)
            }),
            Kind::UploadTarget => put(row, |UploadTargetKey(ino), target| {
                self.upload_targets.insert(ino, target)
            }),
            Kind::Resumable => put(row, |key, terms| self.resumable.push((key, terms))),
            Kind::WriteLease => put(row, |WriteLeaseKey(ino), _| self.write_leases.insert(ino)),
            Kind::Replica | Kind::Dropping | Kind::Degraded | Kind::Garbage | Kind::Replication | Kind::Surplus => {
                self.index.insert(key, value);
            }
            Kind::Damage => put(row, |key: DamageKey, damage| self.damage.push((key, damage))),
            Kind::Unknown => put(row, |key: UnknownKey, state| self.unknown.push((key, state))),
            Kind::UnknownStats => put(row, |UnknownStatsKey(server), doubt| self.doubts.insert(server, doubt)),
            Kind::Session => put(row, |SessionKey(id), _| self.sessions.insert(id.to_bytes())),
            Kind::SessionDue => put(row, |key: SessionDueKey, _| self.due.insert(key.session.to_bytes())),
            Kind::Reply => put(row, |key: ReplyKey, answered| self.replies.push((key, answered))),
            Kind::Server => put(row, |ServerKey(id), server| self.servers.insert(id, server)),
            Kind::ServerName => put(row, |ServerNameKey(name), named| self.names.insert(name, named.server)),
            Kind::Condition => put(row, |ConditionKey(id), _| self.conditions.insert(id)),
            Kind::Move => put(row, |MoveKey(id), row| self.moves.insert(id, row)),
            Kind::Meta => {
                put(row, |HealthLogKey, log| self.health_log = log);
                put(row, |ClockKey, clock| self.clock = Some(clock));
                put(row, |TrashTotalKey, total| self.trash_total = Some(total));
                put(row, |SnapshotRefsKey, pins| self.pins = pins.live);
                put(row, |PruningKey, _| self.is_pruning = true);
                put(row, |QuotasInUseKey, in_use| self.quotas_in_use = in_use);
            }
            Kind::History => put(row, |key: HistoryKey, past| self.history.push((key, past))),
            Kind::Quota => put(row, |QuotaKey(ino), _| self.quotas.insert(ino)),
            Kind::Reservation => put(row, |ReservationKey(ino), held| self.reservations.insert(ino, held)),
            Kind::TreeCopy => put(row, |TreeCopyKey(ino), copy| self.tree_copies.insert(ino, copy)),
            Kind::FileCopy => put(row, |FileCopyKey(ino), copy| self.file_copies.insert(ino, copy)),
            Kind::Event => put(row, |EventKey(number), stored| {
                self.events.push((number, stored.event.number))
            }),
            Kind::Fragmented => put(row, |FragmentedKey(ino), _| self.fragmented.insert(ino)),
            Kind::Compaction => put(row, |CompactionKey(id), row| self.merges.insert(id, row)),
            Kind::Snapshot => put(row, |key: SnapshotKey, snapshot| {
                self.snapshots.insert((key.root, key.name), (snapshot.moment, key.root))
            }),
        }
    }

    /// Checks that the events are exactly those that their log counts.
    fn check_events(&self, report: &mut Report) {
        let HealthLog { expired, last, .. } = self.health_log;
        let expected = (expired..last).map(|before| (before + 1, before + 1));
        if !expected.eq(self.events.iter().copied()) {
            report.find(format!(
                "the {} events are not those after {expired} up to {last}",
                self.events.len()
            ));
        }
    }

    /// Checks that directory entries and parents agree, and that every inode is reached from the root, is an upload or
    /// is unlinked.
    fn check_names(&self, report: &mut Report) {
        for ((parent, name), dentry) in &self.dentries {
            let Some(inode) = self.inodes.get(&dentry.ino) else {
                report.find(format!(
                    "entry {name:?} of {parent} leads to inode {}, which is missing",
                    dentry.ino
                ));
                continue;
            };
            if inode.parent.ino != *parent || inode.parent.name != *name {
                report.find(format!(
                    "entry {name:?} of {parent} leads to inode {}, which hangs elsewhere",
                    dentry.ino
                ));
            }
            if inode.is_directory() != dentry.directory || matches!(inode.body, Body::Upload(_)) {
                report.find(format!("entry {name:?} of {parent} is of another kind than its inode"));
            }
            if !self.inodes.get(parent).is_some_and(Inode::is_directory) {
                report.find(format!("entry {name:?} lies in {parent}, which is no directory"));
            }
        }
        for (ino, inode) in &self.inodes {
            let placed = match &inode.body {
                _ if *ino == Ino::ROOT => inode.is_directory() && inode.parent.ino == Ino::ROOT,
                Body::Upload(_) => inode.parent.ino == Parent::NOWHERE && self.leases.contains(ino),
                Body::Directory | Body::File(_) | Body::Link { .. } if inode.parent.ino == Parent::NOWHERE => {
                    self.trash.contains_key(ino) || self.unlinked.contains_key(ino) || self.is_being_built(*ino)
                }
                Body::Directory | Body::File(_) | Body::Link { .. } => {
                    let name = (inode.parent.ino, inode.parent.name.clone());
                    self.dentries.get(&name).is_some_and(|dentry| dentry.ino == *ino)
                }
            };
            if !placed {
                report.find(format!("inode {ino} hangs nowhere: {inode:?}"));
            }
            if let Body::Link { target } = &inode.body
                && !symlinks::is_target(target)
            {
                report.find(format!("link {ino} has a target that is none: {target:?}"));
            }
            let is_trash = inode.parent.ino == Parent::NOWHERE && !is_upload(inode) && !self.is_being_built(*ino);
            if (self.trash.contains_key(ino) || self.unlinked.contains_key(ino)) != is_trash {
                report.find(format!("inode {ino} is trash and has a name, or neither"));
            }
            if inode.is_directory() != self.totals.contains_key(ino) {
                report.find(format!("inode {ino} has a total and is no directory, or the reverse"));
            }
        }
        for ino in self.trash.keys().chain(self.totals.keys()) {
            if !self.inodes.contains_key(ino) {
                report.find(format!("a trash or total row names inode {ino}, which is missing"));
            }
        }
    }

    /// Checks that the totals of directories equal a walk, for those that hang under the root or are unlinked and
    /// whole. The bounds for depth and length must be at least what the walk measures.
    fn check_totals(&self, report: &mut Report) {
        let mut walked: BTreeMap<Ino, Total> = BTreeMap::new();
        let mut reached = BTreeSet::from([Ino::ROOT]);
        for (ino, inode) in &self.inodes {
            let (mut at, mut inode_at) = (*ino, inode);
            let (mut names, mut bytes, mut path) = (0u16, 0u16, Vec::new());
            while at != Ino::ROOT && inode_at.parent.ino != Parent::NOWHERE && path.len() < 200 {
                names += 1;
                bytes = bytes.saturating_add(1 + inode_at.parent.name.len() as u16);
                at = inode_at.parent.ino;
                path.push((at, names, bytes));
                match self.inodes.get(&at) {
                    Some(above) => inode_at = above,
                    None => break,
                }
            }
            if at != Ino::ROOT && !self.is_whole_trash(at) {
                continue;
            }
            reached.insert(*ino);
            for (directory, names, bytes) in path {
                let total = walked.entry(directory).or_default();
                match &inode.body {
                    Body::Directory => total.directories += 1,
                    Body::File(content) => {
                        total.files += 1;
                        total.bytes += content.length;
                    }
                    Body::Link { target } => {
                        total.files += 1;
                        total.bytes += target.len() as u64;
                    }
                    Body::Upload(_) => {}
                }
                total.deepest = total.deepest.max(names);
                total.longest = total.longest.max(bytes);
            }
        }
        self.sum_reservations(&mut walked);
        for (ino, total) in self.totals.iter().filter(|(ino, _)| reached.contains(*ino)) {
            let walked = walked.get(ino).copied().unwrap_or_default();
            let counts = |total: &Total| {
                let reserved = (total.reserved, total.reserved_entries);
                (total.files, total.directories, total.bytes, reserved)
            };
            let measured = total.deepest >= walked.deepest && total.longest >= walked.longest;
            if counts(total) != counts(&walked) || !measured {
                report.find(format!(
                    "the total of directory {ino} is {total:?}, a scan finds {walked:?}"
                ));
            }
        }
    }

    /// Checks that references equal the extents, that open chunks belong to uploads and compactions, and that replicas
    /// are in states that their chunk allows.
    fn check_chunks(&self, report: &mut Report) {
        let mut references: BTreeMap<ChunkId, u64> = BTreeMap::new();
        for extent in self.extents.values() {
            *references.entry(extent.chunk).or_default() += 1;
        }
        for (row, past) in &self.history {
            if Kind::of(&row.key) == Some(Kind::Extent)
                && let Ok(extent) = Extent::decode(&past.value)
            {
                *references.entry(extent.chunk).or_default() += 1;
            }
        }
        let mut open: BTreeSet<ChunkId> = BTreeSet::new();
        for inode in self.inodes.values() {
            if let Body::Upload(upload) = &inode.body {
                open.extend(&upload.open);
            }
        }
        open.extend(self.merges.keys());
        for (id, chunk) in &self.chunks {
            let named = references.get(id).copied().unwrap_or(0);
            if chunk.references != named {
                report.find(format!(
                    "chunk {id} counts {} references, {named} extents name it",
                    chunk.references
                ));
            }
            let sound = match chunk.phase {
                Phase::Open => named == 0 && open.remove(id) && chunk.live() == 0,
                // A seal needs more than one replica of several wanted; more may be wanted later.
                Phase::Sealed => named > 0 && chunk.live() > 0,
                Phase::Garbage { .. } => named == 0 && !chunk.replicas.is_empty(),
            };
            if !sound {
                report.find(format!("chunk {id} is not as its phase demands: {chunk:?}"));
            }
            let mut servers = BTreeSet::new();
            for replica in chunk
                .replicas
                .iter()
                .filter(|replica| replica.state != ReplicaState::Dropping)
            {
                if !servers.insert(replica.server) {
                    report.find(format!("chunk {id} has two replicas on c{}", replica.server));
                }
            }
            if let Some(server) = chunk.replicas.iter().find(|r| !self.servers.contains_key(&r.server)) {
                report.find(format!(
                    "chunk {id} has a replica on c{}, which is not registered",
                    server.server
                ));
            }
        }
        for (id, row) in &self.moves {
            let chunk = self.chunks.get(id);
            if !chunk.is_some_and(|chunk| balance::is_under_way(chunk, row)) {
                report.find(format!("chunk {id} has a move that is over: {row:?}, {chunk:?}"));
            }
        }
        for id in open {
            report.find(format!(
                "an upload or merge has the open chunk {id}, which is missing or not open"
            ));
        }
        for (key, damage) in &self.damage {
            let chunk = self.chunks.get(&key.chunk);
            if !chunk.is_some_and(|chunk| chunk.keeps(key.server, damage.number)) {
                report.find(format!(
                    "a report names a replica of chunk {} on c{} that is not held",
                    key.chunk, key.server
                ));
            }
        }
    }

    /// Checks that the index rows are exactly those that follow from chunks and unknown replicas.
    fn check_index(&self, report: &mut Report) {
        let mut follow: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        for (id, chunk) in &self.chunks {
            follow.extend(chunks::index(*id, chunk));
        }
        follow.extend(self.unknown_orders());
        for (key, value) in &self.index {
            if follow.remove(key).as_ref() != Some(value) {
                report.find(format!("index row {key:02x?} does not follow from its chunk"));
            }
        }
        for key in follow.keys() {
            report.find(format!("index row {key:02x?} is missing"));
        }
    }

    /// Checks that no row lies before the time from which ticks search for due ones.
    fn check_clock(&self, report: &mut Report) {
        let Some(clock) = self.clock else {
            report.find("there is no clock".to_owned());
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
            if self.first.get(&kind).is_some_and(|first| *first < limit) || swept > clock.now {
                report.find(format!("rows of {kind:?} lie before {swept}, where no tick looks"));
            }
        }
    }
}

fn is_upload(inode: &Inode) -> bool {
    matches!(inode.body, Body::Upload(_))
}

/// Passes a row to `take` if it is one with the key type `K`.
fn put<K: Key, R>((key, value): (&[u8], &[u8]), take: impl FnOnce(K, K::Value) -> R) {
    if let (Some(key), Ok(value)) = (K::decode(key), K::Value::decode(value)) {
        let _ = take(key, value);
    }
}
