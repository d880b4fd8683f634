//! A planned restart loses nothing, and repeats nothing.

use std::io::{BufRead as _, BufReader, Write as _};

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, scaled, until};
use rustix::process::Signal;

use super::{Kept, begin_waiting_for_lock, start_keeper};
use crate::mount::full_cluster::{assert_stored_if_closed, queue_into_full_cluster, with_large_file};
use crate::mount::write_back::{evict, program_in_delegation, small_plan};

#[test]
fn programs_under_load_see_no_error() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    for (directory, options) in [("plain", &[][..]), ("queued", &["--write-back"])] {
        let mut kept = Kept::start(&cluster, options);
        let shell = kept
            .mount
            .background_shell(&format!(r#"mkdir {directory}; cd {directory}; python3 -Ic "$LOAD""#));
        let mut load = shell.env("LOAD", include_str!("load.py")).start_piped();
        let mut answers = BufReader::new(load.stdout.take().unwrap()).lines();
        let (rounds, mut longest) = (scaled(3, 100), String::new());
        for round in 0..=rounds {
            if round > 0 {
                kept.restart();
            }
            writeln!(load.stdin.as_ref().unwrap()).unwrap();
            let Some(answer) = answers.next() else { break };
            longest = answer.unwrap();
        }
        drop(load.stdin.take());
        load.wait().ok();
        println!("{directory}: during {rounds} handovers, the longest step of any program took {longest} s");
    }
}

#[test]
fn everything_that_is_open_stays_usable() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/top"]).run().ok();
    let mut kept = Kept::start(&cluster, &["/top"]);
    kept.mount
        .run("mkdir -p d/e; echo old > d/e/f; echo g > d/e/g; echo gone > gone; gabion snapshot create /top/d@s");
    let mut program = kept.program("f = open('d/e/f', O_RDWR); gone = open('gone', O_RDONLY | O_DIRECT)");
    program
        .run("removed = open('removed', O_CREAT | O_RDWR); unlink('removed'); unnamed = open('.', O_TMPFILE | O_RDWR)");
    program.run("pages = mmap.mmap(f, 4); pages[:3] = b'new'; write(removed, b'a'); write(unnamed, b'a')");
    program.run("chdir('d/.snapshot/s/e'); old = open('f', O_RDONLY); number = stat('f').st_ino");
    kept.mount.run("gabion rm --now /top/gone; gabion mv /top /moved");

    kept.restart();
    kept.park();
    program.begin("read(old, 9), Path('g').read_text(), stat('f').st_ino == number, read(gone, 9)");
    kept.restart();
    assert_eq!(program.finish().unwrap(), r"(b'old\n', 'g\n', True, b'gone\n')");
    for file in ["removed", "unnamed"] {
        program.run(&format!(
            "write({file}, b'b'); fsync({file}); posix_fadvise({file}, 0, 0, POSIX_FADV_DONTNEED)"
        ));
        assert_eq!(program.run(&format!("pread({file}, 9, 0)")), "b'ab'");
    }
    program.run("pages.flush()");
    assert_eq!(kept.mount.run("gabion cat /moved/d/e/f"), "new\n");
}

#[test]
fn a_successor_that_cannot_inspect_programs_refuses_the_kernels_truncation() {
    needs_resend!("unshare");
    let (cluster, directory) = (Cluster::borrowed(), tempfile::tempdir().unwrap());
    let _keeper = start_keeper(&cluster, &directory);
    let mount = Mount::prepare(&cluster);
    let socket = directory.path().join("socket").display().to_string();
    until("the keeper listens", DEADLINE, || std::fs::metadata(&socket).ok());
    let script = format!("cd /; exec unshare --pid --kill-child gabion-mount -f --keeper {socket} / $M");
    let predecessor = mount.background_shell(&script).start();
    until("the keeper has the mount", DEADLINE, || {
        std::fs::read_to_string(directory.path().join("log"))
            .ok()?
            .find("keeping a mount")
    });
    let other = Mount::start(&cluster, &[]);
    let (mut program, unreadable) = (mount.program(), "pwrite(f, mmap.mmap(-1, 4096, prot=0), 8192)");
    other.run("printf a > f");
    program.run("f = open('f', O_RDWR | O_DIRECT)");
    other.run("printf b >> f");
    program.fails(unreadable, "EFAULT");

    let _successor = mount.background_shell(&script).start();
    predecessor.wait().ok();
    program.fails(unreadable, "EFAULT");
    assert_eq!(other.run("cat f"), "ab");
}

#[test]
fn a_listing_continues_after_the_entries_that_were_removed() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("mkdir('d'); chdir('d'); [mknod(f'{n:02}') for n in range(30)]");
    // This buffer takes one entry, so the kernel asks again for each of them.
    program.run("import ctypes; entry = ctypes.create_string_buffer(24); d = open('.', O_RDONLY)");
    program.run("def remove_next(): assert ctypes.CDLL(None).getdents64(d, entry, 24) == 24; entry[19] == b'.' or unlink(entry[19:21])");
    program.run("[remove_next() for _ in range(12)]");
    for restart in [Kept::restart, Kept::crash_and_restart] {
        restart(&mut kept);
        program.run("[remove_next() for _ in range(10)]");
    }
    assert_eq!(program.run("listdir()"), "[]");
}

