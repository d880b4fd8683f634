//! The overview of a cluster. Terminal, status page and metrics all show this one struct, so they cannot contradict
//! each other.

use serde::{Deserialize, Serialize};

use super::cluster::{Defaults, Health, MasterInfo, ServerInfo, Status};
use super::condition::AdminState;
use super::details::OverviewDetails;
use super::finding::{Finding, Severity};
use crate::ids::{ClusterId, MasterId, StateTime};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::messages::master::{DiskInfo, DiskState};

/// The state of a cluster at one moment, and what is wrong with it.
///
/// A master gives it in two ways. [`Query::Status`](crate::messages::master::Query::Status) is cheap and current, and has only the
/// facts of a [`Status`] and the details that were asked for. [`Admin::Overview`](super::cluster::Admin::Overview) runs all health
/// checks and asks the other masters, so it may be a second old. It lacks the fields from `last_log` on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The master that made the overview: the leader, unless that could not be asked.
    pub made_by: MasterId,
    /// Its wall clock at that moment, in milliseconds since 1970.
    pub made_at_ms: i64,
    /// Its state time at that moment.
    pub now: StateTime,
    /// The leader; `None` if `made_by` knows none that has a majority.
    pub leader: Option<MasterId>,
    /// The Raft term.
    pub term: u64,
    /// The feature level of the cluster.
    pub level: u32,
    /// The replicas and chunk size of new files; `None` if they are not known.
    pub defaults: Option<Defaults>,
    /// What is wrong or worth knowing: the worst first, muted findings last.
    pub findings: Vec<Finding>,
    /// Number of files.
    pub files: u64,
    /// Number of directories.
    pub directories: u64,
    /// Bytes of all files, each counted once.
    pub file_bytes: u64,
    /// The chunkservers and their space, summed up.
    pub fleet: FleetSummary,
    /// The chunks by their replicas.
    pub chunks: ChunkSummary,
    /// Repair, balance and compaction.
    pub work: BackgroundWork,
    /// Whether commands that need space on the masters' disks are refused.
    pub are_masters_full: bool,
    /// The masters, voters first.
    pub masters: Vec<MasterOverview>,
    /// The chunkservers, those in trouble first. In a cluster too large for one message, the last ones are without
    /// their disks or left out; [`Self::fleet`] and the findings cover all of them.
    pub servers: Vec<ServerOverview>,
    /// What the cluster did in the last hour, as far as this leader has seen it; the oldest first.
    pub activity: Vec<Activity>,
    /// The last index of the log of `made_by`.
    #[serde(skip)]
    pub last_log: u64,
    /// The last log index that it has applied.
    #[serde(skip)]
    pub applied: u64,
    /// The log index of its newest snapshot.
    #[serde(skip)]
    pub snapshot: Option<u64>,
    /// `copies[n]` chunks have `n` live replicas on servers that are not lost.
    #[serde(skip)]
    pub copies: Vec<u64>,
    /// The details that were asked for. Add new facts there.
    #[serde(skip)]
    pub details: OverviewDetails,
}

/// What the cluster did in one period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Activity {
    /// Bytes a second that chunkservers read for clients.
    pub read_bytes_per_second: u64,
    /// Bytes a second that they stored, each replica counted.
    pub written_bytes_per_second: u64,
    /// Clients' commands a second, rounded up.
    pub commands_per_second: u64,
    /// A bound in microseconds that 99 of 100 requests with commands kept; 0 if there were none.
    pub command_p99_micros: u64,
}

impl Activity {
    /// The length of a period.
    pub const PERIOD: std::time::Duration = std::time::Duration::from_secs(30);
    /// The number of periods in an hour.
    pub const PERIODS: usize = 120;
}

/// The bytes that a chunkserver has moved since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// The number of the chunkserver.
    pub server: crate::ids::ServerId,
    /// The incarnation of its directory.
    pub incarnation: crate::ids::Incarnation,
    /// Bytes read for clients.
    pub read_bytes: u64,
    /// Bytes of the replicas that it stored.
    pub written_bytes: u64,
}

/// Totals over all chunkservers. The space of lost ones does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FleetSummary {
    /// Number of servers that send heartbeats and are not in maintenance.
    pub alive: u32,
    /// Number of servers that have missed some and are not in maintenance.
    pub suspect: u32,
    /// Number of servers that are lost and not in maintenance.
    pub lost: u32,
    /// Number of servers in maintenance, whether they run or not.
    pub in_maintenance: u32,
    /// Size of their disks, bytes.
    pub bytes_total: u64,
    /// Bytes free for chunks.
    pub bytes_free: u64,
    /// Days until no space is left, at the pace of the last week; `None` if that is not known, or use does not grow.
    pub days_left: Option<u32>,
}

