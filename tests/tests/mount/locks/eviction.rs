//! Locks end with their mount, and with nothing else. A program that has lost a lock changes nothing.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, Detect};
use rustix::process::Signal;

use super::{admin, holders, program_with};

/// Evicts the only holder that has a lock on `path`, or the only holder at all if that is empty.
fn evict(cluster: &Cluster, path: &str) {
    let [holder] = holders(cluster, path).try_into().unwrap();
    admin(cluster, &format!("holder evict {} --apply", holder["id"])).ok();
}

#[test]
fn a_lock_outlasts_elections_and_a_restart_of_all_masters() {
    needs!();
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut holder, mut waiter, mut rival] = [0, 1, 1].map(|mount| program_with(&mounts[mount], "f"));
    holder.run("lockf(f, LOCK_EX)");
    waiter.begin("lockf(f, LOCK_EX) or pread(f, 9, 0)");
    let leader = cluster.wait_leader();
    cluster.pause(&leader);
    cluster.wait_leader_other_than(&leader);
    rival.fails("lockf(f, LOCK_SH | LOCK_NB)", "EAGAIN");
    cluster.resume(&leader);
    for master in cluster.masters() {
        cluster.kill(&master);
    }
    for master in cluster.masters() {
        cluster.start(&master);
    }
    rival.fails("lockf(f, LOCK_SH | LOCK_NB)", "EAGAIN");
    holder.run("write(f, b'held'); lockf(f, LOCK_UN)");
    assert_eq!(waiter.finish().unwrap(), "b'held'");
}

#[test]
fn the_locks_of_a_mount_end_with_it() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let survivor = Mount::start(&cluster, &[]);
    for (signal, evictions) in [(Signal::TERM, 0), (Signal::KILL, 1)] {
        let mut mount = Mount::start(&cluster, &[]);
        let [mut holder, mut next] = [&mount, &survivor].map(|mount| program_with(mount, "f"));
        // An unlock stores the writes, even though the mount keeps its grant.
        holder.run(&format!(
            "flock(f, LOCK_EX); write(f, b'{evictions}'); flock(f, LOCK_UN); flock(f, LOCK_EX)"
        ));
        mount.end(signal);
        assert_eq!(
            next.run("flock(f, LOCK_EX | LOCK_NB) or read(f, 9)"),
            format!("b'{evictions}'")
        );
        next.run("close(f)");
        let events = cluster.events();
        assert_eq!(
            events.iter().filter(|event| event["code"] == "HOLDER_EVICTED").count(),
            evictions
        );
    }
}

#[test]
fn a_user_who_has_lost_a_lock_changes_nothing_until_the_file_is_closed() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let (mut mount, other) = (Mount::start(&cluster, &["--allow-other"]), Mount::start(&cluster, &[]));
    mount.run("chmod 777 .; echo old | tee f data log journal");
    let state = "ls; cat f data log journal; stat -c %a data";
    let changes = [
        "pwrite(f, b'stale', 0); fsync(f)",
        "pwrite(data, bytes(3 << 20), 0); fsync(data)",
        "write(log, b'stale'); fsync(log)",
        "ftruncate(data, 0)",
        "unlink('journal')",
        "rename('journal', 'data')",
        "mkdir('stale')",
        "fchmod(data, 0o600)",
    ];
    let mut programs = changes.map(|_| program_with(&mount, "f"));
    for (byte, program) in programs.iter_mut().enumerate() {
        program.run(&format!("lockf(f, LOCK_EX, 1, {byte})"));
        program.run("flock(f, LOCK_SH); data = open('data', O_WRONLY); log = open('log', O_WRONLY | O_APPEND)");
    }
    let mut bystander = mount.program();
    bystander.run("setuid(4711); own = open('own', O_CREAT | O_WRONLY); write(own, b'one')");
    let before = other.run(state);

    // When the mount continues, the changes race with the news of the eviction.
    mount.signal(Signal::STOP);
    programs
        .iter_mut()
        .zip(changes)
        .for_each(|(program, change)| program.begin(change));
    bystander.begin("write(own, b'two'); fsync(own)");
    let [holder] = holders(&cluster, "/f").try_into().unwrap();
    let plan = admin(&cluster, &format!("holder evict {}", holder["id"])).ok();
    assert!(plan.stderr.contains("plan: evict holder"), "{plan}");
    evict(&cluster, "/f");
    admin(&cluster, &format!("holder evict {} --apply", holder["id"])).fails(3, &["there is no holder"]);
    other.run("flock -n f true");
    mount.signal(Signal::CONT);
    for (program, change) in programs.iter_mut().zip(changes) {
        assert_eq!(program.finish(), Err("EIO".to_owned()), "{change}");
        program.fails(change, "EIO");
        program.fails("flock(f, LOCK_SH)", "EIO");
    }
    bystander.finish().unwrap();
    for program in &mut programs {
        program.fails("close(f)", "EIO");
    }
    assert_eq!(other.run(state), before);
    assert_eq!(other.run("cat own"), "onetwo");
    mount.run("flock f rm journal");
}

