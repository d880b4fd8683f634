//! The leader's task that encodes chunks: it begins stripes, and commits or abandons them as the chunkservers report.
//!
//! Those reports are kept only in memory, so a new leader abandons the stripes that it finds unfinished. Proposals are bound to the
//! term in which they were planned. Repair goes first: no stripe is begun while it has work.

pub(in crate::server) mod memory;
pub(in crate::server) mod orders;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::process::{monotonic, wall_ms};

use crate::server::requests::placement::seed;
use crate::server::shared::{Master, read_many};
use crate::server::workers::rounds::{next_round, rest_after};
use gabion_plan::cluster_view::{ClusterView, Leaving};
use gabion_plan::erasure::progress::{Decision, Reports, decide, may_abandon, target};
use gabion_plan::erasure::sweep::{Sweep, SweepInput};
use gabion_plan::search::chunk_view;
use gabion_state::erasure::stripes::{self, StripeRows};
use gabion_state::erasure::{EncodingPlan, ErasureStep, policies};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, Refusal, read, restored};

/// Interval of the rounds. A report or a new policy starts one earlier.
const LOOK: Duration = Duration::from_secs(1);
/// Least time between two rounds.
const LOOK_MIN: Duration = Duration::from_millis(20);
/// Commands that are proposed at one time, so that they share the syncs of the log.
const PROPOSALS_MAX: usize = 64;
/// Longest time for building and checking a stripe, besides the time that its chunk takes at [`SLOW_BYTES_PER_SECOND`].
const BUILD_TIME: Duration = Duration::from_secs(300);
/// What one stripe gets of a chunkserver that is busy with clients and with other stripes.
const SLOW_BYTES_PER_SECOND: u64 = 32 << 10;

/// What a leader keeps in memory from one round to the next.
#[derive(Debug, Default)]
struct EncoderState {
    sweep: Sweep,
    /// Since when this leader has known each uncommitted stripe.
    since: BTreeMap<ChunkId, Duration>,
}

/// What a round takes into account besides the rows.
struct Scene {
    fleet: ClusterView,
    reports: Reports,
    leaving: Leaving,
    may_begin: bool,
    now: Duration,
}

/// The result of one round.
#[derive(Default)]
struct Scan {
    ends: Vec<(StripeRows, Decision)>,
    waiting: Vec<StripeRows>,
    plans: Vec<EncodingPlan>,
    /// Whether the next round should follow soon, because rows are left to scan.
    has_more: bool,
}

/// Encodes chunks for as long as this master leads in `term`.
pub(in crate::server) async fn lead(master: &Master, term: u64) {
    *master.memory.encodings.reports.lock() = Reports::default();
    let (mut state, mut rest) = (EncoderState::default(), LOOK_MIN);
    loop {
        if next_round(rest, LOOK, &master.memory.encodings.wake).await.is_none() {
            continue;
        }
        let began = monotonic();
        let scanned = master.scan_for_encoding(&mut state).await;
        rest = LOOK_MIN.max(rest_after(began));
        let proposed = match scanned {
            Ok(scan) => master.propose_encodings(term, scan, &mut state.sweep).await,
            Err(error) => Err(error),
        };
        if let Err(error) = proposed {
            tracing::debug!(%error, "cannot make progress with erasure coding");
        }
    }
}

impl Master {
    /// Runs one round on a thread that may wait for the disk. If that fails, `state` is forgotten.
    async fn scan_for_encoding(&self, state: &mut EncoderState) -> Result<Scan, WireError> {
        let has_work = self
            .read_stale(|view| Ok(!policies::page(view, None, 1)?.is_empty() || !stripes::encodings(view)?.is_empty()));
        if !has_work.await? {
            return Ok(Scan::default());
        }
        // The reports are read first: a damage report that came with one of them must be in the rows.
        let reports = self.memory.encodings.reports.lock().clone();
        let view = self.raft.stale_view().await;
        let scene = Scene {
            fleet: self.repair_fleet().await?,
            reports,
            leaving: self.memory.servers.disks.leaving(),
            may_begin: !self.memory.repairs.is_busy() && self.overruled().is_none(),
            now: monotonic(),
        };
        let mut taken = std::mem::take(state);
        let (scan, taken) = read_many(view, move |view| Ok((scan(view, &scene, &mut taken)?, taken))).await?;
        *state = taken;
        Ok(scan)
    }

