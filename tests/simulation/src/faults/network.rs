//! Faults of the links between hosts.

use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, Host, Link};
use tokio::time::{sleep, timeout};

use super::victim::last_for;
use crate::cluster;

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// The host is cut off from some or all others.
    Partition,
    /// Only one direction of those links is cut.
    OneWayPartition,
    /// All hosts are divided into two groups.
    Split,
    Delay,
    Loss,
    LowBandwidth,
    /// The host's connections are reset repeatedly.
    Resets,
}

pub(super) const ALL: &[Fault] = &[
    Fault::Partition,
    Fault::OneWayPartition,
    Fault::Split,
    Fault::Delay,
    Fault::Loss,
    Fault::LowBandwidth,
    Fault::Resets,
];

impl Fault {
    pub(super) async fn inject(self, host: Host, duration: Duration) {
        let (near, far) = match self {
            Self::Split => all_hosts()
                .into_iter()
                .partition(|other| *other == host || fastrand::bool()),
            _ => (vec![host], choose_peers(host)),
        };
        let mut link = Link::default();
        match self {
            Self::Partition | Self::OneWayPartition | Self::Split => link.is_cut = true,
            Self::Delay => link.delay = Duration::from_millis(fastrand::u64(5..300)),
            Self::Loss => link.loss_percent = fastrand::u8(1..20),
            Self::LowBandwidth => link.bytes_per_second = Some(fastrand::u64(500_000..3_000_000)),
            Self::Resets => return timeout(duration, keep_resetting(host, &far)).await.unwrap_or(()),
        }
        let mut directions = vec![(&near, &far), (&far, &near)];
        if matches!(self, Self::OneWayPartition) {
            directions.remove(fastrand::usize(..2));
        }
        tracing::info!(?directions, ?link, "links are impaired");
        directions.iter().for_each(|(from, to)| set_links(from, to, link));
        last_for(duration).await;
        directions
            .iter()
            .for_each(|(from, to)| set_links(from, to, Link::default()));
    }
}

/// Sets the links from each of `senders` to each of `receivers`.
pub(crate) fn set_links(senders: &[Host], receivers: &[Host], link: Link) {
    for sender in senders {
        for receiver in receivers.iter().filter(|receiver| *receiver != sender) {
            kernel::set_link(*sender, *receiver, link);
        }
    }
}

async fn keep_resetting(host: Host, peers: &[Host]) {
    loop {
        peers.iter().for_each(|peer| kernel::reset_connections(host, *peer));
        sleep(Duration::from_millis(fastrand::u64(20..1_000))).await;
    }
}

fn all_hosts() -> Vec<Host> {
    [cluster::masters(), cluster::chunkservers(), cluster::clients()].concat()
}

/// Chooses the hosts whose links to `host` are affected.
fn choose_peers(host: Host) -> Vec<Host> {
    let mut peers = match fastrand::u8(..6) {
        0 => cluster::masters(),
        1 => cluster::chunkservers(),
        2 => cluster::clients(),
        3 => all_hosts().into_iter().filter(|_| fastrand::u8(..3) == 0).collect(),
        _ => all_hosts(),
    };
    peers.retain(|peer| *peer != host);
    peers
}
