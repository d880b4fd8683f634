//! Tells whether a thread that walks a path only wants to read attributes.
//!
//! FUSE does not say why a name is looked up, and the kernel tells us nothing at all about a `chdir` or an `O_PATH` open
//! along names that it has cached. So the kernel caches no names, and the mount answers a lookup from its own cache only
//! if `/proc` shows that the thread is in `stat` or a similar call. In any doubt, the masters are asked.

use std::fs::File;
use std::io::Read as _;

use nix::libc::{self, c_long};

/// The system calls that only report attributes. Programs of another word size use other numbers, and get fresh answers.
const READS_ATTRIBUTES: &[c_long] = &[
    libc::SYS_statx,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_getxattr,
    libc::SYS_lgetxattr,
    libc::SYS_listxattr,
    libc::SYS_llistxattr,
    #[cfg(target_pointer_width = "64")]
    libc::SYS_newfstatat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_stat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_lstat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_access,
];

/// The oldest kernel whose `/proc` does not block on a thread that looks up a name for `execve`.
const KERNEL_MIN: (u32, u32) = (5, 10);

/// How often `/proc` is read for a thread that has sent its request and has not gone to sleep yet.
const ATTEMPTS: usize = 4;

/// The threads that send requests.
#[derive(Debug)]
pub(crate) struct Callers {
    are_visible: bool,
}

impl Callers {
    pub(crate) fn new() -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self {
            are_visible: are_visible(&read("/proc/sys/kernel/osrelease"), &read("/proc/self/status")),
        }
    }

    /// Returns whether `thread`, which waits for an answer, is known to do nothing but read attributes.
    pub(crate) fn only_reads_attributes(&self, thread: u32) -> bool {
        if !self.are_visible {
            return false;
        }
        let mut buffer = [0; 256];
        for _ in 0..ATTEMPTS {
            match File::open(format!("/proc/{thread}/syscall")).and_then(|mut file| file.read(&mut buffer)) {
                Ok(_) if buffer.starts_with(b"running") => std::thread::yield_now(),
                Ok(length) => return str::from_utf8(&buffer[..length]).is_ok_and(reads_attributes),
                Err(_) => break,
            }
        }
        false
    }
}

/// Returns whether the threads of other programs can be inspected, given the kernel's release and this process's status.
fn are_visible(release: &str, status: &str) -> bool {
    let field = |name| {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .unwrap_or_default()
    };
    let mut numbers = release.split(['.', '-']).map(|part| part.trim().parse().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    let is_own_namespace = field("NSpid:").split_whitespace().count() == 1;
    version >= KERNEL_MIN && is_own_namespace
}

/// Returns whether the line of `/proc/THREAD/syscall` shows a call that only reports attributes. The line has the number
/// of the call, six arguments, the stack pointer and the program counter.
fn reads_attributes(line: &str) -> bool {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        // A worker of io_uring has no stack of a program, and shows the call during which it was created.
        [number, _, _, _, _, _, _, stack, _] if stack != "0x0" => {
            number.parse().is_ok_and(|number| READS_ATTRIBUTES.contains(&number))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_that_is_in_stat_counts() {
        let line = |number, stack| format!("{number} 0x1 0x2 0x3 0x4 0x5 0x6 {stack} 0x7f01\n");
        assert!(reads_attributes(&line(libc::SYS_statx, "0x7ffd")));
        assert!(!reads_attributes(&line(libc::SYS_statx, "0x0")));
        for other in [
            libc::SYS_openat,
            libc::SYS_chdir,
            libc::SYS_readlinkat,
            libc::SYS_execve,
        ] {
            assert!(!reads_attributes(&line(other, "0x7ffd")));
        }
        assert!(!reads_attributes("-1 0x7ffd 0x7f01\n") && !reads_attributes(""));
    }

    #[test]
    fn an_old_kernel_or_a_foreign_proc_is_not_used() {
        assert!(are_visible("6.1.0-18-amd64\n", "Pid:\t7\nNSpid:\t7\n"));
        assert!(!are_visible("5.4.0\n", "NSpid:\t7\n"));
        assert!(!are_visible("6.1.0\n", "NSpid:\t4711\t7\n"));
        assert!(!are_visible("6.1.0\n", ""));
    }
}
