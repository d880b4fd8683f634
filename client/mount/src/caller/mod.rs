//! Finds out why a thread walks a path, and which path that is.
//!
//! FUSE does not say why a name is looked up, and the kernel tells us nothing at all about a `chdir` or an `O_PATH` open
//! along names that it has cached. So the kernel caches no names, and the mount saves queries only if `/proc` shows the thread's
//! system call. In any doubt, the masters are asked for each name. This module reads `/proc`, [`call`] interprets what it shows, and
//! [`walk`] keeps answers for the rest of a call.
//!
//! A program can change its path after the kernel has copied it. It then misleads only its own lookups, whose answers are still no
//! older than the cache time.

mod call;
mod walk;

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nix::libc::PATH_MAX;
use nix::unistd::geteuid;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{kernel, name_encoding};
pub(crate) use call::Call;
pub(crate) use walk::{PathCall, Walk, Walks};

/// How long a request waits for a read of `/proc` that may block, for example until the request has been answered.
const TIMEOUT: Duration = Duration::from_millis(10);

/// The bit of `CAP_SYS_PTRACE` in a set of capabilities.
const CAP_SYS_PTRACE: u64 = 1 << 19;

/// How often `/proc` is read for a thread that has sent its request and has not gone to sleep yet.
const ATTEMPTS: usize = 4;

/// The most threads whose file in `/proc` is kept open.
const OPEN_FILES: usize = 32;

/// The most threads that may be left waiting for the memory of programs.
const MEMORY_READERS: usize = 8;

/// The bytes of a path that are read at once. A read never crosses a multiple of this, so it touches no page without a part of the path.
const PATH_PIECE_BYTES: usize = 256;

/// A thread that waits for the answer to its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    pub(crate) thread: u32,
    pub(crate) user: Option<u32>,
}

/// The threads that send requests.
#[derive(Debug)]
pub(crate) struct Callers {
    are_visible: bool,
    /// The user who runs the mount.
    owner: u32,
    files: Arc<ProcFiles>,
    /// The threads whose previous call has only read attributes, or 0. For the others, `/proc` would mostly be read twice.
    attribute_readers: [AtomicU32; OPEN_FILES],
    memory_readers: Arc<Semaphore>,
}

impl Callers {
    pub(crate) fn new() -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self {
            are_visible: are_visible(&read("/proc/sys/kernel/yama/ptrace_scope"), &read("/proc/self/status")),
            owner: geteuid().as_raw(),
            files: Arc::default(),
            attribute_readers: Default::default(),
            memory_readers: Arc::new(Semaphore::new(MEMORY_READERS)),
        }
    }

    /// Returns the system call of `caller`.
    pub(crate) async fn call(&self, caller: Caller) -> Option<Call> {
        if !self.are_visible {
            return None;
        }
        let files = Arc::clone(&self.files);
        let call = inspect(false, move || read_call(&files, caller.thread)).await;
        self.remember(caller.thread, call);
        call
    }

    /// Records the current `call` of `thread`, and returns whether it only reads attributes.
    fn remember(&self, thread: u32, call: Option<Call>) -> bool {
        let reads_attributes = call.is_some_and(|call| call.reads_attributes());
        let reader = if reads_attributes { thread } else { 0 };
        self.attribute_readers[slot(thread)].store(reader, Ordering::Relaxed);
        reads_attributes
    }

    /// Returns whether `thread` is in a call that only reads attributes, if that is likely and can be checked without blocking.
    pub(crate) fn is_surely_reading_attributes(&self, thread: u32) -> bool {
        thread != 0
            && self.attribute_readers[slot(thread)].load(Ordering::Relaxed) == thread
            && !may_proc_block()
            && self.remember(thread, read_call(&self.files, thread))
    }

    /// Returns the `call` of `caller` with its path, if it walks exactly one.
    pub(crate) async fn with_path(&self, caller: Caller, call: Call) -> Option<PathCall> {
        let address = call.path_address()?;
        // The read waits while another thread of the program has locked its memory, perhaps for a write to this mount. A task must not
        // block the runtime, which that write needs. Other users must not be able to block the mount's threads at all.
        let is_trusted = caller.user.is_some_and(|user| user == 0 || user == self.owner);
        let turn = match is_trusted && tokio::task::try_id().is_none() {
            true => None,
            false => Some(Arc::clone(&self.memory_readers).try_acquire_owned().ok()?),
        };
        let path = inspect(turn.is_some(), move || {
            let _turn = turn;
            read_path(caller.thread, address)
        });
        let path = name_encoding::encode(&path.await?).ok()?.into_owned();
        Some(PathCall { call, path })
    }
}