/// The sealed chunks by their replicas. A replica is good if it is not known to be damaged and its server is not lost.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ChunkSummary {
    /// When the chunks were counted, in milliseconds since 1970; `None` until the first count has ended.
    pub counted_at_ms: Option<i64>,
    /// Numbers of chunks, in the order of wanted and then of good replicas.
    pub groups: Vec<ChunkGroup>,
    /// Number of chunks without a good replica.
    pub missing: u64,
    /// Number of chunks with fewer good replicas than wanted.
    pub under_replicated: u64,
    /// Number of those that repair has to replicate: they have a good replica, and too few even with those on servers in
    /// maintenance.
    pub to_repair: u64,
    /// Number of replicas that were reported damaged, by readers or by their own servers.
    pub damaged: u64,
}

impl ChunkSummary {
    /// Returns how many chunks the restart of a chunkserver has to wait for. `confirmed_damage` is the number of damaged replicas
    /// that their servers have confirmed, and that therefore no longer count as good.
    ///
    /// Missing chunks are left out, because waiting does not bring them back, and a restart makes them no worse.
    #[must_use]
    pub fn at_risk(&self, confirmed_damage: u64) -> u64 {
        let repairable = self.under_replicated.saturating_sub(self.missing);
        repairable.max(self.damaged.saturating_sub(confirmed_damage))
    }
}

/// The chunks that want and have the same numbers of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkGroup {
    /// Replicas that each wants.
    pub wanted: u8,
    /// Good replicas that each has.
    pub good: u8,
    /// Number of chunks.
    pub chunks: u64,
}

/// What the leader has chunkservers do in the background.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackgroundWork {
    /// Number of replicas that repair is making.
    pub repairs: u64,
    /// Number of replicas that balance is moving.
    pub moves: u64,
    /// Number of large chunks that compaction is making.
    pub compactions: u64,
    /// Milliseconds until repair is done, at its pace so far; `None` if it has no work or makes no progress.
    pub repair_left_ms: Option<u64>,
    /// Milliseconds for which repair or a drain has had work and made no replica; `None` without work.
    pub repair_stalled_ms: Option<u64>,
    /// Whether an operator has stopped balance.
    pub is_balance_stopped: bool,
}

/// A master in the overview.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterOverview {
    /// Its id and addresses.
    pub info: MasterInfo,
    /// Number of log entries that it lacks; `None` if that is not known.
    pub lag: Option<u64>,
    /// The highest feature level of its release; `None` if that is not known.
    pub level: Option<u32>,
    /// Why it does not answer, if it does not.
    pub silent: Option<String>,
    /// Why other masters refuse its directory, if they do.
    pub refused: Option<String>,
    /// The space on its disk; `None` for a learner, and if it does not answer.
    pub disk: Option<MasterDisk>,
}

/// The space on a master's disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterDisk {
    /// The master's directory.
    pub directory: String,
    /// Free bytes, the reserve not counted.
    pub bytes_free: u64,
    /// Bytes that must be free for a low disk to have enough again.
    pub bytes_needed: u64,
    /// Whether there is too little.
    pub is_low: bool,
}

/// A chunkserver in the overview.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerOverview {
    /// Its name, address, health and space.
    pub info: ServerInfo,
    /// Its admin state.
    pub admin_state: AdminState,
    /// Its disks as it last reported them to the leader.
    pub disks: Vec<DiskInfo>,
    /// Number of its replicas that it has confirmed to be damaged.
    pub damaged: u64,
    /// Milliseconds since its last whole scrub pass ended, or since the first one began; `None` if it has not reported.
    pub scrub_age_ms: Option<u64>,
    /// Whether it has so many unknown replicas that none is removed until an operator accepts that.
    pub is_inventory_stopped: bool,
    /// Number of its replicas of chunks that the masters never knew or have lost.
    pub forgotten: u64,
}

impl Overview {
    /// Returns an overview of what `status` tells, without findings. `made_at_ms` is the wall clock.
    #[must_use]
    pub fn from_status(status: Status, made_at_ms: i64) -> Self {
        let is_from_leader = status.leader == Some(status.answered_by);
        let master = |info: MasterInfo| MasterOverview {
            lag: (info.matched.filter(|_| is_from_leader)).map(|matched| status.last_log.saturating_sub(matched)),
            info,
            level: None,
            silent: None,
            refused: None,
            disk: None,
        };
        let server = |info| ServerOverview {
            info,
            admin_state: AdminState::InService,
            disks: Vec::new(),
            damaged: 0,
            scrub_age_ms: None,
            is_inventory_stopped: false,
            forgotten: 0,
        };
        let servers: Vec<_> = status.servers.into_iter().map(server).collect();
        let missing = status.copies.first().copied().unwrap_or(0);
        Self {
            cluster: status.cluster,
            made_by: status.answered_by,
            made_at_ms,
            now: status.now,
            leader: status.leader,
            term: status.term,
            level: status.level,
            defaults: None,
            findings: Vec::new(),
            activity: Vec::new(),
            files: status.files,
            directories: status.directories,
            file_bytes: status.bytes,
            fleet: FleetSummary::of(&servers),
            chunks: ChunkSummary {
                counted_at_ms: Some(made_at_ms),
                missing,
                under_replicated: status.under_replicated,
                to_repair: status.under_replicated.saturating_sub(missing),
                damaged: status.damaged,
                ..ChunkSummary::default()
            },
            work: BackgroundWork::default(),
            are_masters_full: false,
            masters: status.masters.into_iter().map(master).collect(),
            servers,
            last_log: status.last_log,
            applied: status.applied,
            snapshot: status.snapshot,
            copies: status.copies,
            details: OverviewDetails::default(),
        }
    }

