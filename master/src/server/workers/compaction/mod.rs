//! The leader's part in compaction. It searches for files in small or mostly overwritten chunks, and has chunkservers copy their
//! bytes into large chunks. A large chunk takes the place of the old ones when all its replicas are there.
//!
//! What counts is in the log: a compaction in progress is a row, so a new leader goes on, and orders are made from the rows.
//! In memory there is only what may be lost: the positions of the scans, the time since when a compaction has been known, and
//! what servers reported of its replicas; they report it again to a new leader that sends the same orders. Proposals are bound
//! to the term in which they were planned. Repair goes first: no compaction begins while it has work.

pub(in crate::server) mod memory;
pub(in crate::server) mod orders;

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, Ino, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::Response;
use gabion_protocol::process::{monotonic, write_time_us};

use self::memory::CompactionReports;
use super::rounds::{next_round, rest_after, rest_for};
use crate::server::requests::placement::seed;
use crate::server::shared::{Master, read_many};
use gabion_plan::cluster_view::ClusterView;
use gabion_plan::compaction::sweep::{Found, Sweep, SweepInput, load};
use gabion_plan::compaction::{CompactionDecision, ReplicaResult, decide};
use gabion_raft::store::state_db::View;
use gabion_state::compaction::{self, CompactionStep, GATHER_LEVEL};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, Refusal, read};

/// Interval of the rounds: no client waits for a compaction.
const LOOK: Duration = Duration::from_secs(1);
/// Least time between two rounds, however often one is asked for.
const LOOK_MIN: Duration = Duration::from_millis(100);
/// Longest time for one compaction: enough for some two hundred inputs on a busy disk.
const BUILD_TIME: Duration = Duration::from_secs(180);
/// The reason to abandon a compaction that has nothing left to replace.
const FILE_CHANGED: &str = "the file has changed";
/// Most files that are counted as waiting for compaction.
const WAITING_MAX: usize = 1000;

/// What a leader keeps in memory from one round to the next.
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
    /// The cluster's feature level.
    level: u32,
}

/// Runs compactions for as long as this master leads in `term`.
pub(super) async fn run_while_leading(master: &Master, term: u64) {
    *master.memory.compactions.reports.lock() = CompactionReports::default();
    let mut memory = CompactorState::default();
    let mut rest = LOOK_MIN;
    loop {
        if next_round(rest, LOOK, &master.memory.compactions.wake).await.is_none() {
            continue;
        }
        let began = monotonic();
        let look = match master.scan_fragmented_files(&mut memory).await {
            Ok(look) => look,
            Err(error) => {
                tracing::debug!(%error, "cannot scan for files to compact");
                continue;
            }
        };
        let servers = master.server_rows().await.map_or(0, |servers| servers.list.len());
        rest = LOOK_MIN.max(rest_after(began)).max(rest_for(servers));
        if look.found.is_unfinished || !look.ends.is_empty() {
            master.memory.compactions.wake.notify_one();
        }
        if let Err(error) = master.propose_compactions(term, look, &mut memory).await {
            tracing::debug!(%error, "cannot record the progress of a compaction in the metadata");
        }
    }
}

impl Master {
    /// Runs one round on a thread that may wait for the disk. If it fails or has nothing to look at, `memory` is forgotten.
    async fn scan_fragmented_files(&self, memory: &mut CompactorState) -> Result<CompactionScan, WireError> {
        let mut taken = std::mem::take(memory);
        let any = self.read_stale(|view| {
            Ok(!compaction::under_way(view)?.is_empty() || !compaction::fragmented(view, None, 1)?.is_empty())
        });
        if !any.await? {
            return Ok(CompactionScan::default());
        }
        let view = self.raft.stale_view().await;
        let heard = self.memory.compactions.reports.lock().results.clone();
        let may_begin = !self.memory.repairs.is_busy();
        let fleet = self.repair_fleet().await?;
        let (now, seed) = (monotonic(), seed());
        let looking = read_many(view, move |view| {
            let look = scan(view, &fleet, &heard, &mut taken, may_begin, (now, seed))?;
            Ok((taken, look))
        });
        let (taken, look) = looking.await?;
        *memory = taken;
        let mut reports = self.memory.compactions.reports.lock();
        reports.results.retain(|(chunk, _), _| memory.since.contains_key(chunk));
        Ok(look)
    }

