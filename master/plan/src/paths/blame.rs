//! Finds a few hosts and links that explain all bad paths.
//!
//! A host with bad paths to at least two others is a culprit, and explains all its paths. Hosts with more bad paths are considered
//! first. A path that is left over is blamed as a link. Servers are judged before any report of a client is looked at.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::paths::Fault;

use super::table::{BadPath, Host};

/// The faults that are judged together, the worst first. A narrow link looks lossy to some of its users.
const CLASSES: [&[Fault]; 4] = [
    &[Fault::Broken],
    &[Fault::Narrow, Fault::Lossy],
    &[Fault::Distant],
    &[Fault::Interrupted],
];

/// How old a fault must be to be shown. A test clears a false alarm sooner.
const AGE_MIN: Duration = Duration::from_secs(2);
/// How much later a fault must have been observed again. Its age proves nothing if the reporter is too busy to withdraw it.
const REPEATED_AFTER: Duration = Duration::from_millis(1500);

/// A culprit or, if it has only one peer, a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The culprit, or one end of the link.
    pub host: Host,
    /// The worst fault of its paths.
    pub fault: Fault,
    /// The other ends.
    pub peers: Vec<Host>,
}

impl Verdict {
    /// Returns whether the host itself is at fault, and not just one link.
    pub(super) fn is_culprit(&self) -> bool {
        match (&self.host, &self.peers[..], self.fault) {
            // Only the leader's test measures a chunkserver in this way. It confirms what another host has suspected.
            (Host::Chunkserver(_), [Host::Master(_)], Fault::Lossy | Fault::Narrow) => true,
            (_, peers, _) => peers.len() > 1,
        }
    }
}

/// Returns the verdicts that explain `paths`. The clients of one machine count as one, with an empty key.
#[must_use]
pub fn blame(paths: &[BadPath]) -> Vec<Verdict> {
    let mut verdicts = Vec::<Verdict>::new();
    for of_clients in [false, true] {
        for class in CLASSES {
            // A server that has merely lost its connections does not explain a fault that lasts.
            let explains = |of: &&Verdict| of.is_culprit() && (of.fault > Fault::Interrupted || class == [of.fault]);
            let culprits = verdicts.iter().filter(explains).map(|of| of.host.clone()).collect();
            let selected = paths
                .iter()
                .filter(|path| path.from.is_client() == of_clients && class.contains(&path.fault));
            // Many clients with poor networks of their own say nothing about the servers that they use.
            let blames_servers = !of_clients || class == [Fault::Broken];
            let mut found = cover(selected, culprits, blames_servers);
            if !of_clients && is_widespread(&found) {
                found.clear();
            }
            found.retain(|of| match of.fault {
                _ if of.peers.len() > 1 => true,
                Fault::Interrupted => of_clients,
                // Clients do not test such paths, and one sample may be an accident.
                Fault::Lossy | Fault::Narrow => !of_clients,
                Fault::Distant | Fault::Broken => true,
            });
            verdicts.extend(found);
        }
    }
    verdicts
}

/// Returns the verdicts that are certain enough to show to an operator: those with at least one path whose fault has lasted.
#[must_use]
pub fn confirmed_blame(mut paths: Vec<BadPath>, now: Duration) -> Vec<Verdict> {
    paths.retain(|path| path.fault == Fault::Interrupted || now >= path.since + AGE_MIN);
    let mut lasting = BTreeSet::new();
    for path in &paths {
        // A short command reports an unreachable chunkserver once, and later commands avoid that server.
        let is_final = path.fault == Fault::Broken && path.from.is_client() && path.to.chunkserver().is_some();
        if is_final || path.fault == Fault::Interrupted || path.observed >= path.since + REPEATED_AFTER {
            let from = machine_of(&path.from);
            lasting.extend([(from.clone(), path.to.clone()), (path.to.clone(), from)]);
        }
    }
    let mut verdicts = blame(&paths);
    verdicts.retain(|of| {
        of.peers
            .iter()
            .any(|peer| lasting.contains(&(of.host.clone(), peer.clone())))
    });
    // Heavy loss also breaks a connection now and then, which is not the fault of its other end.
    let lossy = verdicts
        .iter()
        .filter(|of| of.fault == Fault::Lossy && of.peers.len() > 1);
    let lossy = BTreeSet::from_iter(lossy.map(|of| of.host.clone()));
    verdicts.retain(|of| !matches!(&of.peers[..], [peer] if lossy.contains(peer) || lossy.contains(&of.host)));
    verdicts
}

/// Returns `host` without the key of a client.
fn machine_of(host: &Host) -> Host {
    let mut machine = host.clone();
    if let Host::Client { key, .. } = &mut machine {
        key.clear();
    }
    machine
}

/// Returns whether `verdicts` of one class describe the network as a whole, so that no server is worse than the others: the
/// cluster spans several sites, or all its links are narrow or congested.
fn is_widespread(verdicts: &[Verdict]) -> bool {
    let [first, _, ..] = verdicts else { return false };
    let hosts = BTreeSet::from_iter(verdicts.iter().flat_map(|of| of.peers.iter().chain([&of.host])));
    match first.fault {
        Fault::Distant => true,
        Fault::Lossy | Fault::Narrow => 3 * verdicts.len() > hosts.len(),
        Fault::Interrupted | Fault::Broken => false,
    }
}

/// Returns the verdicts for those `paths` that have no end among the `explained` hosts.
fn cover<'a>(
    paths: impl Iterator<Item = &'a BadPath>,
    mut explained: BTreeSet<Host>,
    blames_servers: bool,
) -> Vec<Verdict> {
    let mut graph = BTreeMap::<Host, BTreeMap<Host, Fault>>::new();
    for path in paths {
        let from = machine_of(&path.from);
        for (one, other) in [(&from, &path.to), (&path.to, &from)] {
            let worst = graph
                .entry(one.clone())
                .or_default()
                .entry(other.clone())
                .or_insert(path.fault);
            *worst = path.fault.max(*worst);
        }
    }
    let by_name = Vec::from_iter(graph.iter().filter(|(host, _)| blames_servers || host.is_client()));
    let mut by_paths = by_name.clone();
    by_paths.sort_by_key(|(_, peers)| Reverse(peers.len()));
    let mut verdicts = Vec::new();
    for (hosts, peers_min) in [(by_paths, 2), (by_name, 1)] {
        for (host, peers) in hosts {
            let open = Vec::from_iter(peers.iter().filter(|(peer, _)| !explained.contains(*peer)));
            if let Some(fault) = open.iter().map(|(_, fault)| **fault).max()
                && open.len() >= peers_min
                && explained.insert(host.clone())
            {
                let (host, peers) = (host.clone(), open.into_iter().map(|(peer, _)| peer.clone()).collect());
                verdicts.push(Verdict { host, fault, peers });
            }
        }
    }
    verdicts
}
