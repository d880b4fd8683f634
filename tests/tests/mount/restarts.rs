//! A mount that crashes and is restarted never shows the local directory in between, and a mount only unmounts itself.

use gabion_tests::Cluster;
use gabion_tests::binaries::unshipped_binary;
use gabion_tests::mount::Mount;

/// `start [COMMAND…]` mounts with `$options` as the process `$pid`, and `crash` kills that. `layers` counts the mounts at
/// `$M`.
const FUNCTIONS: &str = r#"
    cd $L; options=
    start() {
        : > log; "$@" gabion-mount --foreground $options $M 2>> log > /dev/null & pid=$!
        soon 'grep -q ^mounted log'
    }
    crash() { kill -KILL $pid; wait $pid || true; soon 'fails "not connected" stat -f $M'; }
    layers() { grep -c " $M " /proc/self/mountinfo || true; }
    trap 'kill -KILL $(jobs -p) 2> /dev/null || true; while umount -lc $M 2> /dev/null; do :; done' EXIT
    # Makes a system call of the mount fail once, as on an older kernel.
    failing() { exec strace -D -qq -o /dev/null -e trace=$1 -e inject=$1:error=$2:when=1 "${@:3}"; }
"#;

fn run(mount: &Mount, script: &str) {
    // The shell begins in `$M`, and can enter a dead mount only while the kernel still has its attributes.
    let script = format!("M={:?}\n{FUNCTIONS}\n{script}", mount.path());
    mount.shell(&script).env("M", "/").run().ok();
}

