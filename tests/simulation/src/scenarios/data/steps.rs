//! The steps and assertions that these scenarios share.

use std::path::Path;
use std::time::Duration;

use gabion_client::{Client, Config, Operator, Role};
use gabion_protocol::ServerId;
use gabion_protocol::messages::master::{AdminStateChange, Health, ServerState};
use gabion_simulated_kernel::{Host, Link, disk};
use gabion_state::key::Chunk;

pub(crate) use super::file::File;
pub(super) use super::file::{Download, assert_intact};
use crate::cluster::{self, Shape};
use crate::data::replicas::{self, Rows};
use crate::faults::network::set_links;
pub(super) use crate::scenarios::reports::assert_fails;
use crate::scenarios::reports::await_overview;
use crate::{masters, run};

pub(crate) const DEADLINE: Duration = Duration::from_secs(120);
/// Raft's heartbeats are most of the work of an idle cluster, so this setting makes a long scenario cheaper.
pub(super) const SLOW_HEARTBEAT: &str = "raft.heartbeat=500ms";
/// With these settings, the masters do not notice a failed chunkserver within a scenario.
pub(super) const NO_DETECTION: &[&str] = &["timing.suspect=10m", "timing.lost=10m"];

/// Forms a cluster with these further settings of the masters, starts the audit of its replicas, and returns its chunkservers.
pub(crate) async fn form<const CHUNKSERVERS: usize>(settings: &[&str]) -> [Host; CHUNKSERVERS] {
    form_from(Shape::default(), settings).await
}

/// As [`form`], but with a single master, which makes long waits much cheaper.
pub(super) async fn form_with_one_master<const CHUNKSERVERS: usize>(settings: &[&str]) -> [Host; CHUNKSERVERS] {
    form_from(one_master(), settings).await
}

pub(crate) fn one_master() -> Shape {
    let mut shape = Shape {
        masters: 1,
        ..Shape::default()
    };
    shape.master_settings.push(SLOW_HEARTBEAT.to_owned());
    shape
}

pub(crate) async fn form_from<const CHUNKSERVERS: usize>(mut shape: Shape, settings: &[&str]) -> [Host; CHUNKSERVERS] {
    shape.chunkservers = CHUNKSERVERS as u64;
    shape.master_settings.extend(settings.iter().map(ToString::to_string));
    cluster::form(shape).await;
    // The scenarios decide where replicas are stored.
    cluster::admin()
        .operator()
        .set_balance(false)
        .await
        .expect("the masters answer");
    replicas::audit();
    cluster::chunkservers()
        .try_into()
        .expect("all chunkservers have started")
}

pub(crate) async fn begin_maintenance(servers: &[Host]) {
    set_admin_state(servers, AdminStateChange::Maintain { for_ms: 3_600_000 }).await;
}

pub(crate) async fn end_maintenance(servers: &[Host]) {
    set_admin_state(servers, AdminStateChange::Serve).await;
}

async fn set_admin_state(servers: &[Host], change: AdminStateChange) {
    for (id, _) in Rows::read()
        .await
        .hosts
        .into_iter()
        .filter(|(_, host)| servers.contains(host))
    {
        let changed = cluster::admin().operator().set_admin_state(id, change, true).await;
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
        have_started && status.server_infos().all(|server| server.health == Health::Alive)
    })
    .await;
}

pub(super) async fn await_rows(what: &str, condition: impl Fn(&Rows) -> bool) {
    run::until(what, DEADLINE, async || condition(&Rows::read().await)).await;
}

/// Returns the number of replicas and shards on the running chunkservers.
pub(crate) fn stored_replicas() -> u64 {
    let stores = cluster::chunkservers().into_iter().filter_map(cluster::store);
    stores.map(|store| store.load().chunks).sum()
}

pub(crate) async fn await_stored(count: u64) {
    let what = format!("exactly {count} replicas and shards are stored");
    run::until(&what, DEADLINE, async || stored_replicas() == count).await;
}

pub(super) async fn await_exact_replicas() {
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

pub(super) fn operator() -> Operator {
    cluster::admin().operator()
}

/// Connects with a client key, after `adjust` has changed the default settings.
pub(super) async fn connect(adjust: impl FnOnce(&mut Config)) -> Client {
    let mut config = cluster::client_config(Role::Client, "writer");
    adjust(&mut config);
    cluster::connect(config).await
}

/// Returns the most recent registration of a chunkserver.
pub(super) async fn server_state(server: Host) -> ServerState {
    let (_, servers) = operator().servers().await.expect("the masters answer");
    let found = servers.into_iter().rfind(|state| state.info.name == server.to_string());
    found.expect("the server is registered")
}

pub(super) async fn await_health(server: Host, health: Health) {
    run::until(&format!("{server} is {health:?}"), DEADLINE, async || {
        server_state(server).await.info.health == health
    })
    .await;
}

/// Removes a chunkserver without force, and waits until its row is gone.
pub(super) async fn remove_server(id: ServerId) {
    let removed = operator().set_admin_state(id, AdminStateChange::Remove, false).await;
    removed.expect("no chunk needs the server");
    await_rows("the server's row is gone", |rows| !rows.hosts.contains_key(&id)).await;
}

/// Waits until the health check `code` has a finding, and health has this exit code. With `None`, the finding must be gone.
pub(super) async fn await_finding(code: &str, exit_code: Option<u8>) {
    await_overview(&format!("{code} with the exit code {exit_code:?}"), |overview| {
        let found = overview.findings.iter().find(|finding| finding.code == code);
        (found.map(|_| overview.exit_code()) == exit_code).then_some(())
    })
    .await;
}

/// Lets another program fill the disks below `dir`, except for `free_bytes`.
pub(super) fn fill_disks(dir: &Path, free_bytes: usize) {
    let faults = disk::Faults {
        free_bytes: Some(free_bytes as u64),
        ..disk::Faults::default()
    };
    disk::set_faults(dir, faults);
}

/// Returns the names of the chunkservers that the plan of rebalancing does not compare with its mean.
pub(super) async fn left_out_of_rebalancing() -> Vec<String> {
    let plan = operator().balance_plan().await.expect("the masters answer");
    let left_out = plan
        .servers
        .into_iter()
        .filter(|server| server.excluded_reason.is_some());
    left_out.map(|server| server.info.name).collect()
}