    /// Proposes the results of a round in the term in which they were planned.
    async fn propose_compactions(
        &self,
        term: u64,
        look: CompactionScan,
        memory: &mut CompactorState,
    ) -> Result<(), WireError> {
        for (file, verdict, chunk) in look.ends {
            let why = match verdict {
                CompactionDecision::Wait => continue,
                CompactionDecision::GiveUp(why) => why.to_owned(),
                CompactionDecision::Exchange(seal) => {
                    let (length, command) = (seal.length, Command::Merge(CompactionStep::Commit { seal }));
                    match self.log(&command, Some(term)).await?.0 {
                        Ok(_) => {
                            tracing::debug!(%file, %chunk, length, "compaction finished");
                            self.memory.compactions.reports.lock().done += 1;
                            continue;
                        }
                        Err(Refusal::ExtentsChanged { .. }) => FILE_CHANGED.to_owned(),
                        Err(refusal) => refusal.to_string(),
                    }
                }
            };
            // With gathering, a write spoils only the bytes that it overwrites, so the rest of the file need not wait.
            if why == FILE_CHANGED && look.level >= GATHER_LEVEL {
                tracing::debug!(%file, %chunk, why, "compaction aborted");
            } else {
                tracing::info!(%file, %chunk, why, "compaction aborted");
                memory.sweep.avoid(file, monotonic());
            }
            let command = Command::Merge(CompactionStep::Abort { chunk });
            self.propose_in_term(term, &command).await?;
        }
        for (file, changed) in look.found.settled {
            let command = Command::Merge(CompactionStep::MarkFileDone { file, changed });
            self.propose_in_term(term, &command).await?;
        }
        if !look.found.plans.is_empty() {
            self.ensure_ids_unused().await?;
        }
        for plan in look.found.plans {
            let file = plan.file;
            tracing::debug!(%file, ranges = plan.ranges.len(), targets = ?plan.targets, "starting compaction");
            let command = Command::Merge(plan.into_step(look.level, write_time_us()));
            if let Err(refusal) = self.log(&command, Some(term)).await?.0 {
                tracing::debug!(%file, %refusal, "cannot start compaction");
                if !matches!(refusal, Refusal::ExtentsChanged { .. }) || look.level < GATHER_LEVEL {
                    memory.sweep.avoid(file, monotonic());
                }
            }
        }
        Ok(())
    }

    /// Returns how many compactions are done, in progress and waiting.
    pub(in crate::server) async fn merges(&self, view: View) -> Result<Response, WireError> {
        let done = self.memory.compactions.reports.lock().done;
        read_many(view, move |view| {
            Ok(Response::Merges {
                done,
                under_way: compaction::under_way(view)?.len() as u64,
                waiting: compaction::fragmented(view, None, WAITING_MAX)?.len() as u64,
            })
        })
        .await
    }
}

/// Decides about the compactions in progress, and, if `may_begin`, searches for files that need one. `now` is monotonic.
fn scan(
    rows: &dyn Rows,
    fleet: &ClusterView,
    heard: &BTreeMap<(ChunkId, ReplicaNumber), ReplicaResult>,
    memory: &mut CompactorState,
    may_begin: bool,
    (now, seed): (Duration, u64),
) -> Result<CompactionScan, RowsError> {
    let under_way = compaction::under_way(rows)?;
    let mut since = BTreeMap::new();
    let mut building: BTreeMap<ServerId, usize> = BTreeMap::new();
    let mut look = CompactionScan {
        level: read::level(rows)?,
        ..CompactionScan::default()
    };
    for (id, row) in &under_way {
        let Some(chunk) = read::chunk(rows, *id)? else { continue };
        let began = *memory.since.get(id).unwrap_or(&now);
        since.insert(*id, began);
        for copy in &chunk.replicas {
            *building.entry(copy.server).or_default() += load(row.length());
        }
        let of = |number| heard.get(&(*id, number)).copied();
        let is_lost = |server| fleet.standing(server).needs_replacing();
        let age = now.saturating_sub(began);
        let verdict = match decide((*id, row), &chunk, of, is_lost) {
            CompactionDecision::Wait if age > BUILD_TIME => CompactionDecision::GiveUp("the compaction timed out"),
            // This check reads all inputs, and most compactions end sooner.
            CompactionDecision::Wait if age > 2 * LOOK && !compaction::is_current(rows, row)? => {
                CompactionDecision::GiveUp(FILE_CHANGED)
            }
            verdict => verdict,
        };
        if verdict != CompactionDecision::Wait {
            look.ends.push((row.file, verdict, *id));
        }
    }
    memory.since = since;
    if may_begin {
        let scene = SweepInput {
            fleet,
            under_way: &under_way,
            building,
            now,
            state_now: read::now(rows)?,
            level: look.level,
            seed,
        };
        look.found = memory.sweep.round(rows, &scene)?;
    }
    Ok(look)
}
