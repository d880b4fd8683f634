//! Locks apply across machines, unless a mount or the cluster's setting says otherwise.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

use super::{admin, program_with};

/// Returns whether two new mounts with `arguments` exclude each other. The programs of one mount always must.
fn locks_are_shared(cluster: &Cluster, arguments: &[&str]) -> bool {
    let mounts = [(); 2].map(|()| Mount::start(cluster, arguments));
    let [mut holder, mut near, mut far] = [0, 0, 1].map(|mount| program_with(&mounts[mount], "f"));
    holder.run("flock(f, LOCK_EX); lockf(f, LOCK_EX)");
    let [flock, fcntl] = ["flock(f, LOCK_EX | LOCK_NB)", "lockf(f, LOCK_EX | LOCK_NB)"].map(|call| {
        near.fails(call, "EAGAIN");
        far.begin(call);
        far.finish().inspect_err(|errno| assert_eq!(errno, "EAGAIN")).is_err()
    });
    assert_eq!(flock, fcntl);
    for mut program in [holder, near, far] {
        program.run("close(f); chdir('/')");
    }
    for mut mount in mounts {
        mount.end(rustix::process::Signal::TERM).ok();
    }
    flock
}

#[test]
fn a_new_cluster_shares_locks_unless_the_mount_or_the_setting_says_otherwise() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    assert!(locks_are_shared(&cluster, &[]));
    assert!(!locks_are_shared(&cluster, &["--local-locks"]));
    admin(&cluster, "config set cluster.locks global --apply").fails(2, &["`local` or `cluster`"]);
    admin(&cluster, "config set cluster.locks local --apply").ok();
    assert!(!locks_are_shared(&cluster, &[]));
    cluster.await_no_finding("LOCKS_LOCAL");
    admin(&cluster, "config reset cluster.locks --apply").ok();
    assert!(locks_are_shared(&cluster, &[]));
}
