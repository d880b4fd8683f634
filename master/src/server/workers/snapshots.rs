//! Runs the snapshot schedules, and prunes the history of removed snapshots.

use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::error::WireError;
use gabion_protocol::process::wall_ms;

use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::shared::{Master, read_many};
use gabion_state::Command;
use gabion_state::prune::{PruneStep, Scan};
use gabion_state::schedules::{self, ScheduleStep};

/// The number of steps in flight. A snapshot may wait for a mount, which must not hold up the other directories.
const STEPS_AT_ONCE: usize = 32;

/// Takes the snapshots that are due, and removes the expired ones.
pub(super) struct Scheduler;

impl Worker for Scheduler {
    const NAME: &str = "snapshot schedules";
    const PACE: Pace = Pace::Every(Duration::from_secs(2));

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        // Outdated metadata may lack a lock.
        if master.overruled().is_some() {
            return Ok(());
        }
        let found = read_many(master.raft.stale_view().await, |view| {
            let expired = schedules::expired(view, wall_ms())?
                .into_iter()
                .map(ScheduleStep::Expire);
            let due = schedules::due(view, wall_ms())?.into_iter().map(ScheduleStep::Take);
            Ok(expired.chain(due).collect::<Vec<_>>())
        });
        let steps = futures_util::stream::iter(found.await?).map(|step| propose(master, step));
        let results: Vec<_> = steps.buffer_unordered(STEPS_AT_ONCE).boxed().collect().await;
        results.into_iter().collect()
    }
}

async fn propose(master: &Master, step: ScheduleStep) -> Result<(), WireError> {
    let wall_ms = wall_ms();
    let command = Command::Schedule { step, wall_ms };
    if matches!(step, ScheduleStep::Take(_)) {
        master.check_not_full(&command.cannot())?;
    }
    master.propose_after_recalls(&command).await.map(drop)
}

/// Scans history after a snapshot was removed, and logs the rows to delete.
#[derive(Default)]
pub(super) struct Pruner(Scan);

impl Worker for Pruner {
    const NAME: &str = "snapshot pruning";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::from_millis(1),
        interval: Duration::from_millis(500),
    };

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        let view = master.raft.stale_view().await;
        let Some(step) = scan_with(view, &mut self.0, |view, scan| scan.advance(view)).await? else {
            return Ok(());
        };
        round.rest_after_scan();
        if step != PruneStep::default() {
            let logged = master.propose(&Command::Prune(step)).await;
            logged.inspect_err(|_| self.0 = Scan::default())?;
        }
        round.repeat_within(Duration::ZERO);
        Ok(())
    }
}
