//! How a queue ends: it is stored, or its loss is reported. A paused chunkserver keeps a closed file in the queue.

use gabion_tests::mount::{Mount, Program};
use gabion_tests::{Cluster, DEADLINE, Detect, until};
use rustix::process::Signal;

use super::{evict, mount, program_in_delegation, small_cluster, small_plan};

/// Returns a program that has written and closed `/d/f`, whose content cannot be stored until the chunkserver continues.
fn queue_a_file(cluster: &mut Cluster, mount: &Mount) -> Program {
    let mut program = program_in_delegation(cluster, mount, "d");
    cluster.pause("c1");
    program.run("Path('f').write_text('queued')");
    program
}

fn stored(cluster: &Cluster) -> String {
    cluster.gabion().args(["cat", "/d/f"]).run().ok().text()
}

#[test]
fn umount_waits_for_the_queue() {
    needs!();
    let mut cluster = small_cluster();
    let mount = mount(&cluster);
    queue_a_file(&mut cluster, &mount).run("chdir('/')");
    let mut umount = cluster.gabion().arg("umount").arg(mount.path()).start();
    until("it is unmounted", DEADLINE, || (!mount.is_mounted()).then_some(()));
    cluster.status();
    assert!(umount.is_running());
    cluster.resume("c1");
    umount.wait().ok();
    assert_eq!(stored(&cluster), "queued");
}

#[test]
fn an_outage_at_the_end_loses_the_queue_only_on_request() {
    needs!();
    for gives_up in [false, true] {
        let mut cluster = small_plan().short_timeouts(Detect::Stalls).start();
        let mut mount = Mount::start(&cluster, &["--write-back", "--wait", "5s"]);
        queue_a_file(&mut cluster, &mount).run("chdir('/')");
        let umount = cluster
            .gabion()
            .args(["--wait", "1s", "umount"])
            .arg(mount.path())
            .run();
        assert!(umount.stderr.contains("not stored yet"), "{umount}");
        until("the mount's own wait has expired", DEADLINE, || {
            mount.log().contains("keeps trying").then_some(())
        });
        // The next mount probably gets the same numbers from the kernel, and must not be taken for this one.
        super::mount(&cluster).run("cd /; gabion umount $M");
        if gives_up {
            mount.end(Signal::TERM).fails(1, &[]);
            assert!(mount.log().contains("was stopped before") && mount.log().contains("/d/f"));
        } else {
            cluster.resume("c1");
            mount.wait().ok();
            assert_eq!(stored(&cluster), "queued");
        }
    }
}

#[test]
fn umount_returns_although_a_bind_mount_remains() {
    needs!("mount");
    let cluster = small_cluster();
    let mount = mount(&cluster);
    program_in_delegation(&cluster, &mount, "d");
    mount.run(
        "cd /; mount --bind --make-private $M $L; trap 'umount $L' EXIT; echo -n queued > $M/d/f; gabion umount $M; [ -s $L/d/f ]",
    );
    assert_eq!(stored(&cluster), "queued");
}

#[test]
fn a_mount_that_is_told_to_stop_stores_its_queue() {
    needs!();
    let mut cluster = small_cluster();
    let mut mount = mount(&cluster);
    let _program = queue_a_file(&mut cluster, &mount);
    mount.signal(Signal::TERM);
    cluster.resume("c1");
    mount.wait().ok();
    assert_eq!(stored(&cluster), "queued");
}

#[test]
fn a_lost_queue_fails_every_call_and_is_never_stored_later() {
    needs!();
    let mut cluster = small_cluster();
    let mount = mount(&cluster);
    let mut program = queue_a_file(&mut cluster, &mount);
    evict(&cluster);
    cluster.resume("c1");
    program.fails("fsync(open('.', O_RDONLY))", "EIO");
    for call in ["Path('f').read_text()", "mkdir('new')", "listdir('..')"] {
        program.fails(call, "EIO");
    }
    assert!(mount.log().contains("/d/f"));
    drop(program);
    let umount = cluster.gabion().arg("umount").arg(mount.path());
    umount.run().fails(1, &["lost"]);
    assert!(cluster.stat("/d/f").is_none_or(|file| file.length == 0));
}

#[test]
fn an_eviction_with_an_empty_queue_loses_nothing() {
    needs!();
    let cluster = small_cluster();
    let mount = mount(&cluster);
    let mut program = program_in_delegation(&cluster, &mount, "d");
    evict(&cluster);
    mount.run("cd $L; gabion upload - /d/f <<< theirs");
    until("the mount has heard of its eviction", DEADLINE, || {
        (program.run("listdir()") == "['f']").then_some(())
    });
    program.run("Path('f').write_text('ours')");
    assert_eq!(stored(&cluster), "ours");
}

#[test]
fn large_steps_towards_a_quota_lose_no_queue() {
    needs!();
    let cluster = small_cluster();
    let mount = mount(&cluster);
    mount.run("mkdir q");
    let quota = ["quota", "set", "/q", "--bytes", "10GiB"];
    cluster.operator().args(quota).run().ok();
    let mut program = program_in_delegation(&cluster, &mount, "q/d");
    program.run("Path('large').touch(); Path('small').touch()");
    program.fails("truncate('large', 10 << 30); symlink('target', 'link')", "EDQUOT");
    program.run("truncate('large', 4 << 30); fsync(open('.', O_RDONLY))");
    // A further name needs no room. A direct change makes the mount forget the two directories, so each asks for its own room.
    program.run("mkdir('a'); mkdir('x'); rename('x', 'b'); stat('large')");
    program.run("link('large', 'a/large'); link('large', 'b/large'); Path('a/x').touch(); Path('b/x').touch()");
    program.fails("truncate('a/x', 4 << 30); truncate('b/x', 4 << 30)", "EDQUOT");
    program.run("fsync(open('.', O_RDONLY))");
}

#[test]
fn a_quota_fails_the_call_that_exceeds_it() {
    needs!();
    let cluster = small_cluster();
    let mount = mount(&cluster);
    let mut program = program_in_delegation(&cluster, &mount, "d");
    program.run("for name in range(10): mkdir(f'early-{name}')");
    let quota = ["quota", "set", "/d", "--entries", "100", "--bytes", "1000"];
    cluster.operator().args(quota).run().ok();
    // The recall bars /d, but not a new directory in it.
    program.run("mkdir('e')");
    program.fails(
        "for name in range(99): Path(f'e/{name}').write_bytes(bytes(100))",
        "EDQUOT",
    );
    assert_eq!(program.run("name"), "10");
    program.fails("for name in range(99): mkdir(f'e/late-{name}')", "EDQUOT");
    program.run("fsync(open('.', O_RDONLY))");
    assert_eq!(cluster.names("/d/e").len(), 89);
}
