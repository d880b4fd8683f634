//! Starts a new Raft group of one master from existing rows, without a running process. This is Raft's part of a restore.
//!
//! The new directory looks like that of a master which has just installed a snapshot: its log is empty, and its rows and its
//! snapshot end with an entry of the first term of the new timeline.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use gabion_protocol::ids::{ClusterId, Timeline};
use openraft::EntryPayload;
use rocksdb::{DB, WriteBatch};

use crate::directory::{self, COMPLETE};
use crate::log::chain::LogError;
use crate::log::codec::{self, AppliedState};
use crate::log::keys;
use crate::log::scan::ReadOnlyLog;
use crate::log::tail::Tail;
use crate::log::wal::{open_trimming_tail, write_synced};
use crate::node::StartError;
use crate::restore::installation;
use crate::snapshots::Snapshots;
use crate::store::memory::Memory;
use crate::store::staged_write::StagedWrite;
use crate::store::state_db::StateDb;
use crate::store::{StoreError, durable, states};
use crate::types::{Entry, LogId, MasterNode, Membership, StoredMembership, Vote, log_at, log_id};
use crate::{LOG_DIR, SNAPSHOT_DIR, STATE_DIR};
use gabion_state::rows::{Batch, Rows};
use gabion_state::{Reply, apply_bytes, level};

/// Returns the masters that the rows in `db` name.
pub fn members(db: &StateDb) -> Result<BTreeMap<u64, MasterNode>, StoreError> {
    let membership = db.applied()?.membership;
    Ok(membership.nodes().map(|(id, node)| (*id, node.clone())).collect())
}

/// The directory of a stopped master, opened for reading.
#[derive(Debug)]
pub struct Survivor {
    /// The id of that master, if the directory still names it.
    pub id: Option<u64>,
    /// The directory with its newest rows.
    pub rows: PathBuf,
    /// The last entry that these rows contain.
    applied: Option<LogId>,
    /// Its log, unless that is missing.
    log: Option<ReadOnlyLog>,
    log_path: PathBuf,
}

/// How a survivor's log ends.
#[derive(Debug, Clone, Copy)]
pub struct LogEnd {
    /// The term and the index of the last entry. Of two logs, the one with the higher pair is the newer one.
    pub last: (u64, u64),
    /// The last leader that the master has followed, which may be itself.
    pub leader: Option<u64>,
}

impl Survivor {
    /// Returns whether `path` looks like a master's directory.
    pub fn is_at(path: &Path) -> bool {
        path.join(STATE_DIR).exists() || path.join(LOG_DIR).exists() || installation::is_pending(path)
    }

    /// Opens the directory `path`, whose lock the caller holds. It may lack its log, or its rows if it has a snapshot: an operator
    /// moves a part away that is damaged.
    pub fn open(path: &Path, memory: &Memory) -> Result<Self, StartError> {
        let root = path.join(STATE_DIR);
        let current = states::current_number(&root)?.map(|number| root.join(number.to_string()));
        // A crash while a snapshot was being installed leaves the rows behind it.
        let mut copies = Vec::new();
        for copy in Snapshots::newest(&path.join(SNAPSHOT_DIR))?.into_iter().chain(current) {
            copies.push((StateDb::open_read_only(&copy, memory)?.applied()?.last, copy));
        }
        let newest = copies.into_iter().max_by_key(|(last, _)| *last);
        let (applied, rows) =
            newest.ok_or_else(|| StoreError::damaged(&root, "it contains no metadata, and there is no snapshot"))?;
        let log_path = path.join(LOG_DIR);
        let open_log = || open_trimming_tail(&log_path, || ReadOnlyLog::open(&log_path));
        Ok(Self {
            id: directory::owner(path)?,
            rows,
            applied,
            log: log_path.exists().then(open_log).transpose()?,
            log_path,
        })
    }

    /// Returns whether the directory has a log.
    pub fn has_log(&self) -> bool {
        self.log.is_some()
    }

