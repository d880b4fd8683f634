//! Tells a peer that does not read for a while from one whose machine is gone.
//!
//! The kernel ends a connection when sent bytes stay unacknowledged for longer than [`UNACKNOWLEDGED_MS_MAX`], because
//! the peer's machine is gone. It applies the same limit to bytes that it cannot send because the peer does not read,
//! although the peer's kernel answers every probe. No option of the socket tells the two apart, but the kernel reports
//! what a socket waits for (`sock_diag(7)`). So when writes make no progress for a while, this module asks the kernel,
//! and extends the limit for a peer that does not read to the timeout of the [writer](super::writer).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, socket_with};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::writer::STALL;
use crate::limits::UNACKNOWLEDGED_MS_MAX;

/// Time between two checks: there are at least two before the kernel's limit ends.
const LOOK: Duration = Duration::from_secs(3);
/// The kernel's limit for a peer that does not read: no less than the longest time that the writer waits.
const PAUSE_MS_MAX: u32 = STALL.as_millis() as u32 * 3 / 2;

/// What the written bytes wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// Nothing: all of them have arrived.
    Nothing,
    /// The peer's kernel has not acknowledged them.
    Kernel,
    /// The peer's process does not read.
    Reader,
}

/// Extends the kernel's limit of `socket` while its peer does not read. `wrote` must be notified of every write that
/// made progress. Never returns: it ends by being dropped.
pub(super) async fn allow(socket: &TcpStream, wrote: &Notify) {
    loop {
        wrote.notified().await;
        let mut is_allowed = false;
        loop {
            sleep(LOOK).await;
            let gets_on = tokio::select! {
                biased;
                () = wrote.notified() => true,
                () = std::future::ready(()) => false,
            };
            let wait = if gets_on {
                Some(Wait::Kernel)
            } else {
                read_wait(socket).ok()
            };
            let pauses = wait == Some(Wait::Reader);
            if pauses != is_allowed {
                let limit = if pauses { PAUSE_MS_MAX } else { UNACKNOWLEDGED_MS_MAX };
                // A socket that fails here has failed for its writer, too.
                let _ = rustix::net::sockopt::set_tcp_user_timeout(socket, limit);
                is_allowed = pauses;
            }
            // If the kernel does not report it, it is not worth asking again, either.
            if matches!(wait, None | Some(Wait::Nothing)) {
                break;
            }
        }
    }
}

/// `SOCK_DIAG_BY_FAMILY`, the type of request and answer.
const BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST`.
const REQUEST: u16 = 1;
const PROTOCOL_TCP: u8 = 6;
/// Bytes of the head of a message, `struct nlmsghdr`.
const HEAD: usize = 16;
/// Offsets in an answer, `struct inet_diag_msg`, of the timer that runs, and of the number of unacknowledged bytes.
const TIMER: usize = HEAD + 2;
const UNACKNOWLEDGED: usize = HEAD + 60;
/// The timer that probes repeatedly whether the peer reads.
const ASKS_READER: u8 = 4;

/// Asks the kernel what the bytes written to `socket` wait for.
fn read_wait(socket: &TcpStream) -> io::Result<Wait> {
    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    let question = question(socket.local_addr()?, socket.peer_addr()?);
    rustix::net::send(&kernel, &question, SendFlags::empty())?;
    let mut answer = [0; 512];
    // The kernel has answered by the time that the question is sent.
    let (length, _) = rustix::net::recv(&kernel, &mut answer[..], RecvFlags::DONTWAIT)?;
    understand(&answer[..length])
        .ok_or_else(|| io::Error::other("the kernel returned no diagnostic information for the socket"))
}

/// `struct nlmsghdr` and `struct inet_diag_req_v2` for the one socket between these addresses.
#[expect(clippy::host_endian_bytes, reason = "the kernel is of this machine")]
fn question(own: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let family = if own.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let mut body = vec![family.as_raw() as u8, PROTOCOL_TCP, 0, 0];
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

/// Returns what the socket in `answer` waits for; `None` if this is no answer about a socket.
#[expect(clippy::host_endian_bytes, reason = "the kernel is of this machine")]
fn understand(answer: &[u8]) -> Option<Wait> {
    let kind = u16::from_ne_bytes(answer.get(4..6)?.try_into().ok()?);
    let waiting = u32::from_ne_bytes(answer.get(UNACKNOWLEDGED..UNACKNOWLEDGED + 4)?.try_into().ok()?);
    (kind == BY_FAMILY).then_some(match answer[TIMER] {
        _ if waiting == 0 => Wait::Nothing,
        ASKS_READER => Wait::Reader,
        _ => Wait::Kernel,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;

    async fn until(socket: &TcpStream, wanted: Wait) {
        let begun = Instant::now();
        loop {
            let wait = read_wait(socket).unwrap();
            if wait == wanted {
                return;
            }
            assert!(begun.elapsed().as_secs() < 20, "it waits for {wait:?}, not {wanted:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn the_kernel_tells_who_pauses() {
        // The second takes connections of the first kind, too, with addresses of their own.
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
            until(&writer, Wait::Nothing).await;
            let mut written = 0;
            let begun = Instant::now();
            while read_wait(&writer).unwrap() != Wait::Reader {
                assert!(
                    begun.elapsed().as_secs() < 20,
                    "nobody reads, and {written} bytes went away"
                );
                let writable = timeout(Duration::from_millis(10), writer.writable()).await;
                if writable.is_ok() {
                    written += writer.try_write(&[7; 1 << 16]).unwrap_or(0);
                }
            }
            let mut read = vec![0; written];
            reader.read_exact(&mut read).await.unwrap();
            until(&writer, Wait::Nothing).await;
        }
    }
}
