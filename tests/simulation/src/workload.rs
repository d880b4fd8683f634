//! What the workloads share: paths, pauses, and the handling of outages.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use gabion_client::{Client, CreateOptions, Error, ErrorCode, FsPath};

use crate::{faults, run};

pub(crate) fn path(text: &str) -> FsPath {
    text.parse().expect("the path is valid")
}

pub(crate) fn below(directory: &FsPath, name: impl ToString) -> FsPath {
    directory.join(&name.to_string()).expect("the name is valid")
}

/// Returns a number that is higher than all that any host has received before.
pub(crate) fn next_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

pub(crate) fn one_in(count: u32) -> bool {
    fastrand::u32(..count) == 0
}

/// Sleeps for a random time of up to `ms_max` milliseconds.
pub(crate) async fn pause(ms_max: u64) {
    tokio::time::sleep(Duration::from_millis(fastrand::u64(..=ms_max))).await;
}

/// Uploads a file, and replaces any that is at `path`.
pub(crate) async fn put(client: &Client, path: &FsPath, content: &[u8]) -> Result<(), Error> {
    let options = CreateOptions {
        replace: true,
        length_hint: fastrand::bool().then_some(content.len() as u64),
        ..CreateOptions::default()
    };
    let mut writer = client.create(path, options).await?;
    writer.write(content).await?;
    writer.finish().await.map(drop)
}

/// Returns whether faults can cause `error`.
pub(crate) fn is_outage(error: &Error) -> bool {
    error.is_retryable()
        || matches!(
            error.code(),
            ErrorCode::OutcomeUnknown | ErrorCode::Fenced | ErrorCode::NoSpace
        )
}

/// Returns the value of `result`, or `None` after an error that faults can cause. Any other error fails the seed.
#[track_caller]
pub(crate) fn unless_outage<T>(result: Result<T, Error>) -> Option<T> {
    if let Err(error) = &result {
        assert!(is_outage(error), "no fault explains this error: {}", error.report());
        assert!(
            !faults::must_succeed(),
            "only one host is faulty, but an operation failed: {}",
            error.report()
        );
        tracing::info!(%error, "an operation failed");
    }
    result.ok()
}

/// Returns whether `result` is a success, as opposed to a refusal with `code`.
pub(crate) fn is_accepted<T>(result: Result<T, Error>, code: ErrorCode) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.code() == code => Ok(false),
        Err(error) => Err(error),
    }
}

/// Starts about a third of `parts`, so that seeds differ in which features meet. Returns a check that runs their checks in order.
pub(crate) async fn start_some(parts: Vec<LocalBoxFuture<'static, run::Check>>) -> run::Check {
    let mut checks = Vec::new();
    for part in parts.into_iter().filter(|_| one_in(3)) {
        checks.push(part.await);
    }
    Box::pin(async move {
        for check in checks {
            check.await;
        }
    })
}
