//! Decides after each failure of a chunk which chunkservers to avoid, and whether to try again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_protocol::messages::master::{Direction, FailureReport};
use gabion_protocol::{Action, ErrorCause, ErrorCode};

use super::chain::{Chain, Failure, is_no_answer};
use super::tried::Tried;
use crate::Error;
use crate::base::random;
use crate::data::state::ClientState;
use crate::policy::chain::tolerates_delay;
use crate::policy::troubles::{self, Evidence};

/// How long a chunkserver may refuse a chunk as busy before others are used instead. This does not apply to deferrals.
const BUSY_MAX: Duration = Duration::from_secs(1);
/// A chunk fails once this many chains in a row have had no space for it. The masters usually stop granting chunks long before,
/// but they do not see every reason why a disk is full.
const FULL_CHAINS_MAX: u32 = 20;
/// The pause after a tolerated delay. Without it, a refused connection between two chunkservers would cause a busy loop.
const DELAY_PAUSE: Duration = Duration::from_millis(500);

/// What was tried so far for one chunk, and how long it has made no progress.
pub(super) struct Attempts {
    client: Arc<ClientState>,
    trouble: Trouble,
    /// The failures that were only delays. Within the stall timeout, they do not count as trouble.
    delays: Trouble,
    count: u32,
    deferrals: u32,
    /// How many of the last attempts have failed for lack of space.
    full_chains: u32,
    tried: Tried,
}

impl Attempts {
    pub(super) fn new(client: &Arc<ClientState>) -> Self {
        Self {
            client: Arc::clone(client),
            trouble: Trouble::default(),
            delays: Trouble::default(),
            count: 0,
            deferrals: 0,
            full_chains: 0,
            tried: Tried::default(),
        }
    }

    /// Records that `chain` is busy with other writes, and pauses unless the request has already waited there. The wait has no
    /// limit, because chunkservers defer a write only while those ahead of it make progress.
    pub(super) async fn deferred(&mut self, chain: &Chain<'_>) {
        self.deferrals += 1;
        if chain.queue_time.is_zero() || chain.began.elapsed() < chain.queue_time / 2 {
            back_off(self.deferrals).await;
        }
        self.queued_for(chain.began.elapsed());
    }

    /// Records that the chunk has spent `time` in a queue, which counts neither as trouble nor as a delay.
    pub(super) fn queued_for(&mut self, time: Duration) {
        for began in self.trouble.began.iter_mut().chain(&mut self.delays.began) {
            *began += time;
        }
    }

