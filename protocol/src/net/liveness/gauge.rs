//! What other modules can learn about the path of a connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::judge::{PathStats, Sample};
use super::kernel;

/// How long figures are reused before the kernel is asked again.
const FRESH: Duration = Duration::from_millis(100);

/// Returns whether `address` is reached without any network that could fail.
pub(in crate::net) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback() || address.ip().is_unspecified()
}

/// Returns whether the host in `host:port` is `localhost` or a loopback address. Names are not resolved, because the result could
/// change.
#[must_use]
pub fn names_loopback(address: &str) -> bool {
    let (host, _port) = address.rsplit_once(':').unwrap_or_default();
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback())
}

/// Measures the path of a connection, without keeping the connection open. Clones share it.
#[derive(Debug, Clone)]
pub struct Gauge(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The socket's own address and that of its peer, unless it had already ended.
    ends: Option<(SocketAddr, SocketAddr)>,
    /// The latest figures, and when the kernel was last asked.
    latest: Mutex<(PathStats, Option<Instant>)>,
    closed: CancellationToken,
    is_broken: AtomicBool,
}

impl Gauge {
    pub(in crate::net) fn new(socket: &TcpStream, closed: CancellationToken) -> Self {
        Self(Arc::new(Shared {
            ends: socket.local_addr().ok().zip(socket.peer_addr().ok()),
            latest: Mutex::default(),
            closed,
            is_broken: AtomicBool::new(false),
        }))
    }

    /// Returns the current figures, or the last ones if the connection has ended. They are zero if the kernel reports none.
    #[must_use]
    pub fn read(&self) -> PathStats {
        let (stats, asked) = *self.0.latest.lock();
        if asked.is_some_and(|asked| asked.elapsed() < FRESH) || self.is_closed() {
            return stats;
        }
        self.sample().map_or(stats, |sample| sample.stats)
    }

    /// Returns whether the connection has ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.closed.is_cancelled()
    }

    /// Returns whether this process has ended the connection because its path delivered nothing.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.0.is_broken.load(Ordering::Acquire)
    }

    /// Returns the peer's address if it is on another machine.
    pub(in crate::net) fn remote_host(&self) -> Option<IpAddr> {
        let (own, peer) = self.0.ends?;
        (!is_loopback(peer) && own.ip() != peer.ip()).then(|| peer.ip())
    }

    pub(super) fn mark_broken(&self) {
        self.0.is_broken.store(true, Ordering::Release);
    }

    /// Asks the kernel for the state of the socket.
    pub(super) fn sample(&self) -> Option<Sample> {
        let (own, peer) = self.0.ends?;
        let sample = kernel::sample(own, peer).ok();
        let mut latest = self.0.latest.lock();
        *latest = (sample.map_or(latest.0, |sample| sample.stats), Some(Instant::now()));
        sample
    }
}
