//! What protects files from feature level 4 on: versions, snapshot schedules, mirrors and the check for encrypted disks.

use serde_json::{Map, Value, json};

use super::{each, tree};
use crate::cluster::Cluster;
use crate::json::{query_json, text};
use crate::sample::level4::versions;

/// The feature level from which a catalogue has this part.
pub(super) const LEVEL: u32 = 4;

/// Returns all of it, given the cluster's tree and its scheduled snapshots, the oldest first.
pub(super) fn all(cluster: &Cluster, live: &Value, scheduled: Vec<Value>) -> Value {
    let versioned = versions::DIRECTORIES
        .into_iter()
        .filter(|path| live.get(path).is_some());
    let versioned: Value = versioned.map(|path| (path, versions_in(cluster, path))).collect();

    // Schedules take more snapshots as time passes, so only the first one of each directory is listed.
    let mut first = Map::new();
    for mut snapshot in scheduled {
        first.entry(text(&snapshot, "directory")).or_insert_with(|| {
            snapshot["shows"] = tree(cluster, text(&snapshot, "path"));
            snapshot
        });
    }
    let rules = query_json(cluster, &["snapshot", "schedule", "list"])["rules"].take();

    let mut mirrors = query_json(cluster, &["mirror", "status"])["mirrors"].take();
    for mirror in mirrors.as_array_mut().expect("mirrors are a list") {
        let fields = mirror.as_object_mut().expect("a mirror is an object");
        // The lag changes by itself, and release 0.3.0 has none of the other fields.
        let omitted = [
            "lag_seconds",
            "behind",
            "error",
            "both_writable",
            "unprotected_path",
            "allowed_key",
        ];
        fields.retain(|name, _| !omitted.contains(&name.as_str()));
    }
    json!({
        "versioned": versioned,
        "schedules": each(rules, &["directory", "period", "keep_ms", "locked"]),
        "first_scheduled": first,
        "mirrors": mirrors,
        "encrypted_disks": query_json(cluster, &["admin", "config", "get", "cluster.encrypted_disks"])["value"],
    })
}

fn versions_in(cluster: &Cluster, directory: &str) -> Value {
    let mut versions = versions::list(cluster, directory);
    // A draft becomes an ordinary version after a minute.
    for version in versions.iter_mut().filter(|version| version["state"] == "draft") {
        version["state"] = "current".into();
    }
    json!({ "settings": query_json(cluster, &["versions", "status", directory]), "versions": versions })
}
