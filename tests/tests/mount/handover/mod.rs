//! With a keeper, programs see only a pause when the mount restarts. After a crash, readers carry on, and no loss is silent.

/// Skips the test unless the kernel can send unanswered requests again.
macro_rules! needs_resend {
    ($($tool:literal),*) => {
        needs!($($tool),*);
        if !gabion_tests::mount::has_kernel((6, 9)) {
            return;
        }
    };
}

mod crashes;
mod keeper;
mod planned;

use std::path::PathBuf;

use gabion_tests::binaries::binary;
use gabion_tests::cluster::Access;
use gabion_tests::command::{Running, Tool};
use gabion_tests::mount::{Mount, Program};
use gabion_tests::{Cluster, DEADLINE, until};
use rustix::process::Signal;
use tempfile::TempDir;

/// A mount and its keeper.
struct Kept {
    access: Access,
    options: Vec<String>,
    mount: Mount,
    keeper: Running,
    directory: TempDir,
}

fn start_keeper(cluster: &Cluster, directory: &TempDir) -> Running {
    let keeper = cluster
        .gabion()
        .args(["mount", "--foreground", "--wait=10m", "--log=log", "--keep=socket"]);
    keeper.directory(directory.path()).start()
}

impl Kept {
    fn start(cluster: &Cluster, options: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = format!("--keeper={}", directory.path().join("socket").display());
        let options = [options, &[socket.as_str()]].concat();
        let kept = Self {
            access: cluster.access(),
            keeper: start_keeper(cluster, &directory),
            mount: Mount::start(cluster, &options),
            options: options.into_iter().map(str::to_owned).collect(),
            directory,
        };
        kept.await_registration();
        kept
    }

    fn keeper_log(&self) -> PathBuf {
        self.directory.path().join("log")
    }

    fn await_registration(&self) {
        until("the keeper has the mount", DEADLINE, || {
            std::fs::read_to_string(self.keeper_log()).ok()?.find("keeping a mount")
        });
    }

    /// Returns the command that starts a successor.
    fn successor(&self) -> Tool {
        self.mount.command(self.access.tool(&binary("gabion")), &self.options)
    }

    /// Starts a successor, and waits until it serves. A predecessor that is still running must end without an error.
    fn restart(&mut self) {
        if let Some(predecessor) = self.mount.replace_process(self.successor().start()) {
            predecessor.wait().ok();
        }
        self.mount.run("stat -f .");
    }

    fn park(&mut self) {
        self.mount.end(Signal::USR1).ok();
    }

    fn crash_and_restart(&mut self) {
        self.mount.signal(Signal::KILL);
        // The process may be unable to end before its successor serves.
        let killed = self.mount.replace_process(self.successor().start());
        killed.unwrap().wait();
        self.mount.run("stat -f .");
    }

    /// Returns a program that has all of the module `fcntl` too, and has run `line`.
    fn program(&self, line: &str) -> Program {
        let mut program = self.mount.program();
        program.run(&format!("from fcntl import *; {line}"));
        program
    }
}

/// Begins to lock the file `f` of `program`, and waits until that call is blocked.
fn begin_waiting_for_lock(program: &mut Program) {
    let descriptor: u32 = program.run("f").parse().unwrap();
    program.begin("flock(f, LOCK_EX)");
    let call = format!("/proc/{}/syscall", program.running.id());
    until("the program waits", DEADLINE, || {
        std::fs::read_to_string(&call)
            .ok()?
            .find(&format!(" {descriptor:#x} 0x2 "))
    });
}
