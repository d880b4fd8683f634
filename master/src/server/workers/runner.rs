//! Runs a worker: paces its rounds, tells it when repair has priority, and records its failures.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;
use tokio::sync::Notify;
use tokio::time::{Interval, sleep};

use super::failures::Change;
use super::worker::{Pace, Round, Worker};
use crate::server::shared::Master;
use gabion_raft::timer::every;

/// A wait that ends this much too late means that the process was paused.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns a future that runs `worker` until it is dropped.
pub(in crate::server) fn run<W: Worker>(master: &Arc<Master>, mut worker: W) -> BoxFuture<'static, ()> {
    let master = Arc::clone(master);
    Box::pin(async move {
        let mut runner = Runner {
            master: &master,
            name: W::NAME,
            pace: W::PACE,
            wake: W::wake(&master.memory),
            timer: None,
        };
        let mut round = Round::begin(false, false);
        loop {
            round = runner.next_round(&round).await;
            runner.record(&worker.round(&master, &mut round).await);
        }
    })
}

/// The part of [`run`] that is the same for all workers.
struct Runner<'a> {
    master: &'a Master,
    name: &'static str,
    pace: Pace,
    wake: Option<&'a Notify>,
    /// Paces the rounds of a periodic worker.
    timer: Option<Interval>,
}

impl Runner<'_> {
    /// Waits until the round after `last` is due.
    async fn next_round(&mut self, last: &Round) -> Round {
        let is_woken = match self.pace {
            Pace::Every(period) => self.next_period(period).await,
            Pace::EveryTick => self.next_period(self.master.tick_period()).await,
            Pace::Scanning { rest, interval } => loop {
                let (rest, interval, began) = (rest.max(last.rest), interval.min(last.interval), monotonic());
                sleep(rest).await;
                let is_woken = is_woken_before(self.wake, sleep(interval)).await;
                // A paused process has received no heartbeats. Waiting once more gives the chunkservers time to send them.
                if monotonic().saturating_sub(began) <= rest + interval + PAUSE {
                    break is_woken;
                }
            },
        };
        self.master.memory.worker_failures.begin(self.name, monotonic());
        Round::begin(is_woken, self.master.memory.repairs.is_busy())
    }

    /// Waits for the next `period`, and returns whether the worker was woken before it.
    async fn next_period(&mut self, period: Duration) -> bool {
        is_woken_before(self.wake, self.timer.get_or_insert_with(|| every(period)).tick()).await
    }

    /// Records and logs the result of a round. Only the first of a series of failures is a warning.
    fn record(&self, result: &Result<(), WireError>) {
        let (worker, grace_max) = (self.name, self.master.settings().health.grace_max.0);
        let failures = &self.master.memory.worker_failures;
        match (failures.record(worker, result, grace_max, monotonic()), result) {
            (Some(Change::Began), Err(error)) => tracing::warn!(worker, %error, "a background worker failed; retrying"),
            (_, Err(error)) => tracing::debug!(worker, %error, "a background worker could not complete its round"),
            (Some(Change::Ended), Ok(())) => tracing::info!(worker, "a background worker has recovered"),
            (_, Ok(())) => {}
        }
    }
}

impl Drop for Runner<'_> {
    fn drop(&mut self) {
        self.master.memory.worker_failures.forget(self.name);
    }
}

/// Waits for `wake` or `timer`, and returns whether `wake` came first.
async fn is_woken_before(wake: Option<&Notify>, timer: impl Future) -> bool {
    let Some(wake) = wake else {
        timer.await;
        return false;
    };
    tokio::select! {
        () = wake.notified() => true,
        _ = timer => false,
    }
}
