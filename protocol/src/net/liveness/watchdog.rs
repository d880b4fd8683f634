//! Watches one socket after each write: it probes a silent peer, and ends the connection if its path is broken.
//!
//! The kernel's own limit, [`UNACKNOWLEDGED_MS_MAX`], remains as a fallback. The kernel would also apply it to a peer that only
//! does not read, so the watchdog extends it in that case.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::gauge::Gauge;
use super::judge::{Judge, LOOK, Verdict};
use super::{kernel, segments};
use crate::limits::UNACKNOWLEDGED_MS_MAX;

/// The longest time without progress before the connection to a peer that does not read is closed.
pub(in crate::net) const STALL: Duration = Duration::from_secs(30);
/// The kernel's limit for a peer that does not read. It is no less than the longest time that the writer waits.
const UNREAD_MS_MAX: u32 = STALL.as_millis() as u32 * 3 / 2;
/// The time between two looks of a watchdog that is not alert. There are at least two before the kernel's limit ends.
const RARE_LOOK: Duration = Duration::from_secs(3);
/// The shortest time between two probes that [`ALARM`] causes on one connection.
const ALARM_PAUSE: Duration = Duration::from_secs(1);

/// Notified when a connection of this process is overdue. A new address or a restarted firewall breaks all connections together,
/// and an operation that uses several must not discover that for one after the other.
static ALARM: Notify = Notify::const_new();

/// The dialer's end of a connection, as its watchdog sees it.
pub(in crate::net) trait Prober: Send + Sync {
    /// Returns whether a call or a stream is open.
    fn is_waiting(&self) -> bool;
    /// Sends a few bytes, which the peer's kernel must acknowledge.
    fn probe(&self);
}

/// The watchdog of one socket.
pub(in crate::net) struct Watchdog {
    gauge: Gauge,
    /// Whether it detects a broken path itself, instead of leaving that to the kernel's limit.
    is_alert: bool,
    prober: Option<Weak<dyn Prober>>,
}

impl Watchdog {
    /// Returns a watchdog. It is never alert if the peer is on this machine.
    pub(in crate::net) fn new(gauge: Gauge, is_alert: bool, prober: Option<Weak<dyn Prober>>) -> Self {
        let is_alert = is_alert && gauge.remote_host().is_some();
        Self {
            gauge,
            is_alert,
            prober: prober.filter(|_| is_alert),
        }
    }

    /// Returns when the path of `socket` is broken. `wrote` must be notified of every write that made progress.
    pub(in crate::net) async fn run(&self, socket: &TcpStream, wrote: &Notify) -> io::Error {
        let (mut judge, mut probe_in, mut alarmed) = (Judge::default(), None::<Duration>, None::<Instant>);
        let mut alarm = pin!(ALARM.notified());
        loop {
            let (mut raises_alarm, mut looks_now) = (self.prober.is_some(), false);
            tokio::select! {
                biased;
                () = wrote.notified() => judge.probes = 0,
                () = &mut alarm, if self.prober.is_some() => {
                    alarm.set(ALARM.notified());
                    // Otherwise the probes on a lossy network would cause each other without end.
                    raises_alarm = false;
                    if alarmed.is_none_or(|alarmed| alarmed.elapsed() >= ALARM_PAUSE) {
                        alarmed = Some(Instant::now());
                        self.probe();
                    }
                }
                () = sleep(probe_in.unwrap_or_default()), if probe_in.is_some() => {
                    // The peer may have sent something during the sleep, so only a fresh look leads to a probe.
                    looks_now = probe_in != Some(Duration::ZERO);
                    if !looks_now {
                        judge.probes += 1;
                        self.probe();
                    }
                }
            }
            if !looks_now {
                sleep(self.interval()).await;
            }
            match self.await_delivery(socket, wrote, &mut judge, raises_alarm).await {
                Ok(due) => probe_in = due.filter(|_| self.prober().is_some_and(|prober| prober.is_waiting())),
                Err(error) => return error,
            }
        }
    }

    /// Looks at `socket` until all its bytes have arrived. Returns when a probe is due, unless the kernel reports nothing.
    async fn await_delivery(
        &self,
        socket: &TcpStream,
        wrote: &Notify,
        judge: &mut Judge,
        mut raises_alarm: bool,
    ) -> io::Result<Option<Duration>> {
        let mut is_extended = false;
        loop {
            let has_written = pin!(wrote.notified()).enable();
            let verdict = match has_written && !self.is_alert {
                true => Some(Verdict::InFlight),
                false => self.gauge.sample().map(|sample| judge.look(sample)),
            };
            if is_extended != (verdict == Some(Verdict::Unread)) {
                is_extended = !is_extended;
                let limit = if is_extended {
                    UNREAD_MS_MAX
                } else {
                    UNACKNOWLEDGED_MS_MAX
                };
                sockopt::set_tcp_user_timeout(socket, limit)?;
            }
            match verdict {
                None => {
                    if self.is_alert
                        && let (Ok(own), Ok(peer)) = (socket.local_addr(), socket.peer_addr())
                    {
                        kernel::warn_if_unsupported(own, peer, || socket.peer_addr().is_ok());
                    }
                    return Ok(None);
                }
                Some(Verdict::Delivered { probe_in }) => return Ok(Some(probe_in)),
                Some(Verdict::Broken) if self.is_alert => return Err(self.abort(socket)),
                Some(Verdict::Overdue) if raises_alarm => {
                    raises_alarm = false;
                    ALARM.notify_waiters();
                }
                Some(_) => {}
            }
            sleep(self.interval()).await;
        }
    }

    /// Prepares the end of a connection whose path is broken, and returns the reason.
    fn abort(&self, socket: &TcpStream) -> io::Error {
        self.gauge.mark_broken();
        if let (Some(host), Some(sample)) = (self.gauge.remote_host(), self.gauge.sample())
            && sample.unacknowledged > segments::SMALL_BYTES
        {
            segments::suspect(host);
        }
        // Closing now sends a reset, which reaches the peer if only large packets are lost. It also discards the unsent bytes.
        let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
        io::Error::new(
            io::ErrorKind::TimedOut,
            "the peer's machine does not acknowledge any data",
        )
    }

    fn interval(&self) -> Duration {
        if self.is_alert { LOOK } else { RARE_LOOK }
    }

    fn prober(&self) -> Option<Arc<dyn Prober>> {
        self.prober.as_ref()?.upgrade()
    }

    fn probe(&self) {
        if let Some(prober) = self.prober() {
            prober.probe();
        }
    }
}