#[test]
fn a_lost_shared_lock_fences_only_its_file() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = program_with(&mount, "f");
    program.run("flock(f, LOCK_SH); data = open('data', O_CREAT | O_WRONLY); write(data, b'kept')");
    evict(&cluster, "/f");
    for call in [
        "write(f, b'x'); fsync(f)",
        "Path('f').write_text('x')",
        "chmod('f', 0o600)",
    ] {
        program.fails(call, "EIO");
    }
    program.run("close(data); rename('data', 'renamed')");
    program.fails("close(f)", "EIO");
    mount.run("[ $(gabion cat /f /renamed) = kept ]; soon 'echo x > f'");
}

#[test]
fn writes_that_were_buffered_under_a_lost_lock_are_never_stored() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let (mut mount, other) = (Mount::start(&cluster, &[]), Mount::start(&cluster, &[]));
    let mut program = program_with(&mount, "f");
    program.run("data = open('data', O_CREAT | O_WRONLY); flock(f, LOCK_EX); write(data, b'old')");
    mount.signal(Signal::STOP);
    evict(&cluster, "/f");
    other.run("flock f sh -c 'printf new > data'");
    mount.signal(Signal::CONT);
    program.fails("write(f, b'old'); fsync(f)", "EIO");
    program.fails("close(f)", "EIO");
    program.run("mkdir('forgiven')");
    // This fails, unless the test was so slow that the write was flushed before the stop.
    program.begin("close(data)");
    drop(program.finish());
    assert_eq!(other.run("cat data f"), "new");
}

#[test]
fn an_eviction_costs_nothing_while_no_lock_is_in_use() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mut mount = Mount::start(&cluster, &[]);
    let mut program = program_with(&mount, "f");
    program.run("log = open('log', O_CREAT | O_WRONLY | O_APPEND)");
    let changes = [
        "write(log, b'x'); fsync(log)",
        "write(f, bytes(3 << 20)); fsync(f)",
        "mkdir('d'); rmdir('d')",
    ];
    for change in changes.repeat(3) {
        program.run(&format!("flock(f, LOCK_EX); {change}; flock(f, LOCK_UN)"));
        mount.signal(Signal::STOP);
        program.begin(change);
        evict(&cluster, "");
        mount.signal(Signal::CONT);
        program.finish().unwrap();
    }
    let lengths = ["/log", "/f"].map(|path| cluster.stat(path).unwrap().length);
    assert_eq!(lengths, [6, 18 << 20]);
}

#[test]
fn an_unlock_that_overtakes_the_news_of_an_eviction_saves_no_buffered_write() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let (mut mount, other) = (Mount::start(&cluster, &[]), Mount::start(&cluster, &[]));
    let mut program = program_with(&mount, "f");
    program.run("data = open('data', O_CREAT | O_WRONLY); flock(f, LOCK_EX); write(data, b'old')");
    mount.signal(Signal::STOP);
    program.begin("flock(f, LOCK_UN); fsync(data)");
    evict(&cluster, "/f");
    other.run("flock f sh -c 'printf new > data'");
    mount.signal(Signal::CONT);
    // This fails, unless the test was so slow that the write was flushed before the stop.
    drop(program.finish());
    program.begin("close(data)");
    drop(program.finish());
    assert_eq!(other.run("cat data"), "new");
}
