//! The leader's part in repair: it searches for chunks that need repair, proposes what the planner decides, sends replicate
//! orders with the answers to heartbeats, and handles their results.
//!
//! What counts is in the log: the orders are made from its rows, so a new leader goes on where the old one stopped. In memory
//! there is only what may be lost: the position of the search, the source that each replica is read from, the time since when
//! it has been in progress, and the servers that failed to make one. Proposals are bound to the term in which they were
//! planned.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::{BATCH_ROWS_MAX, REPLICATE_ORDERS_MAX, REPLICATION_SOURCES_MAX};
use gabion_protocol::messages::master::{LEVEL_MENDING, Order, ReplicaSource, ReplicateOrder};
use gabion_protocol::process::monotonic;
use gabion_protocol::token::Token;

use super::rounds::{next_round, rest_for};
use crate::replica_digests::ServerSession;
use crate::server::access::{OrderAccess, Signer};
use crate::server::memory::repairs::RepairState;
use crate::server::requests::placement::seed;
use crate::server::shared::{Master, batches, read_with};
use gabion_plan::cluster_view::{Budget, ClusterView, Policy, Server, ServerAvailability};
use gabion_plan::hold_back::SMALL_FLEET_MAX;
use gabion_plan::recount::Recount;
use gabion_plan::repair::{self as planner, Assigned, Plan};
use gabion_plan::search::{Hints, REPLICATIONS_MAX, Search, chunk_view};
use gabion_raft::store::state_db::View;
use gabion_state::erasure::ErasureStep;
use gabion_state::key::{self, ReplicaState, ReplicationKey};
use gabion_state::repair::{REPAIR_BATCH_MAX, replications_on};
use gabion_state::reply::Outcome;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, balance, read};

/// Interval of the rounds: a chunk in need waits for seconds anyway, so half of one more does not matter.
const LOOK: Duration = Duration::from_millis(500);
/// Interval of the rounds while the replicas of a lost server are scanned.
const WALKING: Duration = Duration::from_millis(100);
/// Interval of the rounds after one in which nothing could be done, as long as no server changes its availability.
const STUCK: Duration = Duration::from_secs(5);

/// The result of one round.
struct Look {
    search: Search,
    plan: Plan,
    /// Whether replicas are in progress.
    copying: bool,
}

/// Repairs chunks for as long as this master leads in `term`.
pub(super) async fn lead(master: &Master, term: u64) {
    *master.memory.repairs.state.lock() = RepairState::default();
    master.memory.repairs.busy.store(true, Ordering::Relaxed);
    let mut search = Search::default();
    let mut standings: (Vec<(ServerId, ServerAvailability)>, bool) = Default::default();
    let (mut pause, mut rested) = (LOOK, Duration::ZERO);
    let (mut rest, mut recount) = (Duration::ZERO, Recount::new(monotonic()));
    loop {
        let Some(woken) = next_round(std::mem::take(&mut rest), pause, &master.memory.repairs.wake).await else {
            continue;
        };
        let view = master.raft.stale_view().await;
        let fleet = match master.repair_fleet().await {
            Ok(fleet) => fleet,
            Err(error) => {
                tracing::debug!(%error, "cannot scan for chunks to repair");
                continue;
            }
        };
        if recount.is_due(&fleet, monotonic()) {
            master.memory.replica_counts.outdate();
        }
        // Also whether replicas may be moved: if not any more, those in progress are abandoned.
        let now = (fleet.standings().collect(), fleet.moves());
        if !woken && now == standings && monotonic() < rested {
            continue;
        }
        standings = now;
        let (began, least_rest) = (monotonic(), rest_for(standings.0.len()));
        let look = match master.plan_repairs(view, std::mem::take(&mut search), fleet).await {
            Ok(look) => look,
            Err(error) => {
                tracing::warn!(%error, "cannot scan for chunks to repair");
                continue;
            }
        };
        search = look.search;
        if search.is_backlogged() {
            // Each finished copy starts a round, so a large repair would otherwise take a whole core from clients.
            rest = monotonic().saturating_sub(began).min(LOOK);
        } else if !search.is_walking() {
            rest = least_rest;
        }
        let busy = !look.plan.adds.is_empty() || look.copying || search.is_walking();
        master.memory.repairs.busy.store(busy, Ordering::Relaxed);
        let idle = look.plan.is_empty() && !look.copying;
        pause = if search.is_walking() { WALKING } else { LOOK };
        rested = if idle && pause == LOOK {
            monotonic() + STUCK
        } else {
            Duration::ZERO
        };
        if let Err(error) = master.carry_out(term, look.plan).await {
            tracing::debug!(%error, "cannot record planned chunk repairs in the metadata");
        }
    }
}

