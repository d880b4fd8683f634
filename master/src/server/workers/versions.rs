//! Deletes the old versions that have expired.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::process::{monotonic, wall_ms};

use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::shared::{Master, read_many};
use gabion_state::Command;
use gabion_state::versions::expiry::{self, Scan};

/// The longest pause between two scans. If versions expire sooner than after ten of these, the pause is a tenth of that time.
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Scans the archives of the directories that have an expiry, and logs the versions to delete.
#[derive(Default)]
pub(super) struct VersionExpirer {
    scan: Scan,
    /// When the last scan ended, unless one is in progress.
    ended: Option<Duration>,
}

impl Worker for VersionExpirer {
    const NAME: &str = "version expiry";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::from_millis(1),
        interval: Duration::from_secs(2),
    };

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        // Outdated metadata may lack a lock.
        if master.overruled().is_some() {
            return Ok(());
        }
        if let Some(ended) = self.ended {
            let shortest_ms = read_many(master.raft.stale_view().await, |view| Ok(expiry::shortest_ms(view)?)).await?;
            let pause = shortest_ms.map(|ms| Duration::from_millis(ms / 10).min(PAUSE_MAX));
            if pause.is_none_or(|pause| monotonic() < ended + pause) {
                return Ok(());
            }
        }
        let (view, wall_ms) = (master.raft.stale_view().await, wall_ms());
        let due = scan_with(view, &mut self.scan, move |view, scan| scan.advance(view, wall_ms)).await?;
        self.ended = due.is_none().then(monotonic);
        let Some(versions) = due else { return Ok(()) };
        round.rest_after_scan();
        if !versions.is_empty() {
            master.propose(&Command::ExpireVersions { versions, wall_ms }).await?;
        }
        round.repeat_within(Duration::ZERO);
        Ok(())
    }
}
