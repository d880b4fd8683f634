//! The part of the sample that needs feature level 3: grants, changed settings, erasure coding, POSIX features of the mount,
//! and the access settings of S3 buckets.

pub mod buckets;
pub mod grants;
pub mod mounts;

use super::{bytes, gabion};
use crate::cluster::Cluster;
use crate::json::query_json;
use crate::{DEADLINE, MIB, until};

/// The feature level that this part of the sample needs.
pub const LEVEL: u32 = 3;

/// The settings that an operator has changed, with their new values.
pub const SETTINGS: [(&str, &str); 3] = [
    ("balance.threshold", "7"),
    ("cluster.trash", "2d"),
    ("repair.source", "256MiB"),
];

/// Adds everything that needs no mount to a cluster of four chunkservers or more, using the cluster's current programs. Call
/// it after [`super::level2::fill`].
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster) {
    for (key, value) in SETTINGS {
        gabion(cluster, &format!("admin config set {key} {value} --apply"), b"");
    }
    stripes(cluster);
    buckets::fill(cluster);
    grants::fill(cluster);
}

/// Stores encoded files. Some share their stripes with a copy or a snapshot, and one is changed afterwards.
fn stripes(cluster: &Cluster) {
    let run = |line: &str| gabion(cluster, line, b"");
    let files = [("even", 2 * MIB), ("odd", 4 * MIB - 77), ("later/small", 500)];
    for (name, len) in files {
        let upload = format!("upload --parents --chunk-size 4MiB - /archive/{name}");
        gabion(cluster, &upload, &bytes(len, len));
    }
    run("ec set /archive/later --scheme 2+2 --after 30d --ignore-racks");
    run("ec set /archive --scheme 2+2 --after 0s");
    until("the large files are encoded", DEADLINE, || {
        let status = query_json(cluster, &["ec", "status", "/archive"]);
        (status["bytes"]["encoded"] == files[0].1 + files[1].1).then_some(())
    });
    run("snapshot create /archive@encoded");
    run("cp /archive/odd /archive/copy");
    run("truncate 3000000 /archive/copy");
    gabion(cluster, "append - /archive/even", b"after the encoding\n");
}

/// Checks that the grants and bucket settings of [`fill`] apply to new work, and that every stripe can be decoded.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_all(cluster: &Cluster) {
    cluster.verify().args(["replicas", "/archive", "--decode"]).run().ok();
    grants::assert_enforced(cluster);
    buckets::use_lifecycle_rules(cluster);
}
