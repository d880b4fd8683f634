//! Encodes chunks: begins stripes, and commits or abandons them as the chunkservers report.
//!
//! Those reports are kept only in memory, so a new leader abandons the stripes that it finds unfinished.

pub(in crate::server) mod memory;
pub(in crate::server) mod orders;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::process::{monotonic, wall_ms};
use tokio::sync::Notify;

use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::memory::Memory;
use crate::server::requests::placement::seed;
use crate::server::shared::Master;
use gabion_plan::cluster_view::{ClusterView, Leaving};
use gabion_plan::erasure::progress::{Decision, Reports, decide, may_abandon, target};
use gabion_plan::erasure::sweep::{Sweep, SweepInput};
use gabion_plan::search::chunk_view;
use gabion_state::erasure::stripes::{self, StripeRows};
use gabion_state::erasure::{EncodingPlan, ErasureStep};
use gabion_state::key::ErasurePolicy;
use gabion_state::policies;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, Refusal, restored};

/// Interval of the rounds. A report or a new policy starts one earlier.
const INTERVAL: Duration = Duration::from_secs(1);
/// Least time between two rounds.
const REST_MIN: Duration = Duration::from_millis(20);
/// Commands that are proposed at one time, so that they share the syncs of the log.
const PROPOSALS_MAX: usize = 64;
/// Longest time for building and checking a stripe, besides the time that its chunk takes at [`SLOW_BYTES_PER_SECOND`].
const BUILD_TIME: Duration = Duration::from_secs(300);
/// What one stripe gets of a chunkserver that is busy with clients and with other stripes.
const SLOW_BYTES_PER_SECOND: u64 = 32 << 10;

/// What a scan takes over from the previous one.
#[derive(Debug, Default)]
struct EncoderState {
    sweep: Sweep,
    /// Since when this leader has known each uncommitted stripe.
    since: BTreeMap<ChunkId, Duration>,
}

/// What a round takes into account besides the rows.
struct ScanInput {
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

/// Turns replicated chunks into stripes.
pub(super) struct Encoder {
    term: u64,
    state: EncoderState,
}

impl Worker for Encoder {
    const NAME: &str = "encoding";
    const PACE: Pace = Pace::Scanning {
        rest: REST_MIN,
        interval: INTERVAL,
    };

    fn wake(memory: &Memory) -> Option<&Notify> {
        Some(&memory.encodings.wake)
    }

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        let scanned = self.scan(master, round).await;
        round.rest_after_scan();
        let scan = scanned?;
        self.propose(master, &scan).await?;
        if scan.has_more {
            round.repeat_within(Duration::ZERO);
        }
        Ok(())
    }
}

impl Encoder {
    pub(super) fn new(master: &Master, term: u64) -> Self {
        *master.memory.encodings.reports.lock() = Reports::default();
        Self {
            term,
            state: EncoderState::default(),
        }
    }

    /// Scans the rows on a thread that may wait for the disk. If that fails, the state is reset.
    async fn scan(&mut self, master: &Master, round: &Round) -> Result<Scan, WireError> {
        let has_work = master.read_stale(|view| {
            Ok(!policies::page::<ErasurePolicy>(view, None, 1)?.is_empty() || !stripes::encodings(view)?.is_empty())
        });
        if !has_work.await? {
            return Ok(Scan::default());
        }
        // The reports are read first: a damage report that came with one of them must be in the rows.
        let reports = master.memory.encodings.reports.lock().clone();
        let view = master.raft.stale_view().await;
        let input = ScanInput {
            fleet: master.repair_fleet().await?,
            reports,
            leaving: master.memory.servers.disks.leaving(),
            may_begin: !round.is_repair_busy && master.overruled().is_none(),
            now: monotonic(),
        };
        scan_with(view, &mut self.state, move |view, state| scan(view, &input, state)).await
    }

    /// Proposes the results of a round in the term in which they were planned.
    async fn propose(&mut self, master: &Master, scan: &Scan) -> Result<(), WireError> {
        let (term, sweep) = (self.term, &mut self.state.sweep);
        for ends in scan.ends.chunks(PROPOSALS_MAX) {
            let ending = ends
                .iter()
                .map(|(stripe, decision)| end_encoding(master, term, stripe, decision.clone()));
            for ((stripe, _), is_committed) in ends.iter().zip(try_join_all(ending).await?) {
                if !is_committed {
                    sweep.avoid(stripe.id, monotonic());
                }
            }
        }
        master.memory.encodings.reports.lock().keep_only(&scan.waiting);
        if !scan.plans.is_empty() {
            master.ensure_ids_unused().await?;
        }
        for plans in scan.plans.chunks(PROPOSALS_MAX) {
            let beginning = plans.iter().map(|plan| begin_encoding(master, term, plan.clone()));
            for (plan, has_begun) in plans.iter().zip(try_join_all(beginning).await?) {
                if !has_begun {
                    sweep.avoid(plan.chunk, monotonic());
                }
            }
        }
        Ok(())
    }
}