    /// Returns the ids and addresses of the masters.
    pub fn master_infos(&self) -> impl Iterator<Item = &MasterInfo> + Clone {
        self.masters.iter().map(|master| &master.info)
    }

    /// Returns the names, addresses, health and space of the chunkservers.
    pub fn server_infos(&self) -> impl Iterator<Item = &ServerInfo> + Clone {
        self.servers.iter().map(|server| &server.info)
    }

    /// Returns a copy that fits one message: with as many chunkservers as do, and then with the disks of as many as do.
    /// Those in trouble keep their disks before others are listed.
    #[must_use]
    pub fn fitting_a_message(&self) -> Self {
        fn bytes(value: &impl Serialize) -> usize {
            postcard::to_vec(value).map_or(usize::MAX, |bytes| bytes.len())
        }
        let mut fitting = Self {
            servers: Vec::new(),
            ..self.clone()
        };
        // The margin is for the answer around the overview.
        let mut left = (MESSAGE_BYTES_MAX - 64).saturating_sub(bytes(&fitting));
        let mut take = |bytes: usize| left.checked_sub(bytes).map(|rest| left = rest).is_some();
        for mut server in self.servers.iter().cloned() {
            if !server.is_in_trouble() {
                server.disks.clear();
            }
            if !take(bytes(&server)) {
                break;
            }
            fitting.servers.push(server);
        }
        for (listed, server) in fitting.servers.iter_mut().zip(&self.servers) {
            if listed.disks.is_empty() && take(bytes(&server.disks)) {
                listed.disks.clone_from(&server.disks);
            }
        }
        fitting
    }

    /// Returns whether the leader made the overview. If not, it is what one master knows, which may be old, and lacks
    /// what chunkservers report only to the leader.
    #[must_use]
    pub fn is_from_leader(&self) -> bool {
        self.leader == Some(self.made_by)
    }

    /// Returns the worst warning or error that is not muted; `None` if the cluster is well.
    #[must_use]
    pub fn worst(&self) -> Option<&Finding> {
        let counts = |finding: &&Finding| !finding.is_muted() && finding.severity > Severity::Note;
        self.findings.iter().find(counts)
    }

    /// Returns `ok`, `warning` or `error`. A cluster without a leader is never `ok`, even during an election.
    #[must_use]
    pub fn health(&self) -> &'static str {
        let best = if self.leader.is_some() { "ok" } else { "warning" };
        self.worst().map_or(best, |finding| finding.severity.name())
    }
}

impl FleetSummary {
    /// Sums `servers` up. The days left stay unknown.
    #[must_use]
    pub fn of(servers: &[ServerOverview]) -> Self {
        let mut sum = Self::default();
        for server in servers {
            *match server.info.health {
                _ if server.is_in_maintenance() => &mut sum.in_maintenance,
                Health::Alive => &mut sum.alive,
                Health::Suspect => &mut sum.suspect,
                Health::Lost => &mut sum.lost,
            } += 1;
            if server.info.health != Health::Lost {
                sum.bytes_total = sum.bytes_total.saturating_add(server.info.load.bytes_total);
                sum.bytes_free = sum.bytes_free.saturating_add(server.info.load.bytes_free);
            }
        }
        sum
    }
}

impl ServerOverview {
    /// Returns whether the server is in maintenance.
    #[must_use]
    pub fn is_in_maintenance(&self) -> bool {
        matches!(self.admin_state, AdminState::Maintenance { .. })
    }

    /// Returns whether the server is silent or not in service, or something is wrong with its disks or replicas.
    #[must_use]
    pub fn is_in_trouble(&self) -> bool {
        self.info.health != Health::Alive
            || self.admin_state != AdminState::InService
            || self.info.load.disks_failed > 0
            || self.disks.iter().any(|disk| disk.state != DiskState::Serving)
            || self.damaged > 0
            || self.is_inventory_stopped
            || self.forgotten > 0
    }
}
