//! Whatever is killed, the cluster holds a prefix of the changes that includes the last `fsync`. `changes.py` makes and checks them.

use std::path::{Path, PathBuf};

use gabion_tests::command::{Running, Tool};
use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, Detect, scaled, until};
use rustix::process::Signal;

use super::{evict, mount, program_in_delegation};

/// A program that makes the changes of one seed in a directory of its own.
struct Writer {
    seed: u64,
    progress: PathBuf,
    running: Running,
}

fn changes(mount: &Mount, command: &str, seed: u64, progress: &Path) -> Tool {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/write_back/changes.py");
    mount
        .shell(&format!(r#"python3 -I "$SCRIPT" {command} {seed} {seed} "$PROGRESS""#))
        .env("SCRIPT", script)
        .env("PROGRESS", progress)
}

impl Writer {
    fn start(cluster: &Cluster, mount: &Mount, seed: u64) -> Self {
        program_in_delegation(cluster, mount, &seed.to_string());
        let progress = cluster.scratch(&format!("progress-{seed}"));
        let mut writer = Self {
            seed,
            running: changes(mount, "make", seed, &progress).start(),
            progress,
        };
        writer.await_sync();
        writer
    }

    /// Waits until the program has completed another `fsync`.
    fn await_sync(&mut self) {
        let length = || std::fs::metadata(&self.progress).map_or(0, |file| file.len());
        let before = length();
        until("the program has synced", DEADLINE, || {
            (length() > before || !self.running.is_running()).then_some(())
        });
        assert!(self.running.is_running(), "the program has failed");
    }

    /// Waits for the program to end, and checks what it has left behind through the mount `other`.
    fn check(self, other: &Mount, must_succeed: bool) {
        let outcome = self.running.wait();
        if must_succeed {
            outcome.ok();
        }
        changes(other, "check", self.seed, &self.progress).run().ok();
    }
}

#[test]
fn a_killed_mount_leaves_a_prefix() {
    needs!();
    let mut cluster = Cluster::plan().masters(1).start();
    let other = Mount::start(&cluster, &[]);
    for seed in 0..scaled(3, 200) {
        let mut mount = mount(&cluster);
        let writer = Writer::start(&cluster, &mount, seed);
        // This spreads the crashes over the time between two calls of fsync.
        std::thread::sleep(std::time::Duration::from_millis(seed * 17 % 100));
        mount.end(Signal::KILL);
        if seed % 3 == 1 {
            cluster.kill_all();
            cluster.start_all();
            cluster.wait_ready();
        }
        // In the first round, the masters must notice by themselves that the mount is dead.
        if seed > 0 {
            evict(&cluster);
        }
        writer.check(&other, false);
    }
}

#[test]
fn failures_of_servers_lose_and_repeat_nothing() {
    needs!();
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let (mount, other) = (mount(&cluster), Mount::start(&cluster, &[]));
    let mut writer = Writer::start(&cluster, &mount, 1);
    for _ in 0..scaled(1, 30) {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        let next = cluster.wait_leader_other_than(&leader);
        cluster.start(&leader);
        writer.await_sync();
        cluster.pause(&next);
        cluster.wait_leader_other_than(&next);
        writer.await_sync();
        cluster.resume(&next);
        cluster.kill("c1");
        writer.await_sync();
        cluster.start("c1");
        cluster.wait_ready();
    }
    std::fs::write(writer.progress.with_extension("stop"), "").unwrap();
    writer.check(&other, true);
}
