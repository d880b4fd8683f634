//! Makes the overview of the cluster. Any master gives it: a follower asks the leader, and without a leader's answer a
//! master says what it knows itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::{self, BackgroundWork, Finding, FleetSummary, MasterDisk, MasterFacts, Overview, checks};
use gabion_protocol::ids::{MasterId, ServerId, Timeline};
use gabion_protocol::messages::master::{Defaults, Health, Severity};
use gabion_protocol::process::{monotonic, wall_ms};

use crate::server::shared::{Master, defaults, read_many};
use crate::server::workers::health::memory::{KeptOverview, RepairPace};
use crate::server::workers::health::replica_counts::ReplicaCounts;
use crate::server_rows::ServerRows;
use crate::settings::ClusterState;
use gabion_plan::events::{covers, days_left};
use gabion_plan::search::REPLICATIONS_MAX;
use gabion_raft::PeerLevel;
use gabion_raft::space::Level;
use gabion_raft::space::judge::{Voter, WritePolicy};
use gabion_state::access::{keys, room};
use gabion_state::key::{Condition, HealthLog};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{LEVEL_KNOWN, balance, compaction, events, read, repair};

/// How long an overview is used again, so that a hundred open pages cost what one does.
const KEEP: Duration = Duration::from_secs(1);
/// Longest wait for the other masters, and for a new count of the chunks, while an overview is made.
const GATHER_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the leader's overview.
const LEADER_MAX: Duration = Duration::from_secs(2);

/// What an overview takes from the rows besides the status.
struct Stored {
    servers: Arc<ServerRows>,
    defaults: Option<Defaults>,
    work: BackgroundWork,
    log: HealthLog,
}

impl Stored {
    fn read(rows: &dyn Rows, servers: Arc<ServerRows>) -> Result<Self, RowsError> {
        let mut work = BackgroundWork {
            compactions: compaction::under_way(rows)?.len() as u64,
            is_balance_stopped: !balance::runs(rows)?,
            ..BackgroundWork::default()
        };
        for key in repair::replications(rows, REPLICATIONS_MAX)? {
            match balance::of(rows, key.chunk)? {
                Some(row) if row.target_replica == key.number => work.moves += 1,
                _ => work.repairs += 1,
            }
        }
        Ok(Self {
            servers,
            defaults: read::cluster(rows)?.map(|cluster| defaults(&cluster.settings)),
            work,
            log: events::health_log(rows)?,
        })
    }
}

/// Returns the names and numbers of the retired chunkservers that no operator has removed.
fn retired(servers: &ServerRows) -> Vec<(String, ServerId)> {
    let is_removed = |id| matches!(servers.conditions.get(id), Some(Condition::Removing { .. }));
    let retired = servers.list.iter().filter(|(id, row)| row.retired && !is_removed(id));
    retired.map(|(id, row)| (row.name.clone(), *id)).collect()
}

/// Answers the followers that ask this master for its overview. Runs for ever.
pub(in crate::server) async fn serve_followers(master: Arc<Master>) {
    let mut requests = master.raft.overview_requests();
    while let Some(reply) = requests.recv().await {
        let answer = match master.epoch() {
            Some(_) => master.overview().await.map(|overview| overview.fitting_a_message()),
            None => Err(master.not_leader()),
        };
        // The follower may have stopped waiting.
        let _ = reply.send(answer);
    }
}

