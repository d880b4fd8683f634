//! Names the hosts and links that are to blame for bad paths.

use gabion_plan::paths::{Host, confirmed_blame};
use gabion_protocol::error::WireError;
use gabion_protocol::health::{Finding, NetworkProblem, Overview, network_findings};
use gabion_protocol::ids::MasterId;
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

impl Master {
    /// Returns the masters that do not respond, without those that run and are only cut off from this one.
    pub(in crate::server) fn masters_down(&self, overview: &Overview) -> Vec<MasterId> {
        let faults = self.raft.network_faults();
        let silent = overview.masters.iter().filter(|master| master.silent.is_some());
        silent
            .map(|master| master.info.id)
            .filter(|id| !faults.is_only_cut_off(self.id.0, id.0))
            .collect()
    }

    /// Returns the findings about the network. Servers that are down or advertise a wrong address have findings of their own.
    pub(in crate::server) async fn path_findings(&self, overview: &Overview) -> Result<Vec<Finding>, WireError> {
        if !overview.is_from_leader() {
            return Ok(Vec::new());
        }
        let down = self.masters_down(overview);
        let is_down = |host: &Host| matches!(host, Host::Master(id) if down.contains(id));
        // These reports are deleted, so that they do not become a finding when the master returns.
        self.memory
            .paths
            .table
            .lock()
            .retain(|path| !is_down(&path.from) && !is_down(&path.to));
        let (mut paths, rows) = (self.bad_paths().await?, self.server_rows().await?);
        let (unreachable, now) = (self.memory.probes.lock().unreachable_servers(), monotonic());
        paths.retain(|path| !path.chunkservers().any(|server| unreachable.contains(&server)));
        let name = |host: &Host| match host {
            Host::Client { machine, .. } => machine.clone(),
            Host::Chunkserver(id) => rows.get(*id).map_or_else(|| id.to_string(), |row| row.name.clone()),
            Host::Master(id) => format!("m{id}"),
        };
        let problems = confirmed_blame(paths, now).into_iter().map(|verdict| {
            let (mut host, mut peers) = (name(&verdict.host), Vec::from_iter(verdict.peers.iter().map(name)));
            let is_client = verdict.host.is_client();
            peers.sort();
            if let [peer] = &mut peers[..]
                && !is_client
                && *peer < host
            {
                std::mem::swap(peer, &mut host);
            }
            NetworkProblem {
                host,
                is_client,
                fault: verdict.fault,
                peers,
            }
        });
        Ok(network_findings(&Vec::from_iter(problems)))
    }
}
