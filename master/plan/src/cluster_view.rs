//! Chunkservers and chunks as the planners of background work see them: which replicas can be read, and which count.
//!
//! Pure: rows and the state of the fleet are arguments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::limits::CHUNK_BYTES_DEFAULT;
use gabion_protocol::messages::master::{AdminState, Health};

use super::classes::view::ClassView;
use super::hold_back::held_back;
use super::paths::Route;
use super::placement::{Candidate, racks_of_cluster};
use super::verified_replicas::VerifiedReplicas;
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::key::{Chunk, Move, Phase, Replica, ReplicaState};

/// A budget that follows the disks of a server allows a chunk of the default size for each of at most this many. A chunkserver
/// makes no more replicas at a time.
const BUDGETED_DISKS_MAX: u16 = 8;

/// Most bytes of replicas in progress. A server that has none in progress may always begin one, however large it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// Bytes read from one server.
    pub source: u64,
    /// Bytes written to one server.
    pub target: u64,
    /// Bytes in the whole cluster.
    pub cluster: u64,
}

/// How soon chunks are repaired, and how much repair may cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Silence after which a server is suspect.
    pub suspect: Duration,
    /// How long after that the last replica of a chunk waits for the other servers; and how long a server must have
    /// been steady before another replica is dropped because of its own.
    pub urgent: Duration,
    /// Most bytes of replicas in progress.
    pub budget: Budget,
    /// Whether replicas may be moved from full servers to empty ones.
    pub moves: bool,
}

/// A server as this planner sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The server as placement sees it: alive only if a recent heartbeat proves it.
    pub candidate: Candidate,
    /// The health of its replicas, by the length of its silence.
    pub health: Health,
    /// How long it has been silent.
    pub silent: Duration,
    /// How long it has sent heartbeats without a gap.
    pub steady: Duration,
    /// Whether it keeps coming and going, so that its replicas do not count.
    pub flapping: bool,
    /// The replicas that it has proved to hold.
    pub verified_replicas: VerifiedReplicas,
}

/// Whether the replicas of a server can be read, and whether they count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerAvailability {
    /// They can be read, and count.
    Present,
    /// The server has been silent for a short time, or flaps together with many others: they count.
    Silent,
    /// The server has been silent for longer than the last replica of a chunk waits.
    Overdue,
    /// They do not count any more.
    Gone,
    /// They do not count any more, but can be read: their server is drained.
    Leaving,
}

impl ServerAvailability {
    /// Returns whether the server has been silent for too long, or leaves: its replicas do not count, or soon may not.
    #[must_use]
    pub fn needs_replacing(self) -> bool {
        matches!(self, Self::Overdue | Self::Gone | Self::Leaving)
    }
}

/// All chunkservers, and the repair policy.
#[derive(Debug, Clone)]
pub struct ClusterView {
    pub(super) servers: BTreeMap<ServerId, Server>,
    pub(super) policy: Policy,
    /// The servers that would be gone, had they not failed together with many others.
    held_back: BTreeSet<ServerId>,
    /// Whether a server with many disks has larger budgets than the policy says.
    follows_disks: bool,
    /// Whether the servers are in more than one rack.
    pub(super) has_several_racks: bool,
    /// The servers that have reported a failed disk.
    pub(super) failed_disks: BTreeSet<ServerId>,
    /// The servers that could put a new replica only on a slow disk.
    slow_servers: BTreeSet<ServerId>,
    /// The bad network paths to avoid.
    pub(super) route: Route,
    /// What is known about storage classes.
    pub classes: Arc<ClassView>,
}

impl ClusterView {
    /// Returns a view of `servers` under `policy`.
    #[must_use]
    pub fn new(servers: Vec<Server>, policy: Policy) -> Self {
        let has_several_racks = racks_of_cluster(servers.iter().map(|server| &server.candidate)) > 1;
        let servers = servers.into_iter().map(|server| (server.candidate.server, server));
        Self {
            servers: servers.collect(),
            policy,
            held_back: BTreeSet::new(),
            follows_disks: false,
            has_several_racks,
            failed_disks: BTreeSet::new(),
            slow_servers: BTreeSet::new(),
            route: Route::default(),
            classes: Arc::default(),
        }
    }

    /// Returns this view, in which the servers `failed_disks` have a disk that has failed.
    #[must_use]
    pub fn with_failed_disks(self, failed_disks: BTreeSet<ServerId>) -> Self {
        Self { failed_disks, ..self }
    }

    /// Returns this view, in which `slow_servers` could put a new replica only on a slow disk.
    #[must_use]
    pub fn with_slow_servers(self, slow_servers: BTreeSet<ServerId>) -> Self {
        Self { slow_servers, ..self }
    }