impl Master {
    /// Returns an overview that is at most a second old. It may start a count of all chunks, and takes up to four seconds while
    /// other masters hang.
    ///
    /// # Errors
    /// [`ErrorCode::DiskFailed`] if this master cannot read its rows.
    pub(in crate::server) async fn overview(&self) -> Result<Arc<Overview>, WireError> {
        let arrived = monotonic();
        let mut kept = self.memory.health.kept.lock().await;
        if self.memory.health.has_changed.swap(false, Ordering::AcqRel) {
            *kept = None;
        }
        let confirmed = monotonic();
        if let Some(kept) = &mut *kept {
            if kept.confirmed > arrived {
                return Ok(Arc::clone(&kept.overview));
            }
            if confirmed < kept.expires && (!kept.overview.is_from_leader() || self.has_majority().await) {
                kept.confirmed = confirmed;
                return Ok(Arc::clone(&kept.overview));
            }
        }
        let (overview, lifetime) = match self.leaders_overview().await {
            // A follower would not notice that the leader has lost its majority, so later requests ask again.
            Some(overview) => (Arc::new(overview), Duration::ZERO),
            None => (Arc::new(Box::pin(self.make_overview(true)).await?.0), KEEP),
        };
        *kept = Some(KeptOverview {
            overview: Arc::clone(&overview),
            confirmed,
            expires: monotonic() + lifetime,
        });
        Ok(overview)
    }

    /// Returns whether a majority confirms at this moment that this master leads.
    async fn has_majority(&self) -> bool {
        matches!(tokio::time::timeout(GATHER_MAX, self.proven_view()).await, Ok(Ok(_)))
    }

    /// Returns the counts of the chunks. If they are not fresh, it waits up to `wait` for new ones.
    pub(in crate::server) async fn count_chunks(&self, wait: Duration) -> Arc<ReplicaCounts> {
        let (at, view) = (self.fleet_now(), self.raft.stale_view().await);
        self.memory.replica_counts.count(view, &at.fleet, at.now, wait).await
    }

    /// Returns the leader's overview, if another master leads and gives it.
    async fn leaders_overview(&self) -> Option<Overview> {
        let leader = self.recent_leader().filter(|(id, _)| *id != self.id.0)?;
        let asked = self.raft.overview_of(leader, LEADER_MAX).await;
        asked
            .inspect_err(|error| tracing::debug!(%error, "cannot get the cluster overview from the leader"))
            .ok()
    }

    /// Returns the leader that gets work done, as far as this master can tell: a leader without a majority is none.
    pub(in crate::server) fn working_leader(&self) -> Option<MasterId> {
        let leader = self.recent_leader().map(|(id, _)| MasterId(id));
        leader.filter(|id| *id != self.id || self.epoch().is_some())
    }

    /// Makes an overview of what this master knows, and returns it with the log that its ages and mutes are from. Without
    /// `recount`, the chunks are as they were last counted.
    pub(in crate::server) async fn make_overview(&self, recount: bool) -> Result<(Overview, HealthLog), WireError> {
        let counting = async {
            match recount {
                true => self.count_chunks(GATHER_MAX).await,
                false => self.memory.replica_counts.last(),
            }
        };
        let (counts, peers) = tokio::join!(counting, self.raft.peer_levels(GATHER_MAX));
        let status = self.status_with(&counts).await?;
        let (servers, view) = (self.server_rows().await?, self.raft.stale_view().await);
        let stored = read_many(view, |view| Ok(Stored::read(view, servers)?)).await?;
        let mut overview = Overview {
            leader: self.working_leader(),
            defaults: stored.defaults,
            chunks: counts.summary(),
            work: stored.work,
            activity: self.memory.health.activity.lock().periods.clone().into(),
            ..Overview::from_status(status, wall_ms())
        };
        self.add_masters(&mut overview, &peers);
        if overview.leader.is_some_and(|leader| !is_confirmed(leader, &overview)) && !self.has_majority().await {
            overview.leader = None;
        }
        self.add_servers(&mut overview, &stored, &counts).await;
        self.add_repair_pace(&mut overview, &stored.log);
        let facts = self.master_facts(&overview, &counts, &stored).await?;
        let of_paths = self.path_findings(&overview).await?;
        self.add_findings(&mut overview, &stored.log, facts, of_paths);
        Ok((overview, stored.log))
    }

