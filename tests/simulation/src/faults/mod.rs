//! The schedule of faults that a seed chooses.
//!
//! Each seed enables a random subset of the kinds of faults, because a fault that is always present can mask others. In some seeds
//! all faults hit one [`victim`]. In the others, faults overlap and hit any host.
//!
//! Faults that destroy synced data are confined to one chunkserver and one master, so no schedule excuses the loss of acknowledged data.

pub(crate) mod damage;
pub(crate) mod disks;
pub(crate) mod network;
mod processes;
pub(crate) mod victim;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_simulated_kernel::Host;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{cluster, trace};
use victim::VICTIM;
pub(crate) use victim::{has_one_victim, must_succeed};

#[derive(Debug, Clone, Copy)]
enum Fault {
    Process(processes::Fault),
    Network(network::Fault),
    Disk(disks::Fault),
}

/// The hosts at which a fault is aimed at present. A second fault would end the first one early.
static TARGETS: Mutex<BTreeSet<Host>> = Mutex::new(BTreeSet::new());

/// Injects faults for `period`. When it returns, all of them have ended and all hosts have been started.
pub(crate) async fn run(period: Duration) {
    let end = Instant::now() + period;
    let mut faults = Vec::from_iter(Fault::all());
    if has_one_victim() {
        let victim = *VICTIM.get_or_init(choose_host);
        trace::count("seeds with one victim");
        faults.retain(|fault| fault.applies_to(victim));
    }
    fastrand::shuffle(&mut faults);
    faults.truncate(fastrand::usize(3..=faults.len()));
    let overlap = if has_one_victim() { 1 } else { fastrand::u8(2..=4) };
    tracing::info!(?faults, overlap, victim = ?VICTIM.get(), "faults begin");
    join_all((0..overlap).map(|_| inject_until(&faults, end))).await;
}

/// Injects one of `faults` after the other.
async fn inject_until(faults: &[Fault], end: Instant) {
    loop {
        sleep_until(end.min(Instant::now() + Duration::from_millis(fastrand::u64(..1_000)))).await;
        let (fault, host) = loop {
            if Instant::now() >= end {
                return;
            }
            let (fault, host) = (choose(faults), VICTIM.get().copied().unwrap_or_else(choose_host));
            if fault.applies_to(host) && TARGETS.lock().insert(host) {
                break (fault, host);
            }
            sleep(Duration::from_millis(10)).await;
        };
        let duration = choose_duration().min(end - Instant::now());
        trace::count(&fault.counter());
        tracing::info!(?fault, %host, ?duration, "a fault begins");
        match fault {
            Fault::Process(fault) => fault.inject(host, duration).await,
            Fault::Network(fault) => fault.inject(host, duration).await,
            Fault::Disk(fault) => fault.inject(host, duration).await,
        }
        tracing::info!(?fault, %host, "a fault ends");
        TARGETS.lock().remove(&host);
    }
}

/// Returns the counters of all kinds of faults.
pub(crate) fn counters() -> impl Iterator<Item = String> {
    Fault::all().map(Fault::counter)
}

impl Fault {
    fn all() -> impl Iterator<Item = Self> {
        let processes = processes::ALL.iter().copied().map(Self::Process);
        let network = network::ALL.iter().copied().map(Self::Network);
        let disks = disks::ALL.iter().copied().map(Self::Disk);
        processes.chain(network).chain(disks)
    }

    fn counter(self) -> String {
        format!("fault {self:?}")
    }

    fn applies_to(self, host: Host) -> bool {
        match self {
            Self::Process(processes::Fault::Blackout) | Self::Network(network::Fault::Split) => !has_one_victim(),
            Self::Process(_) | Self::Network(_) => true,
            Self::Disk(fault) => fault.applies_to(host),
        }
    }
}

/// Returns one of `items`, which must not be empty.
pub(crate) fn choose<T: Clone>(items: &[T]) -> T {
    items[fastrand::usize(..items.len())].clone()
}

fn choose_host() -> Host {
    let host = match fastrand::u8(..10) {
        0..3 => cluster::leader(),
        3..8 => fastrand::choice(cluster::chunkservers()),
        8 => fastrand::choice(cluster::clients()),
        _ => None,
    };
    host.unwrap_or_else(|| choose(&cluster::masters()))
}

/// Returns a duration that is shorter than an election, or outlasts one of the cluster's timeouts.
fn choose_duration() -> Duration {
    let range = choose(&[
        1..300,
        300..1_500,
        1_000..3_000,
        1_000..3_000,
        3_000..8_000,
        10_000..20_000,
    ]);
    Duration::from_millis(fastrand::u64(range))
}
