//! The steps and assertions that these scenarios share.

use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::messages::master::{AdminStateChange, Health, ReplicaState};
use gabion_protocol::{ChunkId, FsPath};
use gabion_simulated_kernel::{Host, Link};
use gabion_state::key::Chunk;

use crate::cluster::{self, Shape};
use crate::data::content::{self, MIB};
use crate::data::replicas::{self, Rows};
use crate::faults::network::set_links;
use crate::{masters, run, workload};

pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

/// Forms a cluster with these further settings of the masters, starts the audit of its replicas, and returns its chunkservers.
pub(crate) async fn form<const CHUNKSERVERS: usize>(settings: &[&str]) -> [Host; CHUNKSERVERS] {
    let mut shape = Shape {
        chunkservers: CHUNKSERVERS as u64,
        ..Shape::default()
    };
    shape.master_settings.extend(settings.iter().map(ToString::to_string));
    cluster::form(shape).await;
    // The scenarios decide where replicas are stored.
    cluster::admin()
        .operator()
        .stop_balance()
        .await
        .expect("the masters answer");
    replicas::audit();
    cluster::chunkservers()
        .try_into()
        .expect("all chunkservers have started")
}

/// A file with its expected content.
pub(super) struct File {
    pub(super) path: FsPath,
    pub(super) bytes: Bytes,
}

impl File {
    /// Uploads a file in chunks of 4 MiB.
    pub(super) async fn upload(path: &str, length: usize) -> Self {
        let (path, bytes) = (workload::path(path), content::random(length));
        let uploaded = content::upload(&cluster::admin(), &path, &bytes, 4 * MIB).await;
        uploaded.expect("enough chunkservers are running");
        Self { path, bytes }
    }

    /// Uploads a file to exactly these servers.
    pub(super) async fn upload_to(servers: &[Host], path: &str, length: usize) -> Self {
        let mut others = cluster::chunkservers();
        others.retain(|server| !servers.contains(server));
        begin_maintenance(&others).await;
        let file = Self::upload(path, length).await;
        await_exact_replicas().await;
        end_maintenance(&others).await;
        file
    }

    pub(super) async fn assert_intact(&self) {
        let read = cluster::admin().read(&self.path).await.expect("the file is readable");
        assert!(read == self.bytes, "{} has the wrong content", self.path);
    }

    /// Returns its chunks in order, or the shards of those that are encoded.
    pub(super) async fn chunks(&self) -> Vec<ChunkId> {
        let (_, stored) = cluster::admin()
            .locate_stored(&self.path)
            .await
            .expect("the file exists");
        stored.iter().map(|stored| stored.extent.chunk).collect()
    }

    /// Returns the running servers with a live replica of each of [`Self::chunks`].
    pub(super) async fn holders(&self) -> Vec<Host> {
        let (chunks, rows) = (self.chunks().await, Rows::read().await);
        let holders = chunks.iter().flat_map(|chunk| rows.holders(*chunk, ReplicaState::Live));
        holders.filter(|host| host.is_up()).collect()
    }
}

pub(super) async fn begin_maintenance(servers: &[Host]) {
    set_admin_state(servers, AdminStateChange::Maintain { for_ms: 3_600_000 }).await;
}

pub(super) async fn end_maintenance(servers: &[Host]) {
    set_admin_state(servers, AdminStateChange::Serve).await;
}

async fn set_admin_state(servers: &[Host], change: AdminStateChange) {
    for (id, _) in Rows::read()
        .await
        .hosts
        .into_iter()
        .filter(|(_, host)| servers.contains(host))
    {
        let changed = cluster::admin().operator().force_admin_state(id, change).await;
        changed.expect("the masters answer");
    }
}

/// Limits the links between the chunkservers, so that a fault can hit the middle of a transfer.
pub(super) fn limit_bandwidth(bytes_per_second: Option<u64>) {
    let link = Link {
        bytes_per_second,
        ..Link::default()
    };
    set_links(&cluster::chunkservers(), &cluster::chunkservers(), link);
}

/// Crashes the leader, and waits for its successor. Returns the master that has crashed.
pub(crate) async fn crash_leader() -> Host {
    let leader = await_leader().await;
    cluster::crash(leader);
    await_leader().await;
    leader
}

pub(crate) async fn await_leader() -> Host {
    run::until("a master leads", DEADLINE, async || cluster::leader().is_some()).await;
    cluster::leader().expect("a master leads")
}

pub(super) fn all_servers() -> Vec<Host> {
    [cluster::masters(), cluster::chunkservers()].concat()
}

/// Starts the servers that are down, and waits until the leader hears from all chunkservers.
pub(crate) async fn start_all() {
    all_servers().into_iter().for_each(cluster::start);
    run::until("all chunkservers are alive", DEADLINE, async || {
        let status = cluster::admin().operator().status().await.expect("the masters answer");
        let have_started = cluster::chunkservers()
            .into_iter()
            .all(|server| cluster::store(server).is_some());
        have_started && status.servers.iter().all(|server| server.health == Health::Alive)
    })
    .await;
}

pub(super) async fn await_rows(what: &str, condition: impl Fn(&Rows) -> bool) {
    run::until(what, DEADLINE, async || condition(&Rows::read().await)).await;
}

/// Returns the number of replicas and shards on the running chunkservers.
pub(super) fn stored_replicas() -> u64 {
    let stores = cluster::chunkservers().into_iter().filter_map(cluster::store);
    stores.map(|store| store.load().chunks).sum()
}

pub(super) async fn await_stored(count: u64) {
    let what = format!("exactly {count} replicas and shards are stored");
    run::until(&what, DEADLINE, async || stored_replicas() == count).await;
}

async fn await_exact_replicas() {
    let is_exact = |chunk: &Chunk| {
        let wanted = if chunk.is_encoded() { 0 } else { chunk.wanted.into() };
        chunk.replicas.len() == wanted && chunk.live() == wanted
    };
    await_rows("no replica is missing or surplus", |rows| {
        rows.chunks.values().all(is_exact)
    })
    .await;
}

/// Starts all servers, and asserts that each chunk ends up with exactly its replicas, that they are intact, and that the masters agree.
pub(crate) async fn assert_clean() {
    start_all().await;
    replicas::await_redundancy().await;
    await_exact_replicas().await;
    masters::state::check().await;
}
