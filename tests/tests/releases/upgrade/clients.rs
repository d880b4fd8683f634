//! Clients of the previous release that keep working while the cluster is upgraded. Every operation must succeed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use gabion_tests::command::Outcome;
use gabion_tests::mount::Mount;
use gabion_tests::s3::Gateway;
use gabion_tests::{Cluster, DEADLINE, KIB, content, sample, until};

/// The directories that the clients write to.
pub(super) const DIRECTORIES: [&str; 5] = [
    "/former",
    "/former-mirror",
    "/former-mount",
    "/former-write-back",
    "/s3/former",
];
/// The number of files that the command line keeps at a time.
const FILES: usize = 5;
/// The pause between two rounds, which leaves most of the processor to the servers.
const PAUSE: Duration = Duration::from_millis(100);

/// A thread that repeats a round of work until it is stopped.
pub(super) struct OldClient {
    name: &'static str,
    stop: Arc<AtomicBool>,
    rounds: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

impl OldClient {
    fn start(name: &'static str, mut round: impl FnMut(u64) + Send + 'static) -> Self {
        let (stop, rounds) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let thread = std::thread::spawn({
            let (stop, rounds) = (Arc::clone(&stop), Arc::clone(&rounds));
            move || {
                while !stop.load(Ordering::Relaxed) {
                    round(rounds.load(Ordering::Relaxed));
                    rounds.fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(PAUSE);
                }
            }
        });
        Self {
            name,
            stop,
            rounds,
            thread: Some(thread),
        }
    }

    /// Uses the cluster's current command line to append, upload, rename, read, remove and list.
    pub(super) fn command_line(cluster: &Cluster) -> Self {
        let (access, gabion) = (cluster.access(), cluster.program("gabion"));
        let run = move |line: &str, input: &[u8]| {
            let tool = access.tool(&gabion).args(["--wait", "100s"]);
            output_of(tool.args(line.split(' ')).run_with(input))
        };
        run("mkdir /former", b"");
        let (mut log, mut files) = (Vec::new(), VecDeque::new());
        Self::start("command line", move |round| {
            let line = format!("round {round}\n");
            run("append --create - /former/log", line.as_bytes());
            log.extend_from_slice(line.as_bytes());
            assert!(run("cat /former/log", b"") == log, "a line is missing, or there twice");

            let bytes = data(round);
            run(&format!("upload - /former/new{round}"), &bytes);
            run(&format!("mv /former/new{round} /former/f{round}"), b"");
            files.push_back((format!("/former/f{round}"), bytes));
            if files.len() > FILES {
                let (path, bytes) = files.pop_front().unwrap();
                assert!(run(&format!("cat {path}"), b"") == bytes, "{path} has changed");
                run(&format!("rm --now {path}"), b"");
            }
            let listed = String::from_utf8(run("list -1 /former", b"")).unwrap();
            assert_eq!(listed.lines().count(), files.len() + 1, "in round {round}: {listed}");
        })
    }

    /// Mounts the cluster with its current programs, and creates, overwrites, appends, renames and removes files there.
    pub(super) fn mount(cluster: &Cluster) -> Self {
        let mount = Mount::start(cluster, &["--now"]);
        mount.run("mkdir former-mount");
        Self::start("mount", move |round| {
            // Direct reads bypass the kernel's cache, which would answer without the cluster.
            let script = format!(
                r#"cd former-mount
                cat >"$L/data"
                cp "$L/data" new
                for file in new "$L/data"; do printf patch | dd of="$file" bs=5 seek=9 conv=notrunc status=none; done
                mv new file
                dd if=file iflag=direct bs=1M status=none | cmp - "$L/data"
                echo {round} >>log
                seq 0 {round} | cmp - log
                touch gone
                rm gone
                test "$(echo *)" = 'file log'"#
            );
            mount.shell(&script).run_with(&data(round)).ok();
        })
    }

    /// Mounts the cluster with its current programs and write-back, and creates, links and removes files under a lock.
    pub(super) fn write_back_mount(cluster: &Cluster) -> Self {
        let mount = Mount::start(cluster, &["--now", "--write-back"]);
        mount.run("mkdir former-write-back");
        Self::start("mount with write-back", move |round| {
            // The command line is another client, so it makes the masters recall the delegation.
            let script = format!(
                r#"cd former-write-back
                exec 3>>lock
                python3 -c 'import fcntl; fcntl.flock(3, fcntl.LOCK_EX)'
                mkdir {round}
                for file in $(seq 20); do echo "$file" >{round}/"$file"; done
                ln {round}/20 {round}/linked
                test "$(gabion --wait 100s cat /former-write-back/{round}/linked)" = 20
                rm -r {round}
                test "$(echo *)" = lock"#
            );
            mount.run(&script);
        })
    }

