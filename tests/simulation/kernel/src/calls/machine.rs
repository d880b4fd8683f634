//! Randomness, and the facts about the machine that would otherwise differ from one run to the next.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

use crate::kernel::{Kernel, with};
use crate::overrides::fail;

/// The product also respects the limits of the real control group, so this is less than any group that can build it.
const MEMORY_BYTES: libc::c_ulong = 1 << 30;
const OPEN_FILES_MAX: u64 = 65_536;
/// The version of Linux, to which the mount adapts.
const RELEASE: &CStr = c"6.18.0";

fn runs_as_root() -> bool {
    with(|Kernel { scheduler, .. }| scheduler.machine(scheduler.current_host()).runs_as_root)
}

override_libc! {
    fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize {
        with(|kernel| (0..length).for_each(|at| buffer.add(at).write(kernel.entropy.u8(..))));
        length as isize
    }

    /// This is `std::random_device` of C++, from which RocksDB derives the ids in its files.
    fn _ZNSt13random_device9_M_getvalEv(device: *mut c_void) -> c_uint {
        with(|kernel| kernel.entropy.u32(..))
    }

    /// Hides RocksDB's other source of ids.
    fn fopen64(path: *const c_char, mode: *const c_char) -> *mut libc::FILE {
        if CStr::from_ptr(path) == c"/proc/sys/kernel/random/uuid" {
            fail::<c_int>(libc::ENOENT);
            return std::ptr::null_mut();
        }
        fopen64::real(path, mode)
    }

    /// All hosts get the same id, because RocksDB takes a change for a fork.
    fn getpid() -> libc::pid_t {
        libc::pid_t::MAX
    }

    fn geteuid() -> libc::uid_t {
        if runs_as_root() { 0 } else { geteuid::real() }
    }

    fn getegid() -> libc::gid_t {
        if runs_as_root() { 0 } else { getegid::real() }
    }

    fn gethostname(buffer: *mut c_char, length: usize) -> c_int {
        let name = with(|Kernel { scheduler, .. }| scheduler.machine(scheduler.current_host()).name.clone());
        buffer.write_bytes(0, length);
        buffer.copy_from(name.as_ptr().cast(), name.len().min(length.saturating_sub(1)));
        0
    }

    fn uname(system: *mut libc::utsname) -> c_int {
        system.write_bytes(0, 1);
        (*system).release.as_mut_ptr().copy_from(RELEASE.as_ptr(), RELEASE.count_bytes());
        let name = &mut (*system).nodename;
        gethostname(name.as_mut_ptr(), name.len())
    }

    fn sysinfo(system: *mut libc::sysinfo) -> c_int {
        system.write_bytes(0, 1);
        ((*system).totalram, (*system).mem_unit) = (MEMORY_BYTES, 1);
        0
    }

    fn sched_getaffinity(process: libc::pid_t, length: usize, cores: *mut libc::c_ulong) -> c_int {
        cores.cast::<u8>().write_bytes(0, length);
        cores.write(1);
        0
    }

    fn get_nprocs() -> c_int {
        1
    }

    fn sched_getcpu() -> c_int {
        0
    }

    fn getrlimit(resource: c_uint, limit: *mut libc::rlimit) -> c_int {
        if resource != libc::RLIMIT_NOFILE as c_uint {
            return getrlimit::real(resource, limit);
        }
        limit.write(libc::rlimit { rlim_cur: OPEN_FILES_MAX, rlim_max: OPEN_FILES_MAX });
        0
    }

    fn getrlimit64(resource: c_uint, limit: *mut libc::rlimit) -> c_int {
        getrlimit(resource, limit)
    }
}
