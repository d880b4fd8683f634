//! Searches for files in small or mostly overwritten chunks, and orders chunkservers to copy their bytes into large chunks. A large
//! chunk replaces the old ones when all its replicas exist.
//!
//! A compaction in progress is a row, and orders are made from the rows, so a new leader continues it. Memory holds only what may be
//! lost: the positions of the scans, the age of each compaction, and the chunkservers' results. They report those again when a new
//! leader repeats the orders.

pub(in crate::server) mod memory;
pub(in crate::server) mod orders;

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, Ino, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::CompactionStatus;
use gabion_protocol::process::{monotonic, write_time_us};
use tokio::sync::Notify;

use self::memory::CompactionReports;
use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::memory::Memory;
use crate::server::requests::placement::seed;
use crate::server::shared::{Master, read_many};
use gabion_plan::cluster_view::ClusterView;
use gabion_plan::compaction::sweep::{Found, Sweep, SweepInput, load};
use gabion_plan::compaction::{CompactionDecision, ReplicaResult, decide};
use gabion_raft::store::state_db::View;
use gabion_state::compaction::{self, CompactionStep};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, Refusal, read};

/// Interval of the rounds: no client waits for a compaction.
const INTERVAL: Duration = Duration::from_secs(1);
/// Least time between two rounds, however often one is asked for.
const REST_MIN: Duration = Duration::from_millis(100);
/// Longest time for one compaction: enough for some two hundred inputs on a busy disk.
const BUILD_TIME: Duration = Duration::from_secs(180);
/// Most files that are counted as waiting for compaction.
const WAITING_MAX: usize = 1000;

/// What a scan takes over from the previous one.
#[derive(Debug, Default)]
struct CompactorState {
    sweep: Sweep,
    /// Since when this leader has known each compaction in progress.
    since: BTreeMap<ChunkId, Duration>,
}

/// The result of one round.
#[derive(Debug, Default)]
struct CompactionScan {
    /// Compactions that end: their file, how, and the large chunk.
    ends: Vec<(Ino, CompactionDecision, ChunkId)>,
    found: Found,
}

/// Compacts files.
pub(super) struct Compactor {
    term: u64,
    state: CompactorState,
}

impl Worker for Compactor {
    const NAME: &str = "compaction";
    const PACE: Pace = Pace::Scanning {
        rest: REST_MIN,
        interval: INTERVAL,
    };

    fn wake(memory: &Memory) -> Option<&Notify> {
        Some(&memory.compactions.wake)
    }

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        let scanned = self.scan(master, round).await;
        round.rest_for_servers(master.server_rows().await.map_or(0, |servers| servers.list.len()));
        round.rest_after_scan();
        let scan = scanned?;
        if scan.found.is_unfinished || !scan.ends.is_empty() {
            round.repeat_within(Duration::ZERO);
        }
        self.propose(master, scan).await
    }
}

impl Compactor {
    pub(super) fn new(master: &Master, term: u64) -> Self {
        *master.memory.compactions.reports.lock() = CompactionReports::default();
        Self {
            term,
            state: CompactorState::default(),
        }
    }

    /// Scans the rows on a thread that may wait for the disk. If that fails, or there is nothing to scan, the state is reset.
    async fn scan(&mut self, master: &Master, round: &Round) -> Result<CompactionScan, WireError> {
        let any = master.read_stale(|view| {
            Ok(!compaction::under_way(view)?.is_empty() || !compaction::fragmented(view, None, 1)?.is_empty())
        });
        if !any.await? {
            self.state = CompactorState::default();
            return Ok(CompactionScan::default());
        }
        let view = master.raft.stale_view().await;
        let results = master.memory.compactions.reports.lock().results.clone();
        let may_begin = !round.is_repair_busy;
        let fleet = master.repair_fleet().await?;
        let scanning = move |view: &View, state: &mut _| scan(view, &fleet, &results, state, may_begin);
        let scan = scan_with(view, &mut self.state, scanning).await?;
        let results = &mut master.memory.compactions.reports.lock().results;
        results.retain(|(chunk, _), _| self.state.since.contains_key(chunk));
        Ok(scan)
    }