    /// Returns whether `server` could put a new replica only on a slow disk.
    #[must_use]
    pub fn is_slow(&self, server: ServerId) -> bool {
        self.slow_servers.contains(&server)
    }

    /// Returns this view, in which new replicas avoid the bad paths of `route`.
    #[must_use]
    pub fn with_route(self, route: Route) -> Self {
        Self { route, ..self }
    }

    /// Returns this view with what is known about storage classes.
    #[must_use]
    pub fn with_classes(self, classes: Arc<ClassView>) -> Self {
        Self { classes, ..self }
    }

    /// Returns this view, in which the budgets of each server grow with its disks if `follows_disks` is true.
    #[must_use]
    pub fn following_disks(self, follows_disks: bool) -> Self {
        Self { follows_disks, ..self }
    }

    /// Returns the budgets that apply to `server`.
    pub(super) fn budget_of(&self, server: ServerId) -> Budget {
        let candidate = self.candidate(server).filter(|_| self.follows_disks);
        let disks = candidate.map_or(0, |candidate| candidate.disks_ok.min(BUDGETED_DISKS_MAX));
        let (budget, least) = (self.policy.budget, u64::from(disks) * CHUNK_BYTES_DEFAULT);
        Budget {
            source: budget.source.max(least),
            target: budget.target.max(least),
            ..budget
        }
    }

    /// Returns this view, in which servers that have failed together are not gone until they have been silent for `longest`.
    #[must_use]
    pub fn holding_back(mut self, longest: Duration) -> Self {
        self.held_back = held_back(self.servers.values(), longest);
        self
    }

    /// Returns each server with the availability of its replicas.
    pub fn standings(&self) -> impl Iterator<Item = (ServerId, ServerAvailability)> {
        self.servers.keys().map(|server| (*server, self.standing(*server)))
    }

    /// Returns the servers that have been silent for so long that they are lost, whether or not repair waits for them.
    pub fn lost(&self) -> impl Iterator<Item = ServerId> {
        let lost = self.servers.iter().filter(|(_, server)| server.health == Health::Lost);
        lost.map(|(id, _)| *id)
    }

    /// Returns the availability of the replicas of `server`.
    #[must_use]
    pub fn standing(&self, server: ServerId) -> ServerAvailability {
        let Some(server) = self.servers.get(&server) else {
            return ServerAvailability::Gone;
        };
        let is_over = server.candidate.retired || server.candidate.condition == AdminState::Removing;
        let is_maintained = matches!(server.candidate.condition, AdminState::Maintenance { .. });
        let is_held_back = self.held_back.contains(&server.candidate.server);
        match server.health {
            _ if is_over => ServerAvailability::Gone,
            Health::Alive if is_maintained => ServerAvailability::Present,
            Health::Suspect | Health::Lost if is_maintained => ServerAvailability::Silent,
            Health::Lost if is_held_back => ServerAvailability::Overdue,
            Health::Alive if server.flapping && is_held_back => ServerAvailability::Silent,
            _ if server.flapping && !is_held_back => ServerAvailability::Gone,
            Health::Lost => ServerAvailability::Gone,
            Health::Alive | Health::Suspect if server.candidate.condition == AdminState::Draining => {
                ServerAvailability::Leaving
            }
            Health::Alive => ServerAvailability::Present,
            Health::Suspect if server.silent >= self.policy.suspect + self.policy.urgent => ServerAvailability::Overdue,
            Health::Suspect => ServerAvailability::Silent,
        }
    }

    /// Returns whether nothing may rely on the replicas of `server`, even if repair still waits for them.
    pub fn is_unreliable(&self, server: ServerId) -> bool {
        self.standing(server) == ServerAvailability::Gone || self.held_back.contains(&server)
    }

    /// Returns whether a recent heartbeat proves that `server` can be read.
    #[must_use]
    pub fn answers(&self, server: ServerId) -> bool {
        let server = self.servers.get(&server);
        server.is_some_and(|server| !server.candidate.retired && server.candidate.health == Health::Alive)
    }

    /// Returns whether `server` responds, and can be expected to keep doing so. A server in maintenance may be stopped at any time.
    pub fn will_answer(&self, server: ServerId) -> bool {
        let condition = self.candidate(server).map(|candidate| candidate.condition);
        self.answers(server)
            && !self.is_unreliable(server)
            && !matches!(condition, Some(AdminState::Maintenance { .. }))
    }

