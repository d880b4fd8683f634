//! A cluster with two client machines, and the checked work that they do during a fault.

use std::io::Write as _;
use std::time::{Duration, Instant};

use gabion_protocol::tls::TlsMode;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::mount::{self, Mount, Program};
use gabion_tests::network::{Impairment, Network};
use gabion_tests::skip::skip;
use gabion_tests::wait::try_until;
use gabion_tests::{Cluster, DEADLINE, KIB, MIB, Plan, content, seconds, until};

use super::faults::{CHUNKSERVERS, CLIENTS, Fault, OPERATOR};

/// The findings that blame the network.
const OF_NETWORK: [&str; 5] = [
    "PATH_BROKEN",
    "PACKET_LOSS",
    "SERVER_SLOW",
    "CONNECTIONS_LOST",
    "CLIENT_NETWORK",
];
/// The findings about a process that does not respond, which is also true of one that the test's machine has stalled.
const OF_PROCESS: [&str; 4] = ["MASTER_DOWN", "SERVER_SUSPECT", "SERVER_LOST", "ADDRESS_UNREACHABLE"];
/// Longer than the ten seconds after which a silent mount loses its locks.
const PAST_EVICTION: Duration = seconds(12);
/// The least time between the starts of two rounds of work. It only saves processor time.
const PACE: Duration = seconds(2);
/// One full chunk and one small chunk.
const FILE_BYTES: u64 = MIB + 20 * KIB;

/// A client machine. Its program holds a lock on the file that is named after the machine, for the whole test.
struct Machine {
    program: Program,
    mount: Mount,
}

pub(super) struct Site {
    machines: Vec<Machine>,
    pub(super) cluster: Cluster,
    /// The number of files that have been uploaded.
    files: u64,
    /// The number of rounds of work.
    rounds: u64,
}

impl Site {
    /// Returns a plan with the harness's long timeouts, so that a busy machine causes no election and terms can be counted.
    pub(super) fn plan() -> Plan {
        let plan = Cluster::plan().chunkservers(CHUNKSERVERS.len() as u64).namespaces();
        plan.tls(TlsMode::Require).master_tables("timing.suspect = \"8s\"")
    }

    /// Starts a cluster and its clients. Returns `None`, and reports a skip, if this machine lacks something.
    pub(super) fn start(plan: Plan) -> Option<Self> {
        if let Some(why) = Network::missing_for_partial_failures() {
            skip(std::thread::current().name().unwrap_or("network"), &why);
            return None;
        }
        let mut site = Self {
            cluster: mount::is_possible(&[]).then(|| plan.start())?,
            machines: Vec::new(),
            files: 0,
            rounds: 0,
        };
        site.operate("mkdir /work").ok();
        for (name, other) in [("u1", "u2"), ("u2", "u1")] {
            site.cluster.issue("client", name, &format!("{name}.key"));
            let mount = Mount::start_with(&site.cluster, site.gabion(name), &[]);
            let mut program = mount.program();
            program.run("from fcntl import *; chdir('work')");
            for (variable, file) in [("own", name), ("other", other), ("shared", "shared")] {
                program.run(&format!("{variable} = open('{file}', O_RDWR | O_CREAT | O_APPEND)"));
            }
            program.run("flock(own, LOCK_EX); record = lambda number: b'%3000d' % number");
            site.machines.push(Machine { program, mount });
        }
        site.work();
        site.work();
        Some(site)
    }

    /// Returns `gabion` on a client machine, with that machine's key.
    pub(super) fn gabion(&self, client: &str) -> Tool {
        let key = self.cluster.path().join(format!("{client}.key"));
        let tool = self.cluster.gabion().env("GABION_KEY_FILE", key);
        self.cluster.network().on(client, tool)
    }

    /// Runs `gabion` with the words of `line` on the operator's machine.
    pub(super) fn operate(&self, line: &str) -> Outcome {
        let tool = self.cluster.network().on(OPERATOR, self.cluster.operator());
        tool.args(line.split(' ')).run()
    }

    pub(super) fn mount(&self, client: usize) -> &Mount {
        &self.machines[client].mount
    }

    /// Uploads a file from `client`, and calls `midway` after the upload has read its first chunk.
    pub(super) fn upload<T>(&mut self, client: &str, midway: impl FnOnce(&mut Cluster) -> T) -> T {
        self.files += 1;
        let (path, bytes) = file(self.files);
        let (first, rest) = bytes.split_at(MIB as usize);
        let upload = self.gabion(client).args(["upload", "--chunk-size", "1MiB", "-", &path]);
        let mut upload = upload.start_piped();
        let mut input = upload.stdin.take().unwrap();
        let began = input.write_all(first);
        let result = midway(&mut self.cluster);
        let written = began.and_then(|()| input.write_all(rest));
        drop(input);
        // With fewer than three replicas, the exit code would be 8.
        upload.wait().ok();
        written.unwrap();
        result
    }

    /// Downloads the file with this number to `client`, and checks its bytes.
    pub(super) fn download(&self, client: &str, number: u64) {
        let (path, bytes) = file(number);
        let download = self.gabion(client).args(["download", &path, "-"]).run();
        assert_eq!(download.code(), 0, "{path} on {client}: {}", download.stderr);
        assert!(download.stdout == bytes, "{path} has wrong bytes on {client}");
    }

    /// Injects a fault in the middle of an upload, which must succeed.
    pub(super) fn inject(&mut self, victim: &str, fault: Fault<'_>) -> Impairment {
        self.upload("u1", |cluster| fault.inject(cluster, victim))
    }