impl Master {
    /// Returns the chunkservers and the repair policy as the planner takes them. Take the view to plan with before
    /// this: a later one may have replicas that wrongly count as verified here.
    pub(in crate::server) async fn repair_fleet(&self) -> Result<ClusterView, WireError> {
        let moves = self.read_stale(|view| balance::runs(view)).await?;
        let (rows, now) = (self.server_rows().await?, monotonic());
        let (servers, candidates) = (&rows.list, self.candidates(&rows.list, &rows.conditions, now));
        let term = self.raft.established_term();
        let vouched = |server: ServerId, since: Duration| {
            let stay = term.map(|term| ServerSession { term, since });
            stay.map(|stay| self.replica_digests.verified_replicas(server, stay))
                .unwrap_or_default()
        };
        let is_large = candidates.iter().filter(|of| !of.retired).count() > SMALL_FLEET_MAX;
        let failed_disks = self.fleet.read(|fleet| {
            let has_failed_disk = |(id, row): &&(ServerId, key::Server)| {
                fleet
                    .seen(*id, row.incarnation)
                    .is_some_and(|seen| seen.load.disks_failed > 0)
            };
            servers.iter().filter(has_failed_disk).map(|(id, _)| *id).collect()
        });
        let servers = self.fleet.read(|fleet| {
            let both = servers.iter().zip(candidates);
            let server = |((id, row), candidate): (&(ServerId, _), _)| {
                let row: &key::Server = row;
                let seen = fleet.seen(*id, row.incarnation);
                Server {
                    candidate,
                    health: fleet.health(*id, row.incarnation, now),
                    silent: fleet.silence(*id, row.incarnation, now).unwrap_or_default(),
                    steady: seen.map_or(Duration::ZERO, |seen| now.saturating_sub(seen.steady_since)),
                    flapping: seen.is_some_and(|seen| seen.is_flapping(now)),
                    verified_replicas: seen.map(|seen| vouched(*id, seen.steady_since)).unwrap_or_default(),
                }
            };
            both.map(server).collect()
        });
        let settings = self.settings();
        let repair = &settings.repair;
        let policy = Policy {
            suspect: settings.timing.suspect.0,
            urgent: repair.urgent.0,
            budget: Budget {
                source: repair.source.0,
                target: repair.target.0,
                cluster: settings.repair_budget(is_large),
            },
            moves,
        };
        let fleet = ClusterView::new(servers, policy).holding_back(repair.hold_back.0);
        Ok(fleet
            .following_disks(settings.repair_follows_disks())
            .with_failed_disks(failed_disks))
    }

    /// Searches for chunks and plans their repair, on a thread that may wait for the disk.
    async fn plan_repairs(&self, view: View, mut search: Search, fleet: ClusterView) -> Result<Look, WireError> {
        let (now, seed) = (monotonic(), seed());
        let mut state = self.memory.repairs.state.lock().copy_for_round();
        state.asked.retain(|_, until| *until > now);
        let hints = Hints {
            leaving: self.memory.disks.leaving(),
            asked: state.asked.keys().copied().collect(),
            misplaced: Arc::clone(&self.memory.replica_counts.last().misplaced),
        };
        let (looked, mends_left) = (hints.leaving.clone(), self.memory.repairs.mends_left(now));
        let rereading = self.memory.rereads.for_round(now);
        let looking = read_with(view, move |view| {
            let look = search.round(view, &fleet, &hints, now).and_then(|mut chunks| {
                let mut progress = state.count_in_progress(&fleet, &chunks, now);
                progress.rereading = rereading;
                if read::level(view)? >= LEVEL_MENDING {
                    progress.mends_left = mends_left;
                }
                let plan = planner::plan(&fleet, &chunks, &progress, seed);
                plan.last_resorts.iter().for_each(|chunk| state.retries.begin(*chunk));
                let look = Look {
                    search,
                    plan,
                    copying: progress.cluster > 0,
                };
                // Shards that cannot move would fill the list of leaving replicas. Their servers report them again later.
                chunks.retain(|view| !view.leaving.is_empty() && !fleet.is_stranded_shard(view));
                Ok((look, chunks))
            });
            (state, look)
        });
        let (_, (state, look)) = looking.await?;
        self.memory.repairs.state.lock().put_back(state, now);
        let (look, chunks) = look?;
        self.memory.disks.have_left(&looked, &chunks);
        Ok(look)
    }