    /// Returns whether the chunk stays readable while `stopped` and all servers in maintenance are down. A replica does not count if
    /// it has a damage report, or if it may be on a disk that has just failed.
    pub fn is_readable_without(&self, view: &ChunkView, stopped: ServerId) -> bool {
        let has_replica = |id: ChunkId, chunk: &Chunk, is_reported: &dyn Fn(&ServerId) -> bool| {
            chunk.replicas_in(ReplicaState::Live).any(|replica| {
                let server = replica.server;
                let is_verified = |known: &Server| known.verified_replicas.holds(id, replica.number);
                let is_there =
                    !self.failed_disks.contains(&server) || self.servers.get(&server).is_some_and(is_verified);
                server != stopped && self.will_answer(server) && is_there && !is_reported(&server)
            })
        };
        let is_decodable = view.stripe.as_deref().is_some_and(|stripe| {
            let shards = stripe.shards.iter();
            let readable =
                shards.filter(|shard| has_replica(shard.id, &shard.chunk, &|of| shard.reported.contains(of)));
            readable.count() >= stripe.scheme().data()
        });
        is_decodable || has_replica(view.id, &view.chunk, &|of| view.reported.contains(of))
    }

    /// Returns whether the chunk has no intact replica and cannot be decoded, even with the servers that are expected back.
    #[must_use]
    pub fn is_lost(&self, view: &ChunkView) -> bool {
        let counts = |server| self.answers(server) || self.standing(server) != ServerAvailability::Gone;
        let mut live = view.chunk.replicas_in(ReplicaState::Live);
        // An intact shard is of no use without enough others.
        let has_replica = !view.chunk.is_shard()
            && live.any(|replica| counts(replica.server) && !view.damaged.contains(&replica.server));
        !has_replica && view.stripe.as_deref().is_none_or(|stripe| stripe.worth(counts) == 0)
    }

    /// Returns whether `server` has been there for long enough to drop other replicas because of its own.
    pub fn is_steady(&self, server: ServerId) -> bool {
        // A server that is not in service may be switched off at any time: no other replica is dropped because of it.
        let steady = |server: &Server| {
            let candidate = &server.candidate;
            server.steady >= self.policy.urgent
                && candidate.condition == AdminState::InService
                && !candidate.is_unreachable
        };
        self.answers(server) && self.servers.get(&server).is_some_and(steady)
    }

    /// Returns the servers with good replicas for which others may be dropped: no damage of them was reported, and
    /// their servers have proved that they hold them.
    pub fn proved<'a>(&'a self, view: &'a ChunkView, seen: &'a Assessment) -> impl Iterator<Item = ServerId> + 'a {
        let holds = move |replica: &&Replica| {
            let server = self.servers.get(&replica.server);
            server.is_some_and(|server| {
                server.verified_replicas.holds(view.id, replica.number) && server.candidate.may_hold(view.chunk.wanted)
            })
        };
        let proved = view.chunk.replicas.iter().filter(holds).map(|replica| replica.server);
        proved.filter(move |server| seen.present.contains(server) && !view.reported.contains(server))
    }

    /// Returns whether replicas may be moved from full servers to emptier ones.
    #[must_use]
    pub fn moves(&self) -> bool {
        self.policy.moves
    }

    /// Returns the rack of `server`.
    pub(super) fn rack(&self, server: ServerId) -> Option<&str> {
        self.candidate(server).map(|candidate| candidate.rack.as_str())
    }

    /// Returns in how many racks `servers` are.
    pub fn count_racks(&self, servers: impl Iterator<Item = ServerId>) -> usize {
        let racks: BTreeSet<&str> = servers.filter_map(|server| self.rack(server)).collect();
        racks.len()
    }

    pub(super) fn candidate(&self, server: ServerId) -> Option<&Candidate> {
        self.servers.get(&server).map(|server| &server.candidate)
    }

    /// Returns all servers as placement sees them.
    pub fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.servers.values().map(|server| &server.candidate)
    }

    /// Returns the servers that can take replicas at present.
    pub fn takers(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates().filter(|of| {
            of.condition == AdminState::InService
                && of.disks_ok > 0
                && self.standing(of.server) == ServerAvailability::Present
        })
    }

    /// Returns the live replicas that can be read, those without a damage report first.
    #[must_use]
    pub fn sources(&self, view: &ChunkView) -> Vec<Replica> {
        let live = view.chunk.replicas_in(ReplicaState::Live).copied();
        let mut sources: Vec<Replica> = live
            .filter(|replica| self.answers(replica.server) && !view.damaged.contains(&replica.server))
            .collect();
        sources.sort_by_key(|replica| view.reported.contains(&replica.server));
        sources
    }

    /// Returns which replicas of the chunk count, and how many are missing or needless. `overdue` are replicas that
    /// have been in progress for too long.
    #[must_use]
    pub fn assess(&self, view: &ChunkView, overdue: &BTreeSet<(ChunkId, ReplicaNumber)>) -> Assessment {
        let mut seen = Assessment::default();
        let chunk = &view.chunk;
        if chunk.phase != Phase::Sealed {
            return seen;
        }
        let (mut silent, mut late) = (0, 0);
        for replica in &chunk.replicas {
            let standing = self.standing(replica.server);
            let is_damaged = view.damaged.contains(&replica.server);
            match (replica.state, standing) {
                (ReplicaState::Live, _) if is_damaged => seen.damaged.push(replica.server),
                (ReplicaState::Live, ServerAvailability::Present) if view.leaving.contains(&replica.server) => {
                    seen.leaving.push(replica.server);
                }
                (ReplicaState::Live, ServerAvailability::Present) => seen.present.push(replica.server),
                (ReplicaState::Live, ServerAvailability::Leaving) => seen.leaving.push(replica.server),
                (ReplicaState::Live, ServerAvailability::Silent) => silent += 1,
                (ReplicaState::Live, ServerAvailability::Overdue) => late += 1,
                (ReplicaState::Copying, ServerAvailability::Present | ServerAvailability::Silent)
                    if !overdue.contains(&(view.id, replica.number)) =>
                {
                    seen.copying.push(*replica);
                }
                (ReplicaState::Copying, _) => seen.stuck.push(*replica),
                (ReplicaState::Live, ServerAvailability::Gone) | (ReplicaState::Dropping, _) => {}
            }
        }
        // A chunk's last replica does not wait for overdue servers; several wait until those are lost.
        let hoped = silent + if seen.present.len() > 1 { late } else { 0 };
        let wanted = usize::from(chunk.wanted);
        seen.missing = wanted.saturating_sub(seen.present.len() + hoped + seen.copying.len());
        let enough = (seen.present.len() + seen.copying.len()).saturating_sub(wanted);
        let replacing = usize::from(self.replaces(view, &seen));
        seen.needless = enough.saturating_sub(replacing).min(seen.copying.len());
        seen
    }

    /// Returns whether a replica is being made to take the place of one that is well.
    fn replaces(&self, view: &ChunkView, seen: &Assessment) -> bool {
        let Some(row) = view.moving.filter(|_| self.policy.moves) else {
            return false;
        };
        seen.present.contains(&row.from) && seen.copying.iter().any(|replica| replica.number == row.target_replica)
    }
}

