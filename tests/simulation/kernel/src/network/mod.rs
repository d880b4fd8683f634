//! TCP between the hosts. This file has the operations of processes, and [`packets`] has what happens between the machines.

mod diagnostics;
mod epolls;
mod packets;
mod socket;

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::hash::Hash as _;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use epolls::Epolls;
pub use packets::Link;
use packets::{Due, Packet};
pub(crate) use socket::Errno;
use socket::{Burst, Socket, State};

use crate::scheduler::{Host, Scheduler};

/// Simulated descriptors begin above all real ones, and are never reused.
const FIRST_DESCRIPTOR: c_int = 1 << 30;
const FIRST_EPHEMERAL_PORT: u16 = 1 << 15;
/// How far a writer can get ahead of the reader.
const BUFFER_BYTES: u64 = 512 << 10;
/// One burst in so many ends at a random byte, so that readers see partial frames.
const SPLIT_ONE_IN: u32 = 32;

pub(crate) fn is_simulated(fd: c_int) -> bool {
    fd >= FIRST_DESCRIPTOR
}

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) links: BTreeMap<(Host, Host), Link>,
    pub(crate) epolls: Epolls,
    /// An entry for each descriptor. Epolls and eventfds have no socket.
    sockets: Vec<Option<Box<Socket>>>,
    ports_used: u16,
    listeners: BTreeMap<(Host, SocketAddrV4), c_int>,
    /// The connected sockets, by their local and remote address.
    connections: BTreeMap<(SocketAddrV4, SocketAddrV4), c_int>,
    /// The packets and timers of all sockets, by their time and a serial number.
    agenda: BTreeMap<(Duration, u64), (c_int, Due)>,
    serial: u64,
}

impl Network {
    pub(crate) fn new_descriptor(&mut self) -> c_int {
        self.sockets.push(None);
        FIRST_DESCRIPTOR + self.sockets.len() as c_int - 1
    }

    fn entry(&mut self, fd: c_int) -> &mut Option<Box<Socket>> {
        &mut self.sockets[(fd - FIRST_DESCRIPTOR) as usize]
    }

    fn add(&mut self, socket: Socket) -> c_int {
        let fd = self.new_descriptor();
        *self.entry(fd) = Some(Box::new(socket));
        fd
    }

    pub(crate) fn open(&mut self, host: Host) -> c_int {
        self.ports_used = self.ports_used.wrapping_add(1);
        self.add(Socket::new(host, FIRST_EPHEMERAL_PORT | self.ports_used))
    }

    pub(crate) fn open_diagnostics(&mut self) -> c_int {
        self.add(Socket {
            state: State::Diagnostics,
            ..Socket::new(Host(0), 0)
        })
    }

    pub(crate) fn is_socket(&mut self, fd: c_int) -> bool {
        is_simulated(fd) && self.entry(fd).is_some()
    }

    pub(crate) fn socket(&mut self, fd: c_int) -> &mut Socket {
        self.entry(fd).as_mut().expect("the descriptor is a socket")
    }

    pub(crate) fn connected(&mut self, fd: c_int) -> Result<&mut Socket, Errno> {
        Some(self.socket(fd))
            .filter(|socket| socket.state == State::Connected)
            .ok_or(libc::ENOTCONN)
    }

    pub(crate) fn watch(&mut self, scheduler: &mut Scheduler, epoll: c_int, fd: c_int, token: u64) {
        self.epolls.add(epoll, fd, token);
        if self.is_socket(fd) {
            self.notify(scheduler, fd);
        }
    }

    fn notify(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let events = self.socket(fd).readiness();
        self.epolls.notify(scheduler, fd, events);
    }

    pub(crate) fn bind(&mut self, fd: c_int, address: SocketAddrV4) -> Result<(), Errno> {
        let local = &mut self.socket(fd).local;
        if address.ip().is_loopback() {
            local.set_ip(*address.ip());
        } else if address.ip() != local.ip() && !address.ip().is_unspecified() {
            return Err(libc::EADDRNOTAVAIL);
        }
        if address.port() != 0 {
            local.set_port(address.port());
        }
        Ok(())
    }

    pub(crate) fn listen(&mut self, fd: c_int) -> Result<(), Errno> {
        let Socket { host, local, .. } = *self.socket(fd);
        if *self.listeners.entry((host, local)).or_insert(fd) != fd {
            return Err(libc::EADDRINUSE);
        }
        self.socket(fd).state = State::Listening;
        Ok(())
    }

    pub(crate) fn connect(&mut self, scheduler: &mut Scheduler, fd: c_int, address: SocketAddrV4) -> Result<(), Errno> {
        let socket = self.socket(fd);
        if address.ip().is_loopback() {
            socket.local.set_ip(Ipv4Addr::LOCALHOST);
        } else {
            socket.remote_host = scheduler.host_at(*address.ip()).ok_or(libc::ENETUNREACH)?;
        }
        socket.remote = address;
        socket.state = State::Connecting;
        socket.output.waiting_since = scheduler.now;
        self.transmit(scheduler, fd, Packet::Syn);
        Ok(())
    }

    pub(crate) fn send(&mut self, scheduler: &mut Scheduler, fd: c_int, slices: &[&[u8]]) -> Result<usize, Errno> {
        let socket = self.socket(fd);
        let peer = match (socket.state, socket.peer) {
            (State::Diagnostics, _) => return Ok(self.diagnose(scheduler.now, fd, &slices.concat())),
            (State::Connected, Some(peer)) if !socket.output.is_finished => peer,
            _ => return Err(socket.error.take().unwrap_or(libc::EPIPE)),
        };
        let room = BUFFER_BYTES - (self.socket(fd).output.written - self.socket(peer).input.consumed);
        let offered: usize = slices.iter().map(|slice| slice.len()).sum();
        let taken = offered.min(room as usize);
        self.socket(fd).output.is_blocked = taken < offered;
        if taken == 0 && offered > 0 {
            return Err(libc::EAGAIN);
        }
        let mut start = 0;
        while start < taken {
            let mut length = self.link(fd).burst_bytes().min(taken - start);
            if scheduler.random.u32(..SPLIT_ONE_IN) == 0 {
                length = scheduler.random.usize(1..=length);
            }
            self.push(scheduler, fd, copy_range(slices, start, length));
            start += length;
        }
        Ok(taken)
    }

