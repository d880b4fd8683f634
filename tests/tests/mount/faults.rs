//! What programs see when the cluster or the mount itself fails. `exercisers` has the faults that they must not notice.

use gabion_tests::disk::SmallDisk;
use gabion_tests::mount::{Mount, Program};
use gabion_tests::network::Network;
use gabion_tests::skip::skip;
use gabion_tests::wait::watch;
use gabion_tests::{Cluster, DEADLINE, MIB, scaled, seconds, until};
use rustix::process::Signal;

/// Writes `data` to `f` until that fails.
const WRITE_ON: &str = "while True: write(f, data)";

/// The timeout of mounts in which a test waits for an error. Calls that must succeed have the same timeout, so it is no shorter.
pub(super) const SHORT_WAIT: &str = "15s";

/// Returns a program with `path` open as `f`, to which it has written and synced `data`.
fn writer(mount: &Mount, path: &str) -> Program {
    let mut program = mount.program();
    program.run("data = bytes(range(1, 252)) * 1000");
    program.run(&format!(
        "f = open('{path}', O_CREAT | O_RDWR); write(f, data); fsync(f)"
    ));
    program
}

/// Asserts that `path` holds the beginning of what [`writer`] wrote, at least what it synced, and returns its length.
fn assert_prefix(cluster: &Cluster, path: &str) -> usize {
    let stored = cluster.gabion().args(["cat", path]).run().ok().stdout;
    let wrong = stored
        .iter()
        .zip((1..=251).cycle())
        .position(|(found, written)| *found != written);
    assert_eq!(wrong, None);
    assert!(stored.len() >= 251_000);
    stored.len()
}

#[test]
fn a_quota_fails_every_later_call_of_the_handle() {
    needs!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/q"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/q", "--bytes", "6MiB", "--entries", "2"])
        .run()
        .ok();
    let mount = Mount::start(&cluster, &["--memory", "32MiB", "/q"]);
    let mut program = writer(&mount, "f");
    for call in [
        WRITE_ON,
        "close(dup(f))",
        "fsync(f)",
        "fsync(f)",
        "pwrite(f, b'x', 0)",
        "close(f)",
    ] {
        program.fails(call, "EDQUOT");
    }
    assert_prefix(&cluster, "/q/f");
    mount.run(
        "gabion cat /q/f | cmp - f; [ $(df -m --output=size . | tail -1) = 6 ]
        fails quota dd if=/dev/zero of=g bs=1M count=6; fails quota mkdir h; rm f g; seq 500000 > f",
    );
}

#[test]
fn a_write_beyond_a_quota_fails_before_close() {
    needs!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "-p", "/q/d"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/q", "--bytes", "1000"])
        .run()
        .ok();
    let mount = Mount::start(&cluster, &["/q/d"]);
    let mut program = mount.program();
    program.run("f, g, h = (open(name, O_CREAT | O_WRONLY) for name in 'fgh'); write(f, bytes(600)); fsync(f)");
    program.fails("write(g, bytes(401))", "EDQUOT");
    program.fails("pwrite(h, b'x', 5000)", "EDQUOT");
    program.run("write(f, bytes(400)); pwrite(f, bytes(1000), 0); close(f); Path('f').write_bytes(bytes(1000))");
    mount.run("fails quota bash -c 'echo x >> f'; fails quota bash -c 'echo x > new'");
}

#[test]
fn a_log_holds_exactly_the_appends_that_succeeded() {
    needs!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/q"]).run().ok();
    let quota = |bytes| {
        cluster
            .operator()
            .args(["quota", "set", "/q", "--bytes", bytes])
            .run()
            .ok()
    };
    let mount = Mount::start(&cluster, &["/q"]);
    let mut program = mount.program();
    for (flags, sync) in [("O_DSYNC", "0"), ("0", "fsync(f)")] {
        quota("10");
        program.run(&format!(
            "f = open('log', O_CREAT | O_TRUNC | O_RDWR | O_APPEND | {flags}); write(f, b'a')"
        ));
        program.run("other = open('log', O_WRONLY)");
        program.fails(&format!("write(f, b'too long for the quota'); {sync}"), "EDQUOT");
        quota("1MiB");
        program.run(&format!("write(f, b'b'); {sync}; write(f, b'c'); {sync}"));
        program.run("assert pread(f, 99, 0) == b'abc'; close(f); close(other)");
        assert_eq!(cluster.gabion().args(["cat", "/q/log"]).run().ok().stdout, b"abc");
    }
}

#[test]
fn a_mount_continues_after_its_sessions_have_expired() {
    needs!();
    let cluster = Cluster::plan()
        .masters(1)
        .master_tables("[timing]\nsession = \"10s\"\n")
        .start();
    let mut mount = Mount::start(&cluster, &[]);
    let mut program = writer(&mount, "f");
    let calls =
        "write(f, data); fsync(f); write(log, b'x'); fsync(log); Path('small').write_bytes(b'x'); unlink('small')";
    program.run(&format!("log = open('log', O_CREAT | O_WRONLY | O_APPEND); {calls}"));
    let now = || cluster.fresh_status().now;
    mount.signal(Signal::STOP);
    let expired = now().plus(15_000);
    until("the sessions have expired", DEADLINE, || {
        (now() > expired).then_some(())
    });
    mount.signal(Signal::CONT);
    program.run(&format!("{calls}; close(f); close(log)"));
    assert_eq!(assert_prefix(&cluster, "/f"), 753_000);
    assert_eq!(cluster.stat("/log").unwrap().length, 2);
}

