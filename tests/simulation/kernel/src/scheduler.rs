//! Virtual time, the hosts and their threads, and the choice of the thread that runs next.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::c_int;
use std::hash::{DefaultHasher, Hash as _};
use std::net::Ipv4Addr;
use std::time::Duration;

/// The longest time that one turn takes.
const TURN_NS_MAX: u64 = 10_000;
/// One turn in so many is postponed, as on a busy machine.
const POSTPONED_ONE_IN: u32 = 200;

/// A simulated machine, which runs at most one process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(pub(crate) u8);

impl Host {
    /// Returns the host's address, from a range that is reserved for documentation.
    #[must_use]
    pub fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, self.0 + 1)
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Off,
    /// The machine answers, but has no process.
    Idle,
    Running,
    Hung,
    Suspended {
        since: Duration,
    },
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) state: State,
    /// The number of processes that have ended here.
    pub(crate) generation: u32,
    pub(crate) runs_as_root: bool,
    pub(crate) wall_offset_ms: i64,
    /// The time that the monotonic clock has missed in earlier suspends.
    pub(crate) slept: Duration,
    /// The threads whose turn came during the current hang.
    held: Vec<ThreadId>,
}

pub(crate) type ThreadId = usize;

/// What a thread can wait for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// A futex, mutex or condition variable.
    Address(usize),
    Epoll(c_int),
    Exit(ThreadId),
}

/// Whether a crash or a hang of its host stops a waiting thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sleep {
    Interruptible,
    /// The thread continues until it sleeps interruptibly or uses the network. All waits inside RocksDB are of this kind, because
    /// its background threads and some of its locks serve every host.
    Uninterruptible,
}

pub(crate) struct Thread {
    pub(crate) host: Host,
    generation: u32,
    sleep: Sleep,
    event: Option<Event>,
    deadline: Option<Duration>,
    /// Whether the last wait ended with its event.
    pub(crate) was_woken: bool,
    pub(crate) has_ended: bool,
}

pub(crate) struct Scheduler {
    pub(crate) now: Duration,
    pub(crate) random: fastrand::Rng,
    pub(crate) machines: Vec<Machine>,
    pub(crate) threads: Vec<Thread>,
    pub(crate) current: ThreadId,
    pub(crate) turns: u64,
    /// Covers the thread and the time of every turn, and all bytes that were sent.
    pub(crate) digest: DefaultHasher,
    ready: Vec<ThreadId>,
    deadlines: BTreeSet<(Duration, ThreadId)>,
    waiting: BTreeSet<(Event, ThreadId)>,
    /// The threads by their `pthread_t`.
    pub(crate) handles: BTreeMap<libc::pthread_t, ThreadId>,
}

