//! Connects to advertised addresses as a client would. A heartbeat only shows that a server can reach the masters, not that
//! clients can reach the server.
//!
//! The leader probes all chunkservers and masters, and the masters that configuration files name although they are not members.
//! A follower probes only itself, for its readiness. Only servers that are known to run are probed, so a stopped server is not
//! reported twice. A probe is a handshake, which every release answers.

pub(in crate::server) mod memory;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::Kind;
use gabion_protocol::health::{MasterFacts, Overview};
use gabion_protocol::hello::{PeerInfo, Target};
use gabion_protocol::ids::{MasterId, ServerId, Timeline};
use gabion_protocol::keys::Role;
use gabion_protocol::limits::NAME_BYTES_MAX;
use gabion_protocol::messages::master::{AddressReport, Call, Envelope, Freshness, Health, Query, Response, Status};
use gabion_protocol::net::Dialer;
use gabion_protocol::paths::Fault;
use gabion_protocol::process::monotonic;

use crate::heartbeat_rows::HeartbeatRows;
use crate::server::chunkservers::admission::subject;
use crate::server::shared::Master;
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_plan::paths::Host;
use gabion_raft::root_keys::{dial_any, probe_identity};
use gabion_state::key::Server;
use gabion_state::read;
use gabion_state::rows::RowsError;
use memory::Probed;

/// Time between two rounds. An address that has failed is probed in every round.
const ROUND: Duration = Duration::from_millis(500);
/// Time between two probes of an address that works.
const PERIOD: Duration = Duration::from_secs(10);
/// The period is at least this long for each chunkserver, which limits the cost in a large cluster.
const PERIOD_PER_SERVER: Duration = Duration::from_millis(60);
/// Most chunkservers that are probed in one round.
const SERVERS_PER_ROUND: usize = 64;
/// Time between two checks of the masters that are listed but are not members.
const OUTSIDERS_PERIOD: Duration = Duration::from_secs(2);
/// Timeout of a probe.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Probes the chunkservers that are due, if this master leads, and tells the fleet about the rows and the results.
pub(in crate::server) struct ServerProbes;

impl Worker for ServerProbes {
    const NAME: &str = "chunkserver probes";
    const PACE: Pace = Pace::Every(ROUND);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let mut servers = master.server_rows().await?.list.clone();
        let numbers: Vec<_> = servers.iter().map(|(id, _)| *id).collect();
        master.fleet.lock().set_registered(&numbers, monotonic());
        let is_leading = is_leader(master);
        let probes_them = is_leading && master.settings().health.probe_addresses;
        servers.retain(|(_, row)| probes_them && !row.retired);
        let due = servers_due(master, &servers);
        if !due.is_empty() {
            let rows = master.heartbeat_rows().await?;
            let probed = join_all(due.into_iter().map(|(id, row)| probe_server(master, &rows, *id, row))).await;
            probed.into_iter().collect::<Result<(), _>>()?;
        }
        master.publish_unreachable();
        Ok(())
    }
}

/// Probes the client addresses of the masters that are due: all members on the leader, and its own on a follower.
pub(in crate::server) struct MemberProbes;

impl Worker for MemberProbes {
    const NAME: &str = "master probes";
    const PACE: Pace = Pace::Every(ROUND);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let is_leading = is_leader(master);
        let mut due = master.members();
        let is_on = master.settings().health.probe_addresses;
        due.retain(|(id, _)| is_on && (is_leading || *id == master.id));
        {
            let histories = &mut master.memory.probes.lock().masters;
            histories.retain(|id, _| due.iter().any(|(member, _)| member == id));
            due.retain(|(id, address)| {
                let history = histories.entry(*id).or_default();
                history.follow(address);
                history.is_due(PERIOD, monotonic())
            });
        }
        let probe_one = |(id, address): (MasterId, String)| async move {
            let dialers = client_dialers(master, Role::Master, Some(&id.to_string()));
            (id, probe(master, &address, &dialers).await)
        };
        let results = join_all(due.into_iter().map(probe_one)).await;
        let mut peers = BTreeMap::new();
        if results
            .iter()
            .any(|(id, result)| *id != master.id && matches!(result, Probed::Failed(_)))
        {
            peers = master.raft.peer_levels(TIMEOUT).await;
        }
        let histories = &mut master.memory.probes.lock().masters;
        for (id, result) in results {
            if peers.get(&id.0).is_some_and(|peer| peer.silent.is_some()) {
                histories.remove(&id);
            } else if let Some(history) = histories.get_mut(&id) {
                history.record(result, master.settings().timing.suspect.0, monotonic());
            }
        }
        Ok(())
    }
}

/// Asks the masters that this master's or a chunkserver's configuration names, and that are not members, which cluster they
/// belong to. They exist if the lists of `members` differed at the first start.
pub(in crate::server) struct OutsiderProbes;