    fn push(&mut self, scheduler: &mut Scheduler, fd: c_int, bytes: Vec<u8>) {
        crc32fast::hash(&bytes).hash(&mut scheduler.digest);
        let output = &mut self.socket(fd).output;
        if output.in_flight.is_empty() {
            output.waiting_since = scheduler.now;
        }
        let burst = Burst {
            offset: output.written,
            bytes: Arc::new(bytes),
        };
        output.written = burst.end();
        output.in_flight.push_back(burst.clone());
        self.transmit(scheduler, fd, Packet::Data(burst));
    }

    fn diagnose(&mut self, now: Duration, fd: c_int, question: &[u8]) -> usize {
        let subject = self.connections.get(&diagnostics::parse(question)).copied();
        let bytes = Arc::new(diagnostics::answer(subject.map(|subject| &*self.socket(subject)), now));
        let input = &mut self.socket(fd).input;
        input.unread = [Burst {
            offset: input.consumed,
            bytes,
        }]
        .into();
        question.len()
    }

    /// Discards `length` bytes that the process has read, which makes room for the writer.
    pub(crate) fn consume(&mut self, scheduler: &mut Scheduler, fd: c_int, length: usize) {
        let Socket { input, peer, .. } = self.socket(fd);
        input.consumed += length as u64;
        while input.unread.front().is_some_and(|burst| burst.end() <= input.consumed) {
            input.unread.pop_front();
        }
        if let Some(peer) = *peer
            && std::mem::take(&mut self.socket(peer).output.is_blocked)
        {
            self.notify(scheduler, peer);
        }
    }

    /// Ends the stream that `fd` sends.
    pub(crate) fn finish(&mut self, scheduler: &mut Scheduler, fd: c_int) -> Result<(), Errno> {
        if !std::mem::replace(&mut self.connected(fd)?.output.is_finished, true) {
            self.push(scheduler, fd, Vec::new());
        }
        Ok(())
    }

    pub(crate) fn close(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        self.epolls.remove(fd);
        let Some(socket) = self.entry(fd).as_mut().filter(|socket| !socket.is_closed) else {
            return;
        };
        socket.is_closed = true;
        let is_orderly = std::mem::take(&mut socket.input.unread).is_empty() && !socket.resets_on_close;
        let backlog = std::mem::take(&mut socket.backlog);
        match socket.state {
            State::Diagnostics => *self.entry(fd) = None,
            State::Connected if is_orderly => self.finish(scheduler, fd).expect("the socket is connected"),
            State::Connected => self.abort(scheduler, fd),
            State::New | State::Listening | State::Connecting | State::Ended => self.end(scheduler, fd, libc::EBADF),
        }
        for unaccepted in backlog {
            self.abort(scheduler, unaccepted);
        }
    }

    /// Ends a connection, and tells the peer.
    fn abort(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        self.transmit(scheduler, fd, Packet::Reset);
        self.end(scheduler, fd, libc::ECONNABORTED);
    }

    /// Ends one side of a connection, or a listener.
    fn end(&mut self, scheduler: &mut Scheduler, fd: c_int, error: Errno) {
        let socket = self.socket(fd);
        let (host, local, remote) = (socket.host, socket.local, socket.remote);
        socket.output.in_flight.clear();
        match std::mem::replace(&mut socket.state, State::Ended) {
            State::Ended => return,
            State::Listening => self.listeners.remove(&(host, local)),
            _ => self.connections.remove(&(local, remote)),
        };
        self.socket(fd).error = Some(error);
        self.notify(scheduler, fd);
    }

    fn find(&self, matches: impl Fn(&Socket) -> bool) -> Vec<c_int> {
        let all = (FIRST_DESCRIPTOR..).zip(&self.sockets);
        all.filter(|(_, socket)| socket.as_deref().is_some_and(&matches))
            .map(|(fd, _)| fd)
            .collect()
    }

    pub(crate) fn close_all(&mut self, scheduler: &mut Scheduler, host: Host) {
        for fd in self.find(|socket| socket.host == host) {
            self.close(scheduler, fd);
        }
    }

    pub(crate) fn forget_all(&mut self, scheduler: &mut Scheduler, host: Host) {
        for fd in self.find(|socket| socket.host == host) {
            self.end(scheduler, fd, libc::ENETDOWN);
        }
    }

    pub(crate) fn reset_between(&mut self, scheduler: &mut Scheduler, a: Host, b: Host) {
        let is_between = |socket: &Socket| [(a, b), (b, a)].contains(&(socket.host, socket.remote_host));
        for fd in self.find(|socket| socket.state == State::Connected && is_between(socket)) {
            self.end(scheduler, fd, libc::ECONNRESET);
        }
    }
}

/// Returns `length` bytes of the concatenation of `slices`, beginning at `start`.
fn copy_range(slices: &[&[u8]], mut start: usize, length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length);
    for slice in slices {
        let rest = slice.get(start..).unwrap_or_default();
        bytes.extend_from_slice(&rest[..rest.len().min(length - bytes.len())]);
        start = start.saturating_sub(slice.len());
    }
    bytes
}