    /// Verifies the log, and passes each logged command to `each`. Damage in entries that the rows contain does no harm; `each`
    /// may then see commands twice.
    pub fn read_log(&self, each: &mut dyn FnMut(&[u8])) -> Result<LogEnd, StartError> {
        let mut pass = |entry: &Entry| {
            if let EntryPayload::Normal(command) = &entry.payload {
                each(&command.0);
            }
        };
        let tail = match self.scan(0, &mut pass) {
            Err(error) if error.is_damage() => self.scan(self.applied.map_or(0, |last| last.index), &mut pass),
            tail => tail,
        }?;
        Ok(LogEnd {
            last: tail
                .last
                .max(self.applied)
                .map_or((0, 0), |last| (last.leader_id.term, last.index)),
            leader: tail
                .vote
                .filter(|vote| vote.committed)
                .map(|vote| vote.leader_id.node_id),
        })
    }

    fn scan(&self, from: u64, each: &mut dyn FnMut(&Entry)) -> Result<Tail, LogError> {
        match &self.log {
            Some(log) => log.scan(from, each),
            None => Ok(Tail::default()),
        }
    }
}

/// A master's directory that this process has locked.
#[derive(Debug)]
pub struct Locked {
    path: PathBuf,
    _lock: File,
}

impl Locked {
    /// Locks the directory `path`, and completes a restore that was interrupted there. It creates the directory if necessary.
    pub fn new(path: &Path) -> Result<Self, StartError> {
        durable::create_dir(path)?;
        let mut lock = directory::lock(path)?;
        directory::name_owner(path, &mut lock)?;
        installation::complete(path)?;
        let path = path.to_owned();
        Ok(Self { path, _lock: lock })
    }

    /// Returns whether a master of another cluster than `cluster` has used the directory.
    pub fn is_of_another_cluster(&self, cluster: ClusterId) -> bool {
        let identity = std::fs::read_to_string(self.path.join("identity")).unwrap_or_default();
        let mut named = identity.lines().filter_map(|line| line.strip_prefix("cluster "));
        named.any(|named| named != cluster.to_string())
    }

    /// Returns the timeline of the last restore into this directory.
    pub fn timeline(&self) -> Timeline {
        let boot = std::fs::read_to_string(self.path.join("boot")).unwrap_or_default();
        Timeline::of_number(boot.trim().parse().unwrap_or(0))
    }

    /// Begins to write the new content of the directory. `fill` puts the files of the rows into the directory that it is given; if
    /// it puts none, the rows are empty.
    pub fn stage<E: From<StartError>>(
        self,
        memory: &Memory,
        fill: impl FnOnce(&Path) -> Result<(), E>,
    ) -> Result<Staged, E> {
        let staging = installation::staging(&self.path);
        let rows = staging.join(STATE_DIR).join("1");
        let prepared = durable::remove_dir(&staging).and_then(|()| durable::create_dir(&rows));
        prepared.map_err(StartError::from)?;
        fill(&rows)?;
        let open = || {
            durable::sync_dir(&rows)?;
            durable::write_file(&staging.join(STATE_DIR).join("CURRENT"), b"1\n")?;
            let db = StateDb::open(&rows, memory)?;
            level::check_rows(&db)?;
            Ok::<_, StartError>(Staged {
                applied: db.applied()?,
                db,
                memory: memory.clone(),
                directory: self,
            })
        };
        Ok(open()?)
    }
}

/// The new content of a master's directory while it is being written.
#[derive(Debug)]
pub struct Staged {
    db: StateDb,
    applied: AppliedState,
    memory: Memory,
    directory: Locked,
}

impl Staged {
    /// Returns the rows.
    pub fn rows(&self) -> &dyn Rows {
        &self.db
    }

