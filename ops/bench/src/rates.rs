//! Runs one operation by many clients at once, and measures how many are done a second and how long each takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::Result;
use gabion_client::terminal::Columns;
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
    Fut: Future<Output = Result<()>> + Send + 'static,
{
    let timed = move |(client, mut millis): (C, Vec<f64>), number: u64| {
        let (began, running) = (Instant::now(), operation(client.clone(), number));
        async move {
            running.await?;
            millis.push(began.elapsed().as_secs_f64() * 1000.0);
            Ok((client, millis))
        }
    };
    let workers = clients.iter().map(|client| (client.clone(), Vec::new())).collect();
    let began = Instant::now();
    let workers = share(workers, count, timed).await?;
    let millis: Vec<_> = workers.into_iter().flat_map(|(_, millis)| millis).collect();
    Ok(Rates::new(what, clients.len(), began.elapsed().as_secs_f64(), &millis))
}

/// Runs `operation` for every number below `count`, shared among `workers`, and returns the workers. An operation takes a worker
/// and gives it back. The first failure ends all.
pub(crate) async fn share<W, F>(
    workers: Vec<W>,
    count: u64,
    operation: impl Fn(W, u64) -> F + Send + Sync + 'static,
) -> Result<Vec<W>>
where
    W: Send + 'static,
    F: Future<Output = Result<W>> + Send,
{
    let shared = Arc::new((AtomicU64::new(0), operation));
    let mut tasks = tokio::task::JoinSet::new();
    for mut worker in workers {
        let shared = Arc::clone(&shared);
        tasks.spawn(async move {
            loop {
                match shared.0.fetch_add(1, Ordering::Relaxed) {
                    number if number < count => worker = shared.1(worker, number).await?,
                    _ => return anyhow::Ok(worker),
                }
            }
        });
    }
    let mut workers = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        workers.push(ended??);
    }
    Ok(workers)
}

/// Returns the steps as a table.
pub(crate) fn table(rates: &[Rates]) -> String {
    Columns::of(rates)
        .words("what", |step| &step.what)
        .numbers("clients", |step| step.clients)
        .rounded("per second", 0, |step| step.per_second)
        .rounded("p50 ms", 2, |step| step.p50_ms)
        .rounded("p99 ms", 2, |step| step.p99_ms)
        .rounded("p99.9 ms", 2, |step| step.p999_ms)
        .text()
}
