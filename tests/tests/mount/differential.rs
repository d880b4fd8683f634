//! Random calls through two or three mounts, the command line and S3, compared with a local file system by `differential.py`. In the
//! concurrent mode, `at_once.py`, two mounts act at the same moment.

use std::time::Instant;

use gabion_tests::command::Tool;
use gabion_tests::mount::Mount;
use gabion_tests::s3::Gateway;
use gabion_tests::{Cluster, DEADLINE, scaled, seconds, until};

use super::leases::ALWAYS_LEASED;

/// The clients of one cluster.
struct Clients {
    mounts: Vec<Mount>,
    gateway: Gateway,
}

impl Clients {
    fn start(cluster: &Cluster, count: usize, options: &[&str]) -> Self {
        let gateway = Gateway::start(cluster, &[]);
        if cluster.stat("/s3/shared").is_none() {
            gateway.create_bucket("shared");
        }
        // No cache of the first mount ever expires, so a call that wrongly relies on one is always caught.
        let mut mounts = vec![Mount::start(cluster, &[&["--cache", "1h"], options].concat())];
        mounts.resize_with(count, || Mount::start(cluster, options));
        Self { mounts, gateway }
    }

    /// Returns a shell for `script`, in which `calls FIRST_SEED SEEDS STEPS [OPENING]` runs the comparison.
    fn shell(&self, script: &str) -> Tool {
        let calls = r#"calls() { python3 -I "$SCRIPT" "$MOUNTS" "$L" "$@"; }"#;
        self.mounts[0]
            .shell(&format!("{calls}\n{script}"))
            .env(
                "SCRIPT",
                concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/differential.py"),
            )
            .env(
                "MOUNTS",
                std::env::join_paths(self.mounts.iter().map(Mount::path)).unwrap(),
            )
            .env("S3_ADDRESS", self.gateway.address.to_string())
            .env("S3_KEY", &self.gateway.key.id)
            .env("S3_SECRET", &self.gateway.key.secret)
    }

    /// Runs the comparison for the seeds from 1 to `seeds`. Each seed has its own deadline, so only a hang exceeds it.
    fn compare(&self, seeds: u64, opening: u64) {
        for seed in 1..=seeds {
            self.shell(&format!("calls {seed} 1 300 {opening}")).run().ok();
        }
    }
}

#[test]
fn all_clients_agree_with_a_local_file_system() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    Clients::start(&cluster, 2, &[]).compare(scaled(1, 3), 0);
}

#[test]
fn three_mounts_agree_if_every_directory_is_leased() {
    needs!();
    let cluster = Cluster::plan().masters(1).master_tables(ALWAYS_LEASED).start();
    Clients::start(&cluster, 3, &[]).compare(scaled(1, 100), 100);
    Clients::start(&cluster, 3, &["--write-back"]).compare(scaled(1, 100), 100);
}

/// A directory is not delegated again soon after a recall, so each seed opens with many calls of one mount.
#[test]
fn all_clients_agree_with_write_back() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    Clients::start(&cluster, 2, &["--write-back"]).compare(scaled(2, 300), 250);
}

/// Lets every pair of calls in `groups` meet `rounds` times. Each group has its own deadline.
fn compare_at_once(cluster: &Cluster, options: &[&str], rounds: u64, groups: &str) {
    let mounts = [&[&["--cache", "1h"], options].concat(), options].map(|options| Mount::start(cluster, options));
    compare_mounts_at_once(&mounts, rounds, groups);
}

fn compare_mounts_at_once(mounts: &[Mount; 2], rounds: u64, groups: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/at_once.py");
    for group in groups.split(' ') {
        let shell = mounts[0].shell(&format!(
            r#"python3 -I "$SCRIPT" "$M" "$OTHER" "$L" 1 {rounds} {group}"#
        ));
        shell.env("SCRIPT", script).env("OTHER", mounts[1].path()).run().ok();
    }
}

#[test]
fn changes_of_a_file_at_the_same_moment_happen_one_after_the_other() {
    needs!();
    compare_at_once(&Cluster::borrowed(), &[], scaled(2, 60), "content xattrs modes");
}

#[test]
fn changes_of_names_at_the_same_moment_happen_one_after_the_other() {
    needs!();
    compare_at_once(&Cluster::borrowed(), &[], scaled(2, 60), "names");
}

/// One rename must be stored between the two lookups of the other, so this pair meets more often than the rest.
#[test]
fn only_one_machine_wins_a_rename() {
    needs!();
    compare_at_once(
        &Cluster::borrowed(),
        &[],
        scaled(40, 2000),
        "claims linked_claims directory_claims",
    );
}

#[test]
fn only_one_machine_wins_a_rename_from_outside_the_pid_namespace_of_its_mount() {
    needs!("unshare");
    let cluster = Cluster::plan().masters(1).start();
    let mounts = [(); 2].map(|()| Mount::prepare(&cluster));
    let script = "cd /; exec unshare --pid --kill-child gabion-mount -f / $M";
    let _serving = mounts.each_ref().map(|mount| mount.background_shell(script).start());
    until("the mounts are there", DEADLINE, || {
        mounts.iter().all(Mount::is_mounted).then_some(())
    });
    compare_mounts_at_once(&mounts, scaled(40, 2000), "claims");
    // Lookups that only resemble those of a rename must succeed, whether the kernel knows the new name or not.
    let script = r#"for target in old new; do
        echo old > old; echo $target > draft; stat old draft; mv $OTHER/draft $OTHER/$target; [ $(cat $target) = $target ]
    done
    mkdir -p a/b; ls a/b; mv $OTHER/a/b $OTHER/a/c; mv $OTHER/a $OTHER/d; ls d/c"#;
    mounts[0].shell(script).env("OTHER", mounts[1].path()).run().ok();
}

#[test]
fn calls_at_the_same_moment_happen_one_after_the_other_with_write_back() {
    needs!();
    let groups = scaled("names", "content xattrs modes names");
    compare_at_once(&Cluster::borrowed(), &["--write-back"], scaled(1, 20), groups);
}

/// Runs for an hour, or for `GABION_TEST_DIFFERENTIAL_SECONDS`.
#[test]
fn all_clients_agree_while_leaders_are_killed() {
    needs!();
    let span = std::env::var("GABION_TEST_DIFFERENTIAL_SECONDS").map_or(3600, |text| text.parse().unwrap());
    let mut cluster = Cluster::plan().start();
    let variants = [(&[][..], 0), (&["--write-back"], 400)];
    let began = Instant::now();
    for round in (1..).take_while(|_| began.elapsed() < seconds(span)) {
        // The calls continue until the test says that another master leads.
        let (seed, (options, opening)) = (round * 1000, variants[round % 2]);
        let clients = Clients::start(&cluster, 3, options);
        let script =
            format!("s={seed}; until calls $((s++)) 1 500 {opening} || exit; [ -e $L/killed-{round} ]; do :; done");
        let mut calls = clients.shell(&script).start();
        until("the calls have begun", DEADLINE, || {
            let has_begun = cluster.stat("/s3/shared").is_some_and(|bucket| bucket.children > 0);
            (has_begun || !calls.is_running()).then_some(())
        });
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        cluster.wait_leader_other_than(&leader);
        clients.mounts[0].run(&format!("touch $L/killed-{round}"));
        cluster.start(&leader);
        calls.wait().ok();
    }
}
