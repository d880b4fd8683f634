//! Starts the process for a test, and judges how it ends.

use std::ffi::c_int;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::RwLock;

use tempfile::TempDir;

use super::{CHILD_SEED, PASSED, REAL_SECONDS_MAX, ROOT};

/// The other variables could change a run, because the product reads settings from them.
const INHERITED: [&str; 3] = ["RUST_BACKTRACE", "GABION_TEST_LONG", "LD_LIBRARY_PATH"];
const FREE_BYTES_MIN: u64 = 1 << 30;

/// Held for reading while a child starts.
static STARTING: RwLock<()> = RwLock::new(());

/// Waits for the children that are starting, and then locks as usual.
///
/// A child shares all open files of this process until its program runs. A test on the real kernel that closes a locked file and
/// locks it again would otherwise sometimes find it in use.
#[unsafe(no_mangle)]
extern "C" fn flock(fd: c_int, operation: c_int) -> c_int {
    drop(STARTING.write());
    // SAFETY: The call takes no pointers.
    unsafe { libc::syscall(libc::SYS_flock, fd, operation) as c_int }
}

/// Creates a directory for the files of one simulation. It is in memory if there is enough space.
///
/// # Errors
/// If the directory cannot be created.
pub fn scratch_directory() -> io::Result<TempDir> {
    let has_room = rustix::fs::statvfs("/dev/shm").is_ok_and(|space| space.f_bavail * space.f_frsize >= FREE_BYTES_MIN);
    TempDir::with_prefix_in("gabion-", if has_room { "/dev/shm" } else { "/var/tmp" })
}

pub(super) fn supervise(name: &str, seed: u64) -> Result<String, String> {
    let (status, output) = run_child(name, seed).map_err(|error| format!("cannot run {name} in a process: {error}"))?;
    let ending = match (status.code(), status.signal()) {
        (Some(PASSED), _) => return Ok(output),
        // The output would contain a summary, which scripts could take for that of this process.
        (Some(0), _) => return Err(format!("the process exited without completing a test named {name}")),
        (_, Some(libc::SIGALRM)) => format!("still running after {REAL_SECONDS_MAX} s of real time"),
        _ => status.to_string(),
    };
    Err(format!(
        "the test failed with GABION_TEST_SEED={seed} ({ending}):\n{output}"
    ))
}

fn run_child(name: &str, seed: u64) -> io::Result<(ExitStatus, String)> {
    let (directory, (reader, writer)) = (scratch_directory()?, io::pipe()?);
    let inherited = INHERITED.map(|variable| Some((variable, std::env::var_os(variable)?)));
    let starting = STARTING.read();
    // This path stays valid if the program is built again meanwhile.
    let mut child = Command::new("/proc/self/exe")
        .args(["--exact", name, "--include-ignored", "--nocapture", "--quiet"])
        .current_dir(&directory)
        .env_clear()
        .envs(inherited.into_iter().flatten())
        .env(CHILD_SEED, seed.to_string())
        .env("TMPDIR", ROOT)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let (mut reader, mut output) = (BufReader::new(reader), Vec::new());
    // The first output shows that the child's program runs.
    reader.read_until(b'\n', &mut output)?;
    drop(starting);
    reader.read_to_end(&mut output)?;
    let output = String::from_utf8_lossy(&output).replacen("\nrunning 1 test\n", "", 1);
    Ok((child.wait()?, output))
}
