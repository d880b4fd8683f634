//! The keeper can restart too, it lets only one suitable process serve a mount, and it leaves no program waiting for ever.

use gabion_tests::Cluster;
use gabion_tests::mount::{Mount, has_kernel};
use rustix::process::Signal;

use super::{Kept, start_keeper};
use crate::mount::write_back::small_plan;

#[test]
fn a_mount_registers_with_a_new_keeper() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("f = open('f', O_CREAT | O_WRONLY); write(f, b'a')");
    start_keeper(&cluster, &kept.directory)
        .wait()
        .fails(4, &["another keeper"]);
    std::fs::remove_file(kept.keeper_log()).unwrap();
    kept.keeper.signal(Signal::KILL);
    kept.keeper.wait();
    program.run("write(f, b'b')");
    kept.keeper = start_keeper(&cluster, &kept.directory);
    kept.await_registration();
    kept.restart();
    program.run("write(f, b'c')");

    // A mount that is stopped has no successor to wait for.
    kept.mount.end(Signal::TERM).ok();
    program.begin("fsync(f)");
    assert!(["ENOTCONN", "ECONNABORTED"].contains(&program.finish().unwrap_err().as_str()));
    assert!(!kept.mount.is_mounted());
    assert_eq!(cluster.gabion().args(["cat", "/f"]).run().ok().text(), "abc");
}

#[test]
fn a_successor_with_other_options_disturbs_nothing() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("f = open('f', O_CREAT | O_WRONLY); write(f, b'a')");
    kept.successor()
        .arg("--read-only")
        .run()
        .fails(4, &["cannot take over", "--read-only"]);
    program.run("write(f, b'b'); close(f)");
    kept.mount.end(Signal::TERM).ok();
}

#[test]
fn several_successors_take_turns_and_other_options_replace_a_parked_mount() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("f = open('f', O_CREAT | O_WRONLY); write(f, b'a')");
    let command = format!("cd $L; gabion mount {} $M", kept.options[0]);
    for successor in [(); 3].map(|()| kept.mount.shell(&command).start()) {
        successor.wait().ok();
    }
    kept.restart();
    kept.mount.run(&format!(
        "soon '[ $(grep -c keeping {}) = 5 ]'",
        kept.keeper_log().display()
    ));
    program.run("write(f, b'b')");
    kept.park();
    let other = cluster
        .gabion()
        .args(["mount", "--read-only", &kept.options[0]])
        .arg(kept.mount.path());
    assert!(other.run().ok().to_string().contains("replacing the previous mount"));
    program.fails("fsync(f)", "ENOTCONN");
    kept.mount.run("[ $(cat f) = ab ]; fails Read-only touch g");
}

#[test]
fn a_restart_never_waits_for_the_mount_that_it_restarts() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("mkdir('home'); f = open('f', O_CREAT | O_WRONLY); write(f, b'a')");
    let home = kept.directory.path().join("home");
    std::os::unix::fs::symlink(kept.mount.path().join("home"), &home).unwrap();
    kept.park();
    let without_keeper = cluster.gabion().arg("mount").arg(kept.mount.path()).start();
    for option in ["--keeper", "--log", "--key-file"] {
        kept.successor()
            .arg(option)
            .arg(home.join("file"))
            .run()
            .fails(2, &["lies on that mount"]);
    }
    without_keeper.wait().fails(4, &["does not answer", "--keeper"]);
    let successor = kept.successor().without("XDG_CONFIG_HOME").env("HOME", &home);
    kept.mount.replace_process(successor.start());
    program.run("write(f, b'b'); close(f)");
}

#[test]
fn programs_stop_waiting_if_no_successor_comes() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    Mount::prepare(&cluster).run(
        r#"cd $L; trap 'kill $(jobs -p)' EXIT
        gabion mount -f --keep socket --wait 1s &> keeper & gabion mount -f --keeper socket $M &> log & pid=$!
        soon 'grep -q "keeping a mount" keeper'; kill -KILL $pid; wait $pid || true
        soon 'fails "not connected" stat -f $M'"#,
    );
}

/// The mount drops pages before it seeks, and a read from a paused chunkserver keeps those pages locked.
#[test]
fn programs_stop_waiting_even_if_the_killed_process_lingers() {
    needs_resend!();
    if !has_kernel((6, 16)) {
        return;
    }
    let mut cluster = small_plan().start();
    cluster.gabion().args(["upload", "-", "/f"]).run_with(b"content").ok();
    cluster.pause("c1");
    Mount::prepare(&cluster).run(
        r#"cd $L; trap 'kill $(jobs -p)' EXIT
        gabion mount -f --keep socket --wait 1s &> keeper & gabion mount -f --keeper socket $M &> log & pid=$!
        soon 'grep -q "keeping a mount" keeper'
        python3 -Ic "from os import *; f = open('$M/f', O_RDWR); posix_fadvise(f, 0, 7, POSIX_FADV_WILLNEED); lseek(f, 0, SEEK_DATA)" &
        soon 'grep -qs folio_ /proc/$pid/task/*/wchan'; kill -KILL $pid
        soon '[ ! -e /proc/$pid ]'; soon 'fails "not connected" stat -f $M'"#,
    );
    cluster.resume("c1");
}

#[test]
fn the_commands_and_the_signal_of_the_systemd_units_hand_the_mount_over() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    Mount::prepare(&cluster)
        .shell(
            r#"cd $L; mkdir gabion-mount; trap 'kill $(jobs -p)' EXIT
        setting() { sed -n "s|%t|$L|; s|%f|$M|; s/^$2=//p" $UNITS/gabion-mount$1.service; }
        export WATCHDOG_USEC=60000000 $(setting @ Environment)
        start() { : > log$1; eval "exec $(setting $1 ExecStart)" &>> log$1 3>&- & pid=$!; }
        start -keeper; soon 'grep -q ^keeping log-keeper'
        start @; soon 'grep -q ^mounted log@'
        mkfifo input; cat input > $M/f & writer=$!; exec 3> input; echo a >&3
        kill -$(setting @ RestartKillSignal) $pid; wait $pid
        echo b >&3; start @; exec 3>&-; wait $writer; grep ^resumed log@
        [ "$(gabion cat /f | xargs)" = 'a b' ]; kill $pid; wait $pid"#,
        )
        .env("UNITS", std::path::absolute("../ops/packaging/systemd").unwrap())
        .run()
        .ok();
}
