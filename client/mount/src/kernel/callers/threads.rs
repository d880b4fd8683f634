//! What `/proc` says about a thread that has sent a request. FUSE passes on only a part of each system call.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::LazyLock;
use std::time::Duration;

use nix::libc::c_long;
use procfs_core::FromRead;
use procfs_core::process::{Stat, Status};

/// The pause between two looks at a thread that waits for a processor.
const SCHEDULING_PAUSE: Duration = Duration::from_millis(2);

/// The most parents that are examined to find the program of a process.
const ANCESTORS_MAX: usize = 8;

/// The usual files about a thread fit into a buffer of this size.
const PROC_FILE_BYTES: usize = 4096;

/// A system call in which a thread is blocked.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SystemCall {
    pub(crate) number: c_long,
    pub(crate) arguments: [u64; 6],
}

impl SystemCall {
    /// Returns the call of `thread`, which must be waiting for the mount. Returns `None` if the mount may not inspect that thread.
    pub(crate) async fn of(thread: Option<u32>) -> Option<Self> {
        // Yama would write each refusal into the kernel's log.
        static MAY_INSPECT: LazyLock<bool> = LazyLock::new(|| {
            let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
            match scope.trim() {
                "" | "0" => true,
                "1" | "2" => rustix::process::geteuid().is_root(),
                _ => false,
            }
        });
        // The system call shows only after the thread has gone to sleep.
        for pause in (0..16).map(|doublings| Duration::from_millis(1 << doublings)) {
            match read_proc(thread.filter(|_| *MAY_INSPECT), "syscall").await? {
                line if line.starts_with("running") => tokio::time::sleep(pause).await,
                line => return Self::parse(&line),
            }
        }
        None
    }

    /// Parses `/proc/THREAD/syscall`, which has the call's number, followed by its arguments.
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let (number, mut arguments) = (words.next()?.parse().ok()?, [0; 6]);
        for argument in &mut arguments {
            *argument = u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?;
        }
        Some(Self { number, arguments })
    }
}

/// Waits while `thread` is runnable and gets no processor. Afterwards it has acted on the answers that it has received.
pub(crate) async fn until_scheduled(thread: u32) {
    let file = format!("task/{thread}/stat");
    let mut first = None;
    while let Some(stat) = parse_proc::<Stat>(Some(thread), &file).await
        && stat.state == 'R'
        && *first.get_or_insert(stat.utime + stat.stime) == stat.utime + stat.stime
    {
        tokio::time::sleep(SCHEDULING_PAUSE).await;
    }
}

/// Returns the first process of the program that `thread` works for.
pub(crate) async fn program_of(thread: u32) -> u32 {
    let Some(mut process) = parse_proc::<Status>(Some(thread), "status").await else {
        return thread;
    };
    for _ in 0..ANCESTORS_MAX {
        let parent = parse_proc::<Status>(Some(process.ppid.cast_unsigned()), "status").await;
        match parent.filter(|parent| works_for(&process, parent)) {
            Some(parent) => process = parent,
            None => break,
        }
    }
    process.tgid.cast_unsigned()
}

/// Returns whether `process` is a part of the program `parent`. Programs such as `rsync` fork helpers, and `find` and `xargs` start a
/// command many times. The kernel's NFS server spreads one client's calls over processes that have no memory, like their parent.
fn works_for(process: &Status, parent: &Status) -> bool {
    let is_kernel = process.vmsize.is_none() && parent.vmsize.is_none();
    parent.euid == process.euid
        && (is_kernel || parent.name == process.name || ["find", "xargs"].contains(&&*parent.name))
}

/// Parses a `file` about `thread` from `/proc`, unless the mount cannot see that thread.
pub(crate) async fn parse_proc<T: FromRead>(thread: Option<u32>, file: &str) -> Option<T> {
    T::from_read(read_proc(thread, file).await?.as_bytes()).ok()
}

/// Returns a `file` about `thread` from `/proc`, unless the mount cannot see that thread.
async fn read_proc(thread: Option<u32>, file: &str) -> Option<String> {
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    static IS_OWN_PROC: LazyLock<bool> = LazyLock::new(|| {
        Status::from_file("/proc/self/status").is_ok_and(|status| status.nspid.is_some_and(|ids| ids.len() == 1))
    });
    let path = format!("/proc/{}/{file}", thread.filter(|_| *IS_OWN_PROC)?);
    tokio::task::spawn_blocking(move || read_text(&path)).await.ok()?.ok()
}

/// Reads a file of `/proc`. These files report a length of 0, so `std::fs::read` would fetch them in small pieces.
fn read_text(path: &str) -> io::Result<String> {
    let mut bytes = Vec::with_capacity(PROC_FILE_BYTES);
    // A plain `File` would first ask for its length and its position.
    File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threads_of_the_nfs_server_are_one_program() {
        let process = |name: &str, vmsize| {
            let mut status = Status::from_file("/proc/self/status").unwrap();
            (status.name, status.vmsize) = (name.to_owned(), vmsize);
            status
        };
        assert!(works_for(&process("nfsd", None), &process("kthreadd", None)));
        assert!(works_for(&process("rm", Some(1)), &process("xargs", Some(1))));
        assert!(!works_for(&process("rm", Some(1)), &process("bash", Some(1))));
        assert!(!works_for(&process("rm", Some(1)), &process("kthreadd", None)));
    }

    #[test]
    fn a_file_takes_one_read_for_its_text_and_one_for_its_end() {
        let reads_so_far = || {
            let text = read_text("/proc/thread-self/io").unwrap();
            let count = text.lines().find_map(|line| line.strip_prefix("syscr: ")).unwrap();
            count.parse::<u64>().unwrap()
        };
        // The allocator may read its settings during the first call.
        reads_so_far();
        let before = reads_so_far();
        assert_eq!(reads_so_far() - before, 2);
    }

    #[test]
    fn only_a_thread_in_a_system_call_has_arguments() {
        let call = SystemCall::parse("328 0x3 0x7f00 0x1 0x0 0x0 0x10 0x7ffc 0x7f12\n").unwrap();
        assert_eq!((call.number, call.arguments), (328, [3, 0x7f00, 1, 0, 0, 0x10]));
        assert_eq!(SystemCall::parse("-1 0x7ffc 0x7f12\n"), None);
    }
}
