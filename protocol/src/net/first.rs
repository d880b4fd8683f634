//! Connects to the address of a host that answers first.
//!
//! A name may have several addresses, and some may not answer: those of a machine that is down, or of an IP version
//! without a route. So the next address is tried soon after the one before, and at once when that has failed, as in RFC
//! 8305. The first connection that is established is used, and the other attempts are cancelled.
//!
//! The kernel repeats a lost SYN only after a second, so attempts at one address race each other in the same way.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::liveness::{is_loopback, segments};
use crate::error::{ErrorCause, ErrorCode, WireError};
use crate::keys::Role;

/// The longest wait for an attempt before the next one begins as well.
const HEAD_START: Duration = Duration::from_millis(250);
/// The number of unanswered attempts after which the path to an address counts as broken.
const ATTEMPTS: u32 = 5;
/// A machine on the local network answers within this time.
const NEARBY: Duration = Duration::from_millis(1);

/// A step in opening a TCP connection. The peer's kernel answers, so it does not matter how busy the peer's process is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// There is no answer yet. This is reported after a millisecond, and then four times a second.
    Unanswered,
    /// The connection cannot be established. This is not reported if this process has only run out of sockets or ports.
    Failed,
    /// The connection is established, and the handshake begins.
    Connected,
}

/// Receives the [`Progress`] of a connection that is being opened.
pub type Observer = Arc<dyn Fn(Progress) + Send + Sync>;

/// Connects to the server with this `role` at `host`, given as `host:port`. Returns the socket and its round trip. All addresses
/// are tried within `deadline`, which the caller must enforce. With `is_full_size`, segments are never made small.
pub(super) async fn connect(
    host: &str,
    role: Role,
    is_full_size: bool,
    deadline: Duration,
    observer: Option<Observer>,
) -> Result<(TcpStream, Duration), WireError> {
    let observer = observer.unwrap_or_else(|| Arc::new(|_| ()));
    let connecting = async {
        let addresses = in_turns(lookup_host(host).await?);
        let head_start = HEAD_START.min(deadline / (addresses.len() as u32 + 1));
        let connect = |address| connect_to(address, role, is_full_size, Arc::clone(&observer));
        first(addresses, head_start, connect).await
    };
    let connected = connecting.await.inspect(|_| observer(Progress::Connected));
    connected.map_err(|error| {
        use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
        let shortages = [Errno::MFILE, Errno::NFILE, Errno::ADDRNOTAVAIL, Errno::NOBUFS];
        if Errno::from_io_error(&error).is_none_or(|errno| !shortages.contains(&errno)) {
            observer(Progress::Failed);
        }
        let reason = error.to_string();
        let error = match error.kind() {
            TimedOut | HostUnreachable | NetworkUnreachable => WireError::caused(ErrorCause::BrokenPath, reason),
            _ => WireError::new(ErrorCode::Unreachable, reason),
        };
        error.in_step(format!("cannot connect to {role} at {host}"))
    })
}

async fn connect_to(
    address: SocketAddr,
    role: Role,
    is_full_size: bool,
    observer: Observer,
) -> io::Result<(TcpStream, Duration)> {
    if is_loopback(address) {
        return Ok((TcpStream::connect(address).await?, Duration::ZERO));
    }
    let attempt = move || async move {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        // Metadata needs little bandwidth, so it never depends on large packets.
        if !is_full_size && (role == Role::Master || segments::suspicion(address.ip()).is_some()) {
            // The connection also works in a sandbox that lacks this option.
            let _ = SockRef::from(&socket).set_tcp_mss(segments::SMALL_BYTES);
        }
        let begun = Instant::now();
        io::Result::Ok((socket.connect(address).await?, begun.elapsed()))
    };
    race(attempt, HEAD_START, &observer).await
}

/// Begins an `attempt` each time that `head_start` has passed, and returns the first result.
async fn race<T, F>(attempt: impl Fn() -> F, head_start: Duration, observer: &Observer) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    for number in 0..ATTEMPTS {
        attempts.spawn(attempt());
        for wait in (number == 0).then_some(NEARBY).into_iter().chain([head_start]) {
            if let Ok(Some(ended)) = timeout(wait, attempts.join_next()).await {
                return ended.map_err(io::Error::other).flatten();
            }
            observer(Progress::Unanswered);
        }
    }
    let message = format!(
        "its machine did not answer within {} ms",
        (head_start * ATTEMPTS).as_millis()
    );
    Err(io::Error::new(io::ErrorKind::TimedOut, message))
}

