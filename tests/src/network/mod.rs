//! Hosts in separate network namespaces, joined by a bridge, so that a test can drop their packets while they keep running.
//!
//! Complete cuts need root, iproute2 and nsenter. A disabled bridge port drops every frame silently and keeps its carrier.

mod partial;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

pub use partial::{Impairment, Packets};

use crate::command::Tool;
use crate::skip::missing;
use crate::wait::{DEADLINE, until};

/// A bridge and the namespaces on it. Dropping it removes them.
#[derive(Debug)]
pub struct Network {
    id: String,
    subnet: String,
    /// The last byte of the newest address.
    last_number: Cell<u8>,
    hosts: RefCell<BTreeMap<String, Host>>,
    /// The hosts that are cut off from all others.
    cut_off: RefCell<BTreeSet<String>>,
}

#[derive(Debug, Clone)]
struct Host {
    namespace: String,
    port: String,
    address: String,
}

/// Bridge port states as the kernel numbers them.
const PORT_DISABLED: &str = "0";
const PORT_FORWARDING: &str = "3";

fn ip(line: &str) -> Result<String, String> {
    let words: Vec<_> = line.split_whitespace().collect();
    let done = Command::new(words[0]).args(&words[1..]).output();
    match done {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => Err(format!("`{line}`: {}", String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(format!("`{line}`: {error}")),
    }
}

fn must(line: &str) -> String {
    ip(line).unwrap_or_else(|why| panic!("{why}"))
}

impl Network {
    /// Returns why this machine cannot create network namespaces, or `None` if it can.
    #[must_use]
    pub fn missing() -> Option<String> {
        // Tried once for all tests of the process, which may ask at the same time.
        static TRIED: LazyLock<Result<String, String>> = LazyLock::new(|| {
            let name = format!("gt{}p", std::process::id());
            ip(&format!("ip netns add {name}"))?;
            let made = ip(&format!("ip link add {name} type bridge"));
            // Clean up even if the trial has failed.
            let _ = ip(&format!("ip link del {name}"));
            let _ = ip(&format!("ip netns del {name}"));
            made
        });
        missing(&["ip", "bridge", "nsenter"]).or_else(|| {
            let why = TRIED.as_ref().err()?;
            Some(format!("cannot make network namespaces: {why}"))
        })
    }

    /// A new bridge.
    ///
    /// # Panics
    /// If it cannot be made.
    #[must_use]
    pub fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let (process, count) = (std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let network = Self {
            // Interface names have at most 15 bytes.
            id: format!("gt{}x{count}", process % 100_000),
            subnet: format!("10.{}.{}", 128 + process % 100, (process / 100 + count) % 256),
            last_number: Cell::new(1),
            hosts: RefCell::default(),
            cut_off: RefCell::default(),
        };
        // Without a hardware address of its own, the bridge would change it when a host is added.
        must(&format!(
            "ip link add {} address 02:00:00:00:00:01 type bridge",
            network.id
        ));
        must(&format!("ip addr add {}.1/24 dev {}", network.subnet, network.id));
        must(&format!("ip link set {} up", network.id));
        network
    }

    /// Returns the namespace and address of a host, which the first call creates.
    pub(crate) fn host_of(&self, name: &str) -> (String, String) {
        let mut hosts = self.hosts.borrow_mut();
        let host = hosts.entry(name.to_owned()).or_insert_with(|| {
            let host = Host {
                namespace: format!("{}-{name}", self.id),
                port: format!("{}{name}", self.id),
                address: self.new_address(),
            };
            let Host {
                namespace,
                port,
                address,
            } = &host;
            must(&format!("ip netns add {namespace}"));
            must(&format!(
                "ip link add {port} type veth peer name eth0 netns {namespace}"
            ));
            must(&format!("ip link set {port} master {} up", self.id));
            must(&format!("ip -n {namespace} addr add {address}/24 dev eth0"));
            must(&format!("ip -n {namespace} link set eth0 up"));
            must(&format!("ip -n {namespace} link set lo up"));
            // The kernel enables the port in the background, and drops packets until then.
            until("the bridge forwards the host's packets", DEADLINE, || {
                must(&format!("bridge link show dev {port}"))
                    .contains("state forwarding")
                    .then_some(())
            });
            host
        });
        (host.namespace.clone(), host.address.clone())
    }

    fn new_address(&self) -> String {
        self.last_number.set(self.last_number.get() + 1);
        format!("{}.{}", self.subnet, self.last_number.get())
    }

    fn host(&self, name: &str) -> Host {
        let host = self.hosts.borrow().get(name).cloned();
        host.unwrap_or_else(|| panic!("there is no host {name}"))
    }

    /// Makes `tool` run on the host `name`, which is created if necessary.
    #[must_use]
    pub fn on(&self, name: &str, tool: Tool) -> Tool {
        tool.in_namespace(&self.host_of(name).0)
    }

    /// Returns the IP address of the host `name`.
    #[must_use]
    pub fn address(&self, name: &str) -> String {
        self.host(name).address
    }

    /// Gives the host `name` a new address while its programs run. Its open connections fall silent.
    ///
    /// # Panics
    /// If the kernel refuses.
    pub fn renumber(&self, name: &str) {
        let mut host = self.host(name);
        host.address = self.new_address();
        must(&format!("ip -n {} addr flush dev eth0", host.namespace));
        must(&format!(
            "ip -n {} addr add {}/24 dev eth0",
            host.namespace, host.address
        ));
        self.hosts.borrow_mut().insert(name.to_owned(), host);
    }

    /// From now on every packet from and to `name` is dropped silently.
    ///
    /// # Panics
    /// If the network refuses, or packets still arrive: then the fault did not fire.
    pub fn cut(&self, name: &str, address: &str) {
        self.set(name, PORT_DISABLED);
        self.cut_off.borrow_mut().insert(name.to_owned());
        let socket = address.parse().expect("a host's address is numeric");
        let tried = std::net::TcpStream::connect_timeout(&socket, std::time::Duration::from_millis(300));
        let silent = tried.is_err_and(|error| error.kind() == std::io::ErrorKind::TimedOut);
        assert!(silent, "{name} was cut off, but it can still be reached");
    }

    /// Undoes [`Self::cut`].
    ///
    /// # Panics
    /// If the network refuses.
    pub fn join(&self, name: &str) {
        self.set(name, PORT_FORWARDING);
        self.cut_off.borrow_mut().remove(name);
    }

    /// Returns whether `name` is cut off from all other hosts.
    pub(crate) fn is_cut(&self, name: &str) -> bool {
        self.cut_off.borrow().contains(name)
    }

    fn set(&self, name: &str, state: &str) {
        let port = self.host(name).port;
        must(&format!("bridge link set dev {port} state {state}"));
    }
}

impl Default for Network {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Errors are ignored. Leftovers are named after this process, so they do not collide with later runs.
        let _ = ip(&format!("ip link del {}", self.id));
        for host in self.hosts.borrow().values() {
            let _ = ip(&format!("ip netns del {}", host.namespace));
        }
    }
}
