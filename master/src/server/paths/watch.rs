//! Keeps the detours up to date, and tests the chunkservers that others complain about.

use std::sync::Arc;
use std::time::Duration;

use gabion_plan::paths::{BadPath, Detours, Host};
use gabion_protocol::error::WireError;
use gabion_protocol::ids::{MasterId, ServerId};
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::ServerAccess;
use gabion_protocol::net::Dialer;
use gabion_protocol::paths::Fault;
use gabion_protocol::process::monotonic;
use gabion_state::read;

use crate::server::paths::addresses::client_dialers;
use crate::server::shared::Master;
use crate::server::workers::worker::{Pace, Round, Worker};

/// A chunkserver that has been silent for this long may have stopped, whatever `timing.suspect` is.
const SILENT: Duration = Duration::from_secs(2);
/// For this long after a chunkserver's return, attempts that began during its absence may still fail.
const STRAGGLERS: Duration = Duration::from_secs(2);
/// The pause after an update for each bad path, which limits the cost when a large cluster is split.
const REST_PER_PATH: Duration = Duration::from_micros(50);

/// Runs on every master, so that the detours of a former leader expire.
#[derive(Default)]
pub(in crate::server) struct PathWatch {
    next_update: Duration,
}

impl Worker for PathWatch {
    const NAME: &str = "network paths";
    const PACE: Pace = Pace::Every(Duration::from_millis(200));

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        if monotonic() < self.next_update {
            return Ok(());
        }
        master.record_faults_of_masters();
        let paths = master.bad_paths().await?;
        let slow_servers = master.judge_disk_speeds();
        if paths.is_empty() && slow_servers.is_empty() && master.memory.paths.detours().is_none() {
            return Ok(());
        }
        let detours = Detours::around(&paths).with_slow_servers(slow_servers);
        master.memory.paths.set_detours(detours);
        master.publish_unreachable();
        self.next_update = monotonic() + REST_PER_PATH * paths.len() as u32;
        if master.tests_paths() {
            // Testing both ends of a bad path shows which of them is at fault, and relies on no client.
            let suspicious = paths
                .iter()
                .filter(|path| path.fault > Fault::Distant && path.to.chunkserver().is_some());
            suspicious
                .flat_map(BadPath::chunkservers)
                .for_each(|server| master.raft.paths().suspect(server));
        }
        Ok(())
    }
}

/// Runs the path monitor of `master`, and files its findings beside those of other processes. Never returns.
pub(in crate::server) async fn monitor_paths(master: Arc<Master>) {
    let paths = master.raft.paths();
    let report = || async {
        let news = paths.news();
        if !news.is_empty() {
            master.record_observations(&Host::Master(master.id), &news);
            paths.delivered(&news);
        }
    };
    paths
        .run(
            Fault::Distant,
            |server| Arc::clone(&master).access_for_test(server),
            report,
        )
        .await;
}

impl Master {
    fn tests_paths(&self) -> bool {
        self.epoch().is_some() && self.settings().health.probe_addresses
    }

    /// Returns how to reach the chunkserver `id`, if this master should test it.
    async fn access_for_test(self: Arc<Self>, id: ServerId) -> Option<(ServerAccess, Dialer)> {
        let rows = self.heartbeat_rows().await.ok().filter(|_| self.tests_paths())?;
        let (row, dialer) = (
            rows.servers.get(id)?,
            client_dialers(&self, Role::Master, None).into_iter().next()?,
        );
        let (key, now) = (self.keys.of_server(&*rows, id, row).ok()?, read::now(&*rows).ok()?);
        Some((self.keys.access(id, row, &key, &dialer.identity, now), dialer))
    }

    /// Records the bad paths of the masters, and the clients that needed a relay. Chunkservers report their own paths.
    fn record_faults_of_masters(&self) {
        if self.epoch().is_none() {
            return;
        }
        let (faults, master) = (self.raft.network_faults(), |id| Host::Master(MasterId(id)));
        for (from, to, fault) in faults.links {
            self.record_path(master(from), master(to), fault);
        }
        let cut_off = self.memory.probes.lock().cut_off();
        for to in cut_off {
            self.record_path(Host::Master(self.id), to, Fault::Broken);
        }
        for relay in faults.relays.iter().filter(|relay| relay.is_client) {
            let (machine, key) = (relay.machine.to_string(), String::new());
            self.record_path(Host::Client { machine, key }, master(relay.leader), Fault::Broken);
        }
    }

    /// Forgets the outdated reports, and returns those that a stopped server does not explain.
    pub(super) async fn bad_paths(&self) -> Result<Vec<BadPath>, WireError> {
        if self.memory.paths.table.lock().paths().next().is_none() {
            return Ok(Vec::new());
        }
        let running = self.raft.network_faults().running;
        let (rows, at) = (self.server_rows().await?, self.fleet_now());
        let seen = |server| at.fleet.seen(server, rows.get(server)?.incarnation);
        let mut table = self.memory.paths.table.lock();
        table.retain(|path| {
            let was_away = |server| seen(server).is_none_or(|seen| path.observed < seen.steady_since + STRAGGLERS);
            let is_stopped = matches!(path.to, Host::Master(id) if !running.contains(&id.0));
            at.now < path.expires && !(path.fault == Fault::Broken && (is_stopped || path.chunkservers().any(was_away)))
        });
        let between_running = table.paths().filter(|path| {
            let heard_after = path.since.max(at.now.saturating_sub(SILENT));
            path.chunkservers()
                .all(|server| seen(server).is_some_and(|seen| seen.last > heard_after))
        });
        Ok(between_running.cloned().collect())
    }
}