impl Worker for OutsiderProbes {
    const NAME: &str = "probes of listed masters";
    const PACE: Pace = Pace::Every(OUTSIDERS_PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let (mut split, mut unused) = (Vec::new(), Vec::new());
        let mut addresses = BTreeSet::from_iter(master.memory.probes.lock().listed(monotonic()));
        addresses.extend(master.config.members.iter().map(|member| member.client.clone()));
        let (members, is_leading) = (master.members(), master.epoch().is_some());
        addresses.retain(|address| is_leading && members.iter().all(|(_, member)| member != address));
        let statuses = join_all(addresses.iter().map(|address| status_at(master, address))).await;
        for (address, status) in addresses.iter().zip(statuses) {
            let Some(status) = status else { continue };
            let (id, voters) = (status.answered_by, master.raft.metrics().voters);
            // A member may be listed under another name, and a removed master still knows the others.
            // Masters that a restore has replaced may know the restored one too.
            let is_of_this_timeline =
                Timeline::of_number(status.term) == Timeline::of_number(master.raft.metrics().term);
            let is_related = is_of_this_timeline
                && status.masters.iter().any(|master| {
                    let ours = voters.get(&master.id.0);
                    ours.is_some_and(|ours| ours.raft_address == master.raft_address)
                });
            let subject = subject(&format!("m{id}"), address);
            if status.leader.is_some() && !status.masters.is_empty() && !is_related {
                let names: Vec<_> = status.masters.iter().map(|master| format!("m{}", master.id)).collect();
                split.push((subject, format!("its cluster consists of {}", names.join(", "))));
            } else if status.masters.is_empty() && members.iter().all(|(member, _)| *member != id) {
                unused.push((subject, "it is waiting to be added to a cluster".to_owned()));
            }
        }
        let mut probes = master.memory.probes.lock();
        (probes.split_masters, probes.unused_masters) = (split, unused);
        Ok(())
    }
}

fn is_leader(master: &Master) -> bool {
    master.recent_leader().is_some_and(|(id, _)| id == master.id.0)
}

/// Connects to `address`, and asks the other masters for a second opinion if the leader fails to.
async fn probe(master: &Master, address: &str, dialers: &[Dialer]) -> Probed {
    match dial_any(address, dialers, TIMEOUT).await {
        Ok((connection, _)) => {
            connection.close();
            Probed::Answered(connection.peer().introduction.incarnation)
        }
        Err(error) => {
            let is_unanswered = matches!(error.code, ErrorCode::Unreachable | ErrorCode::Timeout);
            match is_unanswered && is_leader(master) && Box::pin(master.raft.is_alone_cut_off_from(address)).await {
                true => Probed::CutOff,
                false => Probed::Failed(error),
            }
        }
    }
}

/// Returns how this master connects to the server `id` of `role`: as a client, because these ports admit no masters.
/// There is one dialer for each root key.
pub(in crate::server) fn client_dialers(master: &Master, role: Role, id: Option<&str>) -> Vec<Dialer> {
    let dialer = |(identity, key)| Dialer {
        cluster: master.keys.cluster,
        key,
        identity,
        boot: 0,
        incarnation: master.incarnation,
        ticket: None,
        tls: master.tls.detached(),
        target: Target {
            role,
            id: id.map(str::to_owned),
        },
    };
    let credentials = master.keys.ring.credentials(&probe_identity(master.id.0));
    credentials.into_iter().map(dialer).collect()
}

/// Forgets the probes of all but `servers`, and returns those to probe now, the longest waiting first. A server is due only
/// if it has sent a heartbeat since its last probe.
fn servers_due<'a>(master: &Master, servers: &'a [(ServerId, Server)]) -> Vec<&'a (ServerId, Server)> {
    let (at, mut probes) = (master.fleet_now(), master.memory.probes.lock());
    let mut before = std::mem::take(&mut probes.servers);
    let (mut due, period) = (Vec::new(), PERIOD.max(PERIOD_PER_SERVER * servers.len() as u32));
    for server @ (id, row) in servers {
        let mut history = before.remove(id).unwrap_or_default();
        history.follow(&row.address);
        let heard = at.fleet.seen(*id, row.incarnation).map(|seen| seen.last);
        if heard > history.probed_at && history.is_due(period, at.now) {
            due.push((history.probed_at, server));
        }
        probes.servers.insert(*id, history);
    }
    due.sort_by_key(|(probed_at, _)| *probed_at);
    let due = due.into_iter().take(SERVERS_PER_ROUND);
    due.map(|(_, server)| server).collect()
}

