//! Most or all masters are lost, and the procedures of the manual bring the cluster back.
//!
//! What must never happen: a file of the restored state is wrong or silently incomplete, a chunk is deleted before the operator
//! finishes the restore, a damaged backup is accepted, an interrupted command leaves no way forward, former masters accept
//! work beside the restored ones, or access that was closed is open again.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod access;
mod backups;
mod former_masters;
mod procedure;
mod restores;
mod salvage;

use std::path::{Path, PathBuf};

use gabion_tests::command::Tool;
use gabion_tests::{Cluster, Plan, content};

use crate::common::SHORT_LEASES;

/// Returns the plan of a cluster that compares its inventories soon, and deletes garbage soon if it may. Its leases are short,
/// because an upload that was open at a backup can be salvaged only after its lease has ended.
fn plan() -> Plan {
    let periods = "[inventory]\nkeep_unknown = \"1s\"\nquiet = \"1s\"\n";
    Cluster::plan()
        .short_tokens()
        .master_tables(periods)
        .master_tables(SHORT_LEASES)
}

/// Uploads a file of `len` bytes in chunks of 1 MiB, and returns its path and content.
fn upload(cluster: &Cluster, path: &str, len: u64) -> (String, Vec<u8>) {
    let bytes = content::bytes(crc32fast::hash(path.as_bytes()).into(), len);
    let upload = cluster
        .gabion()
        .args(["upload", "--parents", "--chunk-size", "1MiB", "-", path]);
    cluster.assert_stored(upload.run_with(&bytes));
    (path.to_owned(), bytes)
}

/// Returns the directory that the manual calls `/var/backups/gabion`.
fn backups(cluster: &Cluster) -> PathBuf {
    cluster.scratch("backups")
}

/// Returns the command that makes a backup.
fn back_up(cluster: &Cluster) -> Tool {
    cluster
        .operator()
        .args(["admin", "backup", "create"])
        .arg(backups(cluster))
}

/// Returns the command that restores `master` from `source`, and lets clients work immediately.
fn restore(cluster: &Cluster, master: &str, source: &Path) -> Tool {
    let restore = Tool::new(&cluster.program("gabion-master")).args(["restore", "--keep-access", "--config"]);
    restore.arg(&cluster.node(master).config).arg("--from").arg(source)
}

/// Makes `master` win a new election, so that its directory has every change that was acknowledged before.
///
/// Being the leader is not enough: the followers are a majority, and can commit a change before the leader has written it. But a
/// candidate needs all committed entries to win, and it writes them before its vote.
fn elect(cluster: &Cluster, master: &str) {
    if cluster.wait_leader() == master {
        cluster.make_leader(&cluster.follower());
    }
    cluster.make_leader(master);
}

/// Kills all masters that run.
fn kill_masters(cluster: &mut Cluster) {
    for master in cluster.masters() {
        if cluster.is_reachable(&master) {
            cluster.kill(&master);
        }
    }
}

/// Kills all masters, and deletes the directories of `lost`.
fn lose(cluster: &mut Cluster, lost: &[&str]) {
    kill_masters(cluster);
    for master in lost {
        std::fs::remove_dir_all(&cluster.node(master).dir).unwrap();
    }
}

/// Replaces the directory `to` by a copy of `from`.
fn copy(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    Tool::new(Path::new("/bin/cp")).arg("-a").arg(from).arg(to).run().ok();
}

/// Returns `strace` with the arguments that kill its command just before the `nth` of each of `calls`.
fn killing_strace(calls: &str, nth: u32) -> Vec<String> {
    let arguments = format!("-f -o /dev/null -e trace={calls} -e inject={calls}:signal=KILL:when={nth}");
    arguments.split(' ').map(str::to_owned).collect()
}
