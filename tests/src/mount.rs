//! A mounted directory, and programs that work in it.
//!
//! The process of the tests never opens a file in a mount: each child that any test starts would inherit it, flush it, and wait
//! out the fault of another test. Shell scripts and a Python interpreter do that.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command};
use std::sync::mpsc;
use std::thread::JoinHandle;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::binaries::binary;
use crate::cluster::{Access, Cluster};
use crate::command::{Outcome, Running, Tool};
use crate::wait::try_until;
use crate::{DEADLINE, scaled, seconds, skip, until};

/// The time limit of a script at full size, or in the background.
const SCRIPT_SECONDS_MAX: u64 = 7000;

/// Runs each line of its input, and answers with the value, or with the name of the errno.
const INTERPRETER: &str = "
import errno, mmap, os, random, sys, zlib
from os import *
from pathlib import Path
for line in sys.stdin:
    try:
        try: code = compile(line, 'test', 'eval')
        except SyntaxError: code = compile(line, 'test', 'exec')
        print('ok', eval(code), flush=True)
    except OSError as error: print(errno.errorcode[error.errno], flush=True)
    except Exception as error: print(repr(error), flush=True)
";

/// Whether this machine can mount, and has `tools`. If not, it says that the test is skipped.
#[must_use]
pub fn is_possible(tools: &[&str]) -> bool {
    let device = std::fs::File::options().read(true).write(true).open("/dev/fuse");
    let why = skip::missing(&[tools, &["python3", "umount"]].concat());
    let why = why.or_else(|| device.err().map(|error| format!("needs /dev/fuse: {error}")));
    why.inspect(|why| skip::skip(std::thread::current().name().unwrap_or("mount"), why))
        .is_none()
}

/// Returns whether the kernel has at least this major and minor version.
#[must_use]
pub fn kernel_is_at_least((major, minor): (u32, u32)) -> bool {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let numbers = release.split(['.', '-']).map(|part| part.parse::<u32>().unwrap_or(0));
    numbers.ge([major, minor])
}

/// Like [`kernel_is_at_least`], but also says that the test is skipped if the kernel is older.
#[must_use]
pub fn has_kernel((major, minor): (u32, u32)) -> bool {
    let has_it = kernel_is_at_least((major, minor));
    if !has_it {
        skip::skip(
            std::thread::current().name().unwrap_or("mount"),
            &format!("needs Linux {major}.{minor}"),
        );
    }
    has_it
}

/// A directory to mount at. When it is dropped, or its test starts no script for a long time, the mount is aborted. That frees
/// every program that waits for it.
#[derive(Debug)]
pub struct Mount {
    access: Access,
    process: Option<Running>,
    watchdog: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
    top: TempDir,
}

impl Mount {
    /// Makes the directory, and mounts nothing yet.
    ///
    /// # Panics
    /// If it cannot be made.
    #[must_use]
    pub fn prepare(cluster: &Cluster) -> Self {
        let top = tempfile::tempdir().expect("a directory can be made");
        for name in ["mounted", "local"] {
            std::fs::create_dir(top.path().join(name)).expect("a directory can be made");
        }
        let (path, (alive, progress)) = (top.path().join("mounted"), mpsc::channel());
        let watchdog = std::thread::spawn(move || {
            let mut signs = std::iter::repeat_with(|| progress.recv_timeout(seconds(scaled(600, 7200))));
            if signs.find_map(Result::err) == Some(mpsc::RecvTimeoutError::Timeout) {
                eprintln!("the test makes no progress: aborting the mount at {}", path.display());
            }
            // It fails if nothing is mounted.
            let _ = Command::new("umount")
                .args(["--force", "--lazy", "--no-canonicalize"])
                .arg(path)
                .output();
        });
        Self {
            access: cluster.access(),
            process: None,
            watchdog: Some((alive, watchdog)),
            top,
        }
    }

    /// Runs `gabion mount` with `arguments`, and waits until the mount answers.
    ///
    /// # Panics
    /// If it does not.
    #[must_use]
    pub fn start(cluster: &Cluster, arguments: &[&str]) -> Self {
        Self::start_with(cluster, cluster.gabion(), arguments)
    }

    /// Like [`Self::start`], but runs the given `gabion` tool, which may have another key or host.
    ///
    /// # Panics
    /// If the mount does not answer.
    #[must_use]
    pub fn start_with(cluster: &Cluster, gabion: Tool, arguments: &[&str]) -> Self {
        let mut mount = Self::prepare(cluster);
        let mut process = mount.command(gabion, arguments).start();
        until("it is mounted", DEADLINE, || {
            (mount.is_mounted() || !process.is_running()).then_some(())
        });
        assert!(process.is_running(), "{}", process.wait());
        mount.process = Some(process);
        mount
    }

    /// Returns the command by which `gabion` mounts here with `arguments`, and stays in the foreground.
    #[must_use]
    pub fn command(&self, gabion: Tool, arguments: &[impl AsRef<OsStr>]) -> Tool {
        let tool = gabion
            .args(["mount", "--foreground", "--log"])
            .arg(self.top.path().join("log"));
        tool.args(arguments).arg(self.path())
    }

    /// Makes `process` the process of the mount, and returns the previous one.
    pub fn replace_process(&mut self, process: Running) -> Option<Running> {
        self.process.replace(process)
    }

