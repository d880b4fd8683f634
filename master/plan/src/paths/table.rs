//! The bad paths that have been reported to the leader. All times are monotonic.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::{MasterId, ServerId};
use gabion_protocol::paths::{Fault, OBSERVATIONS_MAX};

/// The most paths of all clients that use one key.
pub(super) const KEY_PATHS_MAX: usize = 1024;
/// The most paths of all clients together.
const CLIENT_PATHS_MAX: usize = 16 * KEY_PATHS_MAX;

/// An end of a path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// All client processes that use one key on one machine.
    Client {
        /// The IP address.
        machine: String,
        /// The name of the key.
        key: String,
    },
    /// A chunkserver.
    Chunkserver(ServerId),
    /// A master.
    Master(MasterId),
}

impl Host {
    /// Returns whether this is a client.
    #[must_use]
    pub fn is_client(&self) -> bool {
        matches!(self, Self::Client { .. })
    }

    /// Returns the number of a chunkserver.
    #[must_use]
    pub fn chunkserver(&self) -> Option<ServerId> {
        match self {
            Self::Chunkserver(server) => Some(*server),
            _ => None,
        }
    }
}

/// A reported fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadPath {
    /// The host that has observed it.
    pub from: Host,
    /// The other end.
    pub to: Host,
    /// What is wrong.
    pub fault: Fault,
    /// When it was first observed.
    pub since: Duration,
    /// When it was last observed.
    pub observed: Duration,
    /// When it is forgotten.
    pub expires: Duration,
}

impl BadPath {
    /// Returns a fault that was `observed` once, and is believed for `lifetime`.
    #[must_use]
    pub fn new(from: Host, to: Host, fault: Fault, observed: Duration, lifetime: Duration) -> Self {
        Self {
            from,
            to,
            fault,
            since: observed,
            observed,
            expires: observed + lifetime,
        }
    }

    /// Returns the ends that are chunkservers.
    pub fn chunkservers(&self) -> impl Iterator<Item = ServerId> + use<> {
        self.from.chunkserver().into_iter().chain(self.to.chunkserver())
    }
}

type Share = BTreeMap<(Host, Host), BadPath>;

/// The reports. Each server and each client key has a share of its own, so that none can displace the reports of the others.
#[derive(Debug, Default)]
pub struct PathTable {
    servers: BTreeMap<Host, Share>,
    keys: BTreeMap<String, Share>,
    client_paths: usize,
}

impl PathTable {
    /// Records `path`, unless its reporter's share is full.
    pub fn record(&mut self, mut path: BadPath) {
        let most = match path.from.is_client() {
            true if self.client_paths >= CLIENT_PATHS_MAX => 0,
            true => KEY_PATHS_MAX,
            false => OBSERVATIONS_MAX,
        };
        let (ends, is_client) = ((path.from.clone(), path.to.clone()), path.from.is_client());
        let share = self.share(&path.from);
        if let Some(known) = share.get_mut(&ends) {
            // A path that breaks starts a new period, because the server at its end may just have stopped.
            if known.fault == path.fault || (known.fault > Fault::Interrupted && path.fault < Fault::Broken) {
                path.since = known.since;
            }
            *known = path;
        } else if share.len() < most && path.from != path.to {
            share.insert(ends, path);
            self.client_paths += usize::from(is_client);
        }
    }

    /// Forgets a path that has healed.
    pub fn clear(&mut self, from: &Host, to: Host) {
        let was_known = self.share(from).remove(&(from.clone(), to)).is_some();
        self.client_paths -= usize::from(was_known && from.is_client());
    }

    fn share(&mut self, reporter: &Host) -> &mut Share {
        match reporter {
            Host::Client { key, .. } => self.keys.entry(key.clone()).or_default(),
            server => self.servers.entry(server.clone()).or_default(),
        }
    }

    /// Forgets the paths for which `keeps` returns false.
    pub fn retain(&mut self, keeps: impl Fn(&BadPath) -> bool) {
        let is_left = |share: &mut Share| {
            share.retain(|_, path| keeps(path));
            !share.is_empty()
        };
        self.servers.retain(|_, share| is_left(share));
        self.keys.retain(|_, share| is_left(share));
        self.client_paths = self.keys.values().map(Share::len).sum();
    }

    /// Returns the fault that the server `from` has on its path to `to`.
    #[must_use]
    pub fn fault(&self, from: Host, to: Host) -> Option<Fault> {
        Some(self.servers.get(&from)?.get(&(from, to))?.fault)
    }

    /// Returns all paths, those of servers first.
    pub fn paths(&self) -> impl Iterator<Item = &BadPath> {
        self.servers.values().chain(self.keys.values()).flat_map(Share::values)
    }
}
