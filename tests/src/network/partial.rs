//! Partial failures: links that drop some packets, forget connections, or are slow or narrow.
//!
//! Filters and delays apply only between hosts, so the test's own process can still question every server.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::{Network, ip, must};
use crate::command::{Running, Tool};
use crate::skip::missing;

/// The packets that a filter drops. Neither the sender nor the receiver is notified.
#[derive(Debug, Clone, Copy)]
pub enum Packets {
    /// Every packet.
    All,
    /// A random percentage.
    Percent(u8),
    /// Packets of more than 1,400 bytes, as with a wrong MTU.
    Large,
    /// The packets that open a connection. Existing connections keep working.
    Opening,
    /// The packets to one TCP port.
    ToPort(u16),
    /// The packets that a restarted firewall drops: those of older connections, and of connections that were idle for this long.
    Forgotten(Duration),
}

impl Packets {
    /// Returns the nftables rules.
    fn rules(self) -> String {
        match self {
            Self::All => "counter drop".to_owned(),
            Self::Percent(percent) => format!("numgen random mod 100 < {percent} counter drop"),
            Self::Large => "meta length > 1400 counter drop".to_owned(),
            Self::Opening => "tcp flags & (syn | ack) == syn counter drop".to_owned(),
            Self::ToPort(port) => format!("tcp dport {port} counter drop"),
            Self::Forgotten(idle) => {
                let flow = "ip saddr . tcp sport . ip daddr . tcp dport";
                let accept = format!("update @known {{ {flow} timeout {}s }} accept", idle.as_secs());
                format!("tcp flags & syn == syn {accept}\n{flow} @known {accept}\ncounter drop")
            }
        }
    }
}

/// Returns an nftables table that applies `rules` to the TCP packets that `selectors` send to the chain `fault`.
fn table(name: &str, selectors: &str, rules: &str) -> String {
    format!(
        "table bridge {name} {{
            set known {{ type ipv4_addr . inet_service . ipv4_addr . inet_service; flags dynamic,timeout; }}
            chain fault {{
                meta l4proto != tcp accept
                {rules}
            }}
            chain forward {{
                type filter hook forward priority 0;
                {selectors}
            }}
        }}\n"
    )
}

fn tool(program: &str) -> Tool {
    Tool::new(Path::new(program))
}

/// A partial failure, which lasts until this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct Impairment(Means);

#[derive(Debug)]
enum Means {
    Filter { table: String },
    Bucket { port: String, namespace: String },
    Delay { namespace: String, _process: Running },
}

impl Impairment {
    /// Returns whether it has dropped or delayed a packet. Until then, a test has proved nothing.
    ///
    /// # Panics
    /// If the counters cannot be read.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        let (command, label) = match &self.0 {
            Means::Filter { table } => (format!("nft list chain bridge {table} fault"), "counter packets "),
            Means::Bucket { port, .. } => (format!("tc -s qdisc show dev {port}"), "overlimits "),
            Means::Delay { namespace, .. } => (format!("ip -n {namespace} -s -j link show delay"), r#""tx":{"bytes":"#),
        };
        let counters = must(&command);
        let (_, count) = counters.split_once(label).expect("the counter is listed");
        !count.starts_with('0')
    }
}

impl Drop for Impairment {
    fn drop(&mut self) {
        let commands = match &self.0 {
            Means::Filter { table } => vec![format!("nft delete table bridge {table}")],
            Means::Bucket { port, namespace } => vec![
                format!("tc qdisc del dev {port} root"),
                format!("tc -n {namespace} qdisc del dev eth0 root"),
            ],
            Means::Delay { .. } => Vec::new(),
        };
        for command in commands {
            let result = ip(&command);
            assert!(result.is_ok() || std::thread::panicking(), "{result:?}");
        }
    }
}

impl Network {
    /// Returns why this machine cannot inject partial failures, or `None` if it can.
    #[must_use]
    pub fn missing_for_partial_failures() -> Option<String> {
        static KERNEL: LazyLock<Option<String>> = LazyLock::new(|| {
            let rules = [Packets::Percent(1), Packets::Forgotten(Duration::from_secs(1))].map(Packets::rules);
            let filter = table("trial", "", &rules.join("\n"));
            let trials = [
                ("nftables for bridges", "nft -f -"),
                ("tbf", "tc qdisc add dev lo root tbf rate 1mbit burst 16kb latency 1s"),
                ("TUN devices", "ip tuntap add mode tun"),
            ];
            trials.into_iter().find_map(|(feature, command)| {
                let trial = tool("unshare").arg("--net").args(command.split(' '));
                let outcome = trial.run_with(filter.as_bytes());
                (outcome.code() != 0).then(|| format!("needs a kernel with {feature}: {}", outcome.stderr.trim()))
            })
        });
        Self::missing()
            .or_else(|| missing(&["nft", "tc", "unshare", "python3"]))
            .or_else(|| KERNEL.clone())
    }

    /// Drops `packets` in each direction, which is a list of senders and a list of receivers. All directions fail at once.
    ///
    /// # Panics
    /// If the kernel refuses.
    pub fn filter(&self, directions: &[(&[&str], &[&str])], packets: Packets) -> Impairment {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        if matches!(packets, Packets::Percent(_)) {
            // Otherwise the filter would drop whole batches of segments.
            for host in self.hosts.borrow().values() {
                must(&format!("ip -n {} link set eth0 gso_max_segs 1", host.namespace));
            }
        }
        let ports = |names: &[&str]| Vec::from_iter(names.iter().map(|name| self.host(name).port)).join(", ");
        let selectors = directions.iter().map(|(senders, receivers)| {
            let (senders, receivers) = (ports(senders), ports(receivers));
            format!("iifname {{ {senders} }} oifname {{ {receivers} }} ether type ip jump fault\n")
        });
        let name = format!("{}f{}", self.id, COUNT.fetch_add(1, Ordering::Relaxed));
        let text = table(&name, &String::from_iter(selectors), &packets.rules());
        tool("nft").args(["-f", "-"]).run_with(text.as_bytes()).ok();
        Impairment(Means::Filter { table: name })
    }

    /// Limits the bandwidth of the host `name` in both directions.
    ///
    /// # Panics
    /// If the kernel refuses.
    pub fn limit(&self, name: &str, megabits: u32) -> Impairment {
        let super::Host { port, namespace, .. } = self.host(name);
        let bucket = format!("root tbf rate {megabits}mbit burst 16kb latency 50ms");
        must(&format!("tc qdisc add dev {port} {bucket}"));
        must(&format!("tc -n {namespace} qdisc add dev eth0 {bucket}"));
        Impairment(Means::Bucket { port, namespace })
    }

    /// Adds `round_trip` to every exchange with the host `name`.
    ///
    /// # Panics
    /// If the kernel refuses.
    pub fn delay(&self, name: &str, round_trip: Duration) -> Impairment {
        let super::Host { namespace, address, .. } = self.host(name);
        let seconds = round_trip.as_secs_f64().to_string();
        let script = tool("python3").args(["-Ic", include_str!("delay.py"), &self.subnet, &address, &seconds]);
        let mut process = script.in_namespace(&namespace).start_piped();
        let output = BufReader::new(process.stdout.take().expect("its output is a pipe"));
        assert!(output.lines().next().is_some(), "{}", process.wait());
        Impairment(Means::Delay {
            namespace,
            _process: process,
        })
    }
}
