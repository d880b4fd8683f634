//! The runner of workers, and the health finding about workers that keep failing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use gabion_protocol::config::Span;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::checks::WORKER_FAILING;
use gabion_protocol::health::{Finding, Severity};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::fake::*;
use crate::server::memory::Memory;
use crate::server::shared::Master;
use crate::server::workers::runner::run;
use crate::server::workers::worker::{Pace, Round, Worker};

/// Fails with `error` while that is set.
#[derive(Default)]
struct Script {
    error: Mutex<Option<ErrorCode>>,
    rounds: AtomicU64,
}

impl Worker for Arc<Script> {
    const NAME: &str = "scripted";
    const PACE: Pace = Pace::Every(Duration::from_millis(20));

    async fn round(&mut self, _: &Master, _: &mut Round) -> Result<(), WireError> {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        let error = *self.error.lock();
        error.map_or(Ok(()), |code| Err(WireError::new(code, "the disk is on fire")))
    }
}

async fn finding(master: &Master) -> Option<Finding> {
    let (overview, _) = master.make_overview(false).await.unwrap();
    let mut findings = overview.findings.into_iter();
    findings.find(|finding| finding.code == WORKER_FAILING.code)
}

async fn wait_for_finding(master: &Master, is_wanted: bool) -> Option<Finding> {
    let polling = Polling::until("the finding has changed");
    loop {
        let found = finding(master).await;
        if found.is_some() == is_wanted {
            return found;
        }
        polling.pause().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_worker_that_keeps_failing_is_a_finding_until_it_succeeds_or_ends() {
    let mut cluster = Cluster::of(1);
    cluster.configs[0].health.grace_max = Span(SECOND);
    let running = cluster.start().await;
    cluster.client().await.run(mkdir("/a")).await.unwrap();
    let (master, script) = (&running[0].master, Arc::<Script>::default());
    *script.error.lock() = Some(ErrorCode::NotLeader);
    let task = tokio::spawn(run(master, Arc::clone(&script)));
    // This many rounds take longer than `grace_max`.
    let polling = Polling::until("the worker has run for a while");
    while script.rounds.load(Ordering::Relaxed) < 60 {
        polling.pause().await;
    }
    assert_eq!(finding(master).await, None, "losing the leadership is no fault");

    *script.error.lock() = Some(ErrorCode::DiskFailed);
    let found = wait_for_finding(master, true).await.unwrap();
    assert_eq!(found.severity, Severity::Warning);
    assert_eq!(found.summary, "1 background worker failing on m1: scripted");
    assert!(
        found.details[0].ends_with("[DISK_FAILED]: the disk is on fire"),
        "{found:?}"
    );

    *script.error.lock() = None;
    wait_for_finding(master, false).await;

    *script.error.lock() = Some(ErrorCode::Internal);
    wait_for_finding(master, true).await;
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    assert_eq!(finding(master).await, None, "the end of a term drops its workers");
    stop(running).await;
}

/// Reports whether each round was woken. A round that was woken asks for another.
struct Sleeper(mpsc::Sender<bool>);

static WAKE: Notify = Notify::const_new();

impl Worker for Sleeper {
    const NAME: &str = "sleeper";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::ZERO,
        interval: Duration::from_secs(3600),
    };

    fn wake(_: &Memory) -> Option<&Notify> {
        Some(&WAKE)
    }

    async fn round(&mut self, _: &Master, round: &mut Round) -> Result<(), WireError> {
        self.0.try_send(round.is_woken).unwrap();
        if round.is_woken {
            round.repeat_within(Duration::ZERO);
        }
        Ok(())
    }
}

#[gabion_simulated_kernel::test]
async fn a_worker_can_be_woken_and_ask_for_another_round() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let (sender, mut rounds) = mpsc::channel(64);
    WAKE.notify_one();
    let task = tokio::spawn(run(&running[0].master, Sleeper(sender)));
    for is_woken in [true, false] {
        let round = tokio::time::timeout(HANG_TIMEOUT, rounds.recv()).await;
        assert_eq!(round.expect("a round begins"), Some(is_woken));
    }
    task.abort();
    assert_eq!(rounds.recv().await, None);
    stop(running).await;
}

/// Tells the test that its only round has begun, and hangs until the test releases it.
#[derive(Default)]
struct Hanging {
    began: Notify,
    release: Notify,
}

impl Worker for Arc<Hanging> {
    const NAME: &str = "hanging";
    const PACE: Pace = Pace::Every(Duration::from_secs(3600));

    async fn round(&mut self, _: &Master, _: &mut Round) -> Result<(), WireError> {
        self.began.notify_one();
        self.release.notified().await;
        Ok(())
    }
}

#[gabion_simulated_kernel::test]
async fn a_worker_is_stuck_while_its_round_hangs_but_not_while_it_rests() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let (master, worker, started) = (&running[0].master, Arc::<Hanging>::default(), monotonic());
    let is_stuck_at = |time| {
        let failing = master.memory.worker_failures.failing(SECOND, time);
        failing.iter().any(|(name, _)| name == "hanging")
    };
    let mut rounds = run(master, Arc::clone(&worker));
    tokio::select! {
        () = &mut rounds => unreachable!("the worker never finishes"),
        () = worker.began.notified() => {}
    }
    assert!(!is_stuck_at(started + 119 * SECOND));
    assert!(is_stuck_at(monotonic() + 120 * SECOND));
    worker.release.notify_one();
    assert_eq!((&mut rounds).now_or_never(), None);
    assert!(!is_stuck_at(monotonic() + 120 * SECOND));
    drop(rounds);
    stop(running).await;
}