/// Sorts `addresses` so that IP versions alternate, and otherwise keeps their order: if one version has no route, an
/// address of the other follows soon.
fn in_turns(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut places = [0, 0];
    let placed = addresses.map(|address| {
        let place = &mut places[usize::from(address.is_ipv4())];
        *place += 1;
        (*place, address)
    });
    let mut placed: Vec<_> = placed.collect();
    placed.sort_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, address)| address).collect()
}

/// Returns what `connect` returns for the first address with which it succeeds, or the first error if it fails for all.
/// The next address is tried when the one before has failed or `head_start` has passed.
async fn first<A, T, F>(addresses: Vec<A>, head_start: Duration, connect: impl Fn(A) -> F) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut addresses = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut failed = None;
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(connect(address));
        }
        let ended = attempts.join_next();
        let ended = if addresses.len() == 0 {
            ended.await
        } else {
            match timeout(head_start, ended).await {
                Ok(ended) => ended,
                Err(_) => continue,
            }
        };
        let Some(ended) = ended else {
            return Err(failed.unwrap_or_else(|| {
                io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve to any address")
            }));
        };
        match ended.map_err(io::Error::other).flatten() {
            Ok(connected) => return Ok(connected),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::sleep;

    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const NEVER: Duration = Duration::from_secs(3600);

    /// What becomes of an attempt.
    #[derive(Debug, Clone, Copy)]
    enum Host {
        Silent,
        Refuses,
        /// After so many times [`SOON`].
        Answers(u32),
    }

    /// Returns the position of the host that answers first. Each attempt in progress holds a clone of `held`.
    async fn try_all(hosts: &[Host], head_start: Duration, held: &Arc<()>) -> io::Result<usize> {
        let numbered = hosts.iter().copied().enumerate().collect();
        let connect = |(number, host)| {
            let held = Arc::clone(held);
            async move {
                match host {
                    Host::Silent => sleep(NEVER).await,
                    Host::Refuses => return Err(io::Error::other(format!("host {number} refuses"))),
                    Host::Answers(after) => sleep(SOON * after).await,
                }
                drop(held);
                Ok(number)
            }
        };
        timeout(Duration::from_secs(20), first(numbered, head_start, connect))
            .await
            .expect("it waits for a silent host")
    }

    #[gabion_simulated_kernel::test]
    async fn silent_hosts_keep_nobody_from_the_one_that_answers() {
        use Host::{Answers, Refuses, Silent};
        let held = Arc::new(());
        let hosts = [Silent, Refuses, Silent, Answers(0), Silent];
        assert_eq!(try_all(&hosts, SOON, &held).await.unwrap(), 3);
        let begun = Instant::now();
        while Arc::strong_count(&held) > 1 {
            assert!(begun.elapsed().as_secs() < 20, "the others are still being tried");
            sleep(Duration::from_millis(1)).await;
        }
        // One that is slow is not given up for the next.
        assert_eq!(try_all(&[Answers(5), Silent], SOON, &held).await.unwrap(), 0);
        // Nobody waits after a refusal.
        assert_eq!(try_all(&[Refuses, Answers(0)], NEVER, &held).await.unwrap(), 1);
    }

    #[gabion_simulated_kernel::test]
    async fn the_first_refusal_is_told() {
        let held = Arc::default();
        let refused = try_all(&[Host::Refuses, Host::Refuses], SOON, &held).await.unwrap_err();
        assert_eq!(refused.to_string(), "host 0 refuses");
        assert_eq!(
            try_all(&[], SOON, &held).await.unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }

    #[gabion_simulated_kernel::test]
    async fn a_lost_attempt_is_raced_until_the_path_counts_as_broken() {
        let observer: Observer = Arc::new(|_| ());
        for (lost, expected) in [(1, Ok(1)), (ATTEMPTS, Err(io::ErrorKind::TimedOut))] {
            let begun = AtomicU32::new(0);
            let attempt = || {
                let number = begun.fetch_add(1, Ordering::Relaxed);
                async move {
                    if number < lost {
                        sleep(NEVER).await;
                    }
                    Ok(number)
                }
            };
            assert_eq!(
                race(attempt, SOON, &observer).await.map_err(|error| error.kind()),
                expected
            );
        }
    }

    #[test]
    fn ip_versions_take_turns() {
        let addresses =
            |hosts: &[&str]| -> Vec<SocketAddr> { hosts.iter().map(|host| host.parse().unwrap()).collect() };
        let found = addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.0.0.1:1", "1.0.0.2:1"]);
        let tried = addresses(&["[::1]:1", "1.0.0.1:1", "[::2]:1", "1.0.0.2:1", "[::3]:1"]);
        assert_eq!(in_turns(found.into_iter()), tried);
    }
}