/// Returns whether any read of a thread's files in `/proc` may block. The oldest kernels block during `execve`, and the others if the
/// thread sleeps in a throttled cgroup.
fn may_proc_block() -> bool {
    matches!(*kernel::VERSION, (..=4, _) | (5, ..=9) | (6, 12..=17))
}

/// Returns the position of `thread` in the tables about recent callers.
fn slot(thread: u32) -> usize {
    thread as usize % OPEN_FILES
}

/// Runs `read`, which reads `/proc`. If that `may_block`, it runs on another thread, and is given up after [`TIMEOUT`].
async fn inspect<T: Send + 'static>(may_block: bool, read: impl FnOnce() -> Option<T> + Send + 'static) -> Option<T> {
    if may_block || may_proc_block() {
        let reading = tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(read));
        return reading.await.ok()?.ok()?;
    }
    read()
}

/// The open files `/proc/THREAD/syscall` of recent callers. Opening one costs more than reading it.
#[derive(Debug, Default)]
struct ProcFiles([Mutex<Option<(u32, File)>>; OPEN_FILES]);

impl ProcFiles {
    /// Reads the current line of `thread` into `buffer`, and returns its length.
    fn read(&self, thread: u32, buffer: &mut [u8]) -> std::io::Result<usize> {
        let slot = &self.0[slot(thread)];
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

fn read_call(files: &ProcFiles, thread: u32) -> Option<Call> {
    let mut buffer = [0; 256];
    for _ in 0..ATTEMPTS {
        match files.read(thread, &mut buffer) {
            Ok(_) if buffer.starts_with(b"running") => std::thread::yield_now(),
            Ok(length) => return Call::parse(str::from_utf8(&buffer[..length]).ok()?),
            Err(_) => break,
        }
    }
    None
}

/// Returns the path at `address` in the memory of `thread`.
fn read_path(thread: u32, address: u64) -> Option<OsString> {
    // The file cannot be kept open, because it would show the wrong memory after `execve`. `process_vm_readv` is faster, but a
    // thread that waits in it cannot be killed, and would keep a dead mount from ending.
    let memory = File::open(format!("/proc/{thread}/mem")).ok()?;
    let (mut path, mut buffer) = (Vec::new(), [0; PATH_PIECE_BYTES]);
    while path.len() < PATH_MAX as usize {
        let at = address.checked_add(path.len() as u64)?;
        let piece = &mut buffer[at as usize % PATH_PIECE_BYTES..];
        memory.read_exact_at(piece, at).ok()?;
        path.extend(piece.iter().take_while(|byte| **byte != 0));
        if piece.contains(&0) {
            return Some(OsString::from_vec(path));
        }
    }
    None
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

#[cfg(test)]
mod tests {
    use super::*;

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
        *files.0[slot(own_thread())].lock() = Some((own_thread(), ended));
        assert_eq!(own_call(0x300), "0x300");
    }

    #[test]
    fn a_path_is_read_up_to_its_end_wherever_it_lies() {
        let read = |bytes: &[u8]| read_path(std::process::id(), bytes.as_ptr().addr() as u64);
        let mut memory = vec![b'x'; 2 * PATH_MAX as usize];
        assert_eq!(read(&memory), None, "it is too long");
        let end = 3 * PATH_PIECE_BYTES;
        memory[end] = 0;
        for start in 0..=end {
            assert_eq!(read(&memory[start..]).unwrap().into_vec(), memory[start..end]);
        }
        assert_eq!(read_path(std::process::id(), 0), None);
    }

    #[test]
    fn a_forbidden_or_foreign_proc_is_not_used() {
        let (user, root) = ("NSpid:\t7\nCapEff:\t0000\n", "NSpid:\t7\nCapEff:\t01ffffffffff\n");
        assert!(are_visible("", user) && are_visible("0\n", user) && are_visible("1\n", root));
        assert!(!are_visible("1\n", user) && !are_visible("3\n", root));
        assert!(!are_visible("", "NSpid:\t4711\t7\n") && !are_visible("", ""));
    }
}
