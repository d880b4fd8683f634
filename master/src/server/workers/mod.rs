//! The work that a master does without a request. To add some, implement [`worker::Worker`], and list it below.
//!
//! | module | subject |
//! |---|---|
//! | `worker`, `runner`, `failures` | the trait; runs one worker; tracks the workers that keep failing |
//! | `ticks` | logs the first commands of a cluster, and advances state time |
//! | `repair` | finds unhealthy chunks, and orders new replicas |
//! | `balance` | moves replicas from full chunkservers to emptier ones |
//! | `compaction` | replaces many small chunks with one large chunk |
//! | `encoder` | turns replicated chunks into erasure-coded stripes |
//! | `builds` | passes the chunks that chunkservers have built to `compaction` and `encoder` |
//! | `reclaim` | deletes removed data early while chunkservers are short of space |
//! | `snapshots` | runs the snapshot schedules, and prunes history |
//! | `versions` | deletes the old versions that have expired |
//! | `health` | checks the cluster's health once a second, and logs the changes |
//! | `addresses` | records the new addresses of masters that have moved |
//! | `space` | watches the free space on the masters' disks |
//!
//! In a worker's folder, `memory` is what it shares with requests, `orders` makes its orders for chunkservers, and `results`
//! handles what they report. A small worker that only serves another feature, such as keys or locks, is in that feature's folder.

mod addresses;
pub(super) mod balance;
pub(super) mod builds;
pub(super) mod compaction;
pub(super) mod encoder;
pub(super) mod failures;
pub(super) mod health;
pub(super) mod reclaim;
pub(super) mod repair;
pub(super) mod runner;
mod snapshots;
pub(super) mod space;
mod ticks;
mod versions;
pub(super) mod worker;

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::process::monotonic;

use self::runner::run;
use super::chunkservers::peer_heartbeats;
use super::operators::settings;
use super::shared::Master;
use super::{classes, keys, leases, locks, paths, recovery, roots};

/// Returns the workers that run on every master. Each needs a task of its own.
pub(super) fn of_every_master(master: &Arc<Master>) -> Vec<BoxFuture<'static, ()>> {
    vec![
        Box::pin(lead_each_term(Arc::clone(master))),
        run(master, health::HealthWatch::default()),
        run(master, space::SpaceWatch::default()),
        run(master, paths::addresses::ServerProbes),
        run(master, paths::addresses::MemberProbes),
        run(master, paths::addresses::OutsiderProbes),
        run(master, paths::watch::PathWatch::default()),
        run(master, peer_heartbeats::PauseWatch),
        run(master, settings::SettingsWatch::default()),
        run(master, keys::revocation::RevocationWatch),
        run(master, roots::watch::RootWatch),
        run(master, roots::watch::RootReports),
        run(master, recovery::backup::ExportCleaner),
    ]
}

/// Returns the workers that run on the leader of `term`.
fn of_leader(master: &Arc<Master>, term: u64) -> Vec<BoxFuture<'static, ()>> {
    vec![
        run(master, ticks::Ticker::new(term)),
        run(master, peer_heartbeats::PeerHeartbeats),
        run(master, repair::Repairer::new(master, term)),
        run(master, balance::Rebalancer::new(term)),
        run(master, classes::worker::ClassMover::new(master, term)),
        run(master, compaction::Compactor::new(master, term)),
        run(master, encoder::Encoder::new(master, term)),
        run(master, reclaim::Reclaimer::new(term)),
        run(master, snapshots::Scheduler),
        run(master, snapshots::Pruner::default()),
        run(master, versions::VersionExpirer::default()),
        run(master, addresses::AddressRecorder::default()),
        run(master, health::clocks::ClockProbes),
        run(master, keys::uses::KeyUseLog),
        run(master, locks::eviction::SilenceClock::new(term)),
        run(master, locks::eviction::Evictor { term }),
        run(master, leases::requests::LeaseSweeper),
    ]
}

/// Runs the leader's workers in each term in which this master leads. Returns when Raft ends.
///
/// They share this task, so the workers of one term are gone before those of the next term are created.
async fn lead_each_term(master: Arc<Master>) {
    let mut leadership = master.raft.leader_watch();
    while let Ok(term) = leadership.wait_for(|now| now.established).await.map(|now| now.term) {
        // The previous leader may have changed a setting a moment ago.
        if let Err(error) = master.refresh_settings(master.raft.stale_view().await).await {
            tracing::debug!(%error, "cannot read the cluster settings");
        }
        master.fleet.lock().lead(monotonic());
        tracing::info!(term, "became leader");
        // A leader that loses its majority keeps its workers. Their proposals fail until the majority is back.
        let deposed = leadership.wait_for(|later| later.leader != Some(master.id.0) || later.term != term);
        tokio::select! {
            _ = FuturesUnordered::from_iter(of_leader(&master, term)).count() => unreachable!("workers never finish"),
            ended = deposed => if ended.is_err() {
                return;
            },
        }
        tracing::info!(term, "lost leadership");
    }
}