    /// Adds which masters answer, their releases, and the space on their disks.
    fn add_masters(&self, overview: &mut Overview, peers: &BTreeMap<u64, PeerLevel>) {
        let (policy, mut voters) = self.memory.space.0.lock().clone();
        voters
            .entry(self.id.0)
            .or_insert_with(|| Voter::Said(self.raft.disk_space()));
        overview.are_masters_full = policy == WritePolicy::Closed;
        // A refused connection does not say which of its ends is the stale one. A leader has a majority that accepts it.
        let own_refusal = self.raft.metrics().refused.filter(|_| !overview.is_from_leader());
        for master in &mut overview.masters {
            if let Some(peer) = peers.get(&master.info.id.0) {
                let is_refusal = matches!(&peer.silent, Some(error) if error.code == ErrorCode::StaleDirectory);
                if let Some(history) = self.memory.probes.lock().masters.get_mut(&master.info.id) {
                    let code = peer.silent.as_ref().map(|error| error.code);
                    let is_closed = matches!(code, Some(ErrorCode::Unreachable | ErrorCode::Timeout));
                    history.record_raft(is_closed, monotonic());
                }
                master.level = peer.known;
                master.silent = peer.silent.as_ref().map(|error| error.message.clone());
                master.refused = master.silent.clone().filter(|_| is_refusal && own_refusal.is_none());
            } else if master.info.id == self.id {
                (master.level, master.refused) = (Some(LEVEL_KNOWN), own_refusal.clone());
            }
            if let Some(Voter::Said(space)) = voters.remove(&master.info.id.0) {
                master.disk = Some(MasterDisk {
                    directory: space.dir,
                    bytes_free: space.free,
                    bytes_needed: space.needed,
                    is_low: space.level != Level::Enough,
                });
            }
        }
    }

    /// Adds the chunkservers' admin states and reports, and leaves out those whose names other directories have taken over.
    async fn add_servers(&self, overview: &mut Overview, stored: &Stored, counts: &ReplicaCounts) {
        // Only the leader has inventories and current reports.
        let inventories = self.inventories().await.unwrap_or_default();
        let inventories: BTreeMap<_, _> = inventories.iter().map(|of| (of.server, of)).collect();
        let (rows, reports, now) = (&stored.servers, &self.memory.servers, monotonic());
        overview.servers.retain_mut(|server| {
            let id = server.info.server;
            let Some(row) = rows.get(id).filter(|row| !row.retired) else {
                return false;
            };
            server.admin_state = rows.conditions.get(&id).copied().map(Into::into).unwrap_or_default();
            server.damaged = counts.confirmed_damage.get(&id).copied().unwrap_or(0);
            if let Some(inventory) = inventories.get(&id) {
                (server.is_inventory_stopped, server.forgotten) = (inventory.stopped, inventory.forgotten);
                server.disks = reports.disks.shown(id, String::new(), row.incarnation, now).disks;
                let scrub = reports.scrubs.shown(id, String::new(), overview.term, now);
                let since = scrub.progress.last.map(|pass| pass.ended).or(scrub.progress.started);
                // As of the report, which may be from an earlier term of this master.
                let reported = overview.now.0.saturating_sub(scrub.age_ms.unwrap_or(0));
                server.scrub_age_ms = since.map(|since| reported.saturating_sub(since.0));
            }
            true
        });
        overview.servers.sort_by_key(|server| !server.is_in_trouble());
        overview.fleet = FleetSummary::of(&overview.servers);
        overview.fleet.days_left = days_left(&stored.log, overview);
    }

