//! Runs one operation by many clients at once, and measures how many are done a second and how long each takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};
use gabion_client::terminal::{Columns, Format};
use gabion_client::{Client, Config};

use crate::report;

/// The figures of one step, which repeats the same operation.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Rates {
    /// The name of the step.
    pub(crate) what: String,
    /// Number of clients, each with one operation in flight.
    pub(crate) clients: usize,
    /// Number of operations done.
    pub(crate) operations: u64,
    /// Seconds for all of them.
    pub(crate) seconds: f64,
    /// Operations a second.
    pub(crate) per_second: f64,
    /// Milliseconds that an operation took: half of them took less.
    pub(crate) p50_ms: f64,
    /// Milliseconds that 99 of 100 operations did not exceed.
    pub(crate) p99_ms: f64,
    /// Milliseconds that 999 of 1,000 operations did not exceed.
    pub(crate) p999_ms: f64,
}

impl Rates {
    /// Returns the figures of operations that took `millis` each, and `seconds` together.
    pub(crate) fn new(what: impl Into<String>, clients: usize, seconds: f64, millis: &[f64]) -> Self {
        let operations = millis.len() as u64;
        Self {
            what: what.into(),
            clients,
            operations,
            seconds,
            per_second: operations as f64 / seconds,
            p50_ms: report::percentile(millis, 0.5),
            p99_ms: report::percentile(millis, 0.99),
            p999_ms: report::percentile(millis, 0.999),
        }
    }
}

/// Returns `clients` clients, which share `sessions` sessions with connections of their own.
///
/// # Errors
/// The error of the first session that cannot connect.
pub(crate) async fn connect_many(config: &Config, clients: usize, sessions: usize) -> Result<Vec<Client>> {
    let mut connected = Vec::with_capacity(clients);
    for _ in 0..sessions.clamp(1, clients.max(1)) {
        connected.push(Client::connect(config.clone()).await?);
    }
    Ok(connected.iter().cycle().take(clients).cloned().collect())
}

/// Runs `operation` for every number below `count`, shared among `clients`, each of which runs one after the other.
///
/// # Errors
/// The first operation that fails: a rate of operations that may fail says nothing.
pub(crate) async fn drive<C, F, Fut>(what: &str, clients: &[C], count: u64, operation: F) -> Result<Rates>
where
    C: Clone + Send + 'static,
    F: Fn(C, u64) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), gabion_client::Error>> + Send,
{
    let (next, operation) = (Arc::new(AtomicU64::new(0)), Arc::new(operation));
    let began = Instant::now();
    let mut workers = tokio::task::JoinSet::new();
    for client in clients {
        let (client, next, operation) = (client.clone(), Arc::clone(&next), Arc::clone(&operation));
        workers.spawn(async move {
            let mut millis = Vec::new();
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return Ok::<_, gabion_client::Error>(millis);
                }
                let at = Instant::now();
                operation(client.clone(), number).await?;
                millis.push(at.elapsed().as_secs_f64() * 1000.0);
            }
        });
    }
    let mut millis = Vec::new();
    while let Some(worker) = workers.join_next().await {
        millis.extend(worker.context("a client panicked")??);
    }
    Ok(Rates::new(what, clients.len(), began.elapsed().as_secs_f64(), &millis))
}

/// Returns the steps as text in `format`.
pub(crate) fn show(format: Format, rates: &[Rates]) -> String {
    if format != Format::Table {
        return report::json(&rates);
    }
    Columns::of(rates)
        .words("what", |step| &step.what)
        .numbers("clients", |step| step.clients)
        .rounded("per second", 0, |step| step.per_second)
        .rounded("p50 ms", 2, |step| step.p50_ms)
        .rounded("p99 ms", 2, |step| step.p99_ms)
        .rounded("p99.9 ms", 2, |step| step.p999_ms)
        .text()
}