    /// Proposes `plan` in the term in which it was made.
    async fn carry_out(&self, term: u64, plan: Plan) -> Result<(), WireError> {
        let Plan {
            adds,
            sources,
            give_ups,
            drops,
            decoded,
            mends,
            rereads,
            last_resorts,
        } = plan;
        for chunk in last_resorts {
            tracing::warn!(%chunk, "repairing a chunk with the intact blocks of damaged replicas or shards");
        }
        self.memory.repairs.begin_mends(&mends, monotonic());
        self.memory.rereads.begin(rereads, monotonic());
        Arc::make_mut(&mut self.memory.repairs.state.lock().assigned).extend(sources);
        if adds.len() + give_ups.len() + drops.len() > 0 {
            let (added, given_up, dropped) = (adds.len(), give_ups.len(), drops.len());
            tracing::info!(added, given_up, dropped, "repairing chunks");
        }
        for add in &adds {
            tracing::debug!(chunk = %add.chunk, targets = ?add.targets, "adding a replica");
            self.fleet.placed(&add.targets);
        }
        for (chunk, server, _) in &give_ups {
            tracing::debug!(%chunk, %server, "abandoning an unfinished replica");
        }
        for drop in &drops {
            tracing::debug!(chunk = %drop.chunk, server = %drop.server, "dropping a replica");
        }
        if !adds.is_empty() {
            self.ensure_ids_unused().await?;
        }
        let give_ups = batches(&give_ups, BATCH_ROWS_MAX, |replicas| Command::ReplicasAbandoned {
            replicas,
        });
        let adds = batches(&adds, REPAIR_BATCH_MAX, |plans| Command::AddReplicas { plans });
        let drops = batches(&drops, REPAIR_BATCH_MAX, |drops| Command::DropReplicas { drops });
        let ends = batches(&decoded, REPAIR_BATCH_MAX, |chunks| {
            Command::Erasure(ErasureStep::End { chunks })
        });
        // The commands do not depend on each other, so they can share the syncs of the log.
        let commands = Vec::from_iter(give_ups.chain(adds).chain(drops).chain(ends));
        let outcomes = try_join_all(commands.iter().map(|command| self.propose_in_term(term, command)));
        outcomes.await?.iter().for_each(log_refused);
        Ok(())
    }
}

/// Logs the repairs that the rows did not allow.
pub(in crate::server) fn log_refused(outcome: &Outcome) {
    if let Outcome::Repaired { refused } = outcome {
        for (chunk, refusal) in refused {
            tracing::info!(%chunk, %refusal, "a planned chunk repair was rejected; the leader will plan a new one");
        }
    }
}

/// Returns the replicas to order next. While a server has something to repair, it gets no orders for replicas that are only
/// moved to it: it forgets those it has not begun, and they are ordered again later.
fn urgent_first(rows: &dyn Rows, keys: Vec<ReplicationKey>) -> Result<Vec<ReplicationKey>, RowsError> {
    let (mut repairs, mut moves) = (Vec::new(), Vec::new());
    for key in keys {
        let is_move = balance::of(rows, key.chunk)?.is_some_and(|row| row.target_replica == key.number);
        if is_move { &mut moves } else { &mut repairs }.push(key);
    }
    let mut first = if repairs.is_empty() { moves } else { repairs };
    first.truncate(REPLICATE_ORDERS_MAX);
    Ok(first)
}

