//! Clocks and sleeps.

use std::ffi::{c_int, c_void};
use std::time::Duration;

use libc::{clockid_t, timespec};

use crate::kernel::{Kernel, wait, with};
use crate::scheduler::{Sleep, State};

/// The wall clock at the start: 1 January 2030.
const EPOCH: Duration = Duration::from_secs(1_893_456_000);
/// The monotonic clock at the start.
const UPTIME: Duration = Duration::from_secs(100_000);

fn read(clock: clockid_t) -> Duration {
    with(|Kernel { scheduler, .. }| {
        let now = scheduler.now;
        let machine = scheduler.machine(scheduler.current_host());
        let offset = Duration::from_millis(machine.wall_offset_ms.unsigned_abs());
        match (clock, machine.state) {
            (libc::CLOCK_REALTIME, _) if machine.wall_offset_ms < 0 => (EPOCH + now).saturating_sub(offset),
            (libc::CLOCK_REALTIME, _) => EPOCH + now + offset,
            (libc::CLOCK_BOOTTIME, _) => UPTIME + now,
            (_, State::Suspended { since }) => UPTIME + since - machine.slept,
            _ => UPTIME + now - machine.slept,
        }
    })
}

pub(super) fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the time until `clock` shows `deadline`.
pub(super) fn until(clock: clockid_t, deadline: &timespec) -> Duration {
    duration(deadline).saturating_sub(read(clock))
}

override_libc! {
    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let now = read(clock);
        time.write(timespec { tv_sec: now.as_secs() as _, tv_nsec: now.subsec_nanos().into() });
        0
    }

    fn gettimeofday(time: *mut libc::timeval, zone: *mut c_void) -> c_int {
        let now = read(libc::CLOCK_REALTIME);
        time.write(libc::timeval { tv_sec: now.as_secs() as _, tv_usec: now.subsec_micros().into() });
        0
    }

    fn time(copy: *mut libc::time_t) -> libc::time_t {
        let seconds = read(libc::CLOCK_REALTIME).as_secs() as _;
        if !copy.is_null() {
            copy.write(seconds);
        }
        seconds
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, left: *mut timespec) -> c_int {
        let time = if flags & libc::TIMER_ABSTIME == 0 { duration(&*time) } else { until(clock, &*time) };
        wait(None, Some(time), Sleep::Interruptible);
        0
    }

    fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
        clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left)
    }

    /// Only RocksDB sleeps in this way.
    fn usleep(microseconds: libc::useconds_t) -> c_int {
        wait(None, Some(Duration::from_micros(microseconds.into())), Sleep::Uninterruptible);
        0
    }
}