    /// Returns where it is mounted.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.top.path().join("mounted")
    }

    /// Whether the kernel has a mount there.
    #[must_use]
    pub fn is_mounted(&self) -> bool {
        let name = self.top.path().file_name().unwrap_or_default().display();
        std::fs::read_to_string("/proc/self/mounts").is_ok_and(|table| table.contains(&format!("{name}/mounted ")))
    }

    /// Sends `signal` to the process of the mount.
    ///
    /// # Panics
    /// If it does not run.
    pub fn signal(&mut self, signal: Signal) {
        self.process.as_mut().expect("it runs").signal(signal);
    }

    /// Sends `signal` to the process of the mount, and returns how it has ended.
    ///
    /// # Panics
    /// If it does not run, or does not end.
    pub fn end(&mut self, signal: Signal) -> Outcome {
        self.signal(signal);
        self.wait()
    }

    /// Waits for the process of the mount, and returns how it has ended.
    ///
    /// # Panics
    /// If it does not run, or does not end.
    pub fn wait(&mut self) -> Outcome {
        self.process.take().expect("it runs").wait()
    }

    /// Returns what the mount has logged.
    #[must_use]
    pub fn log(&self) -> String {
        crate::process::read_log(&self.top.path().join("log"))
    }

    /// Returns the most memory that the process of the mount has had, in bytes.
    ///
    /// # Panics
    /// If it does not run.
    #[must_use]
    pub fn peak_memory(&self) -> u64 {
        let id = self.process.as_ref().expect("it runs").id();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).expect("it runs");
        let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        kib.and_then(|kib| kib.parse::<u64>().ok()).expect("the kernel tells") << 10
    }

    /// Returns a shell that runs `script` in the mount, up to the first command that fails. `$M` is the mount, `$L` a local
    /// directory, and `gabion` another client. `fails WORDS COMMAND…` expects an error, `soon CONDITION` waits.
    #[must_use]
    pub fn shell(&self, script: &str) -> Tool {
        self.shell_within(scaled(300, SCRIPT_SECONDS_MAX), script)
    }

    /// Returns such a shell for a script that runs beside the test until it is told to end. The test must wait for each of its
    /// steps with a deadline.
    #[must_use]
    pub fn background_shell(&self, script: &str) -> Tool {
        self.shell_within(SCRIPT_SECONDS_MAX, script)
    }

    fn shell_within(&self, limit: u64, script: &str) -> Tool {
        if let Some((alive, _)) = &self.watchdog {
            // This fails if the mount has been aborted, which the script will show.
            let _ = alive.send(());
        }
        let functions = r#"
            fails() { local said; if said=$("${@:2}" 2>&1); then return 1; fi; [[ $said == *"$1"* ]]; }
            soon() { local - end=$((SECONDS + 120)); set +x; until eval "$1"; do ((SECONDS < end)); sleep 0.05; done; }
            cd "$M""#;
        let programs = binary("gabion-mount").with_file_name("");
        let path = std::env::var("PATH").unwrap_or_default();
        // `timeout` ends the children of the shell, too.
        let tool = self
            .access
            .tool(Path::new("timeout"))
            .args(["--signal=KILL", &limit.to_string()]);
        tool.args(["bash", "-euxo", "pipefail", "-c", &format!("{functions}\n{script}")])
            .env("PATH", format!("{}:{path}:/usr/sbin:/sbin", programs.display()))
            .env("LC_ALL", "C")
            .env("M", self.path())
            .env("L", self.top.path().join("local"))
            .deadline(seconds(limit + 10))
    }

    /// Runs `script` in that shell, and returns its output.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        self.shell(script).run().ok().text()
    }

    /// Starts a program in the mount that makes the system calls that it is told.
    ///
    /// # Panics
    /// If it does not start.
    #[must_use]
    pub fn program(&self) -> Program {
        let mut running = Tool::new(Path::new("python3")).args(["-Ic", INTERPRETER]).start_piped();
        let answers = BufReader::new(running.stdout.take().expect("its output is a pipe"));
        let mut program = Program { running, answers };
        program.run(&format!("chdir({:?})", self.path()));
        program
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if let Some((alive, watchdog)) = self.watchdog.take() {
            drop(alive);
            let _ = watchdog.join();
        }
        // If the process is killed before it has returned its leases and delegations, the next client waits for them to expire.
        if let Some(process) = &mut self.process {
            let _ = try_until(seconds(1), || (!process.is_running()).then_some(()));
        }
        if std::thread::panicking() {
            eprintln!("--- mount\n{}", self.log());
        }
    }
}

/// A Python interpreter that has all of the module `os`.
#[derive(Debug)]
pub struct Program {
    /// Its process.
    pub running: Running,
    answers: BufReader<ChildStdout>,
}

impl Program {
    /// Begins to run `line`.
    ///
    /// # Panics
    /// If the program has ended.
    pub fn begin(&mut self, line: &str) {
        writeln!(self.running.stdin.as_ref().expect("its input is a pipe"), "{line}").expect("it runs");
    }

    /// Waits for the line that was begun, and returns its value.
    ///
    /// # Errors
    /// The name of the errno, or the exception.
    pub fn finish(&mut self) -> Result<String, String> {
        let mut answer = String::new();
        self.answers.read_line(&mut answer).map_err(|error| error.to_string())?;
        let answer = answer.trim_end_matches('\n');
        answer
            .strip_prefix("ok ")
            .map(str::to_owned)
            .ok_or_else(|| answer.to_owned())
    }

    /// Runs `line`, and returns its value.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn run(&mut self, line: &str) -> String {
        self.begin(line);
        self.finish().expect(line)
    }

    /// Runs `line`.
    ///
    /// # Panics
    /// Unless it fails with `errno`.
    #[track_caller]
    pub fn fails(&mut self, line: &str, errno: &str) {
        self.begin(line);
        assert_eq!(self.finish(), Err(errno.to_owned()), "{line}");
    }
}
