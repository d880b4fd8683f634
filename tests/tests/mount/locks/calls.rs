//! The lock calls behave as on a local file system, whichever mounts the processes use.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, scaled, until};

use super::{holders, program_with};

#[test]
fn random_calls_on_two_mounts_agree_with_the_kernel() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    // No cache ever expires, so only a lock can bring another mount's writes.
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/locks/differential.py");
    let comparison = format!(r#"python3 -I "$SCRIPT" "$M" "$OTHER" "$L" 1 {} 400"#, scaled(1, 60));
    let shell = mounts[0].shell(&comparison);
    shell.env("SCRIPT", script).env("OTHER", mounts[1].path()).run().ok();
    until("all grants are returned", DEADLINE, || {
        holders(&cluster, "")
            .iter()
            .all(|holder| holder["locks"] == 0)
            .then_some(())
    });
}

#[test]
fn the_next_holder_sees_the_length_the_content_and_the_names_that_the_previous_one_left() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let mut programs = mounts.each_ref().map(|mount| program_with(mount, "f"));
    let mut previous = 0;
    for (round, length) in [5000, 9000, 100, 0, 300_000, 300_000, 4096].into_iter().enumerate() {
        let program = &mut programs[round % 2];
        program.run("flock(f, LOCK_EX)");
        assert_eq!(program.run("lseek(f, 0, SEEK_END)"), previous.to_string());
        assert_eq!(
            program.run(&format!("pread(f, 999999, 0) == bytes([{round}]) * {previous}")),
            "True"
        );
        if round > 0 {
            assert_eq!(program.run("stat('other').st_size"), previous.to_string());
        }
        let next = round + 1;
        program.run(&format!(
            "Path('new').write_bytes(bytes({length})); rename('new', 'other'); stat('other')"
        ));
        program.run(&format!(
            "ftruncate(f, min({length}, {previous})); pwrite(f, bytes([{next}]) * {length}, 0)"
        ));
        program.run("pread(f, 999999, 0); flock(f, LOCK_UN)");
        previous = length;
    }
}

#[test]
fn a_wait_ends_with_the_lock_a_signal_or_a_deadlock() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut holder, mut near, mut far] = [0, 0, 1].map(|mount| program_with(&mounts[mount], "f"));
    holder.run("flock(f, LOCK_EX)");
    for waiter in [&mut near, &mut far] {
        waiter.run("import signal; signal.signal(signal.SIGALRM, lambda *_: 1 / 0)");
        waiter.begin("signal.setitimer(signal.ITIMER_REAL, 0.3); flock(f, LOCK_EX)");
        assert!(waiter.finish().unwrap_err().starts_with("ZeroDivisionError"));
    }
    // The interrupted calls have left no lock behind, and the death of a process releases its own.
    far.begin("flock(f, LOCK_EX)");
    holder.running.signal(rustix::process::Signal::KILL);
    far.finish().unwrap();
    near.fails("flock(f, LOCK_SH | LOCK_NB)", "EAGAIN");

    let mut rivals = [near, program_with(&mounts[0], "f")];
    for (byte, rival) in rivals.iter_mut().enumerate() {
        // Some kernels do not show a thread's system call. The mount then recognises a process by an earlier `close`.
        rival.run("path.exists('/proc/self/syscall') or close(dup(f))");
        rival.run(&format!("lockf(f, LOCK_EX, 1, {byte})"));
        rival.run(r"exec('def both():\n try: lockf(f, LOCK_EX, 2, 0)\n finally: close(f)')");
    }
    rivals.iter_mut().for_each(|rival| rival.begin("both()"));
    let mut outcomes = rivals.map(|mut rival| rival.finish());
    outcomes.sort();
    assert_eq!(outcomes, [Ok("None".to_owned()), Err("EDEADLOCK".to_owned())]);
}

/// Both waits end with a signal, after the cycle has existed for a while.
#[test]
fn a_cycle_with_a_lock_of_an_open_file_description_is_no_deadlock() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    for commands in [
        ["F_OFD_SETLKW", "F_OFD_SETLKW"],
        ["F_OFD_SETLKW", "F_SETLKW"],
        ["F_SETLKW", "F_OFD_SETLKW"],
    ] {
        let mut rivals = [0, 1].map(|byte| {
            let mut rival = program_with(&mount, "f");
            rival.run("import signal, struct; signal.signal(signal.SIGALRM, lambda *_: 1 / 0); close(dup(f))");
            rival.run(&format!(
                "def lock(byte): fcntl(f, {}, struct.pack('hhqqi4x', F_WRLCK, SEEK_SET, byte, 1, 0))",
                commands[byte]
            ));
            rival.run(&format!("lock({byte})"));
            rival
        });
        for (byte, rival) in rivals.iter_mut().enumerate() {
            rival.begin(&format!("signal.setitimer(signal.ITIMER_REAL, 0.5); lock(1 - {byte})"));
        }
        for rival in &mut rivals {
            let error = rival.finish().unwrap_err();
            assert!(error.starts_with("ZeroDivisionError"), "{commands:?}: {error}");
        }
    }
}

#[test]
fn locking_a_file_that_no_other_mount_uses_costs_no_log_entry_for_each_call() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = program_with(&mount, "f");
    let before = cluster.status().last_log;
    let locks: u64 = scaled(1000, 5000);
    program.run(&format!(
        "for byte in range({locks}): lockf(f, LOCK_EX, 1, byte); lockf(f, LOCK_UN, 1, byte)"
    ));
    // The leader's ticks are log entries too.
    assert!(cluster.status().last_log - before < locks / 2);
}

#[test]
fn a_file_in_a_snapshot_does_not_share_the_locks_of_the_live_file() {
    needs!();
    let cluster = Cluster::borrowed();
    Mount::start(&cluster, &[]).run(
        "mkdir d; touch d/f; gabion snapshot create /d@s; exec 3< d/f 4< d/.snapshot/s/f; flock -n 3; flock -n 4
         fails '' flock -n d/.snapshot/s/f true",
    );
}

#[test]
fn a_fast_timer_neither_starves_a_free_lock_nor_leaves_holders_behind() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = program_with(&mount, "f");
    program
        .run("import signal; signal.signal(signal.SIGALRM, lambda *_: 0); signal.siginterrupt(signal.SIGALRM, False)");
    program.run("signal.setitimer(0, 0.001, 0.001); flock(f, LOCK_EX); signal.setitimer(0, 0)");
    assert_eq!(holders(&cluster, "").len(), 1);
}

#[test]
fn the_truncation_of_a_waiter_does_not_erase_what_the_holder_writes_later() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut holder, mut waiter] = [0, 1].map(|mount| program_with(&mounts[mount], "f"));
    holder.run("flock(f, LOCK_EX)");
    waiter.run("g = open('f', O_RDWR | O_TRUNC)");
    waiter.fails("flock(g, LOCK_EX | LOCK_NB)", "EAGAIN");
    holder.run("write(f, b'pid'); flock(f, LOCK_UN)");
    assert_eq!(waiter.run("flock(g, LOCK_EX) or pread(g, 9, 0)"), "b'pid'");
}
