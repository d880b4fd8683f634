//! Mirrors in each role, and one whose round is unfinished. Each mirror has the directory `/mirrors/NAME` in both clusters.

use serde_json::Value;

use crate::cluster::Cluster;
use crate::command::Outcome;
use crate::sample::{attempt, bytes, gabion};
use crate::{KIB, catalogue};

/// The directory that holds those of the mirrors.
pub const DIRECTORY: &str = "/mirrors";

/// Runs `gabion mirror` at one site, with `other` as its peer.
#[must_use]
pub fn mirror(site: &Cluster, other: &Cluster, line: &str) -> Outcome {
    let peer = other.access();
    let tool = site.gabion().arg("mirror").args(line.split(' '));
    let tool = tool.env("GABION_PEER_MASTERS", peer.masters.join(","));
    tool.env("GABION_PEER_KEY_FILE", peer.key_file).run()
}

fn upload(site: &Cluster, name: &str, len: u64) {
    gabion(site, &format!("upload --parents - /mirrors/{name}"), &bytes(len, len));
}

/// Returns the name, the source and the target with which each mirror was created.
fn ends<'a>(cluster: &'a Cluster, peer: &'a Cluster) -> [(&'static str, &'a Cluster, &'a Cluster); 4] {
    [
        ("outgoing", cluster, peer),
        ("incoming", peer, cluster),
        ("unfinished", peer, cluster),
        ("promoted", peer, cluster),
    ]
}

pub(super) fn fill(cluster: &Cluster, peer: &Cluster) {
    for (name, source, target) in ends(cluster, peer) {
        let directory = format!("/mirrors/{name}");
        upload(source, &format!("{name}/sub/file"), 5000);
        gabion(target, &format!("mkdir -p {directory}"), b"");
        mirror(
            target,
            source,
            &format!("create {name} {directory} {directory} --max-lag 26h"),
        )
        .ok();
        mirror(target, source, &format!("run {name} --once")).ok();
        // These changes are left for the next round.
        gabion(source, &format!("mv {directory}/sub {directory}/renamed"), b"");
        upload(source, &format!("{name}/waiting"), 200 * KIB);
    }
    gabion(cluster, "quota set /mirrors/unfinished --bytes 100KiB", b"");
    mirror(cluster, peer, "run unfinished --once").fails(9, &["quota"]);
    gabion(cluster, "mirror promote promoted --apply", b"");
    upload(cluster, "promoted/after-the-promotion", 300);
}

/// Checks that a target is still read-only, and brings every mirror up to date.
pub(super) fn use_all(cluster: &Cluster, peer: &Cluster) {
    attempt(cluster, "mkdir /mirrors/incoming/new").fails(4, &["mirror"]);
    gabion(cluster, "quota set /mirrors/unfinished --bytes 1GiB", b"");
    mirror(peer, cluster, "failback promoted --apply").ok();
    attempt(peer, "stat /mirrors/promoted/after-the-promotion").ok();
    for (name, source, target) in ends(cluster, peer) {
        let round = mirror(target, source, &format!("run {name} --once -o json")).ok();
        // A mirror that had lost its base would also send the renamed file.
        let expected = if name == "promoted" { 0 } else { 200 * KIB };
        assert_eq!(round.json()["bytes"], expected, "{name}");
    }
    assert_eq!(contents(cluster), contents(peer));
}

/// Returns the paths in all mirrors, with the length and the checksum of each file.
fn contents(site: &Cluster) -> Value {
    let tree = catalogue::tree(site, DIRECTORY);
    let entries = tree.as_object().expect("a tree is an object").iter();
    entries.map(|(path, entry)| (path, entry["read"].clone())).collect()
}
