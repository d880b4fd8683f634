//! Three mounts increment a counter while leaders are killed and the holders of the lock are stopped. No increment may be lost.

use std::collections::BTreeMap;
use std::path::Path;

use gabion_tests::command::Running;
use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, Detect, scaled, until};
use rustix::process::Signal;

/// A mount, and the instance of `count.py` that runs in it.
struct Worker<'a> {
    name: usize,
    mount: Mount,
    running: Running,
    control: &'a Path,
}

impl Worker<'_> {
    /// Returns the value that each attempt has stored, or `None` if it has failed.
    fn attempts(&self) -> Vec<Option<u64>> {
        let log = std::fs::read_to_string(self.control.join(format!("{}.log", self.name))).unwrap_or_default();
        log.lines().map(|line| line.parse().ok()).collect()
    }

    /// Waits until `is_done`, or until the worker has ended. Meanwhile, the others compete with it only a few times.
    #[track_caller]
    fn await_event(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let awaited = self.control.join(format!("{}.awaited", self.name));
        std::fs::write(&awaited, "").unwrap();
        until(&format!("worker {} {what}", self.name), DEADLINE, || {
            (is_done(self) || !self.running.is_running()).then_some(())
        });
        std::fs::remove_file(awaited).unwrap();
    }

    /// Waits until the worker has stored `count` more values.
    #[track_caller]
    fn await_progress(&mut self, count: usize) {
        let stored = |worker: &Self| worker.attempts().iter().flatten().count();
        let before = stored(self);
        self.await_event("makes progress", |worker| stored(worker) >= before + count);
    }

    /// Stops the mount while the worker holds the lock, and lets the worker continue.
    fn stop_while_holding(&mut self) {
        let [hold, holding] = ["hold", "holding"].map(|suffix| self.control.join(format!("{}.{suffix}", self.name)));
        std::fs::write(&hold, "").unwrap();
        self.await_event("holds the lock", |_| std::fs::remove_file(&holding).is_ok());
        self.mount.signal(Signal::STOP);
        std::fs::remove_file(hold).unwrap();
    }
}

fn replace_leader(cluster: &mut Cluster) {
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    cluster.start(&leader);
}

/// Runs the workers with `method` through `rounds` of faults, after the script `prepare`. Returns the worker that has reported each
/// value, and the output of the script `inspect`, whose first line must be the counter.
fn count_under_faults(method: &str, rounds: usize, prepare: &str, inspect: &str) -> (BTreeMap<u64, usize>, String) {
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let control = tempfile::tempdir().unwrap();
    Mount::start(&cluster, &[]).run(prepare);
    let mut workers = [0, 1, 2].map(|name| {
        let mount = Mount::start(&cluster, &[]);
        let shell = mount.background_shell(&format!(r#"python3 -I "$SCRIPT" {method} {name} "$CONTROL""#));
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/locks/count.py");
        let running = shell.env("SCRIPT", script).env("CONTROL", control.path()).start();
        Worker {
            name,
            mount,
            running,
            control: control.path(),
        }
    });
    let mut stops = [0; 3];
    for round in 0..rounds {
        workers.iter_mut().for_each(|worker| worker.await_progress(1));
        replace_leader(&mut cluster);
        // The first value that a worker reports may be from before the fault.
        workers.iter_mut().for_each(|worker| worker.await_progress(2));
        let stopped = round % 3;
        workers[stopped].stop_while_holding();
        stops[stopped] += 1;
        if round % 2 == 1 {
            replace_leader(&mut cluster);
        }
        for other in [1, 2] {
            workers[(stopped + other) % 3].await_progress(2);
        }
        workers[stopped].mount.signal(Signal::CONT);
        workers[stopped].await_progress(2);
    }
    std::fs::write(control.path().join("stop"), "").unwrap();

    let (mut stored, mut failures) = (BTreeMap::new(), [0; 3]);
    for mut worker in workers {
        until("the worker ends", DEADLINE, || {
            (!worker.running.is_running()).then_some(())
        });
        for attempt in worker.attempts() {
            match attempt {
                Some(value) => assert_eq!(stored.insert(value, worker.name), None, "{value} was stored twice"),
                None => failures[worker.name] += 1,
            }
        }
        worker.running.wait().ok();
    }
    assert_eq!(failures, stops, "only a stop costs a lock, and an election does not");
    let output = Mount::start(&cluster, &[]).run(inspect);
    let counter: u64 = output.lines().next().unwrap().parse().unwrap();
    assert!(stored.keys().copied().eq(1..=counter), "{counter}: {stored:?}");
    cluster.assert_clean();
    (stored, output)
}

#[test]
fn a_counter_under_flock_loses_no_increment() {
    needs!();
    count_under_faults("flock", scaled(1, 12), "printf 0 > counter", "cat counter");
}

#[test]
fn a_counter_under_fcntl_loses_no_increment() {
    needs!();
    count_under_faults("fcntl", scaled(2, 12), "printf 0 > counter", "cat counter");
}

#[test]
fn a_sqlite_database_stays_intact_and_loses_no_transaction() {
    needs!("sqlite3");
    let (stored, output) = count_under_faults(
        "sqlite",
        scaled(1, 12),
        "sqlite3 counter.db 'create table counter(value); insert into counter values (0);
         create table history(value primary key, worker, padding)'",
        "sqlite3 counter.db 'select * from counter; pragma integrity_check; select value, worker from history order by 1'",
    );
    let rows: String = stored
        .iter()
        .map(|(value, worker)| format!("{value}|{worker}\n"))
        .collect();
    assert_eq!(output, format!("{}\nok\n{rows}", stored.len()));
}
