//! After `kill -9`, readers carry on, synced data is intact, and every descriptor that may have lost something says so.

use gabion_tests::{Cluster, DEADLINE, scaled, until};
use rustix::process::Signal;

use super::{Kept, begin_waiting_for_lock};
use crate::mount::write_back::{evict, program_in_delegation, small_plan};

#[test]
fn readers_carry_on_and_writers_learn_of_their_loss() {
    needs_resend!();
    let mut cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &[]);
    kept.mount
        .run("mkdir d; echo old > d/f; gabion snapshot create /d@s; echo removed > removed");
    let mut reader =
        kept.program("f, old, removed = [open(name, O_RDONLY) for name in ['d/f', 'd/.snapshot/s/f', 'removed']]");
    let mut writer = kept.program(
        "unlink('removed'); chdir('d'); f = open('f', O_RDWR); log = open('log', O_CREAT | O_WRONLY | O_APPEND)",
    );
    writer.run("write(f, b'synced'); fsync(f); write(f, b' and buffered'); write(log, b'one '); fsync(log)");
    assert_eq!(reader.run("pread(f, 99, 0)"), "b'synced and buffered'");
    writer.run("idle = open('f', O_WRONLY)");
    cluster.pause("c1");
    writer.run("write(f, b'!'); write(log, b'lost ')");
    kept.crash_and_restart();
    cluster.resume("c1");
    // A planned restart must not make the handles look healthy.
    for _ in 0..2 {
        for call in [
            "write(f, b'x')",
            "fsync(f)",
            "close(dup(f))",
            "fsync(idle)",
            "close(dup(log))",
        ] {
            writer.fails(call, "EIO");
        }
        until("the reader sees what the cluster has", DEADLINE, || {
            let stored = kept.mount.run("gabion cat /d/f");
            assert!(stored.starts_with("synced"));
            (reader.run("pread(f, 99, 0).decode()") == stored).then_some(())
        });
        kept.restart();
    }
    assert_eq!(
        reader.run("read(old, 9), read(removed, 9)"),
        r"(b'old\n', b'removed\n')"
    );
    writer.fails("write(log, b'refused ')", "EIO");
    writer.run("write(log, b'two')");
    writer.fails("fsync(log)", "EIO");
    writer.run("fsync(log)");
    // The append may have been on its way to the chunkserver.
    assert_eq!(kept.mount.run("gabion cat /d/log").replacen("lost ", "", 1), "one two");
    // The log loses nothing in further crashes, but `close` still reports the first loss.
    for _ in 0..2 {
        kept.crash_and_restart();
        writer.run("write(log, b'.'); fsync(log)");
        writer.fails("close(dup(log))", "EIO");
    }
    writer.run("Path('f').write_text('reopened')");
    assert_eq!(kept.mount.run("gabion cat /d/f"), "reopened");
}

#[test]
fn programs_that_have_lost_no_write_and_no_exclusive_lock_carry_on() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut program = kept.program("shared, weakened, unlocked = [open(name, O_CREAT | O_RDWR) for name in 'swu']");
    program.run("flock(shared, LOCK_SH); lockf(weakened, LOCK_EX); lockf(weakened, LOCK_SH)");
    program.run("lockf(unlocked, LOCK_EX); close(open('u', O_RDONLY))");
    program.run("files = [unlocked, open('log', O_CREAT | O_TRUNC | O_WRONLY | O_APPEND)]");
    for restart in [Kept::crash_and_restart, Kept::restart, Kept::crash_and_restart] {
        program.run("for f in files: write(f, b'x'); fsync(f)");
        restart(&mut kept);
        program.run("Path('unrelated').write_text('x'); unlink('unrelated')");
        for call in [
            "write(shared, b'x')",
            "write(weakened, b'x')",
            "Path('s').write_text('x')",
        ] {
            program.fails(call, "EIO");
        }
    }
    program.run("for f in files: write(f, b'.'); close(f)");
    assert_eq!(kept.mount.run("gabion cat /u /log"), "xxx.xxx.");
}

#[test]
fn no_append_follows_the_content_that_a_truncation_has_missed() {
    needs_resend!();
    let cluster = Cluster::plan().masters(1).start();
    let mut kept = Kept::start(&cluster, &["--cache=0s"]);
    let mut program = kept.program("Path('f').write_text('old'); found = open('f', O_PATH)");
    kept.mount.run("gabion rm /f");
    program.run("log = open(f'/proc/self/fd/{found}', O_WRONLY | O_TRUNC | O_APPEND)");
    kept.mount.run("gabion trash restore /f");
    program.fails("write(log, b'new')", "ESTALE");
    kept.restart();
    kept.crash_and_restart();
    for _ in 0..2 {
        program.fails("write(log, b'new')", "EIO");
    }
    assert_eq!(kept.mount.run("gabion cat /f"), "old");
}

