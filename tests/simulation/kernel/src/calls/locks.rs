//! Futexes, on which Rust's locks and channels wait, and the mutexes and condition variables that RocksDB uses.

use std::ffi::{c_int, c_long};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use libc::{pthread_cond_t, pthread_mutex_t, timespec};

use super::clocks;
use crate::kernel::{wait, wake};
use crate::overrides::fail;
use crate::scheduler::{Event, Sleep};

/// The number of threads that wait for any mutex. It is nearly always zero, and an unlock then has nobody to look for.
static CONTENDERS: AtomicUsize = AtomicUsize::new(0);

/// # Safety
/// The arguments must be valid for `futex(2)`.
unsafe fn futex(word: *const AtomicU32, operation: c_int, value: u32, time: *const timespec) -> c_long {
    let (event, command) = (Event::Address(word.addr()), operation & libc::FUTEX_CMD_MASK);
    if command == libc::FUTEX_WAKE {
        return wake(event, value as usize) as c_long;
    }
    // SAFETY: A wait has a valid word, and a time that is valid or null.
    let (word, time) = unsafe { (&*word, time.as_ref()) };
    let clock = if operation & libc::FUTEX_CLOCK_REALTIME == 0 {
        libc::CLOCK_MONOTONIC
    } else {
        libc::CLOCK_REALTIME
    };
    let timeout = match command {
        libc::FUTEX_WAIT => time.map(clocks::duration),
        libc::FUTEX_WAIT_BITSET => time.map(|time| clocks::until(clock, time)),
        _ => panic!("futex operation {command} is not simulated"),
    };
    if word.load(Relaxed) != value {
        fail(libc::EAGAIN)
    } else if wait(Some(event), timeout, Sleep::Interruptible) {
        0
    } else {
        fail(libc::ETIMEDOUT)
    }
}

/// # Safety
/// The calling thread must hold `mutex`.
unsafe fn await_signal(
    condition: *mut pthread_cond_t,
    mutex: *mut pthread_mutex_t,
    timeout: Option<Duration>,
) -> c_int {
    // SAFETY: The thread holds the mutex.
    unsafe { pthread_mutex_unlock(mutex) };
    let was_signalled = wait(Some(Event::Address(condition.addr())), timeout, Sleep::Uninterruptible);
    // SAFETY: The mutex must outlive the wait.
    unsafe { pthread_mutex_lock(mutex) };
    if was_signalled { 0 } else { libc::ETIMEDOUT }
}

override_libc! {
    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
        match number {
            libc::SYS_futex => futex(a as _, b as _, c as _, d as _),
            libc::SYS_getrandom => libc::getrandom(a as _, b, c as _) as c_long,
            _ => syscall::real(number, a, b, c, d, e, f),
        }
    }

    fn pthread_mutex_lock(mutex: *mut pthread_mutex_t) -> c_int {
        while libc::pthread_mutex_trylock(mutex) == libc::EBUSY {
            CONTENDERS.fetch_add(1, Relaxed);
            wait(Some(Event::Address(mutex.addr())), None, Sleep::Uninterruptible);
            CONTENDERS.fetch_sub(1, Relaxed);
        }
        0
    }

    fn pthread_mutex_unlock(mutex: *mut pthread_mutex_t) -> c_int {
        if CONTENDERS.load(Relaxed) > 0 {
            wake(Event::Address(mutex.addr()), 1);
        }
        pthread_mutex_unlock::real(mutex)
    }

    fn pthread_cond_wait(condition: *mut pthread_cond_t, mutex: *mut pthread_mutex_t) -> c_int {
        await_signal(condition, mutex, None)
    }

    fn pthread_cond_timedwait(
        condition: *mut pthread_cond_t,
        mutex: *mut pthread_mutex_t,
        deadline: *const timespec,
    ) -> c_int {
        await_signal(condition, mutex, Some(clocks::until(libc::CLOCK_REALTIME, &*deadline)))
    }

    fn pthread_cond_signal(condition: *mut pthread_cond_t) -> c_int {
        wake(Event::Address(condition.addr()), 1);
        0
    }

    fn pthread_cond_broadcast(condition: *mut pthread_cond_t) -> c_int {
        wake(Event::Address(condition.addr()), usize::MAX);
        0
    }
}
