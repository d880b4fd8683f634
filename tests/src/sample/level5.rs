//! The part of the sample that needs feature level 5: storage policies, limits, grants of history, removed directories, policies of
//! S3 keys, a takeover, and ACLs.

use rustix::process::Signal;

use super::level3::buckets::gateway;
use super::level3::grants::with_key;
use super::level4::mirrors::mirror;
use super::{attempt, gabion};
use crate::cluster::Cluster;
use crate::json::{query_json, text};
use crate::mount::Mount;
use crate::s3::Key;

/// The feature level that this part of the sample needs.
pub const LEVEL: u32 = 5;

const KEY_SECRET: &str = "secret-of-the-sample";
const KEY_POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::guarded/far"}]}"#;

/// What programs do in the mount.
const SCRIPT: &str = r#"
    mkdir -m 750 acls
    setfacl -m user:1234:rx -m default:user:1234:r -m default:other::- acls
    echo inherited >acls/file
    echo linked >history/first
    ln history/first history/second
"#;

/// The checks of [`use_files`].
const CHECKS: &str = r#"
    echo new >acls/new
    for file in acls/file acls/new; do getfacl -cn $file | grep -qx user:1234:r--; done
    getfacl -cn acls | grep -qx user:1234:r-x
    test history/first -ef history/second
"#;

/// Adds everything that needs no mount, using the clusters' current programs. Call it after [`super::level4::fill`].
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster, peer: &Cluster) {
    let run = |line: &str| gabion(cluster, line, b"");
    run("mkdir -p /tiered /history/team /removed");
    run("storage set /tiered --class ssd --then hdd --after 14d");
    run("admin config set cluster.max_retention 30000d --apply");

    // A key may read the past of its directory, and is charged for its own snapshot.
    run("versions enable /history");
    gabion(cluster, "upload - /history/team/file", b"first");
    run("snapshot create /history@parent");
    gabion(cluster, "upload --force - /history/team/file", b"second");
    run("admin key grant historian /history/team --manage --history --apply");
    run("admin key limit historian --share 25 --requests 5000 --apply");
    let historian = with_key(cluster, "client", "historian");
    historian.args(["snapshot", "create", "/history/team@own"]).run().ok();

    // The masters remember the permissions of a directory that was emptied and then removed.
    run("mkdir -m 710 /removed/private");
    gabion(cluster, "upload - /removed/private/file", b"private");
    run("rm /removed/private/file");
    run("rm -r --now /removed/private");

    let policy = cluster.scratch("key-policy.json");
    std::fs::write(&policy, KEY_POLICY).expect("a file can be written");
    let secret = cluster.scratch("key-secret");
    std::fs::write(&secret, KEY_SECRET).expect("a file can be written");
    let (policy, secret) = (
        format!("--policy={}", policy.display()),
        format!("--secret-file={}", secret.display()),
    );
    let _ = gateway(cluster).add_key(&["with-policy", &policy, &secret, "--expires=2100-01-01T00:00:00Z"]);

    fill_takeover(cluster, peer);
}

fn fill_takeover(cluster: &Cluster, peer: &Cluster) {
    gabion(peer, "upload --parents - /mirrors/taken/file", b"taken over");
    gabion(peer, "admin key grant guest /mirrors/taken --write --apply", b"");
    gabion(peer, "quota set /mirrors/taken --entries 50", b"");
    mirror(
        cluster,
        peer,
        "create taken /mirrors/taken /mirrors/taken --max-lag 26h",
    )
    .ok();
    let takeover = cluster
        .operator()
        .args(["mirror", "takeover", "taken", "--except-keys=tester", "--apply"]);
    let takeover = takeover.env("GABION_PEER_MASTERS", peer.access().masters.join(","));
    takeover
        .env("GABION_PEER_KEY_FILE", peer.path().join("operator.key"))
        .run()
        .ok();
    mirror(cluster, peer, "run taken --once").ok();
}

/// Checks that everything of [`fill`] still applies, and promotes its mirror.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_all(cluster: &Cluster, peer: &Cluster) {
    let policies = attempt(cluster, "storage status /tiered").ok().text();
    assert!(policies.contains("/tiered"), "{policies}");
    let beyond_limit = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(31_000 * 24);
    let retain = format!("versions retain /versioned/locked/by-default --mode governance --until {beyond_limit}");
    attempt(cluster, &retain).fails(2, &["max_retention"]);

    let historian = |line: &str| with_key(cluster, "client", "historian").args(line.split(' ')).run();
    let listed = historian("versions list /history/team/file -o json").ok().json();
    assert_eq!(listed["versions"].as_array().map(Vec::len), Some(2), "{listed}");
    historian("cat /teams/a/notes").fails(6, &[]);
    let keys = attempt(cluster, "admin key limits").ok().text();
    assert!(keys.contains("5000") || keys.contains("5,000"), "{keys}");

    gabion(cluster, "trash restore --parents /removed/private/file", b"");
    let restored = query_json(cluster, &["stat", "/removed/private"]);
    assert_eq!(restored["entries"][0]["mode"], "0710", "{restored}");

    let s3 = gateway(cluster);
    let key = Key {
        id: "with-policy".to_owned(),
        secret: KEY_SECRET.to_owned(),
    };
    s3.request("GET", "/guarded/far").key(&key).ok();
    s3.request("GET", "/guarded/moved").key(&key).fails(403, "AccessDenied");

    peer.issue("client", "guest", "guest.key");
    gabion(cluster, "mirror promote taken --apply", b"");
    let guest = cluster.gabion().env("GABION_KEY_FILE", peer.path().join("guest.key"));
    let status = query_json(cluster, &["admin", "status"]);
    let guest = guest.env("GABION_CLUSTER", text(&status, "cluster"));
    assert_eq!(
        guest.args(["cat", "/mirrors/taken/file"]).run().ok().text(),
        "taken over"
    );
    let quotas = query_json(cluster, &["quota", "get", "/mirrors/taken"]);
    let mut quotas = quotas["quotas"].as_array().expect("quotas are a list").iter();
    assert!(quotas.any(|quota| quota["limit"] == 50), "the quota was not taken over");
}

/// Writes ACLs, and a hard link in a versioned directory. Call it after [`fill`].
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill_through_mount(cluster: &Cluster) {
    run_in_mount(cluster, SCRIPT);
}

/// Checks the files of [`fill_through_mount`] through a new mount.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_files(cluster: &Cluster) {
    run_in_mount(cluster, CHECKS);
}

fn run_in_mount(cluster: &Cluster, script: &str) {
    let mut mount = Mount::start(cluster, &[]);
    mount.run(script);
    mount.end(Signal::TERM);
}
