//! Kills chunkservers, and waits for the cluster to recover.

use std::time::{Duration, Instant};

use anyhow::Result;
use gabion_client::{Client, FsPath, Operator, OverviewDetails, OverviewParts};
use gabion_protocol::ServerId;
use gabion_protocol::messages::master::{AdminStateChange, ChunkProblem, Health, ServerInfo};

use crate::nodes::Nodes;
use crate::wait::Poll;

/// The wait for the masters' background work.
pub(crate) const WORK: Poll = Poll::new(Duration::from_millis(50), Duration::from_secs(1800));
/// The wait for a node after its fault has ended.
const RECOVERY: Poll = Poll::new(Duration::from_millis(100), Duration::from_secs(30));
/// The duration of a maintenance, which is longer than any phase of a benchmark.
const MAINTENANCE_MS: u64 = 3_600_000;

/// A chunkserver that is to be killed.
pub(crate) struct Victim<'a> {
    client: &'a Client,
    nodes: &'a Nodes,
    id: ServerId,
    pub(crate) name: String,
    /// How many bytes of the benchmark's file it holds.
    pub(crate) bytes: u64,
}

impl<'a> Victim<'a> {
    /// Returns all chunkservers, beginning with the one that holds most of the file `path`.
    pub(crate) async fn fullest(
        client: &'a Client,
        nodes: &'a Nodes,
        path: &FsPath,
        counts_parity: bool,
    ) -> Result<Vec<Self>> {
        let (_, mut stored) = client.locate_stored(path).await?;
        stored.retain(|stored| counts_parity || stored.extent.length > 0);
        let mut victims = Vec::new();
        for ServerInfo { server: id, name, .. } in client.operator().status().await?.server_infos().cloned() {
            let extents = stored.iter().map(|stored| &stored.extent);
            let held = extents.filter(|extent| extent.replicas.iter().any(|replica| replica.server == id));
            victims.push(Self {
                client,
                nodes,
                id,
                name,
                bytes: held.map(|extent| extent.chunk_length).sum(),
            });
        }
        victims.sort_by_key(|victim| std::cmp::Reverse(victim.bytes));
        Ok(victims)
    }

    /// Kills the server, and holds back the repair of its replicas.
    pub(crate) async fn kill_in_maintenance(&self) -> Result<()> {
        // A server that does not run must not be left in maintenance.
        self.nodes.pid(&self.name)?;
        let maintain = AdminStateChange::Maintain { for_ms: MAINTENANCE_MS };
        self.client.operator().set_admin_state(self.id, maintain, false).await?;
        self.nodes.kill(&self.name)
    }

    pub(crate) async fn end_maintenance(&self) -> Result<()> {
        let operator = self.client.operator();
        operator
            .set_admin_state(self.id, AdminStateChange::Serve, false)
            .await?;
        Ok(())
    }

    /// Waits until the masters count the server as lost.
    pub(crate) async fn until_lost(&self) -> Result<()> {
        let is_lost = |info: &ServerInfo| info.server == self.id && info.health == Health::Lost;
        let is_noticed = async || Ok(self.client.operator().status().await?.server_infos().any(is_lost));
        WORK.until("the killed chunkserver counts as lost", is_noticed).await
    }
}

/// Returns the state of repair and compaction.
pub(crate) async fn work(operator: &Operator) -> Result<OverviewDetails> {
    Ok(operator.status_with(OverviewParts::default().work(true)).await?.details)
}

/// Waits until the masters order the first copy, and returns that time.
pub(crate) async fn repair_begun(client: &Client) -> Result<Instant> {
    let has_begun = async || Ok(work(&client.operator()).await?.copying > 0);
    WORK.until("the repair begins", has_begun).await?;
    Ok(Instant::now())
}

/// Waits until every chunk has all its replicas.
pub(crate) async fn repair_ended(client: &Client) -> Result<()> {
    let has_ended = async || Ok(work(&client.operator()).await?.copying == 0 && all_there(client).await?);
    WORK.until("the repair ends", has_ended).await
}

/// Returns whether no chunk has fewer replicas than wanted.
async fn all_there(client: &Client) -> Result<bool> {
    let mut after = None;
    loop {
        let (under, more) = client.operator().unhealthy_chunks(ChunkProblem::Under, after).await?;
        if !under.is_empty() || more.is_none() {
            return Ok(under.is_empty());
        }
        after = more;
    }
}

/// Waits until no chunk or shard of the file has more than so many `replicas`.
pub(crate) async fn without_surplus(client: &Client, path: &FsPath, replicas: usize) -> Result<()> {
    let is_tidy = async || {
        let (_, stored) = client.locate_stored(path).await?;
        Ok(stored.iter().all(|stored| stored.extent.replicas.len() <= replicas))
    };
    WORK.until("the surplus replicas are dropped", is_tidy).await
}

/// Waits until every master has caught up with the log, and every chunkserver sends heartbeats.
pub(crate) async fn healthy(client: &Client) -> Result<()> {
    let is_healthy = async || {
        let status = client.operator().status().await?;
        let mut followers = status.master_infos().filter(|master| Some(master.id) != status.leader);
        let have_log = followers.all(|master| master.matched >= Some(status.last_log.saturating_sub(100)));
        Ok(have_log && status.server_infos().all(|server| server.health == Health::Alive))
    };
    RECOVERY.until("all nodes have recovered", is_healthy).await
}