    /// Starts a gateway of the cluster's current programs, and writes, copies, reads, lists and deletes objects.
    pub(super) fn gateway(cluster: &Cluster) -> Self {
        let arguments = [&sample::level2::GATEWAY_ARGUMENTS[..], &["--now", "--wait", "100s"]].concat();
        let s3 = Gateway::start(cluster, &arguments);
        s3.create_bucket("former");
        Self::start("gateway", move |round| {
            let put = s3.request("PUT", "/former/new").header("x-amz-meta-round", round);
            put.body(data(round)).ok();
            let copy = s3.request("PUT", "/former/object");
            copy.header("x-amz-copy-source", "former/new").ok();
            s3.request("DELETE", "/former/new").ok();
            let found = s3.request("GET", "/former/object").ok();
            assert!(found.body == data(round), "the object of round {round} has changed");
            assert_eq!(found.header("x-amz-meta-round"), round.to_string());
            assert_eq!(s3.request("GET", "/former?list-type=2").ok().all("Key"), ["object"]);
        })
    }

    /// Uses the cluster's current command line to create and delete versions, and to mirror their directory to `peer`.
    pub(super) fn mirror(cluster: &Cluster, peer: &Cluster) -> Self {
        let [source, target] = [(cluster, peer), (peer, cluster)].map(|(site, other)| {
            let (access, other, gabion) = (site.access(), other.access(), site.program("gabion"));
            move |line: &str, input: &[u8]| {
                let tool = access.tool(&gabion).args(["--wait", "100s"]).args(line.split(' '));
                let tool = tool.env("GABION_PEER_MASTERS", other.masters.join(","));
                output_of(tool.env("GABION_PEER_KEY_FILE", &other.key_file).run_with(input))
            }
        });
        source("mkdir /former-mirror", b"");
        source("versions enable /former-mirror", b"");
        target("mirror create former /former-mirror /former-mirror", b"");
        Self::start("mirror", move |round| {
            source("versions rm --old /former-mirror", b"");
            source("upload --force - /former-mirror/file", &data(round));
            target("mirror run former --once", b"");
            assert!(
                target("cat /former-mirror/file", b"") == data(round),
                "round {round} was not mirrored"
            );
            let listed = String::from_utf8(target("versions list /former-mirror -o jsonl", b"")).unwrap();
            assert_eq!(listed.lines().count(), if round == 0 { 1 } else { 2 }, "{listed}");
        })
    }

    /// Returns the number of finished rounds.
    pub(super) fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// Waits until `rounds` rounds are finished.
    pub(super) fn await_rounds(&self, rounds: u64) {
        until(&format!("the old {} makes progress", self.name), DEADLINE, || {
            let has_failed = self.thread.as_ref().is_none_or(JoinHandle::is_finished);
            assert!(!has_failed, "the old {} has failed", self.name);
            (self.rounds() >= rounds).then_some(())
        });
    }
}

impl Drop for OldClient {
    /// Lets the current round finish, so that no mount or gateway outlives the test.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(
            !has_failed || std::thread::panicking(),
            "the old {} has failed",
            self.name
        );
    }
}

/// Removes the mirror and the versions of [`OldClient::mirror`], so that its directory can be removed.
pub(super) fn remove_mirror(cluster: &Cluster) {
    for line in ["mirror remove former --apply", "versions rm --all /former-mirror"] {
        cluster.gabion().args(line.split(' ')).run().ok();
    }
}

/// Returns the standard output of a command that must have succeeded.
fn output_of(outcome: Outcome) -> Vec<u8> {
    // A write with two of three replicas is not a failure.
    let is_fine = outcome.code() == 0 || (outcome.code() == 8 && outcome.stderr.contains("fewer replicas"));
    assert!(is_fine, "{outcome}");
    outcome.stdout
}

/// Returns the content for a round. Every third one is too large to travel in a single message.
fn data(round: u64) -> Vec<u8> {
    content::bytes(round, if round.is_multiple_of(3) { 300 * KIB } else { 300 })
}