    /// Does one round of work, alternately on each client. Nothing may fail, and all data must get three replicas.
    pub(super) fn work(&mut self) {
        let round = self.rounds;
        let turn = (round % 2) as usize;
        self.rounds += 1;
        let program = &mut self.machines[turn].program;
        program.fails("flock(other, LOCK_EX | LOCK_NB)", "EAGAIN");
        program.run("flock(shared, LOCK_EX)");
        program.run(&format!("assert fstat(shared).st_size == 3000 * {round}"));
        if let Some(last) = round.checked_sub(1) {
            program.run(&format!("assert pread(shared, 3000, 3000 * {last}) == record({last})"));
        }
        // This fails if the program has lost either of its locks.
        program.run(&format!(
            "write(shared, record({round})); fsync(shared); flock(shared, LOCK_UN)"
        ));
        let is_degraded = self.cluster.stat("/work/shared").unwrap().degraded;
        assert!(!is_degraded, "the append of round {round} lacks a replica");
        self.upload(CLIENTS[turn], |_| ());
        // The first files were placed before the fault.
        self.download(CLIENTS[turn], self.files.div_ceil(2));
    }

    /// Works until `check` succeeds.
    #[track_caller]
    pub(super) fn work_until(&mut self, mut check: impl FnMut(&Self) -> Result<(), String>) {
        let mut why = String::new();
        let reached = try_until(DEADLINE, || {
            let began = Instant::now();
            self.work();
            let result = check(self).map_err(|reason| why = reason);
            let rest = |(): &()| std::thread::sleep(PACE.saturating_sub(began.elapsed()));
            result.inspect_err(rest).ok()
        });
        assert!(reached.is_some(), "after {DEADLINE:?} of work: {why}");
    }

    /// Works for longer than a silent mount would keep its locks, by the cluster's clock.
    pub(super) fn work_past_eviction(&mut self) {
        let end = self.cluster.status().now.plus(PAST_EVICTION.as_millis() as u64);
        self.work_until(|site| require(site.cluster.status().now >= end, "the cluster's clock is behind"));
        self.work();
    }

    /// Works until `fault` has affected a packet.
    pub(super) fn work_until_fired(&mut self, fault: &Impairment) {
        self.work_until(|_| require(fault.has_fired(), "the fault has affected no packet"));
    }

    /// Returns the code and the subject of each finding that blames a host or a link.
    pub(super) fn blamed(&self) -> Result<Vec<(String, String)>, String> {
        let health = self.operate("admin health -o json");
        let mut blamed = Vec::new();
        for finding in health.json()["findings"].as_array().ok_or_else(|| health.to_string())? {
            let code = finding["code"].as_str().unwrap();
            assert_ne!(code, "CHUNKS_MISSING", "{health}");
            require(code != "NO_LEADER", "health finds no leader")?;
            if OF_NETWORK.contains(&code) || OF_PROCESS.contains(&code) {
                let subjects = finding["subjects"].as_array().unwrap().iter();
                blamed.extend(subjects.map(|subject| (code.to_owned(), subject.as_str().unwrap().to_owned())));
            }
        }
        Ok(blamed)
    }

    /// Asserts that health does not blame the network at this moment.
    #[track_caller]
    pub(super) fn assert_network_is_healthy(&self) {
        let mut blamed = until("the leader reports the health", DEADLINE, || self.blamed().ok());
        blamed.retain(|(code, _)| OF_NETWORK.contains(&code.as_str()));
        assert_eq!(blamed, []);
    }

    /// Works until health shows the finding `code`, and every finding blames `culprit` or one of its links.
    #[track_caller]
    pub(super) fn work_until_blamed(&mut self, code: &str, culprit: &str) {
        self.work_until(|site| {
            let blamed = site.blamed()?;
            let is_shown = blamed.iter().any(|(shown, _)| shown == code);
            let is_right = is_shown && blamed.iter().all(|(_, subject)| subject.contains(culprit));
            require(is_right, &format!("health shows {blamed:?}, not {code} for {culprit}"))
        });
    }

    /// Waits until health blames no host or link.
    #[track_caller]
    pub(super) fn await_no_blame(&self) {
        let began = Instant::now();
        loop {
            let blamed = self.blamed();
            if blamed.as_ref().is_ok_and(Vec::is_empty) {
                return;
            }
            assert!(began.elapsed() < DEADLINE, "health still shows {blamed:?}");
            std::thread::sleep(PACE);
        }
    }

    /// Checks that health clears after the fault, that both clients still have their locks, and that all replicas are intact.
    #[track_caller]
    pub(super) fn assert_recovers(&mut self) {
        self.await_no_blame();
        self.cluster.wait_ready();
        for machine in &mut self.machines {
            machine.program.fails("flock(other, LOCK_EX | LOCK_NB)", "EAGAIN");
            machine.program.run("write(own, b'still locked'); fsync(own)");
        }
        let events = self.cluster.events();
        assert_eq!(events.iter().find(|event| event["code"] == "HOLDER_EVICTED"), None);
        self.cluster.assert_clean();
    }
}

/// Returns the path and the content of an uploaded file.
fn file(number: u64) -> (String, Vec<u8>) {
    (format!("/work/file{number}"), content::bytes(number, FILE_BYTES))
}

pub(super) fn require(condition: bool, otherwise: &str) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| otherwise.to_owned())
}