fn assert_nothing_is_local(mount: &Mount) {
    assert!(!mount.is_mounted());
    assert_eq!(mount.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_dead_mount_stays_while_the_masters_are_unreachable() {
    needs!();
    let mut cluster = Cluster::plan().masters(1).start();
    let mount = Mount::prepare(&cluster);
    run(&mount, "start; echo before > $M/f; crash; trap - EXIT");
    cluster.kill("m1");
    run(
        &mount,
        r#"trap - EXIT; ln -s $(command -v gabion-mount) mount.gabion
        for command in "gabion mount --wait 1s" "gabion-mount --foreground --wait 1s" "./mount.gabion -o wait=1s gabion:/"; do
            fails master $command $M; fails 'not connected' touch $M/lost
        done"#,
    );
    let waiting = cluster.gabion().arg("mount").arg(mount.path()).start();
    cluster.start("m1");
    waiting.wait().ok();
    run(&mount, "[ $(cat $M/f) = before ]; gabion umount $M; [ $(layers) = 0 ]");
    assert_nothing_is_local(&mount);
}

/// The second reader makes the mount drop pages that the first one has locked, while it waits for a paused chunkserver.
#[test]
fn a_mount_that_is_killed_while_it_drops_pages_does_not_hang() {
    needs!();
    let mut cluster = super::write_back::small_plan().start();
    cluster.gabion().args(["upload", "-", "/f"]).run_with(b"content").ok();
    cluster.pause("c1");
    let script = r#"waits_for_page() { grep -qsE 'folio_|_page|filemap_' /proc/$1/task/*/wchan; }
        block() {
            soon 'watcher=$(grep -lsxP "PPid:\t$pid" /proc/*/status | cut -d / -f 3); [ -n "$watcher" ]'
            cat $M/f & reader=$!; soon 'waits_for_page $reader'
            gabion truncate $1 /f; cat $M/f & soon 'waits_for_page $pid'
        }
        options=--wait=1h; start
        block 100; crash; if wait $reader; then exit 1; fi; start
        # If the watcher is killed too, the next command ends the mount.
        block 200; kill -KILL $watcher $pid; start; if wait $reader; then exit 1; fi; ls $M
        block 300; kill -KILL $watcher $pid; soon 'gabion umount $M'; [ $(layers) = 0 ]
        "$embedded" $M & pid=$!; soon '[ -e $M/f ]'
        block 400; crash; if wait $reader; then exit 1; fi"#;
    let embedded = unshipped_binary("examples/embedded_mount");
    run(&Mount::prepare(&cluster), &format!("embedded={embedded:?}\n{script}"));
    cluster.resume("c1");
}

#[test]
fn a_writer_never_reaches_the_local_directory() {
    needs!("strace");
    let cluster = Cluster::borrowed();
    let mount = Mount::prepare(&cluster);
    run(
        &mount,
        r#"start
        (set +ex; while :; do echo > $M/f; done 2> /dev/null) & writer=$!
        # The pause widens any gap that follows an unmount.
        slow() { exec strace -D -qq -o /dev/null -e trace=umount2 -e inject=umount2:delay_exit=100000 "$@"; }
        for _ in 1 2 3; do crash; start slow; [ $(layers) -le 2 ]; done
        # Before Linux 6.5, the new mount covers the dead one.
        for _ in 1 2 3; do crash; start failing move_mount EINVAL; [ $(layers) = 2 ]; done
        kill $writer; wait $writer || true
        kill $pid; wait $pid; [ $(layers) = 0 ]"#,
    );
    assert_nothing_is_local(&mount);
}

#[test]
fn a_covered_dead_mount_is_removed_with_its_successor() {
    needs!("strace");
    let cluster = Cluster::borrowed();
    run(
        &Mount::prepare(&cluster),
        r#"start; crash; start failing move_mount EINVAL; umount $M; wait $pid; [ $(layers) = 0 ]
        start; crash; start failing move_mount EINVAL; crash; gabion umount $M; [ $(layers) = 0 ]"#,
    );
}

#[test]
fn a_successor_has_the_options_of_a_first_mount() {
    needs!("strace", "findmnt");
    let cluster = Cluster::borrowed();
    run(
        &Mount::prepare(&cluster),
        r#"gabion mkdir /a,b
        shown() { findmnt -n -o SOURCE,FSTYPE,VFS-OPTIONS,FS-OPTIONS -M $M | tail -n 1; }
        for options in '' '--read-only --allow-other --flags noexec,suid,sync /a,b'; do
            start; first=$(shown)
            crash; start; [ "$(shown)" = "$first" ]; ls $M
            # A user who may not mount directly removes the dead mount first, and so does root before Linux 5.4.
            for refusal in 'fsopen EPERM' 'fsconfig EINVAL'; do
                crash; start failing $refusal; [ "$(shown)" = "$first" ]; [ $(layers) = 1 ]
            done
            kill $pid; wait $pid
        done
        fails '' grep 'not empty' log; touch $M/local; start; soon "grep -q 'not empty' log""#,
    );
}

#[test]
fn one_of_several_successors_replaces_a_dead_mount() {
    needs!();
    let cluster = Cluster::borrowed();
    run(
        &Mount::prepare(&cluster),
        r#"start; crash
        for _ in 1 2 3 4; do (status=0; gabion mount $M || status=$?; echo $status >> statuses) & done; wait
        [ "$(sort statuses | xargs)" = '0 4 4 4' ]; touch $M/f; gabion stat /f; gabion umount $M; [ $(layers) = 0 ]"#,
    );
}

#[test]
fn a_mount_only_unmounts_itself() {
    needs!("mount");
    let cluster = Cluster::borrowed();
    run(
        &Mount::prepare(&cluster),
        r#"# An open file keeps the first mount alive after a lazy unmount.
        start; first=$pid; echo x > $M/f; sleep infinity < $M/f & holder=$!; soon '[ /proc/$holder/fd/0 -ef $M/f ]'
        gabion umount --lazy $M; start; kill $first; wait $first; [ $(cat $M/f) = x ]

        # The first mount learns late that it was unmounted, and the kernel gives its numbers to the second.
        first=$pid; kill -STOP $first; umount -lc $M; start; kill $first; kill -CONT $first; wait $first
        [ $(cat $M/f) = x ]

        mount -t tmpfs other $M; touch $M/other; fails 'not mounted' gabion umount $M
        kill $pid; wait $pid; [ -e $M/other ]"#,
    );
}

#[test]
fn a_restart_by_the_systemd_unit_keeps_the_local_directory_hidden() {
    needs!();
    let unit = std::fs::read_to_string("../ops/packaging/systemd/gabion-mount@.service").unwrap();
    let setting = |start| unit.lines().find_map(|line| line.strip_prefix(start)).unwrap();
    let (signal, variable) = (setting("RestartKillSignal="), setting("Environment=GABION_"));
    let cluster = Cluster::borrowed();
    let script = format!(
        r#"start env GABION_{variable}; exec 3> $M/f; echo written >&3; kill -{signal} $pid; wait $pid; exec 3>&-
        fails 'not connected' touch $M/lost; start; [ $(cat $M/f) = written ]
        kill -{signal} $pid; wait $pid; [ $(layers) = 0 ]"#
    );
    run(&Mount::prepare(&cluster), &script);
}

#[test]
fn a_mount_that_cannot_store_its_buffers_keeps_the_local_directory_hidden() {
    needs!();
    let mut cluster = Cluster::plan().masters(1).start();
    let mut mount = Mount::start(&cluster, &["--wait", "15s"]);
    let mut program = mount.program();
    program.run("f = open('f', O_CREAT | O_WRONLY); write(f, b'synced'); fsync(f); write(f, b'more')");
    cluster.kill("m1");
    program.run("write(f, b'buffered')");
    assert_ne!(mount.end(rustix::process::Signal::TERM).code(), 0);
    program.fails(
        &format!("open({:?}, O_CREAT | O_WRONLY)", mount.path().join("lost")),
        "ENOTCONN",
    );
}
