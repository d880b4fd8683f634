//! Keeps the detours up to date, and tests the chunkservers that others complain about.

use std::time::Duration;

use gabion_plan::paths::{BadPath, Detours, Host};
use gabion_protocol::error::WireError;
use gabion_protocol::ids::MasterId;
use gabion_protocol::keys::Role;
use gabion_protocol::paths::{Fault, PathMonitor};
use gabion_protocol::process::monotonic;
use gabion_state::read;
use tokio::task::JoinSet;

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
    /// The paths from this master to the chunkservers that it tests.
    own: PathMonitor,
    tests: JoinSet<()>,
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
        self.own.sample();
        let news = self.own.news();
        if !news.is_empty() {
            master.record_observations(&Host::Master(master.id), &news);
            self.own.delivered(&news);
        }
        let paths = master.bad_paths().await?;
        let slow_servers = master.judge_disk_speeds();
        if paths.is_empty() && slow_servers.is_empty() && master.memory.paths.detours().is_none() {
            return Ok(());
        }
        let detours = Detours::around(&paths).with_slow_servers(slow_servers);
        master.memory.paths.set_detours(detours);
        master.publish_unreachable();
        self.next_update = monotonic() + REST_PER_PATH * paths.len() as u32;
        if master.epoch().is_some() && master.settings().health.probe_addresses {
            self.test_suspects(master, &paths).await?;
        }
        Ok(())
    }
}

impl PathWatch {
    /// Tests both ends of the bad paths that carry file data. The result shows which end is at fault, and relies on no client.
    async fn test_suspects(&mut self, master: &Master, paths: &[BadPath]) -> Result<(), WireError> {
        let suspicious = paths
            .iter()
            .filter(|path| path.fault > Fault::Distant && path.to.chunkserver().is_some());
        suspicious
            .flat_map(BadPath::chunkservers)
            .for_each(|server| self.own.suspect(server));
        while self.tests.try_join_next().is_some() {}
        for id in self.own.begin_tests(Fault::Distant) {
            let rows = master.heartbeat_rows().await?;
            let dialer = client_dialers(master, Role::Master, None).into_iter().next();
            let Some((row, dialer)) = rows.servers.get(id).zip(dialer) else {
                continue;
            };
            let (key, now) = (master.keys.of_server(&*rows, id, row)?, read::now(&*rows)?);
            let (access, own) = (
                master.keys.access(id, row, &key, &dialer.identity, now),
                self.own.clone(),
            );
            self.tests.spawn(async move { own.test(&access, &dialer).await });
        }
        Ok(())
    }
}

impl Master {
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