#[test]
fn full_disks_are_reported_and_room_is_used_again() {
    needs!();
    let disk = match SmallDisk::new(192 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("full_disks_are_reported_and_room_is_used_again", &why),
    };
    let plan = Cluster::plan()
        .masters(1)
        .master_tables("[cluster]\nchunk_size = \"1MiB\"\n");
    let plan = plan.chunkserver_lines("reserve = \"8MiB\"\n");
    let cluster = ["c1", "c2"]
        .iter()
        .fold(plan, |plan, name| plan.dir(name, &disk.path().join(name)))
        .start();
    let mount = Mount::start(&cluster, &["--wait", SHORT_WAIT]);
    let mut program = writer(&mount, "f");
    disk.fill();
    program.fails(WRITE_ON, "ENOSPC");
    // The mount may have learnt in time that the disk is full. It has then acknowledged nothing that it cannot store.
    let acknowledged = program.run("lseek(f, 0, SEEK_CUR)");
    program.begin("close(f)");
    let closed = program.finish().map(drop);
    let is_complete = assert_prefix(&cluster, "/f").to_string() == acknowledged;
    assert_eq!(closed, if is_complete { Ok(()) } else { Err("ENOSPC".to_owned()) });
    disk.relieve();
    mount.run("seq 300000 > $L/g; soon 'cp $L/g g'; gabion cat /g | cmp - $L/g");
}

#[test]
fn a_cut_network_is_a_pause() {
    needs!();
    if let Some(why) = Network::missing() {
        return skip("a_cut_network_is_a_pause", &why);
    }
    let cluster = Cluster::plan().masters(1).namespaces().start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = writer(&mount, "f");
    let nodes = [cluster.masters(), cluster.chunkservers()].concat();
    for name in &nodes {
        cluster.network().cut(name, &cluster.node(name).address);
    }
    let done = cluster.scratch("done");
    program.begin(&format!("write(f, data); close(f); mkdir({done:?})"));
    watch(seconds(scaled(2, 30)), || {
        done.exists()
            .then(|| "close has returned without the cluster".to_owned())
    });
    nodes.iter().for_each(|name| cluster.network().join(name));
    program.finish().unwrap();
    assert_eq!(assert_prefix(&cluster, "/f"), 502_000);
}

#[test]
fn every_wait_ends() {
    needs!();
    let mut cluster = Cluster::plan().masters(1).start();
    let patient = Mount::start(&cluster, &["--wait", "1h", "--cache", "1h"]);
    let mut doomed = writer(&patient, "f");
    let mount = Mount::start(&cluster, &["--wait", SHORT_WAIT]);
    let [mut writing, mut appending, mut reading, mut listing] = [(); 4].map(|()| mount.program());
    writing.run("f = open('g', O_CREAT | O_WRONLY)");
    appending.run("f = open('log', O_CREAT | O_WRONLY | O_APPEND)");
    reading.run("f = open('f', O_RDONLY)");
    // A lease outlasts the masters for a moment, so only a directory that no mount has read makes calls wait.
    cluster.gabion().args(["mkdir", "/unread"]).run().ok();
    listing.run("chdir('unread')");
    let nodes = [cluster.masters(), cluster.chunkservers()].concat();
    nodes.iter().for_each(|name| cluster.pause(name));

    // The kernel asks for this attribute before a write, so it must need no master.
    doomed.fails("getxattr(f, 'security.capability')", "ENODATA");
    doomed.begin("stat('unread/missing')");
    writing.begin("write(f, bytes(300_000)); close(f)");
    appending.begin("write(f, b'lost'); fsync(f)");
    reading.begin("read(f, 1)");
    listing.begin("listdir()");
    for program in [&mut writing, &mut appending, &mut reading, &mut listing] {
        assert_eq!(program.finish().unwrap_err(), "EIO");
    }
    doomed.running.signal(Signal::TERM);
    until("a program that waits can be killed", DEADLINE, || {
        (!doomed.running.is_running()).then_some(())
    });

    nodes.iter().for_each(|name| cluster.resume(name));
    // The heartbeats from before the pause still make the cluster look ready.
    cluster.fresh_status();
    // Unlike `cp`, which only shares chunks, this shows that the chunkservers take writes again.
    mount.run("soon 'dd if=f of=g bs=1M && cmp f g'");
    appending.run("write(f, b'continues'); fsync(f)");
    appending.fails("close(f)", "EIO");
    mount.run("grep continues log");
}

#[test]
fn a_killed_mount_leaves_a_prefix_and_is_mounted_again() {
    needs!();
    let cluster = Cluster::borrowed();
    let mut mount = Mount::start(&cluster, &["--memory", "32MiB"]);
    let mut program = writer(&mount, "f");
    program.begin(WRITE_ON);
    until("flushes follow each other", DEADLINE, || {
        cluster.stat("/f").filter(|file| file.length > 6 * MIB)
    });
    mount.end(Signal::KILL);
    program.finish().unwrap_err();
    program.fails("close(f)", "ENOTCONN");
    assert_prefix(&cluster, "/f");
    cluster.gabion().arg("mount").arg(mount.path()).run().ok();
    mount.run("gabion head -c 1000 /f | cmp -n 1000 - f");
}

#[test]
fn a_mount_that_is_told_to_stop_stores_its_buffers() {
    needs!();
    let cluster = Cluster::borrowed();
    let mut mount = Mount::start(&cluster, &[]);
    let mut program = writer(&mount, "f");
    program.run("write(f, data)");
    mount.end(Signal::TERM).ok();
    assert!(!mount.is_mounted());
    assert_eq!(assert_prefix(&cluster, "/f"), 502_000);
    program.fails("write(f, data)", "ENOTCONN");
}