/// A chunk with what is known of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkView {
    /// The chunk.
    pub id: ChunkId,
    /// Its row.
    pub chunk: Chunk,
    /// Servers that call their own replica damaged.
    pub damaged: BTreeSet<ServerId>,
    /// Servers whose replica was reported as damaged by themselves or by a reader.
    pub reported: BTreeSet<ServerId>,
    /// Servers whose replica is on a disk that fails or is drained: others are made from it, and then it is dropped.
    pub leaving: BTreeSet<ServerId>,
    /// The move in progress of one of its replicas to another server.
    pub moving: Option<Move>,
    /// The committed stripe that the chunk has, or of which it is a shard.
    pub stripe: Option<Box<StripeRows>>,
}

impl ChunkView {
    /// Returns the view with those replicas marked that `leaving` names and that are live.
    #[must_use]
    pub fn marked(mut self, leaving: &Leaving) -> Self {
        let replicas = leaving.get(&self.id).into_iter().flatten();
        for (server, number) in replicas {
            if self.chunk.replica_state(*server, *number) == Some(ReplicaState::Live) {
                self.leaving.insert(*server);
            }
        }
        self
    }

    /// Returns whether the replica `number` is made to take another one's place.
    pub(super) fn is_moved_by(&self, number: ReplicaNumber) -> bool {
        self.moving.is_some_and(|row| row.target_replica == number)
    }
}

/// Which replicas of a chunk count, and how many are missing or needless.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Servers whose good replicas can be read.
    pub present: Vec<ServerId>,
    /// Servers whose replicas are damaged.
    pub damaged: Vec<ServerId>,
    /// Servers with good replicas that have to leave: the server is drained, or the disk fails.
    pub leaving: Vec<ServerId>,
    /// Replicas in progress that can be expected to succeed.
    pub copying: Vec<Replica>,
    /// Replicas in progress that cannot be expected to succeed.
    pub stuck: Vec<Replica>,
    /// Number of replicas to be added.
    pub missing: usize,
    /// Number of replicas in progress that are not needed.
    pub needless: usize,
}

/// Replicas that have to leave their disks, by chunk.
pub type Leaving = BTreeMap<ChunkId, BTreeMap<ServerId, ReplicaNumber>>;
