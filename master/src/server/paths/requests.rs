//! Takes reports of bad paths, and steers readers around them.

use std::time::Duration;

use gabion_plan::paths::{BadPath, Host};
use gabion_protocol::error::WireError;
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::Response;
use gabion_protocol::net::Peer;
use gabion_protocol::paths::{Fault, OBSERVATION_LIFETIME, OBSERVATIONS_MAX, Observation, Remote};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

/// How long an interruption is shown after it has ended.
const INTERRUPTION_SHOWN: Duration = Duration::from_secs(10);
/// The lifetime of a fault that the leader sees continuously.
const WATCHED_LIFETIME: Duration = Duration::from_secs(3);

/// Returns the host of the client `peer`.
pub(in crate::server) fn client_host(peer: &Peer) -> Host {
    let (machine, _port) = peer.address.rsplit_once(':').unwrap_or((&peer.address, ""));
    Host::Client {
        machine: machine.trim_matches(['[', ']']).to_owned(),
        key: peer.introduction.identity.name_and_root().0.to_owned(),
    }
}

impl Master {
    /// Records what a client or chunkserver has observed about its own paths.
    ///
    /// # Errors
    /// If a client's key may read nothing; or a redirect to the leader.
    pub(in crate::server) async fn path_report(
        &self,
        peer: &Peer,
        news: Vec<Observation>,
    ) -> Result<Response, WireError> {
        self.leading()?;
        let identity = &peer.introduction.identity;
        let from = if identity.role == Role::Chunkserver {
            let (rows, name) = (self.server_rows().await?, identity.name_and_root().0);
            let registered = rows.list.iter().find(|(_, row)| row.name == name && !row.retired);
            registered.map(|(id, _)| Host::Chunkserver(*id))
        } else {
            self.check_any_grant(identity, "cannot report a network path").await?;
            // The address of a relayed client is not proven, so it could pose as any machine.
            peer.relay.is_none().then(|| client_host(peer))
        };
        if let Some(from) = from {
            self.record_observations(&from, &news);
        }
        Ok(Response::Done)
    }

    pub(super) fn record_observations(&self, from: &Host, news: &[Observation]) {
        let (members, now) = (self.members(), monotonic());
        let mut table = self.memory.paths.table.lock();
        for observation in news.iter().take(OBSERVATIONS_MAX) {
            tracing::debug!(?from, ?observation, "a network path was reported");
            let to = match &observation.to {
                Remote::Chunkserver(server) => Host::Chunkserver(*server),
                Remote::Master(address) => match members.iter().find(|(_, member)| member == address) {
                    Some((id, _)) => Host::Master(*id),
                    None => continue,
                },
            };
            let Some(fault) = observation.fault else {
                table.clear(from, to);
                continue;
            };
            let observed = now.saturating_sub(Duration::from_millis(observation.age_ms.into()));
            let lifetime = if fault == Fault::Interrupted {
                INTERRUPTION_SHOWN
            } else {
                OBSERVATION_LIFETIME
            };
            table.record(BadPath::new(from.clone(), to, fault, observed, lifetime));
        }
    }

    /// Records a fault that this leader sees itself. Repeat this every second while the fault lasts.
    pub(in crate::server) fn record_path(&self, from: Host, to: Host, fault: Fault) {
        let path = BadPath::new(from, to, fault, monotonic(), WATCHED_LIFETIME);
        self.memory.paths.table.lock().record(path);
    }

    /// Marks the replicas in `response` that the client `peer` should read last.
    pub(in crate::server) fn steer_reads(&self, peer: &Peer, response: &mut Response) {
        if let Response::Answers(answers) = response {
            return answers
                .iter_mut()
                .flatten()
                .for_each(|answer| self.steer_reads(peer, answer));
        }
        let (Response::LocatedFile { located, .. } | Response::Opened { located, .. }) = response else {
            return;
        };
        if self.memory.paths.detours().is_none() {
            return;
        }
        let route = self.memory.paths.route(|| client_host(peer));
        let (rows, at) = (self.memory.heartbeat_rows.current_servers(), self.fleet_now());
        let is_alive = |server| {
            let row = rows.as_ref().and_then(|rows| rows.get(server));
            row.is_some_and(|row| !row.retired && at.fleet.is_reachable(server, row.incarnation, at.now))
        };
        for extent in &mut located.extents {
            route.steer(&mut extent.replicas, is_alive);
        }
    }
}