    /// Adds how long repair has made no progress, and how long it will take.
    fn add_repair_pace(&self, overview: &mut Overview, log: &HealthLog) {
        let (mut pace, now) = (self.memory.health.repair.lock(), monotonic());
        if !overview.is_from_leader() || !health::has_repair_work(overview) {
            *pace = None;
            return;
        }
        let pace = pace.get_or_insert_with(|| RepairPace::new(now, log.open.contains_key(checks::REPAIR_STUCK.code)));
        let readable = overview.chunks.groups.iter().filter(|group| group.good > 0);
        let replicas = readable.map(|group| u64::from(group.wanted.saturating_sub(group.good)) * group.chunks);
        let left = pace.time_for(replicas.sum(), now).filter(|_| overview.work.repairs > 0);
        overview.work.repair_left_ms = left.map(|left| Span(left).millis());
        overview.work.repair_stalled_ms = Some(Span(pace.stalled(now)).millis());
    }

    async fn master_facts(
        &self,
        overview: &Overview,
        counts: &ReplicaCounts,
        Stored { log, servers, .. }: &Stored,
    ) -> Result<MasterFacts, WireError> {
        let (mut facts, grace_max) = (MasterFacts::default(), self.settings().health.grace_max.0);
        facts.are_clients_suspended = self.read_stale(|view| keys::are_clients_suspended(view)).await?;
        facts.orphaned_keys = self.orphaned_keys().await?;
        facts.failing_workers = self.memory.worker_failures.failing(grace_max, monotonic());
        facts.configured_masters = self.configured_masters(overview);
        facts.access = self.access_facts().await?;
        let cluster = self.read_stale(|view| ClusterState::read(view)).await?;
        facts.lacks_lock_scope = cluster.is_some_and(|cluster| cluster.chosen_locks().is_none());
        facts.retired = retired(servers);
        // A server that is about to get its number back must not be proposed for removal.
        facts
            .retired
            .retain(|(_, server)| !self.processes().is_returning(*server, monotonic()));
        self.add_address_facts(overview, &mut facts);
        self.add_recovery_facts(&mut facts).await?;
        self.add_erasure_facts(&mut facts).await?;
        if overview.is_from_leader() {
            facts.unencrypted = self.unencrypted_servers(log).await?;
            facts.lacks_first_backup = self.lacks_first_backup().await?;
            let (leader, clocks) = (format!("m{}", self.id), &self.memory.health.clocks);
            facts.wrong_clocks = clocks.lock().wrong(leader, wall_ms(), monotonic());
            facts.shared_disks = self.shared_disks().await?;
            facts.slow_disks = self.slow_disks().await?;
            self.add_mirror_facts(&mut facts).await?;
            facts.full_tables = self.read_stale(|view| room::nearly_full(view)).await?;
            for loss in self.read_stale(|view| gabion_state::trash_space::losses(view)).await? {
                let (entries, bytes) = facts.trash_given_up;
                facts.trash_given_up = (entries + loss.entries, bytes.saturating_add(loss.bytes));
            }
            facts.misplaced_bytes = self.memory.classes.lock().stuck_bytes();
            facts.chunks_in_one_rack = counts.in_one_rack;
            let overdue = self.read_stale(|view| gabion_state::schedules::overdue(view, wall_ms()));
            facts.overdue_schedules = overdue.await?.len() as u64;
            let displaced = self.read_stale(|view| gabion_state::schedules::displaced(view));
            facts.displaced_schedules = displaced.await?.len() as u64;
            facts.uncounted_losses = self.uncounted_losses(overview, counts, log);
        }
        Ok(facts)
    }

    /// Describes the lost replicas that `counts` do not show. A loss first appears in a chunkserver's report, then in the rows, and
    /// then in a count. These are checked in the same order, so that a loss cannot slip through.
    ///
    /// A new leader upholds the finding that its predecessor has logged until it has compared the reports itself.
    fn uncounted_losses(&self, overview: &Overview, counts: &ReplicaCounts, log: &HealthLog) -> Vec<String> {
        let inventories = &self.memory.servers.inventories;
        let is_inherited = inventories.awaits_first_reports(overview.term, monotonic())
            && log.open.contains_key(checks::COUNTS_OUTDATED.code);
        let (mut losses, trackers) = (Vec::new(), inventories.servers.lock());
        for info in overview.servers.iter().map(|server| &server.info) {
            let tracker = trackers.get(&info.server).filter(|of| of.term == overview.term);
            match tracker.and_then(|tracker| tracker.lacks_replicas) {
                _ if info.health == Health::Lost => {}
                Some(true) => losses.push(format!("{} holds fewer replicas than it should", info.name)),
                None if is_inherited => losses.push(format!("the new leader has not checked {} yet", info.name)),
                Some(false) | None => {}
            }
        }
        if self.memory.replica_counts.has_loss_after(counts) {
            losses.push("replicas were lost after the chunks were last counted".to_owned());
        }
        losses
    }