    /// Records that `chain` failed when the attempts together had stored `stored` bytes.
    ///
    /// # Errors
    /// The reason to stop: `failure` is final, the chunkservers stay full, or there was no progress for [`crate::Config::wait`].
    pub(super) async fn failed(&mut self, chain: &Chain<'_>, failure: Failure, stored: u64) -> Result<(), Error> {
        if failure.error.is(ErrorCause::Deferred) {
            self.deferred(chain).await;
            return Ok(());
        }
        let servers = &self.client.servers;
        let is_tolerated =
            failure.is_delay && tolerates_delay(self.delays.since(stored, Instant::now()).0, servers.stall_timeout());
        if let Some(hop) = failure.hop {
            let evidence = match failure.error.action {
                _ if is_tolerated => Evidence::Suspected,
                // A chunkserver sets this action if it cannot open a new connection.
                Action::Refresh => Evidence::Broken,
                _ => Evidence::Interrupted(chain.began),
            };
            servers.hop_failed(hop, evidence);
        }
        if is_tolerated {
            tracing::debug!(chunk = %chain.grant.chunk, error = %failure.error, "write to a replica chain is delayed");
            tokio::time::sleep(DELAY_PAUSE).await;
            return Ok(());
        }
        // All tasks leave a chunkserver that is silent or gone. One that answers that it is busy or full can still
        // serve others.
        let is_gone = is_no_answer(&failure.error);
        let (trouble, is_new) = self.trouble.since(stored, Instant::now());
        let is_busy = failure.error.code == ErrorCode::Busy && trouble < BUSY_MAX;
        if failure.error.code == ErrorCode::Busy && !is_busy {
            self.client.memory.end_oldest_chunk();
        }
        // If a whole chain falls silent, the client's own network is the likely cause, and later chains must not be shortened.
        let is_cut_off = is_gone && failure.blame.len() >= chain.servers.len().max(3);
        for server in &failure.blame {
            if is_cut_off {
                servers.suspect(*server, troubles::Trouble::Late);
            } else if is_gone {
                servers.avoid(*server);
            } else if !is_busy {
                servers.failed(*server);
            }
        }
        let blamed = match failure.hop {
            Some(hop) => hop.from.into_iter().chain([hop.to]).collect(),
            None if failure.blame.is_empty() => chain.servers.clone(),
            None => failure.blame,
        };
        let labels: Vec<_> = blamed.iter().map(|id| servers.label(*id)).collect();
        let who = match (failure.hop, &labels[..]) {
            (Some(_), [to]) => format!("from this client to {to}"),
            (Some(_), [from, to]) => format!("from {from} to {to}"),
            _ => labels.join(", "),
        };
        tracing::debug!(chunk = %chain.grant.chunk, %who, error = %failure.error, "write to a replica chain failed");
        self.tried.record(&blamed, who, &failure.error);
        if is_new {
            (self.count, self.full_chains) = (0, 0);
        }
        self.full_chains = match failure.error.code {
            ErrorCode::NoSpace => self.full_chains + 1,
            _ => 0,
        };
        let report = FailureReport {
            direction: Direction::Write,
            code: failure.error.code,
            servers: blamed,
        };
        if failure.is_final || trouble > self.client.config.wait || self.full_chains == FULL_CHAINS_MAX {
            // A final failure is this client's own.
            if !failure.is_final {
                self.client.masters.report_failure(report).await;
            }
            let mut error = self.tried.add_to(*failure.error);
            if is_cut_off {
                "the chunkservers are not responding to this client".clone_into(&mut error.message);
                error.step = None;
            }
            if is_gone && !failure.is_final && error.help.is_none() {
                error = error.help(
                    "run `gabion admin status` to find stopped chunkservers; if they are alive, check the firewalls \
                     and routes on the way to these addresses",
                );
            }
            return Err(error.into());
        }
        self.client.masters.report_stall(trouble, report).await;
        self.count += 1;
        if self.count > 1 || is_busy {
            // The first retry is immediate unless the server needs time; after that, pauses protect a cluster that has problems already.
            back_off(self.count).await;
        }
        Ok(())
    }
}

/// Pauses for a random time that grows with the number of `attempts`.
async fn back_off(attempts: u32) {
    let most = u64::from(attempts.min(10)) * 50;
    tokio::time::sleep(Duration::from_millis(20 + random() % most)).await;
}

/// Measures how long a chunk has made no progress. Time before the first failure does not count: a source may be slow.
#[derive(Debug, Default)]
struct Trouble {
    began: Option<Instant>,
    stored: u64,
}

impl Trouble {
    /// Records that an attempt has failed when `stored` bytes were stored at most. Returns for how long attempts have
    /// failed without progress, and whether that time begins with this failure.
    fn since(&mut self, stored: u64, now: Instant) -> (Duration, bool) {
        let has_progressed = stored > self.stored;
        self.stored = self.stored.max(stored);
        match self.began {
            Some(began) if !has_progressed => (now - began, false),
            _ => {
                self.began = Some(now);
                (Duration::ZERO, true)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_counts_from_its_beginning_and_ends_with_progress() {
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut trouble = Trouble::default();
        assert_eq!(
            trouble.since(100, at(1000)),
            (Duration::ZERO, true),
            "a slow source is no trouble"
        );
        assert_eq!(trouble.since(100, at(1020)), (Duration::from_secs(20), false));
        assert_eq!(
            trouble.since(40, at(1025)),
            (Duration::from_secs(25), false),
            "known bytes are no progress"
        );
        assert_eq!(trouble.since(101, at(1060)), (Duration::ZERO, true));
        assert_eq!(trouble.since(101, at(1070)), (Duration::from_secs(10), false));
    }
}
