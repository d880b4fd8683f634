//! Logs the first commands of a cluster, and advances state time.
//!
//! State time follows the leader's monotonic clock from the moment it is established. A new leader starts counting from its own
//! election, so a failover loses a moment of state time and never adds any: leases last longer, and none expires early. Time in
//! which the process or the machine was paused does not count either, because no lease could have been renewed.

use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::error::WireError;
use gabion_protocol::process::{monotonic, wall_ms};

use super::worker::{Pace, Round, Worker};
use crate::first_commands;
use crate::server::shared::Master;
use gabion_state::reply::Outcome;
use gabion_state::{Command, read};

/// A tick advances state time by at most this many periods: a longer gap is a pause of this process.
const TICKS_MAX: u32 = 3;

/// Logs a tick in each period.
pub(super) struct Ticker {
    term: u64,
    has_begun: bool,
    /// The monotonic time of the last tick.
    last: Duration,
}

impl Ticker {
    pub(super) fn new(term: u64) -> Self {
        Self {
            term,
            has_begun: false,
            last: monotonic(),
        }
    }
}

impl Worker for Ticker {
    const NAME: &str = "ticks";
    const PACE: Pace = Pace::EveryTick;

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        if !self.has_begun {
            let begun = begin(master, self.term).await;
            begun.inspect_err(|error| tracing::warn!(%error, "cannot initialise the cluster metadata yet"))?;
            self.has_begun = true;
        }
        master.raft.finish_change().await;
        let period = master.tick_period();
        let now = monotonic();
        let advance = now.saturating_sub(self.last).min(period * TICKS_MAX);
        // A tick that fails may still be applied, and the same time must not pass twice. The next tick gets the fraction of a
        // millisecond, which would otherwise prolong a lock by hours in each year.
        self.last = now.saturating_sub(Duration::from_nanos((advance.subsec_nanos() % 1_000_000).into()));
        // Uploads that look abandoned in outdated metadata may have been committed, so they must not expire.
        if master.overruled().is_some() {
            return Ok(());
        }
        tick(master, self.term, advance, period).await
    }
}

/// Logs the first commands of a cluster, unless they have been logged, and raises the level of an old one. Then logs the event that
/// this master leads.
async fn begin(master: &Master, term: u64) -> Result<(), WireError> {
    // `Master::view` would refuse the rows until their level is raised.
    let view = master.raft.linearizable_view().await;
    let view = view.map_err(|error| master.propose_error("cannot read the metadata", error))?;
    let (config, cluster) = (&master.config, master.keys.cluster);
    for command in first_commands::missing(config, cluster, &view, wall_ms())? {
        master.propose_in_term(term, &command).await?;
    }
    // Clients learn the level from this master's memory.
    master.cluster_level().await?;
    if read::trash_terms(&view)?.is_none() {
        tracing::info!(%cluster, "initialised the cluster metadata");
        master.current_settings().await?;
    }
    let elected = format!("m{} was elected leader in term {term}", master.id);
    master.log_note("LEADER_ELECTED", &elected, None).await;
    Ok(())
}

/// Advances state time by `advance`, and does what is due then. If more is due than one tick does, further ticks follow until
/// the next period begins, each after a rest as long as the last one took. So reclaiming a large tree takes at most half of
/// what the masters can do, and leaves the other half to clients.
async fn tick(master: &Master, term: u64, advance: Duration, period: Duration) -> Result<(), WireError> {
    // A master whose machine was suspended gives no orders until a majority has confirmed it, and perhaps no client's request
    // causes that.
    let proven = master.raft.prove_after_sleep().await;
    proven.map_err(|error| master.propose_error("cannot advance the cluster clock", error))?;
    let mut advance_ms = Span(advance).millis();
    let began = monotonic();
    loop {
        let last = monotonic();
        let command = Command::Tick { advance_ms };
        let Outcome::Ticked { more: true, .. } = master.propose_in_term(term, &command).await? else {
            return Ok(());
        };
        advance_ms = 0;
        let now = monotonic();
        let rest = now.saturating_sub(last);
        if now.saturating_sub(began) + rest >= period {
            return Ok(());
        }
        tokio::time::sleep(rest).await;
    }
}
