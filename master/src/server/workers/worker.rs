//! The interface between a worker and the runner.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

use crate::server::memory::Memory;
use crate::server::shared::{Master, read_many};
use gabion_raft::store::state_db::View;
use gabion_state::rows::RowsError;

/// A scan is followed by a rest of this many times its duration.
const REST_TIMES: u32 = 4;
/// About a hundred times as long as it takes to look at one chunkserver.
const REST_PER_SERVER: Duration = Duration::from_micros(400);

/// Background work that is done in rounds. The worker's fields are its memory from one round to the next.
///
/// A round is cancelled when the master stops. The leader's workers are created for one term, bind their proposals to it, and are
/// dropped when it ends.
pub(in crate::server) trait Worker: Send + 'static {
    /// The name in the log and in the health finding. It must be unique.
    const NAME: &str;
    const PACE: Pace;

    /// Returns the signal that starts a round early, if there is one.
    fn wake(_: &Memory) -> Option<&Notify> {
        None
    }

    /// Does one round of work. After an error, the next round follows as usual.
    fn round(&mut self, master: &Master, round: &mut Round) -> impl Future<Output = Result<(), WireError>> + Send;
}

/// When the rounds of a worker begin.
#[derive(Debug, Clone, Copy)]
pub(in crate::server) enum Pace {
    /// Immediately, and then once in each period.
    Every(Duration),
    /// Like [`Self::Every`], with [`Master::tick_period`] as the period.
    EveryTick,
    /// For work whose cost grows with the cluster: the worker first rests for `rest`, and then waits up to `interval` to be
    /// woken. Each [`Round`] can adjust both. No round begins just after a pause of this process, when all chunkservers look
    /// unresponsive.
    Scanning { rest: Duration, interval: Duration },
}

/// What the runner tells a worker about the current round, and what the worker asks of the next one.
#[derive(Debug)]
pub(in crate::server) struct Round {
    /// Whether the worker's signal has started this round.
    pub(in crate::server) is_woken: bool,
    /// Whether repair has work. It has priority, so other workers finish the transfers that they have begun, but begin no more.
    pub(in crate::server) is_repair_busy: bool,
    began: Duration,
    pub(super) rest: Duration,
    pub(super) interval: Duration,
}

impl Round {
    pub(super) fn begin(is_woken: bool, is_repair_busy: bool) -> Self {
        Self {
            is_woken,
            is_repair_busy,
            began: monotonic(),
            rest: Duration::ZERO,
            interval: Duration::MAX,
        }
    }

    /// Extends the rest after this round to `rest`.
    pub(in crate::server) fn rest_at_least(&mut self, rest: Duration) {
        self.rest = self.rest.max(rest);
    }

    /// Extends the rest in proportion to the time that this round has taken so far. Call it before proposing anything, because
    /// waiting for the log costs no CPU time.
    pub(in crate::server) fn rest_after_scan(&mut self) {
        self.rest_at_least(monotonic().saturating_sub(self.began) * REST_TIMES);
    }

    /// Extends the rest in proportion to the number of chunkservers. Each of their reports may wake the worker, so in a large
    /// cluster it would otherwise never pause.
    pub(in crate::server) fn rest_for_servers(&mut self, servers: usize) {
        self.rest_at_least(REST_PER_SERVER * servers as u32);
    }

    /// Shortens the wait that follows the rest to `interval`.
    pub(in crate::server) fn repeat_within(&mut self, interval: Duration) {
        self.interval = self.interval.min(interval);
    }
}

/// Runs `scan` on a thread that may wait for the disk, and lends it a worker's `state`. If the scan fails, the state is reset.
pub(in crate::server) async fn scan_with<S: Default + Send + 'static, T: Send + 'static>(
    view: View,
    state: &mut S,
    scan: impl FnOnce(&View, &mut S) -> Result<T, RowsError> + Send + 'static,
) -> Result<T, WireError> {
    let mut lent = std::mem::take(state);
    let (found, returned) = read_many(view, move |view| Ok((scan(view, &mut lent)?, lent))).await?;
    *state = returned;
    Ok(found)
}
