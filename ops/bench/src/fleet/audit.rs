//! The check after each scenario: the simulated replicas equal the masters' rows, and no order has dropped a needed replica.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use gabion_protocol::messages::master::{Query, ReplicaState, Response};
use gabion_protocol::{ChunkId, ErrorCode};

use super::caller::{Caller, unexpected};
use super::cluster::{Cluster, seconds_until};
use super::figures::Figures;
use super::options::{DEADLINE, POLL};
use super::simulator::Simulator;
use crate::rates::share;

/// All chunks that have changed in the scenario are compared, and at most this many of the others.
const UNCHANGED_MAX: usize = 100_000;
/// Number of clients that read the rows. Many are needed, because each query is slow during a repair.
const READERS: usize = 512;
/// With fewer chunks, the masters have computed their replica digests by the time that all servers have connected.
const SLOW_START_CHUNKS: u64 = 500_000;
/// How long a chunk may differ, because orders and their results are on their way.
const SETTLE: Duration = Duration::from_secs(30);

/// Compares the simulated chunkservers with the masters. Fails at the first difference.
pub(super) async fn run(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let simulator = Arc::clone(&cluster.simulator);
    let chunks: Arc<[ChunkId]> = simulator.ledger.lock().chunks_to_audit(UNCHANGED_MAX).into();
    let (readers, count) = ((0..READERS).map(|_| cluster.caller()).collect(), chunks.len());
    let compare = move |mut caller: Caller, number: u64| {
        let (simulator, chunk) = (Arc::clone(&simulator), chunks[number as usize]);
        async move {
            let began = Instant::now();
            while let Some(difference) = difference(&mut caller, &simulator, chunk).await? {
                ensure!(
                    began.elapsed() < SETTLE,
                    "chunk {chunk} differs from the masters' rows: {difference}"
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(caller)
        }
    };
    share(readers, count as u64, compare).await?;
    let wrongly_dropped = cluster.simulator.ledger.lock().wrongly_dropped;
    if let Some(chunk) = wrongly_dropped {
        anyhow::bail!("the masters ordered a needed replica of chunk {chunk} to be dropped");
    }
    figures.add("chunks found equal to the masters' rows", count as f64);
    Ok(())
}

/// Returns how the simulated replicas of `chunk` differ from its row, if they do. Every live replica must exist, and every
/// replica that exists must be in the row.
async fn difference(caller: &mut Caller, simulator: &Simulator, chunk: ChunkId) -> Result<Option<String>> {
    let rows = match caller.query(Query::Chunk { chunk }).await {
        Ok(Response::Chunk(info)) => info.replicas,
        Ok(other) => return Err(unexpected(&other).into()),
        Err(error) if error.code == ErrorCode::NotFound => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let mut named = 0;
    for &(server, number, state) in &rows {
        let exists = simulator.holds(server, chunk, number);
        if !exists && state == ReplicaState::Live {
            return Ok(Some(format!(
                "chunkserver number {server} lacks the live replica {number}"
            )));
        }
        named += u8::from(exists);
    }
    let stored = simulator.ledger.lock().stored(chunk);
    Ok((named != stored).then(|| format!("{stored} replicas exist, but the row names {rows:?}")))
}

/// Waits until the masters have done the work that follows their start.
pub(super) async fn warm_up(cluster: &Cluster) -> Result<()> {
    if cluster.options.shape.chunks >= SLOW_START_CHUNKS {
        cluster.simulator.misreport(0);
        let compared = seconds_until(Instant::now(), DEADLINE, || !cluster.simulator.is_any_misreporting());
        compared.await.context("the leader has not compared all inventories")?;
    }
    // Servers that were slow to connect have caused some repair.
    wait_until_settled(cluster).await
}

/// Waits until every chunk has exactly three replicas, and the masters are making no more.
pub(super) async fn wait_until_settled(cluster: &Cluster) -> Result<()> {
    let ledger = &cluster.simulator.ledger;
    let is_whole = async || Ok(ledger.lock().with_fewer_than(3) == 0);
    POLL.until("every chunk has three replicas", is_whole).await?;
    let is_idle =
        async || Ok(crate::faults::work(&cluster.operator).await?.copying == 0 && !ledger.lock().has_surplus());
    POLL.until("no replicas are copied or dropped", is_idle).await
}
