//! What the cluster reports to its operator and its clients.

use std::time::Duration;

use gabion_client::Error;
use gabion_protocol::messages::master::{Event, EventsFrom, Finding, Overview, Severity};
use tokio::time::{Instant, sleep};

use crate::scenarios::data::steps::DEADLINE;
use crate::{cluster, run};

pub(super) async fn status() -> Overview {
    cluster::admin().operator().status().await.expect("the leader answers")
}

pub(super) async fn overview() -> Overview {
    cluster::admin().operator().overview().await.expect("a master answers")
}

/// Waits until `select` finds something in the leader's overview, and returns that.
pub(super) async fn await_overview<T>(what: &str, select: impl Fn(&Overview) -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let overview = overview().await;
        if let Some(found) = select(&overview).filter(|_| overview.is_from_leader()) {
            return found;
        }
        assert!(
            began.elapsed() < DEADLINE,
            "timed out while waiting for {what}: {:#?}",
            overview.findings
        );
        sleep(Duration::from_millis(500)).await;
    }
}

/// Waits until the finding `code` is a warning or an error about `count` subjects, and `gabion admin health` would exit with
/// `exit_code`.
pub(super) async fn await_finding(code: &str, count: u64, exit_code: u8) -> Finding {
    let matches =
        |finding: &&Finding| finding.code == code && finding.count == count && finding.severity != Severity::Note;
    await_overview(code, |overview| {
        let found = overview.findings.iter().find(matches);
        found.filter(|_| overview.exit_code() == exit_code).cloned()
    })
    .await
}

/// Waits until the cluster is healthy and no fault is in its grace period.
pub(super) async fn await_healthy() {
    await_overview("a healthy cluster", |overview| overview.is_settled().then_some(())).await;
}

/// Counts the events with `code` whose text begins with `words`.
pub(super) async fn count_events(code: &str, words: &str) -> usize {
    let page = cluster::admin().operator().events(EventsFrom::After(0)).await;
    let page = page.expect("a master answers");
    assert!(!page.more, "the events fill more than a page");
    let matches = |event: &&Event| event.code == code && event.text.starts_with(words);
    page.events.iter().filter(matches).count()
}

pub(super) async fn await_event(code: &str, words: &str) {
    let what = format!("the event {code} says {words}");
    run::until(&what, DEADLINE, async || count_events(code, words).await > 0).await;
}

/// Asserts that `result` is an error with this exit code, and that its report contains all of `words`.
#[track_caller]
pub(super) fn assert_fails<T>(result: Result<T, Error>, exit_code: u8, words: &[&str]) {
    let error = result.map(drop).expect_err("the operation fails");
    let report = error.report();
    assert_eq!(error.exit_code(), exit_code, "{report}");
    assert!(words.iter().all(|word| report.contains(word)), "{words:?}: {report}");
}
