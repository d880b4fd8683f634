//! Names the hosts and links that are to blame for bad paths.

use std::time::Duration;

use gabion_plan::paths::{Host, blame};
use gabion_protocol::error::WireError;
use gabion_protocol::health::{Finding, NetworkProblem, Overview, network_findings};
use gabion_protocol::paths::Fault;
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

/// How long a fault must last to be a finding. A test clears a false alarm sooner.
const CONFIRMED: Duration = Duration::from_secs(2);

impl Master {
    /// Returns the findings about the network. Servers that are down or advertise a wrong address have findings of their own.
    pub(in crate::server) async fn path_findings(&self, overview: &Overview) -> Result<Vec<Finding>, WireError> {
        if !overview.is_from_leader() {
            return Ok(Vec::new());
        }
        let is_down = |host: &Host| match host {
            Host::Master(id) => !overview
                .masters
                .iter()
                .any(|of| of.info.id == *id && of.silent.is_none()),
            _ => false,
        };
        // These reports are deleted, so that they do not become a finding when the master returns.
        self.memory
            .paths
            .table
            .lock()
            .retain(|path| !is_down(&path.from) && !is_down(&path.to));
        let (mut paths, rows) = (self.bad_paths().await?, self.server_rows().await?);
        let (unreachable, now) = (self.memory.probes.lock().unreachable_servers(), monotonic());
        paths.retain(|path| {
            let is_confirmed = path.fault == Fault::Interrupted || now >= path.since + CONFIRMED;
            is_confirmed && !path.chunkservers().any(|server| unreachable.contains(&server))
        });
        let name = |host: &Host| match host {
            Host::Client { machine, .. } => machine.clone(),
            Host::Chunkserver(id) => rows.get(*id).map_or_else(|| id.to_string(), |row| row.name.clone()),
            Host::Master(id) => format!("m{id}"),
        };
        let problems = blame(&paths).into_iter().map(|verdict| {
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