    /// Applies all entries of the survivor's log that the rows lack. That includes those which the survivor does not know to be
    /// committed, because the leader may have acknowledged them to a client.
    pub fn replay(&mut self, survivor: &Survivor) -> Result<(), StartError> {
        let mut result = Ok(());
        let from = self.applied.last.map_or(0, |last| last.index);
        survivor.scan(from, &mut |entry| {
            if result.is_ok() {
                result = self.replay_entry(entry, &survivor.log_path);
            }
        })?;
        result
    }

    fn replay_entry(&mut self, entry: &Entry, log_path: &Path) -> Result<(), StartError> {
        let (id, next) = (entry.log_id, self.applied.last.map_or(0, |last| last.index + 1));
        // The log may still hold entries of a deposed leader that a snapshot has made obsolete.
        if id.index < next || Some(id) < self.applied.last {
            return Ok(());
        }
        if id.index > next {
            return Err(LogError::hole(log_path)(format!("entry {next} is missing")).into());
        }
        self.applied.last = Some(id);
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => self.applied.seen.extend(membership.nodes().map(|(id, _)| *id)),
            EntryPayload::Normal(command) => drop(self.apply_last(&command.0)?),
        }
        Ok(())
    }

    /// Applies `command` as if it were the next entry of the log.
    pub fn apply(&mut self, command: &[u8]) -> Result<Reply, StartError> {
        let last = self.applied.last.unwrap_or_else(|| log_id(0, 0, 0));
        self.applied.last = Some(log_id(last.leader_id.term, last.leader_id.node_id, last.index + 1));
        self.apply_last(command)
    }

    /// Applies `command` at the position that `self.applied` names.
    fn apply_last(&self, command: &[u8]) -> Result<Reply, StartError> {
        let id = self.applied.last.unwrap_or_else(|| log_id(0, 0, 0));
        let mut write = StagedWrite::begin(&self.db);
        let mut batch = Batch::new(&write);
        let reply = apply_bytes(&mut batch, log_at(id), command)?;
        write.stage(batch.into_changes());
        write.store(&self.applied.encode_for(&self.db)?)?;
        Ok(reply)
    }

    /// Makes master `id` at `node` the only member, and puts the new content in place. What the directory held before is kept in
    /// its subdirectory `aside`.
    pub fn install(
        mut self,
        (cluster, timeline): (ClusterId, Timeline),
        (id, node): (u64, MasterNode),
        aside: &str,
    ) -> Result<(), StartError> {
        let staging = installation::staging(&self.directory.path);
        let term = timeline.first_number();
        let last = log_id(term, id, self.applied.last.map_or(0, |last| last.index) + 1);
        let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, node)]));
        let membership = membership.map_err(|error| StartError::Raft(error.to_string()))?;
        self.applied.last = Some(last);
        self.applied.membership = StoredMembership::new(Some(last), membership);
        self.applied.seen.insert(id);
        StagedWrite::begin(&self.db).store(&self.applied.encode_for(&self.db)?)?;
        // This flushes the rows. Masters that join receive this snapshot, since the log has no entries to send.
        Snapshots::open(&staging.join(SNAPSHOT_DIR), &self.memory)?.build(&self.db)?;
        drop(self.db);

        let log_path = staging.join(LOG_DIR);
        let mut batch = WriteBatch::default();
        batch.put(keys::VOTE, codec::encode_vote(&Vote::new(term, id)));
        batch.put(keys::COMMITTED, codec::encode_log_id(Some(&last)));
        batch.put(keys::PURGED, codec::encode_log_id(Some(&last)));
        let written = DB::open(&self.memory.log_options(), &log_path).and_then(|log| write_synced(&log, &batch, None));
        written.map_err(LogError::database(&log_path))?;

        // The start counter tells former masters that they are replaced.
        directory::initialise(&staging, cluster, id, term)?;
        durable::write_file(&staging.join(COMPLETE), b"")?;
        Ok(installation::install(&self.directory.path, aside)?)
    }
}
