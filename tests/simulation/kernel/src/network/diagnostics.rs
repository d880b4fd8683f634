//! The messages of `sock_diag(7)`, through which the product judges its connections.

#![expect(clippy::host_endian_bytes, reason = "netlink uses the machine's byte order")]

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use super::socket::Socket;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const INET_DIAG_INFO: u16 = 2;
const TCP_ESTABLISHED: u8 = 1;
/// The offsets of `struct inet_diag_msg`, of its first attribute, and of the `struct tcp_info` in that.
const MESSAGE: usize = 16;
const ATTRIBUTE: usize = MESSAGE + 72;
const INFO: usize = ATTRIBUTE + 4;
const LENGTH: usize = INFO + 232;

/// Returns the local and the remote address in a `struct inet_diag_req_v2`.
pub(super) fn parse(question: &[u8]) -> (SocketAddrV4, SocketAddrV4) {
    let id = &question[MESSAGE + 8..];
    let address = |ip: usize, port: usize| {
        let ip = Ipv4Addr::new(id[ip], id[ip + 1], id[ip + 2], id[ip + 3]);
        SocketAddrV4::new(ip, u16::from_be_bytes([id[port], id[port + 1]]))
    };
    (address(4, 0), address(20, 2))
}

/// Describes `socket`, or says that there is none.
pub(super) fn answer(socket: Option<&Socket>, now: Duration) -> Vec<u8> {
    let mut answer = vec![0; LENGTH];
    let mut put = |at: usize, bytes: &[u8]| answer[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &(LENGTH as u32).to_ne_bytes());
    let Some(Socket {
        input,
        output,
        segment_bytes,
        ..
    }) = socket
    else {
        put(4, &(libc::NLMSG_ERROR as u16).to_ne_bytes());
        put(MESSAGE, &(-libc::ENOENT).to_ne_bytes());
        return answer;
    };
    let age = |time: Duration| ((now - time).as_millis() as u32).to_ne_bytes();
    let micros = |time: Duration| (time.as_micros() as u32).to_ne_bytes();
    put(4, &SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    put(MESSAGE + 1, &[TCP_ESTABLISHED]);
    put(
        MESSAGE + 60,
        &((output.written - output.acknowledged) as u32).to_ne_bytes(),
    );
    put(ATTRIBUTE, &((LENGTH - ATTRIBUTE) as u16).to_ne_bytes());
    put(ATTRIBUTE + 2, &INET_DIAG_INFO.to_ne_bytes());
    put(INFO + 2, &[output.retries]);
    put(INFO + 16, &(*segment_bytes as u32).to_ne_bytes());
    put(INFO + 44, &age(output.last_sent));
    put(INFO + 52, &age(input.last_data));
    put(INFO + 68, &micros(output.round_trip));
    put(INFO + 100, &output.segments_repeated.to_ne_bytes());
    put(INFO + 120, &output.acknowledged.to_ne_bytes());
    put(INFO + 128, &input.received.to_ne_bytes());
    put(INFO + 148, &micros(output.round_trip_min.unwrap_or_default()));
    put(INFO + 156, &output.segments.to_ne_bytes());
    put(INFO + 168, &(output.busy.as_micros() as u64).to_ne_bytes());
    // The peer's window never closes, because a write takes only what the peer has room for.
    put(INFO + 228, &u32::MAX.to_ne_bytes());
    answer
}
