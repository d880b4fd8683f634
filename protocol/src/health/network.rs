//! The checks about the network. The leader has already decided which hosts and links are to blame.

use super::checks::{CLIENT_NETWORK, CONNECTIONS_LOST, PACKET_LOSS, PATH_BROKEN, SERVER_SLOW};
use super::wording::{about, shorten};
use crate::limits::HEALTH_TEXT_BYTES_MAX;
use crate::messages::master::Finding;
use crate::paths::Fault;

/// A host whose paths to some others are bad.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkProblem {
    /// The name of a server, or the address of a client's machine.
    pub host: String,
    /// Whether the host is a client.
    pub is_client: bool,
    /// What is wrong with the paths.
    pub fault: Fault,
    /// The other ends. If there is only one, the fault may be at either end or in between.
    pub peers: Vec<String>,
}

impl NetworkProblem {
    fn code(&self) -> &'static str {
        match self.fault {
            _ if self.is_client => CLIENT_NETWORK.code,
            Fault::Broken => PATH_BROKEN.code,
            Fault::Lossy => PACKET_LOSS.code,
            Fault::Narrow | Fault::Distant => SERVER_SLOW.code,
            Fault::Interrupted => CONNECTIONS_LOST.code,
        }
    }

    fn subject(&self) -> (String, String) {
        let what = match self.fault {
            Fault::Broken => "connections fail or large packets are dropped",
            Fault::Lossy => "packets are lost",
            Fault::Narrow => "the bandwidth is below 20 Mbit/s",
            Fault::Distant => "the round trip is above 100 ms",
            Fault::Interrupted => "connections had to be replaced",
        };
        match &self.peers[..] {
            [peer] => (format!("{} and {peer}", self.host), format!("{what} between them")),
            peers => (self.host.clone(), format!("{what} between it and {}", list(peers))),
        }
    }
}

/// Lists as many of `names` as fit into a line of the details, and counts the others.
fn list(names: &[String]) -> String {
    let mut bytes = 0;
    let fits = |name: &&String| {
        bytes += name.len() + ", ".len();
        bytes <= HEALTH_TEXT_BYTES_MAX * 3 / 5
    };
    let shown = names.iter().take_while(fits).count().max(1);
    match names.split_at_checked(shown) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Returns the findings that follow from `problems`.
#[must_use]
pub fn network_findings(problems: &[NetworkProblem]) -> Vec<Finding> {
    let checks = [
        (PATH_BROKEN, ("network link", "broken")),
        (PACKET_LOSS, ("network link", "losing packets")),
        (SERVER_SLOW, ("network link", "slow")),
        (CONNECTIONS_LOST, ("server", "recently disconnected")),
        (CLIENT_NETWORK, ("client", "with a poor network")),
    ];
    let mut found = Vec::new();
    for (check, words) in checks {
        let subjects = problems
            .iter()
            .filter(|problem| problem.code() == check.code)
            .map(NetworkProblem::subject);
        found.extend(about(&check, words, subjects.collect(), "admin health --detail"));
    }
    found.iter_mut().for_each(shorten);
    found
}
