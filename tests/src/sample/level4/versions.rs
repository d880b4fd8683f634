//! Versioned directories with each kind of setting, version and lock.

use serde_json::Value;

use super::buckets::RETAINED_UNTIL;
use crate::KIB;
use crate::cluster::Cluster;
use crate::json::{query_json, text};
use crate::sample::{attempt, bytes, gabion};

/// The versioned directories.
pub const DIRECTORIES: [&str; 3] = ["/versioned/plain", "/versioned/suspended", "/versioned/locked"];

/// Uploads a file whose content follows from its length, so that each version can be checked.
fn upload(cluster: &Cluster, name: &str, len: u64) {
    let line = format!("upload --parents --force - /versioned/{name}");
    gabion(cluster, &line, &bytes(len, len));
}

/// Returns the versions at and below `path`. The newest version of each file comes first.
pub(crate) fn list(cluster: &Cluster, path: &str) -> Vec<Value> {
    let listed = query_json(cluster, &["versions", "list", path]);
    listed["versions"].as_array().expect("versions are a list").clone()
}

pub(super) fn fill(cluster: &Cluster) {
    let run = |line: &str| gabion(cluster, line, b"");
    run(&format!("mkdir -p {}", DIRECTORIES.join(" ")));

    // This file predates versioning, so it becomes the `null` version.
    upload(cluster, "plain/replaced", 10);
    run("versions enable /versioned/plain");
    for (name, len) in [
        ("plain/replaced", 200 * KIB),
        ("plain/replaced", 11),
        ("plain/sub/removed", 12),
        ("plain/moved", 13),
        ("plain/draft", 14),
    ] {
        upload(cluster, name, len);
    }
    run("rm /versioned/plain/sub/removed");
    run("mv /versioned/plain/moved /versioned/plain/sub/arrived");
    gabion(cluster, "append - /versioned/plain/draft", b"in place");

    run("versions enable /versioned/suspended");
    upload(cluster, "suspended/file", 20);
    run("versions suspend /versioned/suspended");
    upload(cluster, "suspended/file", 21);

    run("versions enable /versioned/locked --object-lock");
    for mode in ["governance", "compliance"] {
        upload(cluster, &format!("locked/{mode}"), 30);
        run(&format!(
            "versions retain /versioned/locked/{mode} --mode {mode} --until {RETAINED_UNTIL}"
        ));
    }
    upload(cluster, "locked/held", 31);
    run("versions hold /versioned/locked/held");
    run("rm /versioned/locked/compliance");
    run("versions enable /versioned/locked --object-lock --mode governance --days 30");
    upload(cluster, "locked/by-default", 32);
}

/// Restores every old version, and checks that the settings and the locks still apply.
pub(super) fn use_all(cluster: &Cluster) {
    let run = |line: &str| attempt(cluster, line);
    let mut old = DIRECTORIES.map(|directory| list(cluster, directory)).concat();
    old.retain(|version| version["state"] == "old");
    assert_eq!(old.len(), 7, "{old:#?}");
    for (number, version) in old.iter().enumerate() {
        let (path, id) = (text(version, "path"), text(version, "version"));
        run(&format!("versions restore {path} {id} --to /versioned/{number}")).ok();
        let len = version["bytes"].as_u64().expect("a version has a length");
        let read = run(&format!("cat /versioned/{number}")).ok().stdout;
        assert!(read == bytes(len, len), "version {id} of {path} has changed");
    }

    for (name, count, mode) in [
        ("plain/replaced", 4, None),
        ("suspended/file", 2, None),
        ("locked/by-default", 2, Some("governance")),
    ] {
        upload(cluster, name, 40);
        let versions = list(cluster, &format!("/versioned/{name}"));
        assert_eq!(
            (versions.len(), versions[0]["retention_mode"].as_str()),
            (count, mode),
            "{name}"
        );
    }

    let remove_oldest = |name: &str, flag: &str| {
        let path = format!("/versioned/locked/{name}");
        let oldest = list(cluster, &path).pop().expect("the file has a version");
        run(&format!("versions rm {path} {}{flag}", text(&oldest, "version")))
    };
    let bypass = " --bypass-governance";
    for (name, flag, reason) in [
        ("compliance", bypass, "compliance mode"),
        ("held", bypass, "legal hold"),
        ("governance", "", "governance mode"),
        ("by-default", "", "governance mode"),
    ] {
        remove_oldest(name, flag).fails(4, &[reason]);
    }
    remove_oldest("governance", bypass).ok();
    run("versions hold --lift /versioned/locked/held").ok();
    remove_oldest("held", "").ok();
}
