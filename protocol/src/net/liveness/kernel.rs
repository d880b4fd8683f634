//! Reads the state of a TCP socket from the kernel. It uses `sock_diag(7)`, because `TCP_INFO` would need unsafe code.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Once;
use std::time::Duration;

use bytes::Buf as _;
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, socket_with};

use super::judge::{PathStats, Sample};

/// `SOCK_DIAG_BY_FAMILY`, the type of request and answer.
const BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST`.
const REQUEST: u16 = 1;
const PROTOCOL_TCP: u8 = 6;
/// Bytes of the head of a message, `struct nlmsghdr`.
const HEAD: usize = 16;
/// Offsets in an answer: the fields of `struct inet_diag_msg`, and the attributes that follow it.
const STATE: usize = HEAD + 1;
const TIMER: usize = HEAD + 2;
const UNACKNOWLEDGED: usize = HEAD + 60;
const ATTRIBUTES: usize = HEAD + 72;
/// The state of a listener, which the kernel describes in place of a connection that has ended.
const LISTENING: u8 = 10;
/// The timer that runs while the kernel cannot send, because the peer has no room or because there is no route.
const PROBE_TIMER: u8 = 4;
/// `INET_DIAG_INFO`, the attribute that holds `struct tcp_info`.
const INFO: u16 = 2;

/// Offsets in `struct tcp_info`.
mod tcpi {
    pub(super) const RETRANSMITS: usize = 2;
    pub(super) const PROBES: usize = 3;
    pub(super) const SND_MSS: usize = 16;
    pub(super) const LAST_DATA_SENT: usize = 44;
    pub(super) const LAST_DATA_RECV: usize = 52;
    pub(super) const RTT: usize = 68;
    pub(super) const RTTVAR: usize = 72;
    pub(super) const TOTAL_RETRANS: usize = 100;
    pub(super) const BYTES_ACKED: usize = 120;
    pub(super) const BYTES_RECEIVED: usize = 128;
    pub(super) const MIN_RTT: usize = 148;
    pub(super) const DATA_SEGS_OUT: usize = 156;
    pub(super) const BUSY_TIME: usize = 168;
    pub(super) const RWND_LIMITED: usize = 176;
    pub(super) const DSACK_DUPS: usize = 216;
    pub(super) const SND_WND: usize = 228;
}

/// Returns the state of the socket between these addresses.
pub(super) fn sample(own: SocketAddr, peer: SocketAddr) -> io::Result<Sample> {
    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    let question = question(own, peer);
    rustix::net::send(&kernel, &question, SendFlags::empty())?;
    let mut answer = [0; 1024];
    // The kernel has answered by the time that the question is sent.
    let (length, _) = rustix::net::recv(&kernel, &mut answer[..], RecvFlags::DONTWAIT)?;
    understand(&answer[..length])
        .ok_or_else(|| io::Error::other("the kernel returned no diagnostic information for the socket"))
}

/// Warns once if the kernel does not describe a socket that is still connected.
pub(super) fn warn_if_unsupported(own: SocketAddr, peer: SocketAddr, is_connected: impl FnOnce() -> bool) {
    static WARNING: Once = Once::new();
    // A lack of file descriptors is temporary, and is reported elsewhere.
    if !WARNING.is_completed()
        && let Err(error) = sample(own, peer)
        && !matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE))
        && is_connected()
    {
        let help = "allow this process to open AF_NETLINK sockets, and load the kernel module tcp_diag";
        WARNING.call_once(|| tracing::warn!(%error, help, "broken connections will only be detected after 10 s"));
    }
}

/// `struct nlmsghdr` and `struct inet_diag_req_v2` for the one socket between these addresses.
#[expect(clippy::host_endian_bytes, reason = "netlink uses the machine's byte order")]
fn question(own: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let family = if own.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let mut body = vec![family.as_raw() as u8, PROTOCOL_TCP, 1 << (INFO - 1), 0];
    // In any state.
    body.extend([0xff; 4]);
    body.extend(own.port().to_be_bytes());
    body.extend(peer.port().to_be_bytes());
    for address in [own.ip(), peer.ip()] {
        let mut bytes = [0; 16];
        match address {
            IpAddr::V4(address) => bytes[..4].copy_from_slice(&address.octets()),
            IpAddr::V6(address) => bytes = address.octets(),
        }
        body.extend(bytes);
    }
    // On any interface, and without the kernel's own number for the socket.
    body.extend([0; 4]);
    body.extend([0xff; 8]);
    let length = (HEAD + body.len()) as u32;
    let mut question = length.to_ne_bytes().to_vec();
    question.extend(BY_FAMILY.to_ne_bytes());
    question.extend(REQUEST.to_ne_bytes());
    question.extend([0; 8]);
    question.extend(body);
    question
}

/// Returns the `struct tcp_info` among `attributes`.
fn find_info(mut attributes: &[u8]) -> Option<&[u8]> {
    loop {
        let mut head = attributes.get(..4)?;
        let (length, kind) = (usize::from(head.get_u16_ne()), head.get_u16_ne());
        let value = attributes.get(4..length)?;
        if kind == INFO {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

/// Parses `answer`. Returns `None` if it does not describe a connection.
fn understand(answer: &[u8]) -> Option<Sample> {
    if answer.get(4..6)?.get_u16_ne() != BY_FAMILY || *answer.get(STATE)? == LISTENING {
        return None;
    }
    let info = find_info(answer.get(ATTRIBUTES..)?)?;
    let short = |at: usize| Some(u64::from(info.get(at..at + 4)?.get_u32_ne()));
    let long = |at: usize| Some(info.get(at..at + 8)?.get_u64_ne());
    let (round_trip, cannot_send) = (short(tcpi::RTT)?, answer[TIMER] == PROBE_TIMER);
    // Kernels before 5.4 do not report the window.
    let is_window_closed = match short(tcpi::SND_WND) {
        Some(window) => window == 0 || (cannot_send && window < short(tcpi::SND_MSS)?),
        None => cannot_send,
    };
    // A peer without room may drop retransmissions, so they prove nothing.
    let retransmits = if is_window_closed { 0 } else { info[tcpi::RETRANSMITS] };
    Some(Sample {
        stats: PathStats {
            round_trip: Duration::from_micros(round_trip),
            round_trip_deviation: Duration::from_micros(short(tcpi::RTTVAR)?),
            round_trip_min: Duration::from_micros(short(tcpi::MIN_RTT)?.min(round_trip)),
            segments_sent: short(tcpi::DATA_SEGS_OUT)?,
            segments_repeated: short(tcpi::TOTAL_RETRANS)?.saturating_sub(short(tcpi::DSACK_DUPS).unwrap_or(0)),
            bytes_acknowledged: long(tcpi::BYTES_ACKED)?,
            bytes_received: long(tcpi::BYTES_RECEIVED)?,
            sending_time: Duration::from_micros(long(tcpi::BUSY_TIME)?.saturating_sub(long(tcpi::RWND_LIMITED)?)),
        },
        unacknowledged: answer.get(UNACKNOWLEDGED..ATTRIBUTES)?.get_u32_ne(),
        is_window_closed,
        retries: retransmits.max(info[tcpi::PROBES]),
        since_sent: Duration::from_millis(short(tcpi::LAST_DATA_SENT)?),
        since_received: Duration::from_millis(short(tcpi::LAST_DATA_RECV)?),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::{sleep, timeout};

    use super::*;

    fn look(socket: &TcpStream) -> Sample {
        sample(socket.local_addr().unwrap(), socket.peer_addr().unwrap()).unwrap()
    }

    async fn delivered(socket: &TcpStream) -> PathStats {
        let begun = Instant::now();
        while look(socket).unacknowledged > 0 {
            assert!(begun.elapsed().as_secs() < 20, "{:?}", look(socket));
            sleep(Duration::from_millis(10)).await;
        }
        look(socket).stats
    }

    #[tokio::test]
    async fn the_kernel_reports_a_closed_window_and_counts_acknowledged_bytes() {
        // The second listener accepts IPv4 connections under mapped addresses.
        for (listened, dialed) in [
            ("127.0.0.1:0", "127.0.0.1"),
            ("[::]:0", "127.0.0.1"),
            ("[::1]:0", "::1"),
        ] {
            let Ok(listener) = TcpListener::bind(listened).await else {
                // A machine without IPv6.
                continue;
            };
            let address = (dialed, listener.local_addr().unwrap().port());
            let mut reader = TcpStream::connect(address).await.unwrap();
            let (writer, _) = listener.accept().await.unwrap();
            let before = delivered(&writer).await;
            assert!(!look(&writer).is_window_closed);
            let mut written = 0;
            let begun = Instant::now();
            while !look(&writer).is_window_closed {
                assert!(
                    begun.elapsed().as_secs() < 20,
                    "the window is still open after {written} bytes"
                );
                let writable = timeout(Duration::from_millis(10), writer.writable()).await;
                if writable.is_ok() {
                    written += writer.try_write(&[7; 1 << 16]).unwrap_or(0);
                }
            }
            let mut read = vec![0; written];
            reader.read_exact(&mut read).await.unwrap();
            let after = delivered(&writer).await;
            assert_eq!(after.bytes_acknowledged - before.bytes_acknowledged, written as u64);
            assert!(
                after.segments_sent > after.segments_repeated && !after.round_trip.is_zero(),
                "{after:?}"
            );
        }
    }
}
