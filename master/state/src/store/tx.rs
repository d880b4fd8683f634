//! The transaction in which one command runs: typed access to the rows, cluster-wide facts, and how a command ends
//! early.

use std::ops::Range;

use gabion_protocol::ids::{ChunkId, Ino, MasterId, ReplicaNumber, ServerId, StateTime, VolumeId};
use gabion_protocol::messages::master::FileTime;

use super::hooks::Hooks;
use super::invocation::Invocation;
use super::key::{
    self, Attributes, AttributesKey, ClockKey, Cluster, ClusterKey, Counters, CountersKey, Inode, InodeKey, Key,
    LevelKey, Replica, ReplicaState, Revision, Value,
};
use super::reply::{MirrorRefusal, Refusal, VersionRefusal};
use super::rows::{Batch, RowKey, Rows, RowsError};

/// The position of a command in the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogAt {
    /// Log index.
    pub index: u64,
    /// Term of the leader that proposed it.
    pub term: u64,
    /// The leader that proposed it.
    pub leader: MasterId,
}

/// Why a command or a query has no result.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// A rule forbids the command: its changes are dropped, and the refusal is its reply.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The store failed: the process must stop.
    #[error(transparent)]
    Rows(#[from] RowsError),
}

impl From<MirrorRefusal> for ApplyError {
    fn from(refusal: MirrorRefusal) -> Self {
        Refusal::Mirror(refusal).into()
    }
}

impl From<VersionRefusal> for ApplyError {
    fn from(refusal: VersionRefusal) -> Self {
        Refusal::Versions(refusal).into()
    }
}

/// Returns the result of a step that a rule may forbid; `None` if one does.
pub(crate) fn if_allowed<T>(result: Result<T, ApplyError>) -> Result<Option<T>, RowsError> {
    match result {
        Ok(done) => Ok(Some(done)),
        Err(ApplyError::Refused(_)) => Ok(None),
        Err(ApplyError::Rows(error)) => Err(error),
    }
}

/// Cluster-wide facts that every command reads.
#[derive(Debug, Clone, Copy)]
pub struct ApplyContext {
    /// Id, timeline and settings of the cluster.
    pub(crate) cluster: Cluster,
    /// State time. A tick advances it before the work that is due then.
    pub(crate) now: StateTime,
    /// The feature level of the cluster.
    pub(crate) level: u32,
    /// The revision of the log entry, which values that this command changes get.
    pub(crate) moment: Revision,
    hooks: &'static dyn Hooks,
}

impl ApplyContext {
    /// Reads the context for the log entry `at`. Returns `None` before the cluster is initialised.
    pub(crate) fn load(rows: &dyn Rows, at: LogAt, hooks: &'static dyn Hooks) -> Result<Option<Self>, RowsError> {
        let Some(cluster) = key::get(rows, &ClusterKey)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            cluster,
            now: key::require(rows, &ClockKey)?.now,
            level: key::require(rows, &LevelKey)?.level,
            moment: Revision(cluster.moment_base.saturating_add(at.index)),
            hooks,
        }))
    }
}

/// The rows as one command sees them. Its changes count only if it succeeds.
#[derive(Debug)]
pub struct Tx<'b> {
    pub(crate) world: ApplyContext,
    /// The command that is being applied.
    pub(crate) command: Invocation<'b>,
    batch: Batch<'b>,
}

impl<'b> Tx<'b> {
    /// Returns a transaction without changes over the rows `base`.
    pub fn new(world: ApplyContext, base: &'b dyn Rows) -> Self {
        Self {
            world,
            command: Invocation::default(),
            batch: Batch::new(base),
        }
    }