/// Probes one chunkserver, with a ticket that is made from `rows`.
async fn probe_server(master: &Master, rows: &HeartbeatRows, id: ServerId, row: &Server) -> Result<(), RowsError> {
    let (server_key, now) = (master.keys.of_server(rows, id, row)?, read::now(rows)?);
    let mut dialers = client_dialers(master, Role::Chunkserver, Some(&row.name));
    for dialer in &mut dialers {
        let access = master.keys.access(id, row, &server_key, &dialer.identity, now);
        *dialer = dialer.for_chunkserver(&access);
    }
    let result = probe(master, &row.address, &dialers).await;
    // If the server cannot connect to this master either, the path is at fault and not the address.
    let way_back = master
        .memory
        .paths
        .table
        .lock()
        .fault(Host::Chunkserver(id), Host::Master(master.id));
    if matches!(result, Probed::Failed(_)) && way_back == Some(Fault::Broken) {
        master.memory.probes.lock().servers.remove(&id);
    }
    // The history is gone if the server has registered meanwhile.
    if let Some(history) = master.memory.probes.lock().servers.get_mut(&id) {
        history.record(result, master.settings().timing.suspect.0, monotonic());
    }
    Ok(())
}

/// Returns the status of the master at `address`; `None` if none with this cluster's key answers there.
async fn status_at(master: &Master, address: &str) -> Option<Status> {
    let request = Call::query(Query::Status, Freshness::Stale);
    match ask_master_at(master, address, &request).await? {
        Response::Status(status) => Some(*status),
        _ => None,
    }
}

/// Sends `request` to the client port of the master at `address`, and returns its response if it gives one.
pub(in crate::server) async fn ask_master_at(master: &Master, address: &str, request: &Call) -> Option<Response> {
    let dialers = client_dialers(master, Role::Master, None);
    let (connection, _) = dial_any(address, &dialers, TIMEOUT).await.ok()?;
    let answer = connection
        .call(Kind::MasterRequest, &Envelope::new(request), Bytes::new(), TIMEOUT)
        .await;
    connection.close();
    answer.ok().map(|(response, _)| response)
}

impl Master {
    /// Tells the fleet which chunkservers are a last resort: those that fail the probes, or that several servers cannot reach.
    pub(in crate::server) fn publish_unreachable(&self) {
        let mut servers = self.memory.probes.lock().unreachable_servers();
        if let Some(detours) = self.memory.paths.detours() {
            servers.extend(detours.cut_off());
        }
        self.fleet.lock().set_unreachable(servers);
    }

    /// Records the addresses that a chunkserver is configured with, and tells it whether it can be reached.
    ///
    /// # Errors
    /// As [`Self::check_reporter`]; as [`Self::displace`] if another address is registered; or a redirect to the leader.
    pub(in crate::server) async fn address_report(
        &self,
        peer: &PeerInfo,
        mut report: AddressReport,
    ) -> Result<Response, WireError> {
        self.leading()?;
        let server = report.server;
        self.check_reporter(&peer.identity, server, report.incarnation).await?;
        let servers = self.server_rows().await?;
        if servers.get(server).is_some_and(|row| row.address != report.address) {
            return Err(self.displace(peer));
        }
        report.masters.retain(|address| address.len() <= NAME_BYTES_MAX);
        let mut probes = self.memory.probes.lock();
        probes.record_listed(report.masters, monotonic());
        let failure = probes.servers.get(&server).and_then(|history| history.failure.clone());
        Ok(Response::Reachability { failure })
    }

    /// Returns why this master cannot connect to its own client address; `None` if it can.
    pub(in crate::server) fn own_address_failure(&self) -> Option<String> {
        let probes = self.memory.probes.lock();
        let history = probes.masters.get(&self.id)?;
        let (address, failure) = (&history.address, history.failure.as_ref()?);
        Some(format!(
            "this master cannot reach its own client address {address}: {failure}"
        ))
    }

    /// Returns a remark for `MASTER_DOWN` about each master that is known to be running.
    pub(in crate::server) fn closed_raft_ports(&self) -> String {
        let probes = self.memory.probes.lock();
        let running = probes
            .masters
            .iter()
            .filter(|(_, history)| history.is_only_raft_closed());
        String::from_iter(running.map(|(id, _)| format!("; m{id} is running, but does not answer at its Raft port")))
    }

    /// Adds the results of the probes, and the refused registrations.
    pub(in crate::server) fn add_address_facts(&self, overview: &Overview, facts: &mut MasterFacts) {
        facts.refused = self.processes().refusals(monotonic());
        let probes = self.memory.probes.lock();
        let alive = overview
            .servers
            .iter()
            .filter(|server| server.info.health == Health::Alive);
        let servers = alive.map(|server| (server.info.name.clone(), probes.servers.get(&server.info.server)));
        let running = overview.masters.iter().filter(|master| master.silent.is_none());
        let masters = running.map(|master| (format!("m{}", master.info.id), probes.masters.get(&master.info.id)));
        let unreachable = masters.chain(servers).filter_map(|(name, history)| {
            let history = history?;
            Some((subject(&name, &history.address), history.failure.clone()?))
        });
        facts.unreachable = unreachable.collect();
        facts.split_masters.clone_from(&probes.split_masters);
        facts.unused_masters.clone_from(&probes.unused_masters);
    }
}