#[test]
fn a_busy_reader_sees_no_error() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut reader = kept
        .program("data = random.randbytes(200_000); Path('f').write_bytes(data); f = open('f', O_RDONLY | O_DIRECT)");
    reader.begin("while 'stop' not in listdir(): assert pread(f, 300_000, 0) == data == Path('f').read_bytes()");
    for _ in 0..scaled(5, 100) {
        // The kernel can fail a request if it is the first for the buffer of a thread that is being killed.
        kept.mount.run("for _ in {1..50}; do : < f; done");
        kept.crash_and_restart();
    }
    kept.mount.run("touch stop");
    reader.finish().unwrap();
}

#[test]
fn a_lost_lock_fences_its_user_and_passes_to_the_next_program() {
    needs_resend!();
    let cluster = Cluster::borrowed();
    let mut kept = Kept::start(&cluster, &[]);
    let mut earlier = kept.program("f = open('f', O_CREAT); flock(f, LOCK_EX); flock(f, LOCK_UN)");
    let mut holder = kept.program("f = open('f', O_RDONLY); flock(f, LOCK_EX)");
    begin_waiting_for_lock(&mut earlier);
    kept.crash_and_restart();
    earlier.finish().unwrap();
    holder.fails("mkdir('guarded')", "EIO");
    holder.fails("close(f)", "EIO");
    kept.mount.run("soon 'mkdir guarded'");
}

#[test]
fn a_change_that_may_have_been_applied_is_not_repeated() {
    needs_resend!();
    let mut cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--cache=1h"]);
    let mut program = kept.program("f = open('f', O_CREAT); fstat(f)");
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", kept.keeper.id())).unwrap();
    let mut paths = descriptors.map(|entry| entry.unwrap().path());
    let journal = paths
        .find(|path| {
            path.read_link()
                .is_ok_and(|to| to.to_string_lossy().contains("journal"))
        })
        .unwrap();
    let length = || journal.metadata().unwrap().len();
    let before = length();
    cluster.pause("m1");
    program.begin("utime(f, (1, 1))");
    until("the mount has begun the change", DEADLINE, || {
        (length() > before).then_some(())
    });
    kept.mount.end(Signal::KILL);
    cluster.resume("m1");
    kept.restart();
    assert_eq!(program.finish().unwrap_err(), "EIO");

    // A change that no process has seen is safe.
    kept.mount.end(Signal::KILL);
    program.begin("utime(f, (2, 2))");
    kept.restart();
    program.finish().unwrap();
}

#[test]
fn a_lost_queue_ends_the_mount_but_an_empty_one_does_not() {
    needs_resend!();
    let mut cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--write-back"]);
    let mut program = program_in_delegation(&cluster, &kept.mount, "a");
    kept.crash_and_restart();
    program.run("Path('f').write_text('x')");

    let mut program = program_in_delegation(&cluster, &kept.mount, "b");
    cluster.pause("c1");
    program.run("Path('f').write_text('closed, but only queued')");
    kept.mount.end(Signal::KILL);
    cluster.resume("c1");
    kept.mount.replace_process(kept.successor().start());
    until("a new mount has replaced it", DEADLINE, || {
        (kept.mount.shell("stat -f .").run().code() == 0).then_some(())
    });
    program.fails("stat('f')", "ENOTCONN");
    assert!(
        kept.mount
            .end(Signal::TERM)
            .to_string()
            .contains("its write-back queue was lost")
    );
}

#[test]
fn a_restart_replaces_a_running_mount_that_has_lost_its_queue() {
    needs_resend!();
    let mut cluster = small_plan().start();
    let mut kept = Kept::start(&cluster, &["--write-back", "--wait=1h"]);
    let mut program = program_in_delegation(&cluster, &kept.mount, "d");
    cluster.pause("c1");
    program.run("Path('f').write_text('queued')");
    evict(&cluster);
    cluster.resume("c1");
    program.fails("fsync(open('.', O_RDONLY))", "EIO");
    let restarted = cluster
        .gabion()
        .arg("mount")
        .args(&kept.options)
        .arg(kept.mount.path())
        .run()
        .ok();
    assert!(
        restarted.stderr.contains("its write-back queue was lost"),
        "{restarted}"
    );
    assert_ne!(kept.mount.wait().code(), 0);
    kept.mount.run("echo healed > d/f");
}
