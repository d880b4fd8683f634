//! Packets between the machines: their delay and loss, acknowledgements, retransmissions and timeouts.
//!
//! Acknowledgements are packets too. If one direction is cut, a request can therefore arrive although its sender sees a broken path.

use std::ffi::c_int;
use std::time::Duration;

use super::Network;
use super::socket::{Burst, Socket, State};
use crate::scheduler::{self, Scheduler};

/// The delay of a healthy link is between this time and three times as much.
const LATENCY_US: u64 = 50;
const BYTES_PER_SECOND: u64 = 1 << 30;
/// Linux's first timeouts for data and for a SYN. Each retry doubles them.
const RETRY: Duration = Duration::from_millis(200);
const SYN_RETRY: Duration = Duration::from_secs(1);
/// The product's settings for keep-alives.
const KEEP_ALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// One direction between two hosts. The default is a healthy link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Link {
    /// Whether every packet is dropped.
    pub is_cut: bool,
    /// Larger segments are dropped without notice, as on a path with a wrong MTU.
    pub segment_bytes_max: Option<usize>,
    /// The additional time that each packet takes.
    pub delay: Duration,
    /// The share of segments that have to be sent again.
    pub loss_percent: u8,
    /// The bandwidth of each connection.
    pub bytes_per_second: Option<u64>,
}

impl Link {
    fn rate(self) -> u64 {
        self.bytes_per_second.unwrap_or(BYTES_PER_SECOND)
    }

    /// Returns whether the link drops `packet`, whose sender uses segments of up to `segment_bytes`.
    fn drops(self, packet: &Packet, segment_bytes: usize) -> bool {
        let largest = match packet {
            Packet::Data(burst) => burst.bytes.len().min(segment_bytes),
            _ => 0,
        };
        self.is_cut || self.segment_bytes_max.is_some_and(|max| largest > max)
    }

    /// Returns the size of a burst. A slow link must still show progress many times a second.
    pub(super) fn burst_bytes(self) -> usize {
        (self.rate() / 50).clamp(1 << 10, 256 << 10) as usize
    }
}

pub(super) enum Packet {
    Syn,
    SynAck,
    Data(Burst),
    Ack(u64),
    KeepAlive,
    Reset,
}

/// What is going to happen to a socket.
pub(super) enum Due {
    /// A packet that it has sent reaches the other machine.
    Arrival(Packet),
    /// The answer to its SYN arrives from a machine on which nobody listens.
    Refusal,
    Retry,
    KeepAlive,
}