    /// Proposes the results of a round in the term in which they were planned.
    async fn propose(&mut self, master: &Master, scan: CompactionScan) -> Result<(), WireError> {
        let term = self.term;
        for (file, verdict, chunk) in scan.ends {
            // `None` means that the file has changed.
            let problem = match verdict {
                CompactionDecision::Wait => continue,
                CompactionDecision::GiveUp(why) => Some(why.to_owned()),
                CompactionDecision::FileChanged => None,
                CompactionDecision::Exchange(seal) => {
                    let (length, command) = (seal.length, Command::Merge(CompactionStep::Commit { seal }));
                    match master.log(&command, Some(term)).await?.0 {
                        Ok(_) => {
                            tracing::debug!(%file, %chunk, length, "compaction finished");
                            master.memory.compactions.reports.lock().done += 1;
                            continue;
                        }
                        Err(Refusal::ExtentsChanged { .. }) => None,
                        Err(refusal) => Some(refusal.to_string()),
                    }
                }
            };
            let why = problem.as_deref().unwrap_or("the file has changed");
            // A write spoils only the bytes that it overwrites, so the rest of the file need not wait.
            if problem.is_none() {
                tracing::debug!(%file, %chunk, why, "compaction aborted");
            } else {
                tracing::info!(%file, %chunk, why, "compaction aborted");
                self.state.sweep.avoid(file, monotonic());
            }
            let command = Command::Merge(CompactionStep::Abort { chunk });
            master.propose_in_term(term, &command).await?;
        }
        for (file, changed) in scan.found.settled {
            let command = Command::Merge(CompactionStep::MarkFileDone { file, changed });
            master.propose_in_term(term, &command).await?;
        }
        if !scan.found.plans.is_empty() {
            master.ensure_ids_unused().await?;
        }
        for plan in scan.found.plans {
            let file = plan.file;
            tracing::debug!(%file, ranges = plan.ranges.len(), targets = ?plan.targets, "starting compaction");
            let begun_us = write_time_us();
            let command = Command::Merge(CompactionStep::Gather { plan, begun_us });
            if let Err(refusal) = master.log(&command, Some(term)).await?.0 {
                tracing::debug!(%file, %refusal, "cannot start compaction");
                if !matches!(refusal, Refusal::ExtentsChanged { .. }) {
                    self.state.sweep.avoid(file, monotonic());
                }
            }
        }
        Ok(())
    }
}

/// Returns how many compactions are done, in progress and waiting.
pub(in crate::server) async fn counts(master: &Master) -> Result<CompactionStatus, WireError> {
    let done = master.memory.compactions.reports.lock().done;
    read_many(master.raft.stale_view().await, move |view| {
        Ok(CompactionStatus {
            done,
            under_way: compaction::under_way(view)?.len() as u64,
            waiting: compaction::fragmented(view, None, WAITING_MAX)?.len() as u64,
        })
    })
    .await
}

/// Decides about the compactions in progress, and, if `may_begin`, searches for files that need one.
fn scan(
    rows: &dyn Rows,
    fleet: &ClusterView,
    results: &BTreeMap<(ChunkId, ReplicaNumber), ReplicaResult>,
    state: &mut CompactorState,
    may_begin: bool,
) -> Result<CompactionScan, RowsError> {
    let under_way = compaction::under_way(rows)?;
    let (mut since, now) = (BTreeMap::new(), monotonic());
    let mut building: BTreeMap<ServerId, usize> = BTreeMap::new();
    let mut scan = CompactionScan::default();
    for (id, row) in &under_way {
        let Some(chunk) = read::chunk(rows, *id)? else { continue };
        let began = *state.since.get(id).unwrap_or(&now);
        since.insert(*id, began);
        for copy in &chunk.replicas {
            *building.entry(copy.server).or_default() += load(row.length());
        }
        let of = |number| results.get(&(*id, number)).copied();
        let is_lost = |server| fleet.standing(server).needs_replacing();
        let age = now.saturating_sub(began);
        let verdict = match decide((*id, row), &chunk, of, is_lost) {
            CompactionDecision::Wait if age > BUILD_TIME => CompactionDecision::GiveUp("the compaction timed out"),
            // This check reads all inputs, and most compactions end sooner.
            CompactionDecision::Wait if age > 2 * INTERVAL && !compaction::is_current(rows, row)? => {
                CompactionDecision::FileChanged
            }
            verdict => verdict,
        };
        if verdict != CompactionDecision::Wait {
            scan.ends.push((row.file, verdict, *id));
        }
    }
    state.since = since;
    if may_begin {
        let input = SweepInput {
            fleet,
            under_way: &under_way,
            building,
            now,
            state_now: read::now(rows)?,
            seed: seed(),
        };
        scan.found = state.sweep.round(rows, &input)?;
    }
    Ok(scan)
}
