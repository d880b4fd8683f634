//! The state of the simulation, and the passing of the turn from one real thread to the next.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::network::Network;
use crate::overrides::outside;
use crate::scheduler::{Event, Host, Scheduler, Sleep, ThreadId};

/// Only the thread whose turn it is takes this lock.
static KERNEL: Mutex<Option<Kernel>> = Mutex::new(None);

pub(crate) struct Kernel {
    pub(crate) scheduler: Scheduler,
    pub(crate) network: Network,
    /// The source of `getrandom`.
    pub(crate) entropy: fastrand::Rng,
    /// The host on which the next new thread begins a process.
    pub(crate) starting: Option<Host>,
    pub(crate) on_abort: fn() -> !,
    gates: Vec<Arc<Gate>>,
}

/// Where a real thread waits for its turn.
#[derive(Default)]
pub(crate) struct Gate(AtomicU32);

impl Gate {
    fn open(&self) {
        self.0.store(1, Ordering::Release);
        self.futex(libc::FUTEX_WAKE, 1);
    }

    pub(crate) fn pass(&self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            self.futex(libc::FUTEX_WAIT, 0);
        }
    }

    fn futex(&self, operation: libc::c_int, value: u32) {
        let (operation, timeout) = (operation | libc::FUTEX_PRIVATE_FLAG, std::ptr::null::<libc::timespec>());
        // SAFETY: The word outlives the call.
        outside(|| unsafe { libc::syscall(libc::SYS_futex, self.0.as_ptr(), operation, value, timeout) });
    }
}

impl Kernel {
    pub(crate) fn install(seed: u64, on_abort: fn() -> !) {
        let mut scheduler = Scheduler::new(seed);
        let entropy = scheduler.random.fork();
        let kernel = Self {
            scheduler,
            network: Network::default(),
            entropy,
            starting: None,
            on_abort,
            gates: Vec::new(),
        };
        let previous = KERNEL.lock().expect("the kernel has not panicked").replace(kernel);
        assert!(previous.is_none(), "a process runs only one simulation");
    }

    pub(crate) fn add_thread(&mut self) -> (ThreadId, Arc<Gate>) {
        let gate = Arc::<Gate>::default();
        self.gates.push(Arc::clone(&gate));
        (self.scheduler.add_thread(self.starting.take()), gate)
    }

    /// Advances the time until a thread can run, and returns its gate.
    pub(crate) fn next_turn(&mut self) -> Arc<Gate> {
        loop {
            self.network.advance(&mut self.scheduler);
            if let Some(id) = self.scheduler.choose() {
                return Arc::clone(&self.gates[id]);
            }
            let deadlines = [self.scheduler.next_deadline(), self.network.next_deadline()];
            self.scheduler.now = deadlines
                .into_iter()
                .flatten()
                .min()
                .expect("not all threads wait for ever");
        }
    }
}

pub(crate) fn with<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    outside(|| {
        let mut kernel = KERNEL
            .try_lock()
            .expect("only one thread runs, and the kernel has not panicked");
        work(kernel.as_mut().expect("the simulation has begun"))
    })
}

/// Lets other threads run until `event` happens or `timeout` has passed. Returns whether the event has happened.
pub(crate) fn wait(event: Option<Event>, timeout: Option<Duration>, sleep: Sleep) -> bool {
    let (own, next) = with(|kernel| {
        kernel.scheduler.begin_wait(event, timeout, sleep);
        (Arc::clone(&kernel.gates[kernel.scheduler.current]), kernel.next_turn())
    });
    if !Arc::ptr_eq(&own, &next) {
        next.open();
        own.pass();
    }
    with(|kernel| kernel.scheduler.threads[kernel.scheduler.current].was_woken)
}

pub(crate) fn wake(event: Event, limit: usize) -> usize {
    with(|kernel| kernel.scheduler.wake(event, limit))
}

/// Ends the last turn of the current thread.
pub(crate) fn end_thread() {
    let next = with(|kernel| {
        let id = kernel.scheduler.current;
        kernel.scheduler.threads[id].has_ended = true;
        kernel.scheduler.wake(Event::Exit(id), 1);
        kernel.next_turn()
    });
    next.open();
}

/// Waits while the process of the calling thread is hung. If that process has been killed, this never returns.
pub fn obey_signals() {
    if !with(|kernel| kernel.scheduler.may_run(kernel.scheduler.current)) {
        wait(None, Some(Duration::ZERO), Sleep::Interruptible);
    }
}

pub(crate) fn wait_for_disk(time: Duration) {
    wait(None, Some(time), Sleep::Uninterruptible);
}

/// Returns the true time since the simulation began, whatever the clocks of the hosts say.
#[must_use]
pub fn now() -> Duration {
    with(|kernel| kernel.scheduler.now)
}

pub(crate) fn random(range: Range<u64>) -> u64 {
    with(|kernel| kernel.scheduler.random.u64(range))
}
