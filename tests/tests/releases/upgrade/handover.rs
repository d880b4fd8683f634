//! A mount is upgraded while a program uses it, and its keeper still runs the previous release.

use gabion_tests::mount::{self, Mount};
use gabion_tests::released;
use gabion_tests::{Cluster, DEADLINE, until};
use rustix::process::Signal;

#[test]
fn a_mount_is_handed_over_in_both_directions() {
    let Some(old_programs) = released::previous_programs() else {
        return;
    };
    if !mount::is_possible(&[]) || !mount::has_kernel((6, 9)) {
        return;
    }
    let mut cluster = Cluster::plan().masters(1).start();
    cluster.use_programs(Some(&old_programs));
    let keep = [
        "mount",
        "--foreground",
        "--wait=10m",
        "--log=keeper.log",
        "--keep=socket",
    ];
    let _keeper = cluster.gabion().args(keep).directory(cluster.path()).start();
    let socket = format!("--keeper={}", cluster.path().join("socket").display());
    let mut mount = Mount::start(&cluster, &[&socket]);
    until("the keeper has the mount", DEADLINE, || {
        let log = std::fs::read_to_string(cluster.path().join("keeper.log"));
        log.ok()?.find("keeping a mount")
    });
    let mut program = mount.program();
    program.run("from fcntl import *; mkdir('d'); chdir('d')");
    program.run("f = open('f', O_CREAT | O_RDWR); flock(f, LOCK_EX); write(f, b'old')");
    program.run("removed = open('removed', O_CREAT | O_RDWR); unlink('removed'); write(removed, b'old')");

    cluster.use_programs(None);
    let successor = mount.command(cluster.gabion(), &[&socket]).start();
    mount.replace_process(successor).unwrap().wait().ok();
    for file in ["f", "removed"] {
        program.run(&format!("write({file}, b' new'); fsync({file})"));
        assert_eq!(program.run(&format!("pread({file}, 9, 0)")), "b'old new'");
    }
    program.fails("flock(open('f', O_RDONLY), LOCK_EX | LOCK_NB)", "EAGAIN");
    assert_eq!(cluster.gabion().args(["cat", "/d/f"]).run().ok().text(), "old new");

    // The release can take the mount back, and a crash of it then counts as a loss of its writes.
    cluster.use_programs(Some(&old_programs));
    let successor = mount.command(cluster.gabion(), &[&socket]).start();
    mount.replace_process(successor).unwrap().wait().ok();
    program.run("write(removed, b'lost')");
    mount.signal(Signal::KILL);
    cluster.use_programs(None);
    let successor = mount.command(cluster.gabion(), &[&socket]).start();
    mount.replace_process(successor).unwrap().wait();
    program.fails("fsync(removed)", "EIO");
}