impl Network {
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        self.agenda.first_key_value().map(|(&(time, _), _)| time)
    }

    /// Handles all that is due.
    pub(crate) fn advance(&mut self, scheduler: &mut Scheduler) {
        while let Some(first) = self.agenda.first_entry().filter(|first| first.key().0 <= scheduler.now) {
            match first.remove() {
                (fd, Due::Arrival(packet)) => self.arrive(scheduler, fd, packet),
                (fd, Due::Refusal) if self.return_link(fd).is_cut => self.plan_retry(scheduler, fd),
                (fd, Due::Refusal) => self.end(scheduler, fd, libc::ECONNREFUSED),
                (fd, Due::Retry) => self.retry(scheduler, fd),
                (fd, Due::KeepAlive) => self.keep_alive(scheduler, fd),
            }
        }
    }

    fn plan(&mut self, time: Duration, fd: c_int, due: Due) {
        self.serial += 1;
        self.agenda.insert((time, self.serial), (fd, due));
    }

    pub(super) fn link(&mut self, fd: c_int) -> Link {
        let Socket { host, remote_host, .. } = *self.socket(fd);
        self.links.get(&(host, remote_host)).copied().unwrap_or_default()
    }

    fn return_link(&mut self, fd: c_int) -> Link {
        let Socket { host, remote_host, .. } = *self.socket(fd);
        self.links.get(&(remote_host, host)).copied().unwrap_or_default()
    }

    pub(super) fn transmit(&mut self, scheduler: &mut Scheduler, fd: c_int, packet: Packet) {
        let link = self.link(fd);
        let Socket {
            output, segment_bytes, ..
        } = self.socket(fd);
        let mut arrival =
            scheduler.now + link.delay + Duration::from_micros(scheduler.random.u64(LATENCY_US..3 * LATENCY_US));
        if let Packet::Data(burst) = &packet {
            // A lossy link only delays data. The loss of the last segment costs a timeout, and any other one a round trip.
            let segments = burst.bytes.len().div_ceil(*segment_bytes) as u32;
            let mut is_lost = || link.loss_percent > 0 && scheduler.random.u8(..100) < link.loss_percent;
            let (early, last) = ((1..segments).filter(|_| is_lost()).count() as u32, u32::from(is_lost()));
            arrival += output.round_trip * early.min(1) + RETRY * last;
            let sending = Duration::from_nanos(burst.bytes.len() as u64 * 1_000_000_000 / link.rate());
            arrival = arrival.max(output.last_arrival) + sending;
            output.segments += segments + early + last;
            output.segments_repeated += early + last;
            output.last_sent = scheduler.now;
        }
        if !matches!(packet, Packet::Ack(_)) {
            arrival = arrival.max(output.last_arrival);
            output.last_arrival = arrival;
        }
        self.plan(arrival, fd, Due::Arrival(packet));
    }

    fn arrive(&mut self, scheduler: &mut Scheduler, from: c_int, packet: Packet) {
        let Socket {
            host,
            remote_host,
            peer,
            segment_bytes,
            ..
        } = *self.socket(from);
        let is_silent = |host| {
            matches!(
                scheduler.machine(host).state,
                scheduler::State::Off | scheduler::State::Suspended { .. }
            )
        };
        if self.link(from).drops(&packet, segment_bytes)
            || (host != remote_host && [host, remote_host].into_iter().any(is_silent))
        {
            // Timers are set only after a loss, so that a healthy connection needs none.
            match (packet, peer) {
                (Packet::Syn | Packet::Data(_), _) => self.plan_retry(scheduler, from),
                (Packet::SynAck | Packet::Ack(_) | Packet::Reset, Some(to)) => self.plan_retry(scheduler, to),
                _ => {}
            }
            return;
        }
        let Some(to) = peer else {
            return self.answer_syn(scheduler, from);
        };
        let socket = self.socket(to);
        socket.input.last_packet = scheduler.now;
        match (packet, socket.state) {
            (Packet::Reset, _) => self.end(scheduler, to, libc::ECONNRESET),
            (_, State::Ended) => self.transmit(scheduler, to, Packet::Reset),
            (Packet::Syn, _) => self.transmit(scheduler, to, Packet::SynAck),
            (Packet::SynAck, State::Connecting) => {
                self.establish(scheduler, to);
                self.acknowledge(scheduler, to);
            }
            (Packet::SynAck, _) => {}
            (packet, State::New) => {
                self.complete_handshake(scheduler, to);
                self.arrive(scheduler, from, packet);
            }
            (Packet::Data(burst), _) => self.receive(scheduler, from, to, burst),
            (Packet::Ack(received), _) => self.note_progress(scheduler.now, to, received),
            (Packet::KeepAlive, _) => self.acknowledge(scheduler, to),
        }
    }

    fn answer_syn(&mut self, scheduler: &mut Scheduler, dialer: c_int) {
        let Socket {
            host,
            remote_host,
            local,
            remote,
            segment_bytes,
            ..
        } = *self.socket(dialer);
        if !self.listeners.contains_key(&(remote_host, remote)) {
            let delay = self.return_link(dialer).delay + Duration::from_micros(LATENCY_US);
            return self.plan(scheduler.now + delay, dialer, Due::Refusal);
        }
        let fd = self.add(Socket {
            remote_host: host,
            local: remote,
            remote: local,
            peer: Some(dialer),
            segment_bytes,
            ..Socket::new(remote_host, remote.port())
        });
        self.socket(dialer).peer = Some(fd);
        self.transmit(scheduler, fd, Packet::SynAck);
    }

    /// Hands a connection to its listener, once the dialer has answered.
    fn complete_handshake(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let Socket { host, local, .. } = *self.socket(fd);
        let Some(&listener) = self.listeners.get(&(host, local)) else {
            return self.end(scheduler, fd, libc::ECONNABORTED);
        };
        self.establish(scheduler, fd);
        self.socket(listener).backlog.push_back(fd);
        self.notify(scheduler, listener);
    }

    fn establish(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let socket = self.socket(fd);
        socket.state = State::Connected;
        socket.output.retries = 0;
        (socket.output.last_sent, socket.input.last_data) = (scheduler.now, scheduler.now);
        let ends = (socket.local, socket.remote);
        self.connections.insert(ends, fd);
        self.measure_round_trip(fd);
        self.notify(scheduler, fd);
    }

    fn receive(&mut self, scheduler: &mut Scheduler, from: c_int, to: c_int, burst: Burst) {
        let Socket { input, is_closed, .. } = self.socket(to);
        if *is_closed && !burst.bytes.is_empty() {
            return self.abort(scheduler, to);
        }
        if burst.offset > input.received {
            return self.plan_retry(scheduler, from);
        }
        if burst.offset == input.received {
            (input.received, input.last_data) = (burst.end(), scheduler.now);
            input.is_finished = burst.bytes.is_empty();
            if !input.is_finished {
                input.unread.push_back(burst);
            }
            self.notify(scheduler, to);
        }
        self.acknowledge(scheduler, to);
    }

    fn acknowledge(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let received = self.socket(fd).input.received;
        self.transmit(scheduler, fd, Packet::Ack(received));
    }

    fn note_progress(&mut self, now: Duration, fd: c_int, received: u64) {
        let output = &mut self.socket(fd).output;
        if received <= output.acknowledged {
            return;
        }
        while output.in_flight.front().is_some_and(|burst| burst.end() <= received) {
            output.in_flight.pop_front();
        }
        output.busy += now - output.waiting_since;
        (output.acknowledged, output.retries, output.waiting_since) = (received, 0, now);
        self.measure_round_trip(fd);
    }

    fn measure_round_trip(&mut self, fd: c_int) {
        let sample = self.link(fd).delay + self.return_link(fd).delay + Duration::from_micros(4 * LATENCY_US);
        let output = &mut self.socket(fd).output;
        (output.round_trip, output.round_trip_min) = match output.round_trip_min {
            Some(min) => ((output.round_trip * 7 + sample) / 8, Some(min.min(sample))),
            None => (sample, Some(sample)),
        };
    }

    fn plan_retry(&mut self, scheduler: &Scheduler, fd: c_int) {
        let Socket {
            output, state, timeout, ..
        } = self.socket(fd);
        let first = match state {
            State::Connecting => SYN_RETRY,
            _ if output.in_flight.is_empty() => return,
            _ => RETRY + output.round_trip,
        };
        if !std::mem::replace(&mut output.will_retry, true) {
            let time = (scheduler.now + first * (1 << output.retries.min(7))).min(output.waiting_since + *timeout);
            self.plan(time, fd, Due::Retry);
        }
    }

    fn retry(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let Socket {
            output, state, timeout, ..
        } = self.socket(fd);
        output.will_retry = false;
        let packets: Vec<_> = match state {
            State::Connecting => vec![Packet::Syn],
            _ if output.in_flight.is_empty() => return,
            _ => output.in_flight.iter().cloned().map(Packet::Data).collect(),
        };
        if scheduler.now >= output.waiting_since + *timeout {
            return self.end(scheduler, fd, libc::ETIMEDOUT);
        }
        output.retries = output.retries.saturating_add(1);
        output.segments_repeated += output.in_flight.len() as u32;
        output.last_arrival = scheduler.now;
        for packet in packets {
            self.transmit(scheduler, fd, packet);
        }
    }

    /// Probes the peer if the connection is idle, and plans the next look.
    pub(crate) fn keep_alive(&mut self, scheduler: &mut Scheduler, fd: c_int) {
        let Some(socket) = self.connected(fd).ok().filter(|socket| !socket.is_closed) else {
            return;
        };
        let idle = scheduler.now - socket.input.last_packet;
        if socket.output.in_flight.is_empty() && idle >= KEEP_ALIVE_IDLE {
            if idle >= socket.timeout {
                return self.end(scheduler, fd, libc::ETIMEDOUT);
            }
            self.transmit(scheduler, fd, Packet::KeepAlive);
        }
        let pause = KEEP_ALIVE_IDLE.saturating_sub(idle).max(KEEP_ALIVE_INTERVAL);
        self.plan(scheduler.now + pause, fd, Due::KeepAlive);
    }
}
