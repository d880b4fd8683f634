//! Random calls, compared with a local file while servers fail; with full sizes also `fsx` and `pjdfstest`.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, Detect, scaled, seconds, until};

#[test]
fn random_calls_do_not_notice_that_servers_fail() {
    needs!();
    let mut cluster = Cluster::plan()
        .short_timeouts(Detect::Leader)
        .short_timeouts(Detect::Stalls)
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
    needs!("fsx");
    let span = std::env::var("GABION_TEST_FSX_SECONDS").map_or(3600, |text| text.parse().unwrap());
    let mut cluster = Cluster::plan().start();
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
fn pjdfstest_passes() {
    needs!("pjdfstest");
    let cluster = Cluster::borrowed();
    // Its remounts go to our helper, which mount(8) would look for in /sbin. They need a process of their own, because another case
    // leaves a file open, and then no file system can become read-only.
    let report = Mount::start(&cluster, &["--allow-other"]).run(
        r##"chmod 755 ..; ln -s $(command -v gabion-mount) $L/mount.fuse.gabion
        cat > $L/mount <<< "#!/bin/sh
            case \$2 in remount,*) exec $L/mount.fuse.gabion gabion:/ \$3 -o \$2;; esac; exec $(command -v mount) \"\$@\""
        chmod +x $L/mount
        run() {
            cat > $L/settings.toml <<< "
                features = { posix_fallocate = {}, rename_ctime = {}, utime_now = {}, utimensat = {} }
                settings = { naptime = 0.01, allow_remount = $1 }
                dummy_auth.entries = [['nobody', '$(id -gn nobody)'], ['daemon', '$(id -gn daemon)'], ['bin', '$(id -gn bin)']]"
            PATH=$L:$PATH NO_COLOR=1 RUST_BACKTRACE=0 pjdfstest -c $L/settings.toml -p $M -s $L $2 || true
        }
        run false ''; run true erofs"##,
    );
    // One of the 398 cases skips itself, because the C library does not know the most links that a FUSE file system allows.
    let count = |outcome| report.lines().filter(|line| line.ends_with(outcome)).count();
    assert_eq!((count(" FAILED"), count(" ok")), (0, 397), "{report}");
}