    /// Proposes the results of a round in the term in which they were planned.
    async fn propose_encodings(&self, term: u64, scan: Scan, sweep: &mut Sweep) -> Result<(), WireError> {
        for ends in scan.ends.chunks(PROPOSALS_MAX) {
            let ending = ends
                .iter()
                .map(|(stripe, decision)| self.end_encoding(term, stripe, decision.clone()));
            for ((stripe, _), is_committed) in ends.iter().zip(try_join_all(ending).await?) {
                if !is_committed {
                    sweep.avoid(stripe.id, monotonic());
                }
            }
        }
        self.memory.encodings.reports.lock().keep_only(&scan.waiting);
        if !scan.plans.is_empty() {
            self.ensure_ids_unused().await?;
        }
        for plans in scan.plans.chunks(PROPOSALS_MAX) {
            let beginning = plans.iter().map(|plan| self.begin_encoding(term, plan.clone()));
            for (plan, has_begun) in plans.iter().zip(try_join_all(beginning).await?) {
                if !has_begun {
                    sweep.avoid(plan.chunk, monotonic());
                }
            }
        }
        if scan.has_more {
            self.memory.encodings.wake.notify_one();
        }
        Ok(())
    }

    /// Begins a stripe. Returns whether the rows have allowed it.
    async fn begin_encoding(&self, term: u64, plan: EncodingPlan) -> Result<bool, WireError> {
        let chunk = plan.chunk;
        tracing::debug!(%chunk, targets = ?plan.targets, "starting to encode a chunk");
        let reply = self
            .log(&Command::Erasure(ErasureStep::Begin(plan)), Some(term))
            .await?;
        let begun = reply
            .0
            .inspect_err(|refusal| tracing::debug!(%chunk, %refusal, "cannot start encoding a chunk"));
        Ok(begun.is_ok())
    }

    /// Commits or abandons a stripe. Returns whether it was committed.
    async fn end_encoding(&self, term: u64, stripe: &StripeRows, decision: Decision) -> Result<bool, WireError> {
        let chunk = stripe.id;
        match decision {
            Decision::Wait => return Ok(false),
            Decision::Abort(why) => tracing::info!(%chunk, why, "encoding aborted"),
            Decision::Reject(why) => self.report_rejection(stripe, &why).await?,
            Decision::Commit(shards) => {
                let command = Command::Erasure(ErasureStep::Commit { chunk, shards });
                match self.log(&command, Some(term)).await?.0 {
                    Ok(_) => {
                        tracing::debug!(%chunk, scheme = %stripe.scheme(), "chunk encoded");
                        return Ok(true);
                    }
                    Err(wrong @ Refusal::ReplicaDiffers { .. }) => {
                        self.report_rejection(stripe, &wrong.to_string()).await?
                    }
                    Err(refusal) => tracing::info!(%chunk, why = %refusal, "encoding aborted"),
                }
            }
        }
        self.propose_in_term(term, &Command::Erasure(ErasureStep::Abort { chunk }))
            .await?;
        Ok(false)
    }

    /// Logs that a stripe is wrong, and keeps that for the health checks.
    async fn report_rejection(&self, stripe: &StripeRows, why: &str) -> Result<(), WireError> {
        let servers: Vec<_> = stripe
            .shards
            .iter()
            .filter_map(target)
            .map(|replica| replica.server)
            .collect();
        let names = self.read_stale(move |view| {
            let rows = servers
                .iter()
                .filter_map(|server| read::server(view, *server).transpose());
            rows.map(|row| Ok(row?.name)).collect::<Result<Vec<_>, _>>()
        });
        let (chunk, servers) = (stripe.id, names.await?.join(", "));
        tracing::warn!(%chunk, servers, why, "a new stripe failed its check; the chunk keeps its replicas");
        let description = format!("the stripe of chunk {chunk} on {servers} failed its check: {why}");
        self.memory.encodings.reject(description, monotonic());
        Ok(())
    }
}

/// Decides about the uncommitted stripes, and searches for more chunks to encode.
fn scan(rows: &dyn Rows, scene: &Scene, state: &mut EncoderState) -> Result<Scan, RowsError> {
    let (mut scan, before) = (Scan::default(), std::mem::take(&mut state.since));
    for stripe in stripes::uncommitted(rows)? {
        let since = before.get(&stripe.id).copied().unwrap_or(scene.now);
        let allowed = BUILD_TIME + Duration::from_secs(stripe.chunk.length / SLOW_BYTES_PER_SECOND);
        let decision = match decide(&scene.fleet, &stripe, &scene.reports, &scene.leaving) {
            Decision::Wait if scene.now > since + allowed => Decision::Abort("it timed out"),
            decision => decision,
        };
        let ends = match decision {
            Decision::Wait => false,
            Decision::Commit(_) => true,
            Decision::Abort(_) | Decision::Reject(_) => {
                chunk_view(rows, stripe.id)?.is_some_and(|chunk| may_abandon(&scene.fleet, &chunk))
            }
        };
        if ends {
            scan.ends.push((stripe, decision));
        } else {
            state.since.insert(stripe.id, since);
            scan.waiting.push(stripe);
        }
    }
    if scene.may_begin && !restored::is_open(rows)? {
        let input = SweepInput {
            fleet: &scene.fleet,
            under_way: &scan.waiting,
            now: scene.now,
            wall_ms: wall_ms(),
            seed: seed(),
        };
        (scan.plans, scan.has_more) = state.sweep.round(rows, &input)?;
    }
    Ok(scan)
}