#[test]
fn locks_stay_held_and_waiting_programs_keep_waiting() {
    needs_resend!("flock");
    let cluster = Cluster::borrowed();
    let (mut kept, other) = (Kept::start(&cluster, &[]), Mount::start(&cluster, &[]));
    let mut holder = kept.program("f = open('f', O_CREAT | O_RDWR); flock(f, LOCK_EX); lockf(f, LOCK_EX, 5)");
    let (mut near, mut far) = (kept.program("f = open('f', O_RDWR)"), other.program());
    far.run("from fcntl import *; f = open('f', O_RDWR)");
    begin_waiting_for_lock(&mut near);
    kept.restart();
    far.fails("flock(f, LOCK_SH | LOCK_NB)", "EAGAIN");
    far.fails("lockf(f, LOCK_SH | LOCK_NB, 5)", "EAGAIN");
    far.run("lockf(f, LOCK_EX | LOCK_NB, 5, 5)");
    kept.mount.run("fails '' flock -n f true");
    holder.run("flock(f, LOCK_UN)");
    near.finish().unwrap();

    begin_waiting_for_lock(&mut far);
    near.run("write(f, b'guarded')");
    kept.restart();
    near.run("flock(f, LOCK_UN)");
    far.finish().unwrap();
    assert_eq!(far.run("read(f, 9)"), "b'guarded'");
}

#[test]
fn lost_writes_and_lost_locks_are_still_reported() {
    needs_resend!();
    let cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--cache=1h"]);
    let mut program =
        kept.program("f = open('f', O_CREAT | O_WRONLY); lock = open('lock', O_CREAT); flock(lock, LOCK_EX)");
    kept.mount.run("gabion rm --now /f");
    // The mount may know of the removal already.
    program.begin("write(f, b'lost')");
    drop(program.finish());
    kept.restart();
    program.fails("fsync(f)", "ESTALE");

    kept.park();
    evict(&cluster);
    for _ in 0..2 {
        kept.restart();
        program.fails("mkdir('fenced')", "EIO");
    }
}

#[test]
fn the_queue_is_stored_and_the_successor_queues_again() {
    needs_resend!();
    let cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--write-back"]);
    for directory in ["a", "b"] {
        let mut program = program_in_delegation(&cluster, &kept.mount, directory);
        program.run(
            "[Path(str(n)).write_text('x') for n in range(20)]; f = open('open', O_CREAT | O_WRONLY); write(f, b'y')",
        );
        kept.park();
        let read = cluster
            .gabion()
            .arg("cat")
            .args(["19", "open"].map(|name| format!("/{directory}/{name}")));
        assert_eq!(read.run().ok().text(), "xy");
        kept.restart();
        program.run("write(f, b'z'); close(f)");
    }
    assert!(!kept.mount.log().contains("no longer a holder"));
}

#[test]
fn a_restart_outlasts_an_outage() {
    needs_resend!();
    let mut cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--write-back", "--wait=20s"]);
    let mut program = program_in_delegation(&cluster, &kept.mount, "d");
    program.run("f = open('f', O_CREAT | O_WRONLY); write(f, b'a'); fsync(f)");
    cluster.pause("m1");
    kept.mount.signal(Signal::USR1);
    // On a slow machine, the mount may have returned its delegation before the outage.
    until("the mount has waited longer than a call does", DEADLINE, || {
        let log = kept.mount.log();
        (log.contains("the restart waits") || log.contains("left the mount")).then_some(())
    });
    cluster.resume("m1");
    kept.mount.wait().ok();
    kept.restart();
    program.run("write(f, b'b'); close(f)");
    assert_eq!(kept.mount.run("gabion cat /d/f"), "ab");
}

#[test]
fn in_a_full_cluster_the_old_process_serves_until_its_queue_fits() {
    needs_resend!();
    let Some((disk, cluster)) = with_large_file() else {
        return;
    };
    let mut kept = Kept::start(&cluster, &["--write-back", "--now"]);
    let mut program = queue_into_full_cluster(&cluster, &kept.mount, "pass", || disk.fill());
    let predecessor = kept.mount.replace_process(kept.successor().start());
    if program.run("is_closed") == "1" {
        until("the restart waits", DEADLINE, || {
            kept.mount.log().find("the restart waits")
        });
    }
    program.run("unlink('../large')");
    predecessor.unwrap().wait().ok();
    assert_stored_if_closed(&cluster, &mut program);
    assert_eq!(program.run("Path('old').read_text()"), "old");
}

#[test]
fn a_restart_shows_the_directory_that_has_replaced_a_removed_one() {
    needs_resend!();
    let cluster = small_plan().start();
    cluster.gabion().args(["mkdir", "/data"]).run().ok();
    let mut kept = Kept::start(&cluster, &["/data"]);
    for (name, removal) in [("trashed", "rm -r"), ("deleted", "rm -r --now")] {
        kept.mount.run(&format!(
            "touch old; cd /; gabion {removal} /data; gabion mkdir /data; gabion touch /data/{name}"
        ));
        let predecessor = kept.mount.replace_process(kept.successor().start());
        predecessor.unwrap().wait().ok();
        until("the new directory is mounted", DEADLINE, || {
            (kept.mount.shell("ls").run().text().trim() == name).then_some(())
        });
        until("the keeper has the new mount", DEADLINE, || {
            let log = std::fs::read_to_string(kept.keeper_log()).ok()?;
            (log.matches("keeping a mount").count() > 1).then_some(())
        });
    }
}
