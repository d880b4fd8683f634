//! Keys with each kind of grant, revoked keys, and the audit records that they have left.

use crate::cluster::Cluster;
use crate::command::Tool;
use crate::sample::gabion;

/// The exit code of a command that the cluster denies.
const DENIED: i32 = 6;

/// Commands that need more and more rights on `/teams/a`, and one that reads outside it. Together they change nothing.
const ATTEMPTS: [&[&str]; 4] = [
    &["cat /teams/a/notes"],
    &["touch /teams/a/work/new", "rm /teams/a/work/new"],
    &["snapshot create /teams/a@attempt", "snapshot rm /teams/a@attempt"],
    &["cat /teams/b/notes"],
];

/// Each key's role and name, and which of the [`ATTEMPTS`] it is allowed.
const KEYS: [(&str, &str, [bool; 4]); 7] = [
    ("client", "ann", [true, true, true, false]),
    ("client", "ci", [true, true, false, false]),
    ("client", "auditor", [true, false, false, true]),
    ("client", "withdrawn", [false; 4]),
    ("client", "stolen", [false; 4]),
    ("client", "ungranted", [false; 4]),
    ("operator", "retired", [false; 4]),
];

/// Returns `gabion` with a key of the given role and name. The key is issued if the cluster's directory lacks it.
pub(in crate::sample) fn with_key(cluster: &Cluster, role: &str, name: &str) -> Tool {
    let file = format!("{name}.key");
    if !cluster.path().join(&file).exists() {
        cluster.issue(role, name, &file);
    }
    cluster.gabion().env("GABION_KEY_FILE", cluster.path().join(file))
}

/// Grants directories, lets the keys leave one audit record of each kind, and revokes two of them.
pub(super) fn fill(cluster: &Cluster) {
    for path in ["a/notes", "a/work/draft", "a/work/old", "a/work/loot", "b/notes"] {
        gabion(cluster, &format!("upload --parents - /teams/{path}"), path.as_bytes());
    }
    let admin = |line: &str| gabion(cluster, &format!("admin key {line} --apply"), b"");
    for line in [
        "grant tester / --manage",
        "grant ann /teams/a --manage",
        "grant ci /teams/a --write",
        "grant auditor /teams/a --read",
        "grant auditor /teams/b --read",
        "grant withdrawn /teams/a --write",
        "withdraw withdrawn /teams/a",
        "grant stolen /teams --manage",
        "default none",
    ] {
        admin(line);
    }
    for (name, line) in [
        ("ci", "mv /teams/a/work/draft /teams/a/work/final"),
        ("ci", "upload --force - /teams/a/work/final"),
        ("ci", "rm /teams/a/work/old"),
        ("ann", "trash restore /teams/a/work/old"),
        ("ann", "snapshot create /teams/a@brief"),
        ("ann", "snapshot rm /teams/a@brief"),
        ("stolen", "rm --now /teams/a/work/loot"),
    ] {
        let tool = with_key(cluster, "client", name).args(line.split(' '));
        tool.run_with(b"final").ok();
    }
    admin("revoke stolen --role client");
    admin("revoke retired --role operator");
}

/// Asserts that each key may do exactly what it was granted.
///
/// # Panics
/// If a key may do more or less.
#[track_caller]
pub fn assert_enforced(cluster: &Cluster) {
    for (role, name, allowed) in KEYS {
        let run = |line: &str| with_key(cluster, role, name).args(line.split(' ')).run();
        for (lines, is_allowed) in ATTEMPTS.into_iter().zip(allowed) {
            if is_allowed {
                lines.iter().for_each(|line| drop(run(line).ok()));
            } else {
                run(lines[0]).fails(DENIED, &[]);
            }
        }
    }
}
