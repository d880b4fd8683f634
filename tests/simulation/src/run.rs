//! The phases of a run, and what workloads and scenarios have in common.

use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;

/// The directory with the files of all hosts. Its real name is random, and must not appear in messages or rows.
pub(crate) const ROOT: &str = "/proc/self/cwd/";
/// How often [`until`] tests its condition.
const POLL: Duration = Duration::from_millis(100);

/// Panics unless the cluster has kept its promises.
pub(crate) type Check = LocalBoxFuture<'static, ()>;

/// A fixed sequence of operations and faults. The seed still chooses the order of threads and packets.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) run: fn() -> Check,
}

/// Lists async functions as scenarios.
macro_rules! scenarios {
    ($($function:path),* $(,)?) => {
        &[$($crate::run::Scenario { name: stringify!($function), run: || Box::pin($function()) }),*]
    };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The cluster is healthy, and the workloads prepare.
    Setup,
    Faults,
    /// The faults have ended, and the workloads continue.
    Healed,
    /// The workloads end, and their results are checked.
    Checks,
}

static PHASE: LazyLock<watch::Sender<Phase>> = LazyLock::new(|| watch::Sender::new(Phase::Setup));

pub(crate) fn phase() -> Phase {
    *PHASE.borrow()
}

pub(crate) fn is_over() -> bool {
    phase() == Phase::Checks
}

pub(crate) fn enter(phase: Phase) {
    tracing::info!(?phase, "entering the next phase");
    PHASE.send_replace(phase);
}

/// Waits until `phase` has begun.
pub(crate) async fn reach(phase: Phase) {
    PHASE
        .subscribe()
        .wait_for(|current| *current >= phase)
        .await
        .expect("the sender is static");
}

/// Waits until `condition` holds, and fails the run if that takes more virtual time than `limit`.
pub(crate) async fn until(what: &str, limit: Duration, mut condition: impl AsyncFnMut() -> bool) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(POLL).await;
        }
    };
    let result = tokio::time::timeout(limit, polling).await;
    assert!(result.is_ok(), "timed out after {limit:?} while waiting until {what}");
}
