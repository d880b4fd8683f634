//! Tells whether a thread that walks a path only wants to read attributes.
//!
//! FUSE does not say why a name is looked up, and the kernel tells us nothing at all about a `chdir` or an `O_PATH` open
//! along names that it has cached. So the kernel caches no names, and the mount answers a lookup from its own cache only
//! if `/proc` shows that the thread is in `stat` or a similar call. In any doubt, the masters are asked.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use nix::libc::{self, c_long};
use parking_lot::Mutex;

use crate::kernel;

/// The system calls that only report attributes.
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

/// How long a lookup waits for a kernel that may block the reader of `/proc` until the thread runs again. The answer to the
/// lookup ends that wait.
const TIMEOUT: Duration = Duration::from_millis(10);

/// The bit of `CAP_SYS_PTRACE` in a set of capabilities.
const CAP_SYS_PTRACE: u64 = 1 << 19;

/// How often `/proc` is read for a thread that has sent its request and has not gone to sleep yet.
const ATTEMPTS: usize = 4;

/// The most threads whose file in `/proc` is kept open.
const OPEN_FILES: usize = 32;

/// The threads that send requests.
#[derive(Debug, Clone)]
pub(crate) struct Callers {
    are_visible: bool,
    files: Arc<ProcFiles>,
}

impl Callers {
    pub(crate) fn new() -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self {
            are_visible: are_visible(&read("/proc/sys/kernel/yama/ptrace_scope"), &read("/proc/self/status")),
            files: Arc::default(),
        }
    }

    /// Returns whether `thread`, which waits for an answer, is known to do nothing but read attributes.
    pub(crate) async fn only_reads_attributes(&self, thread: u32) -> bool {
        if !self.are_visible {
            return false;
        }
        // The oldest kernels block during `execve`, and the others if the thread sleeps in a throttled cgroup.
        if matches!(*kernel::VERSION, (..=4, _) | (5, ..=9) | (6, 12..=17)) {
            let files = Arc::clone(&self.files);
            let inspected = tokio::task::spawn_blocking(move || inspect(&files, thread));
            return matches!(tokio::time::timeout(TIMEOUT, inspected).await, Ok(Ok(true)));
        }
        inspect(&self.files, thread)
    }
}

/// The open files `/proc/THREAD/syscall` of recent callers. Opening one costs more than reading it.
#[derive(Debug, Default)]
struct ProcFiles([Mutex<Option<(u32, File)>>; OPEN_FILES]);

impl ProcFiles {
    /// Reads the current line of `thread` into `buffer`, and returns its length.
    fn read(&self, thread: u32, buffer: &mut [u8]) -> std::io::Result<usize> {
        let slot = &self.0[thread as usize % OPEN_FILES];
        // The file is taken out, because the read may block. It belongs to a thread and not to its number: once the thread has
        // ended, reading fails even if another one has the number.
        let kept = slot.lock().take().filter(|(known, _)| *known == thread);
        let read = |file: File, buffer: &mut [u8]| file.read_at(buffer, 0).map(|length| (file, length));
        let (file, length) = match kept.map(|(_, file)| read(file, buffer)) {
            Some(Ok(done)) => done,
            Some(Err(_)) | None => read(File::open(format!("/proc/{thread}/syscall"))?, buffer)?,
        };
        *slot.lock() = Some((thread, file));
        Ok(length)
    }
}

fn inspect(files: &ProcFiles, thread: u32) -> bool {
    let mut buffer = [0; 256];
    for _ in 0..ATTEMPTS {
        match files.read(thread, &mut buffer) {
            Ok(_) if buffer.starts_with(b"running") => std::thread::yield_now(),
            Ok(length) => return str::from_utf8(&buffer[..length]).is_ok_and(reads_attributes),
            Err(_) => break,
        }
    }
    false
}

/// Returns whether the threads of other programs can be inspected, given Yama's `ptrace_scope` and this process's status.
fn are_visible(ptrace_scope: &str, status: &str) -> bool {
    let field = |name| {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .unwrap_or_default()
    };
    // Yama would log every attempt that it refuses.
    let is_allowed = match ptrace_scope.trim() {
        "" | "0" => true,
        "1" | "2" => u64::from_str_radix(field("CapEff:").trim(), 16).is_ok_and(|set| set & CAP_SYS_PTRACE != 0),
        _ => false,
    };
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    is_allowed && field("NSpid:").split_whitespace().count() == 1
}

/// Returns whether the line of `/proc/THREAD/syscall` shows a call that only reports attributes. The line has the number
/// of the call, six arguments, the stack pointer and the program counter.
fn reads_attributes(line: &str) -> bool {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        // A 32-bit program numbers its calls differently, so its stack must be out of reach of 32 bits. That also excludes a
        // worker of io_uring, which has no such stack and shows the call during which it was created.
        [number, _, _, _, _, _, _, stack, _] if stack.len() > "0xffffffff".len() => {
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
        assert!(reads_attributes(&line(libc::SYS_statx, "0x7ffd12345678")));
        assert!(!reads_attributes(&line(libc::SYS_statx, "0x0")));
        assert!(!reads_attributes(&line(libc::SYS_statx, "0xffd12345")));
        for other in [
            libc::SYS_openat,
            libc::SYS_chdir,
            libc::SYS_readlinkat,
            libc::SYS_execve,
        ] {
            assert!(!reads_attributes(&line(other, "0x7ffd12345678")));
        }
        assert!(!reads_attributes("-1 0x7ffd 0x7f01\n") && !reads_attributes(""));
    }

    #[test]
    fn a_kept_file_shows_the_current_call_and_ends_with_its_thread() {
        let files = ProcFiles::default();
        let own_thread = || -> u32 {
            std::fs::read_link("/proc/thread-self")
                .unwrap()
                .file_name()
                .unwrap()
                .to_str()
                .unwrap()
                .parse()
                .unwrap()
        };
        // A thread that reads its own line finds that very call in it, with the length of the buffer as its third argument.
        let own_call = |length| {
            let mut buffer = vec![0; length];
            let read = files.read(own_thread(), &mut buffer).unwrap();
            str::from_utf8(&buffer[..read])
                .unwrap()
                .split(' ')
                .nth(3)
                .unwrap()
                .to_owned()
        };
        assert_eq!([own_call(0x100), own_call(0x200)], ["0x100", "0x200"]);
        // The file of a process that has ended stands in for that of an earlier thread with this number.
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let ended = File::open(format!("/proc/{}/stat", child.id())).unwrap();
        child.wait().unwrap();
        *files.0[own_thread() as usize % OPEN_FILES].lock() = Some((own_thread(), ended));
        assert_eq!(own_call(0x300), "0x300");
    }

    #[test]
    fn a_forbidden_or_foreign_proc_is_not_used() {
        let (user, root) = ("NSpid:\t7\nCapEff:\t0000\n", "NSpid:\t7\nCapEff:\t01ffffffffff\n");
        assert!(are_visible("", user) && are_visible("0\n", user) && are_visible("1\n", root));
        assert!(!are_visible("1\n", user) && !are_visible("3\n", root));
        assert!(!are_visible("", "NSpid:\t4711\t7\n") && !are_visible("", ""));
    }
}