    /// Adds the findings of the overview and of `facts`, and the `others`. Each is as old as this master has seen it, or as an earlier
    /// leader has logged it.
    fn add_findings(&self, overview: &mut Overview, log: &HealthLog, facts: MasterFacts, others: Vec<Finding>) {
        let (is_restore_open, thresholds) = (facts.is_restore_open, self.settings().health.thresholds());
        let (mut since, now) = (self.memory.health.since.lock(), monotonic());
        let before = std::mem::take(&mut *since);
        let mut age = |code: &str| {
            let began = before.get(code).copied().unwrap_or(now);
            since.insert(code.to_owned(), began);
            let logged = log
                .open
                .get(code)
                .map_or(0, |open| overview.now.0.saturating_sub(open.since.0));
            now.saturating_sub(began).max(Duration::from_millis(logged))
        };
        let mut findings = health::findings(overview, facts, &thresholds, &mut age);
        // Chunks that the masters do not know are expected after a restore.
        if is_restore_open {
            findings.retain(|finding| finding.code != checks::CHUNKS_FORGOTTEN.code);
        }
        // A master that only the leader cannot reach is reported as a broken link.
        if overview.leader.is_some() && self.masters_down(overview).is_empty() {
            findings.retain(|finding| finding.code != checks::MASTER_DOWN.code);
        }
        if let Some(down) = findings
            .iter_mut()
            .find(|finding| finding.code == checks::MASTER_DOWN.code)
        {
            down.summary += &self.closed_raft_ports();
        }
        let state_time = overview.now;
        let mut complete = |mut finding: Finding| {
            let age = age(&finding.code);
            finding.age_ms = Span(age).millis();
            if finding
                .check()
                .is_some_and(|check| age < check.grace.min(thresholds.grace_max))
            {
                finding.severity = Severity::Note;
            }
            let mute = log.mutes.get(&finding.code);
            let mute = mute.filter(|mute| mute.until > state_time && covers(mute, &finding));
            finding.muted_for_ms = mute.map(|mute| mute.until.0 - state_time.0);
            finding
        };
        overview.findings = findings.into_iter().chain(others).map(&mut complete).collect();
        // These come last, because they cover what the others do not explain.
        let failing = self.memory.health.failures.lock().findings(overview, now);
        overview.findings.extend(failing.into_iter().map(complete));
        health::sort(&mut overview.findings);
    }

    /// Returns how many masters the configuration files list. A chunkserver may list two addresses of one master, so its list
    /// counts only after a restore, when the master's own file is often written from scratch.
    fn configured_masters(&self, overview: &Overview) -> usize {
        let was_restored = Timeline::of_number(overview.term) > Timeline::FIRST;
        let (listed, _) = self.memory.probes.lock().most_listed;
        self.config.members.len().max(if was_restored { listed } else { 0 })
    }
}

/// Returns whether `leader` and a majority of the voters have responded while `overview` was made.
fn is_confirmed(leader: MasterId, overview: &Overview) -> bool {
    let voters = || overview.masters.iter().filter(|master| master.info.voter);
    let silent = || voters().filter(|master| master.silent.is_some());
    2 * silent().count() < voters().count() && silent().all(|master| master.info.id != leader)
}