impl Scheduler {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Duration::ZERO,
            random: fastrand::Rng::with_seed(seed),
            machines: Vec::new(),
            threads: Vec::new(),
            current: 0,
            turns: 0,
            digest: DefaultHasher::new(),
            ready: Vec::new(),
            deadlines: BTreeSet::new(),
            waiting: BTreeSet::new(),
            handles: BTreeMap::new(),
        }
    }

    pub(crate) fn add_host(&mut self, name: &str) -> Host {
        let count = u8::try_from(self.machines.len() + 1).expect("the hosts fit into one subnet");
        self.machines.push(Machine {
            name: name.to_owned(),
            ..Machine::default()
        });
        Host(count - 1)
    }

    pub(crate) fn host_at(&self, ip: Ipv4Addr) -> Option<Host> {
        (0..self.machines.len() as u8).map(Host).find(|host| host.ip() == ip)
    }

    pub(crate) fn machine(&mut self, host: Host) -> &mut Machine {
        &mut self.machines[usize::from(host.0)]
    }

    pub(crate) fn current_host(&self) -> Host {
        self.threads[self.current].host
    }

    pub(crate) fn set_state(&mut self, host: Host, state: State) {
        let machine = &mut self.machines[usize::from(host.0)];
        if let State::Suspended { since } = std::mem::replace(&mut machine.state, state) {
            machine.slept += self.now - since;
        }
        if matches!(state, State::Off | State::Idle) {
            machine.generation += 1;
        }
        self.ready.append(&mut machine.held);
    }

    /// Adds a thread that is ready to run. It belongs to the process of `new_process`, or else to that of the current thread.
    pub(crate) fn add_thread(&mut self, new_process: Option<Host>) -> ThreadId {
        let (host, generation, sleep) = match new_process {
            Some(host) => (host, self.machine(host).generation, Sleep::Interruptible),
            None => (
                self.current_host(),
                self.threads[self.current].generation,
                Sleep::Uninterruptible,
            ),
        };
        let id = self.threads.len();
        self.threads.push(Thread {
            host,
            generation,
            sleep,
            event: None,
            deadline: None,
            was_woken: false,
            has_ended: false,
        });
        self.ready.push(id);
        id
    }

    /// Returns whether the process of the thread still exists.
    pub(crate) fn is_alive(&self, id: ThreadId) -> bool {
        let thread = &self.threads[id];
        self.machines[usize::from(thread.host.0)].generation == thread.generation
    }

    pub(crate) fn may_run(&self, id: ThreadId) -> bool {
        self.is_alive(id) && self.machines[usize::from(self.threads[id].host.0)].state == State::Running
    }

    /// Makes the current thread wait for `event` or `timeout`, whichever comes first.
    pub(crate) fn begin_wait(&mut self, event: Option<Event>, timeout: Option<Duration>, sleep: Sleep) {
        let (id, deadline) = (self.current, timeout.map(|timeout| self.now.saturating_add(timeout)));
        self.waiting.extend(event.map(|event| (event, id)));
        self.deadlines.extend(deadline.map(|deadline| (deadline, id)));
        let thread = &mut self.threads[id];
        (thread.event, thread.deadline, thread.sleep, thread.was_woken) = (event, deadline, sleep, false);
    }

    /// Wakes up to `limit` threads that wait for `event`, and returns their number.
    pub(crate) fn wake(&mut self, event: Event, limit: usize) -> usize {
        let mut woken = 0;
        while woken < limit
            && let Some(&(_, id)) = self.waiting.range((event, 0)..(event, ThreadId::MAX)).next()
        {
            self.threads[id].was_woken = true;
            self.end_wait(id);
            woken += 1;
        }
        woken
    }

    fn end_wait(&mut self, id: ThreadId) {
        if let Some(event) = self.threads[id].event.take() {
            self.waiting.remove(&(event, id));
        }
        if let Some(deadline) = self.threads[id].deadline.take() {
            self.deadlines.remove(&(deadline, id));
        }
        self.ready.push(id);
    }

    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Gives the turn to one of the threads that can run now, if there is one.
    pub(crate) fn choose(&mut self) -> Option<ThreadId> {
        while let Some(&(deadline, id)) = self.deadlines.first()
            && deadline <= self.now
        {
            self.end_wait(id);
        }
        while !self.ready.is_empty() {
            let id = self.ready.swap_remove(self.random.usize(..self.ready.len()));
            if self.threads[id].sleep == Sleep::Interruptible && !self.may_run(id) {
                if self.is_alive(id) {
                    self.machine(self.threads[id].host).held.push(id);
                }
            } else if self.random.u32(..POSTPONED_ONE_IN) == 0 {
                let deadline = self.now + Duration::from_micros(50 << self.random.u32(..9));
                self.threads[id].deadline = Some(deadline);
                self.deadlines.insert((deadline, id));
            } else {
                self.now += Duration::from_nanos(self.random.u64(1..TURN_NS_MAX));
                self.current = id;
                self.turns += 1;
                (id, self.now).hash(&mut self.digest);
                return Some(id);
            }
        }
        None
    }
}
