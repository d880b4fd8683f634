//! What only the leader does: it logs the first commands of a cluster, and lets state time pass.
//!
//! State time follows the leader's monotonic clock from the moment it is established. A new leader begins to count anew, so a
//! failover costs a moment of state time and never adds any: leases live longer, none ends early. Time in which no lease could
//! have been renewed, because the process or the machine stood still, does not count either.
//!
//! Proposals are bound to the term in which they were decided.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::error::WireError;
use gabion_protocol::process::{monotonic, wall_ms};

use super::{addresses, balance, compaction, encoder, reclaim, repair};
use crate::first_commands;
use crate::server::chunkservers::peer_heartbeats;
use crate::server::shared::Master;
use crate::server::{keys, levels, locks};
use gabion_raft::timer::every;
use gabion_state::reply::Outcome;
use gabion_state::{Command, LEVEL_FIRST, read};

/// A tick advances state time by at most this many periods: a longer gap is a pause of this process.
const TICKS_MAX: u32 = 3;

/// Watches the leadership, and does the leader's work while this master leads. Ends when Raft ends, or when it is cancelled.
pub(in crate::server) async fn follow(master: Arc<Master>) {
    let id = master.id.0;
    let mut leadership = master.raft.leader_watch();
    loop {
        let Ok(now) = leadership.wait_for(|now| now.established).await.map(|now| now.clone()) else {
            return;
        };
        // The previous leader may have changed a setting a moment ago.
        if let Err(error) = master.refresh_settings(master.raft.stale_view().await).await {
            tracing::debug!(%error, "cannot read the cluster settings");
        }
        master.fleet.lead(monotonic());
        tracing::info!(term = now.term, "became leader");
        let mut watched = master.raft.leader_watch();
        // A leader that loses its majority still is the leader, and its proposals fail by themselves.
        let deposed = watched.wait_for(|later| later.leader != Some(id) || later.term != now.term);
        tokio::select! {
            () = lead(&master, now.term) => {}
            () = peer_heartbeats::collect_peer_heartbeats(&master) => {}
            () = repair::lead(&master, now.term) => {}
            () = balance::lead(&master, now.term) => {}
            () = compaction::run_while_leading(&master, now.term) => {}
            () = encoder::lead(&master, now.term) => {}
            () = reclaim::lead(&master, now.term) => {}
            () = levels::lead(&master) => {}
            () = keys::uses::lead(&master) => {}
            () = addresses::lead(&master) => {}
            () = locks::eviction::lead(&master, now.term) => {}
            ended = deposed => if ended.is_err() {
                return;
            },
        }
        tracing::info!(term = now.term, "lost leadership");
    }
}

/// Logs the first commands of a cluster, and then a tick in each period. Runs for ever.
async fn lead(master: &Master, term: u64) {
    let period = master.config.timing.tick.0;
    let mut timer = every(period);
    let mut begun = false;
    let mut last = monotonic();
    loop {
        timer.tick().await;
        if !begun && let Err(error) = begin(master, term).await {
            tracing::warn!(%error, "cannot initialise the cluster metadata yet");
            continue;
        }
        begun = true;
        master.raft.finish_change().await;
        let now = monotonic();
        let advance = now.saturating_sub(last).min(period * TICKS_MAX);
        // Also if the tick fails: its outcome is in doubt, and the same time must not pass twice.
        last = now;
        // Uploads that an outdated state takes for abandoned may have been committed, so they must not expire.
        if master.overruled().is_some() {
            continue;
        }
        if let Err(error) = tick(master, term, advance).await {
            tracing::debug!(%error, "cannot advance the cluster clock");
        }
    }
}

/// Logs the first commands of a cluster, unless they have been logged. Then logs the event that this master leads.
async fn begin(master: &Master, term: u64) -> Result<(), WireError> {
    let view = master.view().await?;
    let run = async |command: Command| master.propose_in_term(term, &command).await;
    if read::cluster(&view)?.is_none() {
        let level = master.level_to_begin_with().await?;
        run(first_commands::bootstrap(
            &master.config,
            master.keys.cluster,
            wall_ms(),
        ))
        .await?;
        tracing::info!(cluster = %master.keys.cluster, "initialised the cluster metadata");
        if level > LEVEL_FIRST {
            run(Command::SetLevel { level }).await?;
        }
    }
    if read::trash_terms(&view)?.is_none() {
        master.rise_before_first_use().await?;
        let settings = first_commands::initial_settings(&master.config, &master.view().await?, wall_ms())?;
        for command in settings {
            run(command).await?;
        }
        master.refresh_settings(master.view().await?).await?;
    }
    let elected = format!("m{} was elected leader in term {term}", master.id);
    master.log_note("LEADER_ELECTED", &elected, None).await;
    Ok(())
}

/// Advances state time by `advance`, and does what is due then. If more is due than one tick does, further ticks follow until
/// the next period begins, each after a rest as long as the last one took. So reclaiming a large tree takes at most half of
/// what the masters can do, and leaves the other half to clients.
async fn tick(master: &Master, term: u64, advance: Duration) -> Result<(), WireError> {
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
        if now.saturating_sub(began) + rest >= master.config.timing.tick.0 {
            return Ok(());
        }
        tokio::time::sleep(rest).await;
    }
}
