//! The state of one socket.

use std::collections::VecDeque;
use std::ffi::c_int;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use crate::scheduler::Host;

pub(crate) type Errno = c_int;

/// The size of a segment on Ethernet.
const SEGMENT_BYTES: usize = 1448;
/// Linux gives up on a silent peer after about this time, unless `TCP_USER_TIMEOUT` is set.
const TIMEOUT: Duration = Duration::from_secs(924);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    New,
    Listening,
    Connecting,
    Connected,
    Ended,
    /// A netlink socket that answers questions about other sockets.
    Diagnostics,
}

/// Bytes that travel together. An empty burst ends the stream, and counts as one byte, like a FIN.
#[derive(Clone)]
pub(super) struct Burst {
    pub(super) offset: u64,
    pub(super) bytes: Arc<Vec<u8>>,
}

impl Burst {
    pub(super) fn end(&self) -> u64 {
        self.offset + self.bytes.len().max(1) as u64
    }
}

/// The sending half of a connection.
#[derive(Default)]
pub(super) struct Output {
    pub(super) written: u64,
    pub(super) acknowledged: u64,
    pub(super) in_flight: VecDeque<Burst>,
    pub(super) is_finished: bool,
    /// Whether a write has found too little room.
    pub(super) is_blocked: bool,
    pub(super) will_retry: bool,
    pub(super) retries: u8,
    /// Since when the oldest byte in flight has waited without any progress.
    pub(super) waiting_since: Duration,
    pub(super) last_sent: Duration,
    /// When the latest packet will arrive. The next one must not overtake it.
    pub(super) last_arrival: Duration,
    pub(super) segments: u32,
    pub(super) segments_repeated: u32,
    pub(super) busy: Duration,
    pub(super) round_trip: Duration,
    pub(super) round_trip_min: Option<Duration>,
}

/// The receiving half of a connection.
#[derive(Default)]
pub(super) struct Input {
    pub(super) received: u64,
    pub(super) consumed: u64,
    pub(super) unread: VecDeque<Burst>,
    pub(super) is_finished: bool,
    pub(super) last_data: Duration,
    pub(super) last_packet: Duration,
}

pub(crate) struct Socket {
    pub(super) state: State,
    pub(super) host: Host,
    pub(super) remote_host: Host,
    pub(crate) local: SocketAddrV4,
    pub(crate) remote: SocketAddrV4,
    /// The other end, once the listener has created it.
    pub(super) peer: Option<c_int>,
    /// Whether the process has closed the descriptor. The machine still delivers what was written.
    pub(super) is_closed: bool,
    pub(crate) error: Option<Errno>,
    pub(crate) backlog: VecDeque<c_int>,
    pub(crate) resets_on_close: bool,
    pub(crate) segment_bytes: usize,
    pub(crate) timeout: Duration,
    pub(super) output: Output,
    pub(super) input: Input,
}

impl Socket {
    pub(super) fn new(host: Host, port: u16) -> Self {
        Self {
            state: State::New,
            host,
            remote_host: host,
            local: SocketAddrV4::new(host.ip(), port),
            remote: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0),
            peer: None,
            is_closed: false,
            error: None,
            backlog: VecDeque::new(),
            resets_on_close: false,
            segment_bytes: SEGMENT_BYTES,
            timeout: TIMEOUT,
            output: Output::default(),
            input: Input::default(),
        }
    }

    /// Returns the events that epoll reports for this socket.
    pub(super) fn readiness(&self) -> c_int {
        use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};
        let conditions = [
            (!self.backlog.is_empty() || !self.input.unread.is_empty(), EPOLLIN),
            (self.input.is_finished, EPOLLIN | EPOLLRDHUP),
            (self.state == State::Connected && !self.output.is_blocked, EPOLLOUT),
            (self.state == State::Ended, EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP),
            (self.error.is_some(), EPOLLERR),
        ];
        conditions
            .iter()
            .filter(|(holds, _)| *holds)
            .fold(0, |all, (_, events)| all | events)
    }

    /// Returns up to `limit` unread bytes, or none at the end of the stream.
    pub(crate) fn peek(&mut self, limit: usize) -> Result<impl Iterator<Item = &[u8]>, Errno> {
        if self.input.unread.is_empty() && !self.input.is_finished {
            match self.error.take() {
                Some(error) => return Err(error),
                None if self.state != State::Ended => return Err(libc::EAGAIN),
                None => {}
            }
        }
        let (start, end) = (self.input.consumed, self.input.consumed + limit as u64);
        let bursts = self.input.unread.iter().take_while(move |burst| burst.offset < end);
        Ok(bursts.map(move |burst| {
            let index = |position: u64| (position.clamp(burst.offset, burst.end()) - burst.offset) as usize;
            &burst.bytes[index(start)..index(end)]
        }))
    }
}
