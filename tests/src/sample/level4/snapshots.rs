//! Snapshot schedules, locked snapshots, and the journal of a large directory.
//!
//! No snapshot expires and no lock ends in the stored data, because the masters must have been running for that long.

use serde_json::Value;

use crate::cluster::Cluster;
use crate::json::{query_json, text};
use crate::sample::{attempt, gabion};
use crate::{DEADLINE, until};

fn list(cluster: &Cluster, directory: &str) -> Vec<Value> {
    let listed = query_json(cluster, &["snapshot", "list", directory]);
    listed["snapshots"].as_array().expect("snapshots are a list").clone()
}

pub(super) fn fill(cluster: &Cluster) {
    // The masters count the events that a client key causes.
    for (tool, directory, rules) in [
        (cluster.gabion(), "/scheduled/plain", "6h:2d,monthly:1y"),
        (cluster.operator(), "/scheduled/locked", "daily:30d,weekly:8w:locked"),
    ] {
        let upload = format!("upload --parents --force - {directory}/file");
        gabion(cluster, &upload, b"before the schedule");
        tool.args(["snapshot", "schedule", "set", directory, rules]).run().ok();
        until("the schedule takes a snapshot", DEADLINE, || {
            list(cluster, directory).pop()
        });
        gabion(cluster, &upload, b"after its first snapshot");
    }
    gabion(cluster, "snapshot create /scheduled/plain@audit", b"");
    gabion(cluster, "snapshot lock /scheduled/plain@audit --for 90d", b"");
}

/// Asserts that not even an operator can remove the locked snapshots.
pub(super) fn assert_locked(cluster: &Cluster) {
    let scheduled = format!("locked@{}", text(&list(cluster, "/scheduled/locked")[0], "name"));
    for snapshot in ["plain@audit", &scheduled] {
        attempt(cluster, &format!("snapshot rm /scheduled/{snapshot}")).fails(4, &["locked for another"]);
    }
}

/// Changes a directory that keeps a journal of its changed names, because it has more than 1,024 entries below it.
pub(super) fn fill_large_directory(cluster: &Cluster) {
    let run = |line: &str| gabion(cluster, line, b"");
    run("mkdir -p /large/0");
    let files = (0..260).map(|number| format!("/large/0/{number}"));
    cluster.operator().arg("touch").args(files).run().ok();
    (1..4).for_each(|number| run(&format!("cp -r /large/0 /large/{number}")));
    run("snapshot create /large@before");
    run("rm /large/1/7");
    run("touch /large/earlier");
}

/// Checks that a diff finds the changes of [`fill_large_directory`] together with a new one.
pub(super) fn use_large_directory(cluster: &Cluster) {
    gabion(cluster, "touch /large/later", b"");
    let diff = attempt(cluster, "snapshot diff /large@before").ok().text();
    let mut changes: Vec<_> = diff.lines().filter(|line| !line.starts_with('M')).collect();
    changes.sort_unstable();
    assert_eq!(changes, ["+ /earlier", "+ /later", "- /1/7"]);
}
