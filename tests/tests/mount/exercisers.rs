//! Random calls, compared with a local file while servers fail; with full sizes also `fsx` and `pjdfstest`.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, Detect, long, scaled, seconds, until};

#[test]
fn random_calls_do_not_notice_that_servers_fail() {
    needs!();
    let mut cluster = Cluster::plan()
        .short_timeouts(Detect::Leader)
        .master_tables("[cluster]\nchunk_size = \"1MiB\"\n")
        .start();
    let (mount, local) = (Mount::start(&cluster, &[]), cluster.scratch("local"));
    let mut program = mount.program();
    program.run(&format!("exec({:?})", include_str!("exercise.py")));
    program.run(&format!("files = File('f'), File({local:?})"));
    let mut seeds = 0..;
    let mut exercise = |cluster: &mut Cluster, fault: &dyn Fn(&mut Cluster)| {
        let mut calls = || format!("exercise(*files, {}, {})", seeds.next().unwrap(), scaled(40, 5000));
        program.begin(&calls());
        fault(cluster);
        program.finish().unwrap();
        // The fault may have come after the last of those calls.
        program.run(&calls());
        program.run("files[0].sync()");
        let stored = cluster.gabion().args(["cat", "/f"]).run().ok().stdout;
        assert!(stored == std::fs::read(&local).unwrap(), "the cluster has other bytes");
    };
    exercise(&mut cluster, &|cluster| cluster.kill(&cluster.wait_leader()));
    exercise(&mut cluster, &|cluster| cluster.pause("c1"));
    exercise(&mut cluster, &|cluster| cluster.resume("c1"));
    exercise(&mut cluster, &|cluster| cluster.kill("c2"));
}

/// Runs for an hour, or for `GABION_TEST_FSX_SECONDS`.
#[test]
fn fsx_while_leaders_are_killed() {
    if !long() {
        return gabion_tests::skip::skip("fsx in a mount", "part of ops/test --long");
    }
    needs!("fsx");
    let span = std::env::var("GABION_TEST_FSX_SECONDS").map_or(3600, |text| text.parse().unwrap());
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run(
        "calls='close_open invalidate fsync fdatasync posix_fallocate punch_hole sendfile posix_fadvise copy_file_range'
        { echo '[weights]'; printf '%s = 1\n' $calls; } > $L/fsx.toml",
    );
    let began = std::time::Instant::now();
    for seed in (1..).take_while(|_| began.elapsed() < seconds(span)) {
        // It runs again with the same seed until the test says that the leader has been killed.
        let fsx = format!("fsx -f $L/fsx.toml -P $L -N 5000 -S {seed} {seed}");
        let fsx = mount
            .shell(&format!("while {fsx} || exit; [ ! -e $L/killed-{seed} ]; do :; done"))
            .start();
        until("fsx writes", DEADLINE, || {
            cluster.stat(&format!("/{seed}")).filter(|file| file.length > 0)
        });
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        cluster.wait_leader_other_than(&leader);
        mount.run(&format!("touch $L/killed-{seed}"));
        cluster.start(&leader);
        fsx.wait().ok();
    }
}

#[test]
fn pjdfstest_fails_only_where_the_manual_says_so() {
    if !long() {
        return gabion_tests::skip::skip("pjdfstest in a mount", "part of ops/test --long");
    }
    needs!("pjdfstest");
    let cluster = Cluster::borrowed();
    let report = Mount::start(&cluster, &["--allow-other"]).run(
        r#"chmod 755 ..; cat > $L/settings.toml <<< "
            features = { posix_fallocate = {}, rename_ctime = {}, utime_now = {}, utimensat = {} }
            settings.naptime = 0.01
            dummy_auth.entries = [['nobody', '$(id -gn nobody)'], ['daemon', '$(id -gn daemon)']]"
        NO_COLOR=1 RUST_BACKTRACE=0 pjdfstest -c $L/settings.toml -p $M -s $L || true"#,
    );
    let needs_what_is_missing = |case: &str| {
        let words = ["link", "mkfifo", "mknod", "fifo", "block", "char", "socket"];
        let others = [
            "socket_error",
            "fifo_nonblock_wronly",
            "to_multiply_linked",
            "rename::preserve_metadata",
            "unlink::unchanged_ctime_failed",
            "unlink::update_ctime_success",
        ];
        case.split("::").any(|part| words.contains(&part)) || others.iter().any(|other| case.contains(other))
    };
    let cases = |outcome: &'static str| {
        report
            .lines()
            .filter_map(move |line| Some(line.strip_suffix(outcome)?.trim()))
    };
    let passed = cases(" ok").filter(|case| !needs_what_is_missing(case)).count();
    let mut failed: Vec<_> = cases(" FAILED").filter(|case| !needs_what_is_missing(case)).collect();
    eprintln!(
        "pjdfstest: {passed} passed, {} failed of the cases that apply",
        failed.len()
    );
    assert!(passed >= 19 * failed.len(), "less than 95 % pass\n{report}");
    let manual = std::fs::read_to_string("../docs/mount.md").unwrap();
    failed.retain(|case| !manual.contains(&format!("`{case}`")));
    assert!(
        report.contains("Summary") && passed > 100 && failed.is_empty(),
        "{failed:?}\n{report}"
    );
}
