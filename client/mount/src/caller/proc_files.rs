//! Reads a thread's system call and its path from `/proc`. The files of recent callers stay open, because opening one costs more than
//! reading it.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::FileExt as _;

use nix::libc::PATH_MAX;
use parking_lot::Mutex;

use super::{Call, PathCall};
use crate::name_encoding;

/// The most threads whose files are kept open.
const SLOTS: usize = 32;

/// How often `/proc` is read for a thread that has sent its request and has not gone to sleep yet.
const ATTEMPTS: usize = 4;

/// The bytes of a path that are read at once. A read never crosses a multiple of this, so it touches no page without a part of the path.
const PATH_PIECE_BYTES: usize = 256;

/// How many paths of a thread are read before each check whether its memory may stay open. Many programs end sooner.
const PATHS_PER_CHECK: u64 = 16;

/// The kernel's flag of a thread that has not executed a program since it was created.
const PF_FORKNOEXEC: u32 = 0x40;

/// Returns the position of `thread` in the tables about recent callers.
fn slot(thread: u32) -> usize {
    thread as usize % SLOTS
}

/// The open files of one thread.
#[derive(Debug)]
struct Opened {
    thread: u32,
    /// This belongs to the thread and not to its number: once the thread has ended, reading fails even if another one has the number.
    syscall: File,
    /// This belongs to an address space, so reading fails once `execve` has released that. A program that shares its address space with
    /// another process can keep it alive, and then misleads only its own lookups.
    memory: Option<File>,
    /// How many paths were read without a kept file.
    paths: u64,
}

/// The open files of recent callers.
#[derive(Debug, Default)]
pub(super) struct ProcFiles([Mutex<Option<Opened>>; SLOTS]);

impl ProcFiles {
    /// Takes the files of `thread` out of the table, because a read may block.
    fn take(&self, thread: u32) -> Option<Opened> {
        self.0[slot(thread)].lock().take_if(|kept| kept.thread == thread)
    }

    fn keep(&self, opened: Opened) {
        let _replaced = self.0[slot(opened.thread)].lock().replace(opened);
    }

    /// Reads the current line of `thread` into `buffer`, and returns its length.
    fn read_line(&self, thread: u32, buffer: &mut [u8]) -> std::io::Result<usize> {
        let mut read = |opened: Opened| {
            let length = opened.syscall.read_at(buffer, 0)?;
            self.keep(opened);
            Ok(length)
        };
        match self.take(thread).map(&mut read) {
            Some(Ok(length)) => Ok(length),
            Some(Err(_)) | None => read(Opened {
                thread,
                syscall: File::open(format!("/proc/{thread}/syscall"))?,
                memory: None,
                paths: 0,
            }),
        }
    }

    /// Returns the system call in which `thread` waits.
    pub(super) fn call(&self, thread: u32) -> Option<Call> {
        let mut buffer = [0; 256];
        for _ in 0..ATTEMPTS {
            match self.read_line(thread, &mut buffer) {
                Ok(_) if buffer.starts_with(b"running") => std::thread::yield_now(),
                Ok(length) => return Call::parse(str::from_utf8(&buffer[..length]).ok()?),
                Err(_) => break,
            }
        }
        None
    }

    /// Returns the `call` in which `thread` waits with its path, if it walks exactly one.
    pub(super) fn with_path(&self, thread: u32, call: Call) -> Option<PathCall> {
        let path = self.path(thread, call.path_address()?)?;
        let path = name_encoding::encode(&path).ok()?.into_owned();
        Some(PathCall { call, path })
    }

    /// Returns the path at `address` in the memory of `thread`.
    fn path(&self, thread: u32, address: u64) -> Option<OsString> {
        let Some(mut opened) = self.take(thread) else {
            return read_path(&open_memory(thread)?, address);
        };
        let path = opened.path(address);
        self.keep(opened);
        path
    }
}

impl Opened {
    /// Returns the path at `address` in the thread's memory.
    fn path(&mut self, address: u64) -> Option<OsString> {
        if let Some(path) = self.memory.as_ref().and_then(|memory| read_path(memory, address)) {
            return Some(path);
        }
        self.paths += 1;
        let may_keep = self.paths.is_multiple_of(PATHS_PER_CHECK) && has_executed(self.thread);
        let memory = open_memory(self.thread)?;
        let path = read_path(&memory, address);
        self.memory = may_keep.then_some(memory);
        path
    }
}

/// Opens the memory of `thread`. `process_vm_readv` needs no file, but a thread that waits in it cannot be killed, and would keep a dead
/// mount from ending.
fn open_memory(thread: u32) -> Option<File> {
    File::open(format!("/proc/{thread}/mem")).ok()
}