/// Begins a stripe. Returns whether the rows have allowed it.
async fn begin_encoding(master: &Master, term: u64, plan: EncodingPlan) -> Result<bool, WireError> {
    let chunk = plan.chunk;
    tracing::debug!(%chunk, targets = ?plan.targets, "starting to encode a chunk");
    let command = Command::Erasure(ErasureStep::Begin(plan));
    let begun = master.log(&command, Some(term)).await?.0;
    let log = |refusal: &Refusal| tracing::debug!(%chunk, %refusal, "cannot start encoding a chunk");
    Ok(begun.inspect_err(log).is_ok())
}

/// Commits or abandons a stripe. Returns whether it was committed.
async fn end_encoding(master: &Master, term: u64, stripe: &StripeRows, decision: Decision) -> Result<bool, WireError> {
    let chunk = stripe.id;
    match decision {
        Decision::Wait => return Ok(false),
        Decision::Abort(why) => tracing::info!(%chunk, why, "encoding aborted"),
        Decision::Reject(why) => report_rejection(master, stripe, &why).await?,
        Decision::Commit(shards) => {
            let command = Command::Erasure(ErasureStep::Commit { chunk, shards });
            match master.log(&command, Some(term)).await?.0 {
                Ok(_) => {
                    tracing::debug!(%chunk, scheme = %stripe.scheme(), "chunk encoded");
                    return Ok(true);
                }
                Err(wrong @ Refusal::ReplicaDiffers { .. }) => {
                    report_rejection(master, stripe, &wrong.to_string()).await?
                }
                Err(refusal) => tracing::info!(%chunk, why = %refusal, "encoding aborted"),
            }
        }
    }
    master
        .propose_in_term(term, &Command::Erasure(ErasureStep::Abort { chunk }))
        .await?;
    Ok(false)
}

/// Logs that a stripe is wrong, and keeps that for the health checks.
async fn report_rejection(master: &Master, stripe: &StripeRows, why: &str) -> Result<(), WireError> {
    let (rows, targets) = (master.server_rows().await?, stripe.shards.iter().filter_map(target));
    let names = targets.filter_map(|replica| Some(rows.get(replica.server)?.name.as_str()));
    let (chunk, servers) = (stripe.id, Vec::from_iter(names).join(", "));
    tracing::warn!(%chunk, servers, why, "a new stripe failed its check; the chunk keeps its replicas");
    let description = format!("the stripe of chunk {chunk} on {servers} failed its check: {why}");
    master.memory.encodings.reject(description, monotonic());
    Ok(())
}

/// Decides about the uncommitted stripes, and searches for more chunks to encode.
fn scan(rows: &dyn Rows, input: &ScanInput, state: &mut EncoderState) -> Result<Scan, RowsError> {
    let (mut scan, before) = (Scan::default(), std::mem::take(&mut state.since));
    for stripe in stripes::uncommitted(rows)? {
        let since = before.get(&stripe.id).copied().unwrap_or(input.now);
        let allowed = BUILD_TIME + Duration::from_secs(stripe.chunk.length / SLOW_BYTES_PER_SECOND);
        let decision = match decide(&input.fleet, &stripe, &input.reports, &input.leaving) {
            Decision::Wait if input.now > since + allowed => Decision::Abort("it timed out"),
            decision => decision,
        };
        let ends = match decision {
            Decision::Wait => false,
            Decision::Commit(_) => true,
            Decision::Abort(_) | Decision::Reject(_) => {
                chunk_view(rows, stripe.id)?.is_some_and(|chunk| may_abandon(&input.fleet, &chunk))
            }
        };
        if ends {
            scan.ends.push((stripe, decision));
        } else {
            state.since.insert(stripe.id, since);
            scan.waiting.push(stripe);
        }
    }
    if input.may_begin && !restored::is_open(rows)? {
        let sweep_input = SweepInput {
            fleet: &input.fleet,
            under_way: &scan.waiting,
            now: input.now,
            wall_ms: wall_ms(),
            seed: seed(),
        };
        (scan.plans, scan.has_more) = state.sweep.round(rows, &sweep_input)?;
    }
    Ok(scan)
}
