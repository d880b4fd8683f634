//! The ways in which the network of one host can fail.

use std::time::Duration;

use gabion_tests::network::{Impairment, Packets};
use gabion_tests::{Cluster, seconds};

pub(super) const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
pub(super) const CHUNKSERVERS: [&str; 5] = ["c1", "c2", "c3", "c4", "c5"];
pub(super) const CLIENTS: [&str; 2] = ["u1", "u2"];
/// The host from which the operator checks health.
pub(super) const OPERATOR: &str = "op";

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault<'a> {
    /// The host reaches no other.
    Cut,
    /// The host sends, but receives nothing.
    Deaf,
    /// The host receives, but nothing that it sends arrives.
    Mute,
    /// The host is cut off from these hosts only.
    CutFrom(&'a [&'a str]),
    /// The host reaches only these hosts.
    CutExcept(&'a [&'a str]),
    /// The host and these hosts are cut off from the rest together.
    SplitWith(&'a [&'a str]),
    /// The host accepts no new connection, but its existing ones keep working.
    Closed,
    /// The host loses 5 % of its packets in each direction.
    Loss,
    /// Large packets to and from the host are lost.
    Mtu,
    /// The host's firewall forgets the current connections.
    Forget,
    /// The host's firewall also forgets connections that have been idle for this long.
    Idle(Duration),
    /// A round trip to the host takes 300 ms.
    Slow,
    /// The host's port carries 10 Mbit/s.
    Narrow,
}

impl Fault<'_> {
    /// Applies the fault to the host `victim`, until the result is dropped.
    pub(super) fn inject(self, cluster: &Cluster, victim: &str) -> Impairment {
        eprintln!("{victim}: {self:?}");
        let network = cluster.network();
        let all = [&MASTERS[..], &CHUNKSERVERS, &CLIENTS, &[OPERATOR]].concat();
        let except = |hosts: &[&str]| Vec::from_iter(all.iter().copied().filter(|host| !hosts.contains(host)));
        let separate = |some: &[&str], rest: &[&str], packets| network.filter(&[(some, rest), (rest, some)], packets);
        let one = &[victim][..];
        match self {
            Self::Cut => separate(one, &all, Packets::All),
            Self::Deaf => network.filter(&[(&all, one)], Packets::All),
            Self::Mute => network.filter(&[(one, &all)], Packets::All),
            Self::CutFrom(hosts) => separate(one, hosts, Packets::All),
            Self::CutExcept(hosts) => separate(one, &except(hosts), Packets::All),
            Self::SplitWith(hosts) => {
                let side = [one, hosts].concat();
                separate(&side, &except(&side), Packets::All)
            }
            Self::Closed => network.filter(&[(&all, one)], Packets::Opening),
            Self::Loss => separate(one, &all, Packets::Percent(5)),
            Self::Mtu => separate(one, &all, Packets::Large),
            Self::Forget => separate(one, &all, Packets::Forgotten(seconds(3600))),
            Self::Idle(span) => separate(one, &all, Packets::Forgotten(span)),
            Self::Slow => network.delay(victim, Duration::from_millis(300)),
            Self::Narrow => network.limit(victim, 10),
        }
    }
}
