//! The start and the end of threads.

use std::ffi::{c_char, c_int, c_void};
use std::ptr::without_provenance;
use std::sync::{Arc, LazyLock};

use libc::{pthread_attr_t, pthread_t};

use crate::kernel::{Gate, end_thread, obey_signals, wait, with};
use crate::overrides::{IS_SIMULATED, outside};
use crate::scheduler::{Event, Sleep};

/// POSIX promises so many rounds of destructors for thread-specific data.
const DESTRUCTOR_ROUNDS: usize = 4;

/// The key whose destructor is [`finish`].
static FINISH: LazyLock<libc::pthread_key_t> = LazyLock::new(|| {
    let mut key = 0;
    // SAFETY: The pointer is valid, and the destructor accepts any value.
    assert_eq!(unsafe { libc::pthread_key_create(&raw mut key, Some(finish)) }, 0);
    key
});

type Routine = extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    gate: Arc<Gate>,
    routine: Routine,
    argument: *mut c_void,
}

extern "C" fn begin(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has given this box to this thread.
    let start = unsafe { Box::from_raw(start.cast::<Start>()) };
    start.gate.pass();
    IS_SIMULATED.set(true);
    finish_in_round(1);
    (start.routine)(start.argument)
}

fn finish_in_round(round: usize) {
    // SAFETY: The key exists.
    unsafe { libc::pthread_setspecific(*FINISH, without_provenance(round)) };
}

/// Gives up the turn after the destructors of all thread-local values, because they may wake other threads.
extern "C" fn finish(round: *mut c_void) {
    if round.addr() < DESTRUCTOR_ROUNDS {
        return finish_in_round(round.addr() + 1);
    }
    IS_SIMULATED.set(false);
    end_thread();
}

/// Translates the result of the simulated `pthread_self` for the C library.
fn real_handle(thread: pthread_t) -> pthread_t {
    // SAFETY: These functions have no preconditions.
    unsafe {
        if thread == pthread_self() {
            pthread_self::real()
        } else {
            thread
        }
    }
}

override_libc! {
    fn pthread_create(
        thread: *mut pthread_t,
        attributes: *const pthread_attr_t,
        routine: Routine,
        argument: *mut c_void,
    ) -> c_int {
        let (id, gate) = with(|kernel| kernel.add_thread());
        let start = Box::into_raw(Box::new(Start { gate, routine, argument }));
        let error = pthread_create::real(thread, attributes, begin, start.cast());
        assert_eq!(error, 0, "this machine allows too few threads");
        with(|kernel| kernel.scheduler.handles.insert(*thread, id));
        0
    }

    fn pthread_join(thread: pthread_t, result: *mut *mut c_void) -> c_int {
        let id = with(|kernel| kernel.scheduler.handles[&thread]);
        if !with(|kernel| kernel.scheduler.threads[id].has_ended) {
            wait(Some(Event::Exit(id)), None, Sleep::Uninterruptible);
        }
        pthread_join::real(thread, result)
    }

    /// The real handle is an address, and RocksDB seeds random generators with it.
    fn pthread_self() -> pthread_t {
        with(|kernel| kernel.scheduler.current + 1) as pthread_t
    }

    fn gettid() -> libc::pid_t {
        pthread_self() as libc::pid_t
    }

    fn pthread_getattr_np(thread: pthread_t, attributes: *mut pthread_attr_t) -> c_int {
        pthread_getattr_np::real(real_handle(thread), attributes)
    }

    fn pthread_setname_np(thread: pthread_t, name: *const c_char) -> c_int {
        pthread_setname_np::real(real_handle(thread), name)
    }

    /// Locks yield a few times before they block. Nothing is gained by letting another thread run earlier.
    fn sched_yield() -> c_int {
        0
    }

    fn abort() -> ! {
        if std::thread::panicking() {
            outside(std::process::abort);
        }
        obey_signals();
        with(|kernel| kernel.on_abort)()
    }
}
