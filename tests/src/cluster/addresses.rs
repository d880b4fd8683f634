//! Gives servers other addresses.

use super::Cluster;

impl Cluster {
    /// Expects the server `name` at `host` from now on, with the same ports. No configuration file is changed.
    pub fn set_host(&mut self, name: &str, host: &str) {
        let node = self.node_mut(name);
        for address in [&mut node.address].into_iter().chain(&mut node.raft_address) {
            let port = address.rsplit(':').next().unwrap_or_default();
            *address = format!("{host}:{port}");
        }
    }

    /// Expects each of two masters at the other's addresses from now on. No configuration file is changed.
    pub fn swap_addresses(&mut self, one: &str, other: &str) {
        let of = |name| (self.node(name).address.clone(), self.node(name).raft_address.clone());
        for (name, addresses) in [(one, of(other)), (other, of(one))] {
            let node = self.node_mut(name);
            (node.address, node.raft_address) = addresses;
        }
    }
}
