//! Faults of processes and their machines.

use std::time::Duration;

use gabion_simulated_kernel::Host;
use tokio::time::sleep;

use super::victim::last_for;
use crate::cluster;

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    Crash,
    PowerCut,
    /// All servers lose power at the same moment.
    Blackout,
    /// The process shuts down gracefully.
    Stop,
    /// The process is paused, but its kernel keeps running.
    Hang,
    /// The whole machine sleeps.
    Suspend,
    /// The wall clock jumps by anything from a second to a year, and back.
    ClockJump,
}

pub(super) const ALL: &[Fault] = &[
    Fault::Crash,
    Fault::PowerCut,
    Fault::Blackout,
    Fault::Stop,
    Fault::Hang,
    Fault::Suspend,
    Fault::ClockJump,
];

/// Nothing happens during a blackout, so a longer one would only waste the seed.
const BLACKOUT_MAX: Duration = Duration::from_millis(500);

impl Fault {
    pub(super) async fn inject(self, host: Host, duration: Duration) {
        match self {
            Self::Crash => cluster::crash(host),
            Self::PowerCut => cluster::cut_power(host),
            Self::Blackout => return black_out(duration.min(BLACKOUT_MAX)).await,
            Self::Stop => cluster::stop(host).await,
            Self::Hang => host.hang(),
            Self::Suspend => host.suspend(),
            Self::ClockJump => {
                let sign = if fastrand::bool() { 1 } else { -1 };
                host.shift_wall_clock(sign * (1 << fastrand::u8(10..=35)));
            }
        }
        last_for(duration).await;
        match self {
            Self::Crash | Self::PowerCut | Self::Blackout | Self::Stop => cluster::start(host),
            Self::Hang | Self::Suspend => host.resume(),
            Self::ClockJump => host.shift_wall_clock(0),
        }
    }
}

async fn black_out(duration: Duration) {
    let mut servers = [cluster::masters(), cluster::chunkservers()].concat();
    servers.retain(|server| server.is_up());
    servers.iter().copied().for_each(cluster::cut_power);
    sleep(duration).await;
    servers.into_iter().for_each(cluster::start);
}
