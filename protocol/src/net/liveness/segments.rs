//! Small segments, for paths that may silently drop large packets: which hosts need them, and how they are sent.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use tokio::net::TcpStream;

use super::gauge::Gauge;

/// A segment of this size fits into the smallest MTU that IPv6 allows. The dialer announces it, so it applies to both directions.
pub(in crate::net) const SMALL_BYTES: u32 = 1200;
/// How long a host is suspect at first. This is short, because a crash or an outage looks like the loss of large packets.
const SUSPICION_MIN: Duration = Duration::from_secs(10);
/// The time doubles up to this limit while full segments keep failing.
const SUSPICION_MAX: Duration = Duration::from_secs(320);
/// A write of up to this size gains little from batching.
const UNBATCHED_BYTES: usize = 4 * SMALL_BYTES as usize;
/// How long segments are not batched after a retransmission.
const CAUTION: Duration = Duration::from_secs(60);

/// When each host was last suspected, and for how long.
static SUSPECTS: Mutex<BTreeMap<IpAddr, (Instant, Duration)>> = Mutex::new(BTreeMap::new());

pub(in crate::net) fn suspect(host: IpAddr) {
    let mut suspects = SUSPECTS.lock();
    suspects.retain(|_, (since, period)| since.elapsed() < 2 * *period);
    let period = match suspects.get(&host) {
        None => SUSPICION_MIN,
        Some(&(since, period)) if since.elapsed() < period => period,
        Some(&(_, period)) => SUSPICION_MAX.min(2 * period),
    };
    suspects.insert(host, (Instant::now(), period));
}

/// Returns for how much longer `host` needs small segments, if it does.
pub(in crate::net) fn suspicion(host: IpAddr) -> Option<Duration> {
    let (since, period) = *SUSPECTS.lock().get(&host)?;
    period.checked_sub(since.elapsed())
}

/// Lets a connection that uses small segments only as a precaution send them in batches, as long as it loses none.
pub(in crate::net) struct Batching {
    gauge: Gauge,
    /// The number of retransmissions, and when it was last seen to grow.
    repeated: (u64, Option<Instant>),
}

impl Batching {
    pub(in crate::net) fn new(gauge: Gauge) -> Self {
        Self {
            gauge,
            repeated: (0, None),
        }
    }

    /// Returns the sender for a write of so many `bytes`.
    pub(in crate::net) fn apply<'a>(&mut self, sender: Sender<'a>, bytes: usize) -> Sender<'a> {
        if sender.small.is_none() || bytes <= UNBATCHED_BYTES {
            return sender;
        }
        let repeated = self.gauge.read().segments_repeated;
        if repeated > self.repeated.0 {
            self.repeated = (repeated, Some(Instant::now()));
        }
        let is_cautious = self.repeated.1.is_some_and(|seen| seen.elapsed() < CAUTION);
        Sender {
            small: sender.small.filter(|_| is_cautious),
            ..sender
        }
    }
}

/// Writes to a socket without waiting. If the socket uses small segments, each write sends only one. The kernel would otherwise
/// pass several on as one large packet, and the filter of a virtual network would drop that.
#[derive(Clone, Copy)]
pub(in crate::net) struct Sender<'a> {
    pub(in crate::net) socket: &'a TcpStream,
    /// The size of a segment, if it is small.
    pub(in crate::net) small: Option<usize>,
}

impl<'a> Sender<'a> {
    pub(in crate::net) fn new(socket: &'a TcpStream) -> Self {
        let size = socket2::SockRef::from(socket).tcp_mss().unwrap_or(0);
        // TCP options take up to 40 bytes. A smaller size is not our choice: gVisor, for example, always reports 536.
        let small = (SMALL_BYTES - 40..=SMALL_BYTES)
            .contains(&size)
            .then_some(size as usize);
        Self { socket, small }
    }

    pub(in crate::net) fn send(self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        // A peer that has gone must cause an error and not `SIGPIPE`, which would end a program that uses the library.
        let flags = SendFlags::NOSIGNAL;
        let sent = match (self.small, slices.iter().find(|slice| !slice.is_empty())) {
            (Some(size), Some(first)) => {
                rustix::net::send(self.socket, &first[..size.min(first.len())], flags | SendFlags::EOR)
            }
            _ => sendmsg(self.socket, slices, &mut SendAncillaryBuffer::default(), flags),
        };
        Ok(sent?)
    }
}

impl io::Write for Sender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.send(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
