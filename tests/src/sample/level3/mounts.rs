//! What only a mount can store: hard links, special files, exact times, locks and delegations. Ask
//! [`crate::mount::is_possible`] first.

use rustix::process::Signal;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::json::query_json;
use crate::mount::Mount;
use crate::{DEADLINE, until};

/// What programs do in the mount. Only root may create devices.
const SCRIPT: &str = r#"
    mkdir -p posix/sub delegated/{a,b}
    cd posix
    echo shared >first
    ln first second
    ln first sub/third
    ln first removed
    rm removed
    mkfifo fifo
    python3 -c 'import os, stat; os.mknod("socket", stat.S_IFSOCK | 0o600)'
    if [ "$(id -u)" = 0 ]; then mknod character c 1 3 && mknod block b 259 70000; fi
    echo timed >timed
    touch -m -d @1234567890.123456789 timed
    touch -a -d @987654321.000000001 timed
    echo latin >$'caf\xe9'
    touch locked
    touch -d @1000000000 ../delegated/{a,b}
    gabion snapshot create /posix@linked
    echo 'after the snapshot' >>second
"#;

/// What programs do in a mount with write-back.
const QUEUED_SCRIPT: &str = r#"
    mkdir -p posix/queued
    cd posix/queued
    for number in $(seq 40); do echo "$number" >"$number"; done
    rm $(seq 4 40)
    ln 1 linked
    mv 2 renamed
    sync .
"#;

/// The checks of [`use_files`].
const CHECKS: &str = r#"
    cd posix
    test "$(stat -c '%h %i' second sub/third | uniq)" = "3 $(stat -c %i first)"
    echo more >>sub/third
    test "$(xargs <first)" = 'shared after the snapshot more'
    test "$(stat -c %h .snapshot/linked/first) $(cat .snapshot/linked/sub/third)" = '3 shared'
    rm second
    test "$(stat -c %h first)" = 2
    test -p fifo -a -S socket
    if [ -e block ]; then test -c character -a -b block -a "$(stat -c %t:%T character block | xargs)" = '1:3 103:11170'; fi
    test "$(stat -c '%.9Y %.9X' timed)" = '1234567890.123456789 987654321.000000001'
    test "$(cat $'caf\xe9')" = latin
    test "$(cat queued/* | xargs) $(stat -c %h queued/linked)" = '1 3 1 2 2'
    python3 -c 'import fcntl; file = open("locked", "r+"); fcntl.flock(file, fcntl.LOCK_EX); fcntl.lockf(file, fcntl.LOCK_EX)'
"#;

/// Makes enough changes to earn a delegation, and leaves the tree as it was. They are made in subdirectories, because
/// setting the time of the delegated directory itself would return the delegation.
const EARN_DELEGATION: &str = r#"
    cd delegated
    for name in {1..20}; do touch {a,b}/$name; done
    rm {a,b}/*
    touch -d @1000000000 a b
    sync .
"#;

/// Writes files through mounts of the cluster's current programs.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster) {
    // Write-back comes first, because nothing is queued in a tree that has snapshots.
    for (arguments, script) in [(&["--write-back", "--now"][..], QUEUED_SCRIPT), (&[], SCRIPT)] {
        let mut mount = Mount::start(cluster, arguments);
        mount.run(script);
        mount.end(Signal::TERM);
    }
}

/// Reads, changes and locks the files of [`fill`] through a new mount.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_files(cluster: &Cluster) {
    let mut mount = Mount::start(cluster, &[]);
    mount.run(CHECKS);
    mount.end(Signal::TERM);
}

/// Kills a mount that holds two locks and a delegation. It changes no file.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn leave_holder(cluster: &Cluster) {
    let mut mount = Mount::start(cluster, &["--write-back", "--now"]);
    let mut program = mount.program();
    program.run("import fcntl; fd = open('posix/locked', O_RDWR)");
    program.run("fcntl.flock(fd, fcntl.LOCK_EX); fcntl.lockf(fd, fcntl.LOCK_EX, 10, 5)");
    until("the mount has a delegation", DEADLINE, || {
        mount.run(EARN_DELEGATION);
        has_holder(cluster).then_some(())
    });
    mount.end(Signal::KILL);
    assert!(
        has_holder(cluster),
        "the mount returned its delegation before it was killed"
    );
}

/// Returns whether the masters know the holder of [`leave_holder`]. They evict it once another client needs what it holds.
#[must_use]
pub fn has_holder(cluster: &Cluster) -> bool {
    let listed = query_json(cluster, &["admin", "holder", "list"]);
    let is_left = |holder: &Value| holder["locks"] == 2 && holder["delegations"] == 1;
    listed["holders"].as_array().into_iter().flatten().any(is_left)
}