/// Returns the orders to make replicas on a chunkserver, each with the chunkservers to read from and the tokens for that. Each
/// replica is read from the server `assigned` to it first. If the server's copies are `known`, they are looked up instead of
/// scanned for. The damaged replicas `mends` get the same kind of order.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub(in crate::server) fn replicate_orders(
    rows: &dyn Rows,
    access: &OrderAccess,
    assigned: &Assigned,
    known: Option<&[ReplicationKey]>,
    mends: &[ReplicationKey],
) -> Result<Vec<Order>, RowsError> {
    let if_stored = |key: &ReplicationKey| key::get(rows, key).map(|row| row.map(|_| key.clone())).transpose();
    let keys = match known {
        Some(known) => known.iter().filter_map(if_stored).collect::<Result<_, _>>()?,
        None => replications_on(rows, access.target, REPLICATIONS_MAX)?,
    };
    let mut keys = urgent_first(rows, keys)?;
    for key in mends {
        // A replica that has been dropped meanwhile must not be created again.
        let state = read::chunk(rows, key.chunk)?.and_then(|chunk| chunk.replica_state(key.server, key.number));
        keys.extend((state == Some(ReplicaState::Live)).then(|| key.clone()));
    }
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let mut signer = access.signer(rows)?;
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        let first = assigned.get(&(key.chunk, access.target));
        found.extend(replicate_order(rows, &key, access, &mut signer, first)?);
    }
    let accesses = signer.accesses();
    let orders = found.into_iter().map(|(mut order, tokens)| {
        let sources = tokens.into_iter().filter_map(|token| {
            let access = accesses.iter().find(|of| of.server == token.grant.server)?.clone();
            Some(ReplicaSource { access, token })
        });
        order.sources = sources.take(REPLICATION_SOURCES_MAX).collect();
        Order::Replicate(order)
    });
    Ok(orders.collect())
}

/// Returns the order for the replica `key`, still without sources, and the tokens to read the chunk: healthy servers come first,
/// and `first` before others like it. If the chunk has a stripe or is a shard, the target follows them as its own proxy, which tells
/// it to decode the bytes. Damaged replicas are sources only if no healthy one is left, or if the order is to mend a replica.
fn replicate_order(
    rows: &dyn Rows,
    key: &ReplicationKey,
    access: &OrderAccess,
    signer: &mut Signer<'_>,
    first: Option<&ServerId>,
) -> Result<Option<(ReplicateOrder, Vec<Token>)>, RowsError> {
    let Some(view) = chunk_view(rows, key.chunk)? else {
        return Ok(None);
    };
    let mut sources = access.sources(&view, signer)?;
    sources.retain(|source| !source.is_proxy());
    sources.sort_by_key(|source| (!source.healthy, Some(&source.server) != first));
    let healthy = sources.iter().take_while(|source| source.healthy).count();
    // The only healthy source of a mend may have bad blocks that nobody has found yet.
    let is_mend = view.damaged.contains(&access.target);
    // Decoding reads the damaged replicas of a shard anyway.
    if (healthy == 0 || is_mend) && !view.damaged.is_empty() && !view.chunk.is_shard() {
        sources = signer.replicas_of(view.id, &view.chunk, &[], &access.fleet)?;
        sources.sort_by_key(|source| (!source.healthy, view.damaged.contains(&source.server)));
    }
    sources.retain(|source| source.server != access.target);
    if view.stripe.is_some() {
        let at = healthy.min(REPLICATION_SOURCES_MAX - 1).min(sources.len());
        sources.splice(
            at..at,
            signer.proxy(view.id, &view.chunk, access.target, &access.fleet)?,
        );
    }
    let order = ReplicateOrder {
        chunk: key.chunk,
        generation: view.chunk.generation,
        replica: key.number,
        length: view.chunk.length,
        crc: view.chunk.crc,
        sources: Vec::new(),
    };
    Ok(Some((order, sources.into_iter().map(|source| source.token).collect())))
}