    /// Returns the points at which the core calls the features.
    pub(crate) fn hooks(&self) -> &'static dyn Hooks {
        self.world.hooks
    }

    /// Returns the rows as they were before the command.
    pub(crate) fn base(&self) -> &'b dyn Rows {
        self.batch.base()
    }

    /// Returns the rows that the command has changed so far.
    pub(crate) fn changes(&self) -> &super::rows::Changes {
        self.batch.changes()
    }

    /// Ends a successful command and returns its changes.
    pub fn into_changes(self) -> super::rows::Changes {
        self.batch.into_changes()
    }

    /// Returns the rows with the command's changes.
    pub(crate) fn rows(&self) -> &dyn Rows {
        &self.batch
    }

    /// Returns whether the upgrade to this release is finished. Until then, masters of the previous release apply the same log, so
    /// every command must have the outcome that it has there.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.world.level >= gabion_protocol::hello::LEVEL_MAX
    }

    /// Returns state time.
    pub(crate) fn now(&self) -> StateTime {
        self.world.now
    }

    /// Returns the present on both clocks. `wall_ms` is the time that the leader has put into the command.
    pub fn clocks(&self, wall_ms: i64) -> key::Now {
        let state = self.now();
        key::Now { wall_ms, state }
    }

    /// Returns [`Self::clocks`] for a client's command.
    pub(crate) fn client_clocks(&self) -> key::Now {
        self.clocks(self.command.change_ms().unwrap_or_default())
    }

    /// Returns the revision of the command's log entry.
    pub(crate) fn moment(&self) -> Revision {
        self.world.moment
    }

    /// Returns the value under `key`, or `None` if there is no row.
    pub(crate) fn get<K: Key>(&self, key: &K) -> Result<Option<K::Value>, RowsError> {
        key::get(&self.batch, key)
    }

    /// Returns the value under `key`, which must exist: a missing row means that the state is damaged.
    pub(crate) fn require<K: Key>(&self, key: &K) -> Result<K::Value, RowsError> {
        key::require(&self.batch, key)
    }

    /// Stores `value` under `key`.
    pub(crate) fn put<K: Key>(&mut self, key: &K, value: &K::Value) {
        self.batch.set(key.row_key(), Some(self.encode(value)));
    }

    /// Stores `value` under `key`, or deletes the row if there is no value.
    pub(crate) fn set<K: Key>(&mut self, key: &K, value: Option<&K::Value>) {
        self.batch.set(key.row_key(), value.map(|value| self.encode(value)));
    }

    /// Stores the changed `attributes` of `ino`. Empty ones need no row.
    pub(crate) fn put_attributes(&mut self, ino: Ino, mut attributes: Attributes) {
        attributes.since = self.moment();
        self.set(&AttributesKey(ino), (!attributes.is_empty()).then_some(&attributes));
    }

    /// Returns the bytes of `value` in the encoding that the cluster uses.
    pub(crate) fn encode(&self, value: &impl Value) -> Vec<u8> {
        match self.is_upgraded() {
            true => value.encode(),
            false => value.encode_before_upgrade(),
        }
    }

    /// Returns the time that the inodes and directories get which a client's command changes.
    pub(crate) fn change_time(&self) -> Option<FileTime> {
        self.command
            .edit
            .time
            .or_else(|| self.command.change_ms().map(FileTime::from_ms))
    }

    /// Sets the modification time of `inode`. A mutation first stores the access time, which would otherwise move with it.
    /// The time of creation is kept too.
    pub(crate) fn set_modified(&self, inode: &mut Inode, time: FileTime) {
        if self.command.edit.time.is_some() && inode.posix.accessed.is_none() {
            inode.posix.accessed = Some(inode.modified());
        }
        if self.is_upgraded() {
            inode.existed_at(i64::MAX);
        }
        inode.set_modified(time);
    }

    /// Stores an inode whose content, attributes or name a client has changed.
    pub(crate) fn put_changed(&mut self, ino: Ino, inode: &mut Inode) {
        inode.since = self.moment();
        if let Some(time) = self.change_time() {
            (inode.changed_ms, inode.posix.changed_nanos) = (Some(time.ms()), time.nanos());
        }
        self.put(&InodeKey(ino), inode);
    }

    /// Stores an encoded row, or deletes it if `value` is `None`.
    pub(crate) fn set_raw(&mut self, key: RowKey, value: Option<Vec<u8>>) {
        self.batch.set(key, value);
    }

    /// Deletes the row under `key`, if there is one.
    pub(crate) fn delete<K: Key>(&mut self, key: &K) {
        self.batch.set(key.row_key(), None);
    }

    /// Deletes a row that rarely exists, and returns whether it did: to read it first costs less than a deletion mark
    /// for a row that never was there.
    pub(crate) fn remove<K: Key>(&mut self, key: &K) -> Result<bool, RowsError> {
        let exists = self.get(key)?.is_some();
        if exists {
            self.delete(key);
        }
        Ok(exists)
    }

    /// Allocates the number of a new inode.
    pub(crate) fn next_ino(&mut self) -> Result<Ino, RowsError> {
        match self.command.edit.chosen_ino.take() {
            Some(chosen) => Ok(chosen),
            None => self.count(|counters| advance(&mut counters.ino)).map(Ino),
        }
    }

    /// Allocates `count` numbers for inodes that are created later.
    pub(crate) fn reserve_inos(&mut self, count: u64) -> Result<Range<u64>, RowsError> {
        self.count(|counters| {
            let reserved = counters.ino..counters.ino.checked_add(count)?;
            counters.ino = reserved.end;
            Some(reserved)
        })
    }

    /// Allocates the id of a new chunk in the current timeline, and a replica on each of `servers`.
    pub(crate) fn next_chunk(&mut self, servers: &[ServerId]) -> Result<(ChunkId, Vec<Replica>), RowsError> {
        let (volume, timeline) = (VolumeId(0), self.world.cluster.timeline);
        self.count(|counters| {
            let counter = advance(&mut counters.chunk)?;
            let replicas = servers.iter().map(|server| new_replica(counters, *server));
            Some((
                ChunkId {
                    volume,
                    timeline,
                    counter,
                },
                replicas.collect::<Option<_>>()?,
            ))
        })
    }

    /// Returns a new replica on `server`, with a number of its own, that is to be written.
    pub(crate) fn next_replica(&mut self, server: ServerId) -> Result<Replica, RowsError> {
        self.count(|counters| new_replica(counters, server))
    }

    /// Allocates the number of a new chunkserver.
    pub(crate) fn next_server(&mut self) -> Result<ServerId, RowsError> {
        self.count(|counters| {
            let server = counters.server;
            counters.server = server.checked_add(1)?;
            Some(ServerId(server))
        })
    }

    /// Returns what `take` takes from the counters, and stores them. It returns `None` at the end of a counter's range: numbers
    /// would repeat, so the process stops instead.
    fn count<T>(&mut self, take: impl FnOnce(&mut Counters) -> Option<T>) -> Result<T, RowsError> {
        let mut counters = self.require(&CountersKey)?;
        let taken = take(&mut counters).ok_or_else(exhausted)?;
        self.put(&CountersKey, &counters);
        Ok(taken)
    }
}

/// Returns the number `next` and advances it; `None` at the end of its range.
fn advance(next: &mut u64) -> Option<u64> {
    Some(std::mem::replace(next, next.checked_add(1)?))
}

fn new_replica(counters: &mut Counters, server: ServerId) -> Option<Replica> {
    let (number, state) = (ReplicaNumber(advance(&mut counters.replica)?), ReplicaState::Copying);
    Some(Replica { server, number, state })
}

fn exhausted() -> RowsError {
    key::corrupt(&CountersKey.encode(), "a counter has overflowed")
}

/// Refuses a list of `asked` items if that is above `limit`.
pub(crate) fn at_most(asked: usize, limit: usize) -> Result<(), Refusal> {
    if asked > limit {
        let (asked, limit) = (asked as u64, limit as u64);
        return Err(Refusal::TooMany { asked, limit });
    }
    Ok(())
}