/// Returns whether `thread` has executed a program since it was created. If not, it may be the child of a `vfork`. That uses its parent's
/// address space, which outlives the child's `execve`.
fn has_executed(thread: u32) -> bool {
    let flags = || {
        let stat = std::fs::read(format!("/proc/{thread}/task/{thread}/stat")).ok()?;
        // The program's name comes before the last parenthesis, and may contain any byte.
        let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        fields.split_whitespace().nth(6)?.parse::<u32>().ok()
    };
    flags().is_some_and(|flags| flags & PF_FORKNOEXEC == 0)
}

/// Returns the path at `address` in `memory`.
fn read_path(memory: &File, address: u64) -> Option<OsString> {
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

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::process::{Command, Stdio};

    use super::*;

    fn own_thread() -> u32 {
        nix::unistd::gettid().as_raw().cast_unsigned()
    }

    #[test]
    fn a_kept_file_shows_the_current_call_and_ends_with_its_thread() {
        let files = ProcFiles::default();
        // A thread that reads its own line finds that very call in it, with the length of the buffer as its third argument.
        let own_call = |length| {
            let mut buffer = vec![0; length];
            let read = files.read_line(own_thread(), &mut buffer).unwrap();
            let line = str::from_utf8(&buffer[..read]).unwrap();
            line.split(' ').nth(3).unwrap().to_owned()
        };
        assert_eq!([own_call(0x100), own_call(0x200)], ["0x100", "0x200"]);
        // The file of a process that has ended stands in for that of an earlier thread with this number.
        let mut child = Command::new("true").spawn().unwrap();
        let ended = File::open(format!("/proc/{}/stat", child.id())).unwrap();
        child.wait().unwrap();
        files.keep(Opened {
            thread: own_thread(),
            syscall: ended,
            memory: Some(File::open("/dev/zero").unwrap()),
            paths: 0,
        });
        assert_eq!(own_call(0x300), "0x300");
        assert!(files.take(own_thread()).unwrap().memory.is_none());
    }

    #[test]
    fn a_kept_file_does_not_show_the_memory_before_an_exec() {
        let script = "echo; read line; exec sh -c 'echo; read line'";
        let mut command = Command::new("/bin/sh");
        let command = command
            .args(["-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let (mut child, files) = (command.spawn().unwrap(), ProcFiles::default());
        let (thread, mut lines) = (child.id(), BufReader::new(child.stdout.take().unwrap()).lines());
        for program in ["/bin/sh", "sh"] {
            lines.next().unwrap().unwrap();
            files.read_line(thread, &mut [0; 256]).unwrap();
            // Field 48 is the address of the first argument.
            let stat = std::fs::read_to_string(format!("/proc/{thread}/stat")).unwrap();
            let address = stat.split(' ').nth(47).unwrap().parse().unwrap();
            for _ in 0..PATHS_PER_CHECK {
                assert_eq!(files.path(thread, address).unwrap(), program);
            }
            assert!(files.0[slot(thread)].lock().as_ref().unwrap().memory.is_some());
            writeln!(child.stdin.as_ref().unwrap()).unwrap();
        }
        child.wait().unwrap();
    }

    #[test]
    fn memory_that_may_outlive_an_exec_is_not_kept() {
        let (files, path) = (ProcFiles::default(), c"path");
        let is_kept = || {
            files.read_line(own_thread(), &mut [0; 256]).unwrap();
            for _ in 0..PATHS_PER_CHECK {
                assert_eq!(files.path(own_thread(), path.as_ptr().addr() as u64).unwrap(), "path");
            }
            files.take(own_thread()).unwrap().memory.is_some()
        };
        // To the kernel, a new thread is like the child of a `vfork`.
        assert!(!std::thread::scope(|scope| scope.spawn(is_kept).join().unwrap()));
    }

    #[test]
    fn a_path_is_read_up_to_its_end_wherever_it_lies() {
        let own = File::open("/proc/self/mem").unwrap();
        let read = |bytes: &[u8]| read_path(&own, bytes.as_ptr().addr() as u64);
        let mut memory = vec![b'x'; 2 * PATH_MAX as usize];
        assert_eq!(read(&memory), None, "it is too long");
        let end = 3 * PATH_PIECE_BYTES;
        memory[end] = 0;
        for start in 0..=end {
            assert_eq!(read(&memory[start..]).unwrap().into_vec(), memory[start..end]);
        }
        assert_eq!(read_path(&own, 0), None);
    }
}
