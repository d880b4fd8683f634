//! What a test can do to the hosts and the network.

use std::fmt;
use std::hash::Hasher as _;
use std::time::Duration;

use crate::kernel::{Kernel, wait, with};
use crate::network::Link;
use crate::overrides::IS_SIMULATED;
use crate::scheduler::{Host, Sleep, State};

/// The stack of a process's first thread, as on Linux.
const MAIN_STACK_BYTES: usize = 8 << 20;

/// Begins the simulation. The calling thread becomes the process of a host called `name`. Any other thread must stay idle.
///
/// A thread that calls `abort` runs `on_abort` instead. Simulations that run side by side should each get their own `slot`.
pub fn boot(seed: u64, name: &str, slot: usize, on_abort: fn() -> !) {
    tune_process(slot);
    Kernel::install(seed, on_abort);
    with(|kernel| {
        let host = kernel.scheduler.add_host(name);
        kernel.scheduler.set_state(host, State::Running);
        kernel.starting = Some(host);
        kernel.add_thread();
        kernel.next_turn();
    });
    IS_SIMULATED.set(true);
}

/// Ends the real process. An ordinary exit would wait for the threads of RocksDB.
pub fn halt(code: i32) -> ! {
    // SAFETY: The function has no preconditions.
    unsafe { libc::_exit(code) }
}

/// Makes turns cheap: all threads share one core and one heap, and a woken thread does not preempt the one that is about to
/// sleep. A failure here only costs time.
fn tune_process(slot: usize) {
    // SAFETY: Zeroes are valid for both structures, and each call gets the size of the set.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        if libc::sched_getaffinity(0, size_of_val(&set), &raw mut set) == 0 {
            let cores: Vec<_> = (0..libc::CPU_SETSIZE as usize)
                .filter(|&core| libc::CPU_ISSET(core, &set))
                .collect();
            libc::CPU_ZERO(&mut set);
            libc::CPU_SET(cores[slot % cores.len()], &mut set);
            libc::sched_setaffinity(0, size_of_val(&set), &raw const set);
        }
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
        #[cfg(target_env = "gnu")]
        for (option, value) in [
            (libc::M_ARENA_MAX, 1),
            (libc::M_MMAP_THRESHOLD, 32 << 20),
            (libc::M_TRIM_THRESHOLD, -1),
        ] {
            libc::mallopt(option, value);
        }
    }
}

impl Host {
    /// Adds a machine that is switched off.
    #[must_use]
    pub fn new(name: &str) -> Self {
        with(|kernel| kernel.scheduler.add_host(name))
    }

    /// Returns the host of the calling thread.
    #[must_use]
    pub fn current() -> Self {
        with(|kernel| kernel.scheduler.current_host())
    }

    /// Returns the host of the calling thread, unless the thread is left over from a process that has been killed.
    #[must_use]
    pub fn current_if_alive() -> Option<Self> {
        with(|Kernel { scheduler, .. }| scheduler.is_alive(scheduler.current).then(|| scheduler.current_host()))
    }

    /// Starts a process, which lasts until [`Self::kill`] or [`Self::switch_off`].
    ///
    /// # Panics
    /// If the host already has a process.
    pub fn spawn(self, main: impl FnOnce() + Send + 'static) {
        assert!(!self.is_up(), "{self} is already running");
        let thread = std::thread::Builder::new()
            .name(self.to_string())
            .stack_size(MAIN_STACK_BYTES);
        self.set_state(State::Running);
        with(|kernel| kernel.starting = Some(self));
        thread.spawn(main).expect("a thread can be started");
    }

    /// Ends the process as SIGKILL does. No destructor runs, and the machine closes the connections.
    pub fn kill(self) {
        self.set_state(State::Idle);
        with(|kernel| kernel.network.close_all(&mut kernel.scheduler, self));
    }

    /// Ends the process without telling its peers. The machine is silent until the next process starts.
    pub fn switch_off(self) {
        self.set_state(State::Off);
        with(|kernel| kernel.network.forget_all(&mut kernel.scheduler, self));
    }

    /// Stops the process as SIGSTOP does. The machine still accepts connections and acknowledges data.
    pub fn hang(self) {
        if self.state() == State::Running {
            self.set_state(State::Hung);
        }
    }

    /// Puts the machine to sleep. It is silent, and its monotonic clock stands still.
    pub fn suspend(self) {
        if self.is_up() {
            self.set_state(State::Suspended {
                since: crate::kernel::now(),
            });
        }
    }

    /// Puts the machine to sleep, and returns when it has woken. The caller may run on that machine.
    pub fn suspend_for(self, time: Duration) {
        self.suspend();
        wait(None, Some(time), Sleep::Uninterruptible);
        self.resume();
    }

    /// Ends a hang or a suspend.
    pub fn resume(self) {
        if self.is_hung() {
            self.set_state(State::Running);
        }
    }

    /// Sets how far the wall clock is ahead of the true time.
    pub fn shift_wall_clock(self, offset_ms: i64) {
        with(|kernel| kernel.scheduler.machine(self).wall_offset_ms = offset_ms);
    }

    /// Tells the host's processes that they run as root. Otherwise they see the real user, who owns their files.
    pub fn run_as_root(self) {
        with(|kernel| kernel.scheduler.machine(self).runs_as_root = true);
    }

    /// Returns whether the host has a process, even one that is hung.
    #[must_use]
    pub fn is_up(self) -> bool {
        !matches!(self.state(), State::Off | State::Idle)
    }

    /// Returns whether the process is stopped or the machine is asleep.
    #[must_use]
    pub fn is_hung(self) -> bool {
        matches!(self.state(), State::Hung | State::Suspended { .. })
    }

    fn state(self) -> State {
        with(|kernel| kernel.scheduler.machine(self).state)
    }

    fn set_state(self, state: State) {
        with(|kernel| kernel.scheduler.set_state(self, state));
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&with(|kernel| kernel.scheduler.machine(*self).name.clone()))
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Sets the quality of one direction between two hosts.
pub fn set_link(from: Host, to: Host, link: Link) {
    with(|kernel| kernel.network.links.insert((from, to), link));
}

/// Resets both ends of every connection between two hosts, as a firewall may.
pub fn reset_connections(a: Host, b: Host) {
    with(|kernel| kernel.network.reset_between(&mut kernel.scheduler, a, b));
}

/// What the scheduler has done so far.
#[derive(Debug)]
pub struct Summary {
    /// The number of threads that were started.
    pub threads: usize,
    /// How often a thread has run.
    pub turns: u64,
    /// A hash of which thread ran at which time, and of all bytes that were sent.
    pub digest: u64,
}

/// Returns what the scheduler has done so far.
#[must_use]
pub fn summary() -> Summary {
    with(|Kernel { scheduler, .. }| Summary {
        threads: scheduler.threads.len(),
        turns: scheduler.turns,
        digest: scheduler.digest.finish(),
    })
}
