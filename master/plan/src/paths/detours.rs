//! What placement, reads and repair avoid. All of it is a preference: no server or replica is ever left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::Replica;
use gabion_protocol::paths::Fault;

use super::blame::blame;
use super::table::{BadPath, Host};

/// The chunkservers to avoid.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Detours {
    /// Those that all hosts avoid. Clients have no influence on this.
    culprits: BTreeMap<ServerId, Fault>,
    /// Those that one host avoids.
    links: BTreeMap<Host, BTreeMap<ServerId, Fault>>,
}

impl Detours {
    /// Returns the detours around `paths`.
    #[must_use]
    pub fn around(paths: &[BadPath]) -> Self {
        let mut detours = Self::default();
        // A client cannot get around its own slow network, so only its broken paths count.
        for path in paths.iter().filter(|path| path.fault == Fault::Broken) {
            detours.add_link(&path.from, &path.to, path.fault);
        }
        let of_servers = paths
            .iter()
            .filter(|path| !path.from.is_client() && path.fault > Fault::Interrupted);
        for verdict in blame(&Vec::from_iter(of_servers.cloned())) {
            match (verdict.host.chunkserver(), &verdict.peers[..], verdict.fault) {
                (Some(server), ..) if verdict.is_culprit() => {
                    detours.culprits.insert(server, verdict.fault);
                }
                (_, [peer], fault) => detours.add_link(&verdict.host, peer, fault),
                _ => {}
            }
        }
        for path in paths.iter().filter(|path| path.fault == Fault::Distant) {
            if path
                .to
                .chunkserver()
                .is_some_and(|to| detours.culprits.contains_key(&to))
            {
                detours.add_link(&path.from, &path.to, path.fault);
            }
        }
        detours
    }

    /// Also avoids `servers`, whose disks are slow. To their users, that is the same as a narrow link.
    #[must_use]
    pub fn with_slow_servers(mut self, servers: impl IntoIterator<Item = ServerId>) -> Self {
        for server in servers {
            let worst = self.culprits.entry(server).or_insert(Fault::Narrow);
            *worst = Fault::Narrow.max(*worst);
        }
        self
    }

    /// Adds both directions, because writers may reorder a chain.
    fn add_link(&mut self, one: &Host, other: &Host, fault: Fault) {
        for (from, to) in [(one, other), (other, one)] {
            if let Some(to) = to.chunkserver().filter(|_| !matches!(from, Host::Master(_))) {
                let worst = self.links.entry(from.clone()).or_default().entry(to).or_insert(fault);
                *worst = fault.max(*worst);
            }
        }
    }

    /// Returns whether there is nothing to avoid.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.culprits.is_empty() && self.links.is_empty()
    }

    /// Returns the chunkservers that are cut off from several other servers.
    pub fn cut_off(&self) -> impl Iterator<Item = ServerId> {
        self.culprits
            .iter()
            .filter(|(_, fault)| **fault == Fault::Broken)
            .map(|(server, _)| *server)
    }
}

/// The detours as they apply to one reader or writer. The default avoids nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Route(Option<(Arc<Detours>, Host)>);

impl Route {
    /// Returns the route of `host`.
    #[must_use]
    pub fn new(detours: Arc<Detours>, host: Host) -> Self {
        Self(Some((detours, host)))
    }

    /// Returns the fault that this host should expect on its way to `server`.
    #[must_use]
    pub fn to(&self, server: ServerId) -> Option<Fault> {
        let (detours, host) = self.0.as_ref().filter(|(_, host)| host.chunkserver() != Some(server))?;
        let own = detours.links.get(host).and_then(|links| links.get(&server));
        own.max(detours.culprits.get(&server)).copied()
    }

    /// As [`Self::to`], for a read. A server that is far from the others may be near this host, unless this host has found otherwise.
    fn to_read(&self, server: ServerId) -> Option<Fault> {
        let (detours, host) = self.0.as_ref()?;
        let is_own = || detours.links.get(host).is_some_and(|links| links.contains_key(&server));
        self.to(server).filter(|fault| *fault > Fault::Distant || is_own())
    }

    /// Returns the fault of the link between two chunkservers.
    #[must_use]
    pub fn between(&self, one: ServerId, other: ServerId) -> Option<Fault> {
        let (detours, _) = self.0.as_ref()?;
        detours.links.get(&Host::Chunkserver(one))?.get(&other).copied()
    }

    /// Rotates a chain so that it has the fewest broken hops. That helps where there are too few servers to avoid them.
    pub(crate) fn arrange(&self, chain: &mut [ServerId]) {
        if self.0.is_none() {
            return;
        }
        let broken_hops = |first: &usize| {
            let at = |step: usize| chain[(first + step) % chain.len()];
            let hops = (1..chain.len()).map(|step| self.between(at(step - 1), at(step)));
            hops.chain([self.to(at(0))])
                .filter(|fault| *fault == Some(Fault::Broken))
                .count()
        };
        let first = (0..chain.len()).min_by_key(broken_hops).unwrap_or(0);
        chain.rotate_left(first);
    }

    /// Leaves only the replicas with the best paths marked as healthy, so that they are read first. If a proxy that `may_decode`
    /// has a good path and no replica does, the proxy takes their place.
    pub fn steer(&self, replicas: &mut [Replica], may_decode: impl Fn(ServerId) -> bool) {
        let healthy = replicas.iter().filter(|replica| replica.healthy);
        let Some(best) = healthy.map(|replica| self.to_read(replica.server)).min() else {
            return;
        };
        let is_good_proxy = |of: &Replica| of.is_proxy() && self.to(of.server).is_none() && may_decode(of.server);
        let decodes = best.is_some() && replicas.iter().any(is_good_proxy);
        for replica in &mut *replicas {
            replica.healthy = match decodes {
                true => is_good_proxy(replica),
                false => replica.healthy && self.to_read(replica.server) == best,
            };
        }
        replicas.sort_by_key(|replica| !replica.healthy);
    }
}
