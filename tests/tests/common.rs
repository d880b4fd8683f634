//! Helpers that several suites use to arrange a situation, so that they do not depend on how fast the machine is.

use std::sync::Arc;
use std::time::Duration;

use gabion_tests::command::{Outcome, Running, Tool};
use gabion_tests::proxy::Valve;
use gabion_tests::{Cluster, DEADLINE, Plan, seconds, until};
use rustix::process::{Pid, Signal, kill_process};

/// Tokens that expire soon, for tests that wait for chunks to be deleted. A client whose token has expired asks for a new one.
pub(crate) const SHORT_TOKENS: &str = "[timing]\ntoken = \"2s\"\n";
/// Longer than one of [`SHORT_TOKENS`] lives, plus the time that a deletion takes to reach the disks.
pub(crate) const PAST_SHORT_TOKENS: Duration = seconds(4);
/// An upload lease that a test can wait out. Clients renew their leases every 15 seconds, so a shorter one could end while its
/// client is still at work.
pub(crate) const SHORT_LEASES: &str = "[timing]\nupload_lease = \"20s\"\n";

/// Calls `check` repeatedly until the cluster's own clock has advanced by `span`. Tokens and leases expire by that clock, which
/// falls behind the wall clock when the masters are slow.
#[track_caller]
pub(crate) fn check_during(cluster: &Cluster, span: Duration, mut check: impl FnMut()) {
    let end = cluster.status().now.plus(span.as_millis() as u64);
    until("the cluster's clock advances", DEADLINE, || {
        let is_over = cluster.status().now >= end;
        check();
        is_over.then_some(())
    });
}

/// Kills a command unless it has ended already, and returns its outcome.
pub(crate) fn kill_unless_ended(mut running: Running) -> Outcome {
    if running.is_running() {
        // The process keeps its id until it is waited for, even if it ends just now.
        let pid = Pid::from_raw(running.id() as i32).expect("a process has an id");
        kill_process(pid, Signal::KILL).expect("a child can be signalled");
    }
    running.wait()
}

/// Valves in front of some servers, with which a test stops a client in the middle of its work, however fast that client is.
/// The questions of [`Cluster`] go to the servers directly, and are not held up.
pub(crate) struct Gate(Vec<Arc<Valve>>);

impl Gate {
    /// Starts a cluster with an open valve in front of each server that `servers` returns.
    pub(crate) fn start(plan: Plan, servers: fn(&Cluster) -> Vec<String>) -> (Cluster, Self) {
        let mut cluster = plan.prepare();
        let mut valves = Vec::new();
        for (number, name) in (0..).zip(servers(&cluster)) {
            let listen = cluster.spare_address(number);
            cluster.advertise(&name, &listen);
            valves.push(Valve::new(cluster.runtime(), &listen, &cluster.node(&name).address));
        }
        cluster.start_all();
        cluster.wait_ready();
        (cluster, Self(valves))
    }

    /// Closes the valves and starts a command. Then lets about `step` bytes pass at a time until `is_midway` returns true.
    /// The valves stay closed, so the command gets no more than one step further until [`Self::open`].
    #[track_caller]
    pub(crate) fn hold_midway(&self, tool: Tool, step: u64, mut is_midway: impl FnMut(&Running) -> bool) -> Running {
        self.let_pass(0);
        let mut running = tool.start();
        let is_held = until("the command is in the middle of its work", DEADLINE, || {
            if !running.is_running() {
                return Some(false);
            }
            let is_held = is_midway(&running);
            self.let_pass(if is_held { 0 } else { step });
            is_held.then_some(true)
        });
        assert!(is_held, "the command ended early: {}", running.wait());
        running
    }

    /// Lets everything pass.
    pub(crate) fn open(&self) {
        self.0.iter().for_each(|valve| valve.open());
    }

    fn let_pass(&self, bytes: u64) {
        self.0.iter().for_each(|valve| valve.close_after(bytes));
    }
}

/// Kills all chunkservers, and runs `check` while the masters count them as lost. The timeouts are short only during that time,
/// so they cannot expire for a healthy server.
pub(crate) fn with_all_chunkservers_lost(cluster: &mut Cluster, check: impl FnOnce(&mut Cluster)) {
    let configure = |cluster: &Cluster, changes: [&str; 2]| {
        for change in changes {
            let line = format!("admin config {change} --apply");
            cluster.operator().args(line.split(' ')).run().ok();
        }
    };
    let names = cluster.chunkservers();
    names.iter().for_each(|name| cluster.kill(name));
    configure(cluster, ["set timing.suspect 2s", "set timing.lost 2s"]);
    names.iter().for_each(|name| cluster.wait_lost(name));
    check(cluster);
    configure(cluster, ["reset timing.lost", "reset timing.suspect"]);
}
