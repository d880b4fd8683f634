//! What operators have set up from feature level 3 on: grants, settings, the TLS mode and erasure coding, and the audit trail.

use serde_json::{Map, Value, json};

use super::each;
use crate::cluster::Cluster;
use crate::json::{query_json, text};
use crate::sample::level3::SETTINGS;

/// Returns all of it. Keys and records are listed by name or number, so that later ones do not count as differences.
pub(super) fn all(cluster: &Cluster) -> Value {
    let admin = |arguments: &[&str]| query_json(cluster, &[&["admin"], arguments].concat());
    let mut keys = admin(&["key", "list"]);
    let listed = each(keys["keys"].take(), &["name", "role", "access", "grants"]);
    // Any other key is listed only for a while after its last use.
    let is_restricted = |key: &&Value| !key["grants"].is_null() || key["access"] == "revoked";
    let restricted = listed.as_array().expect("keys are a list").iter().filter(is_restricted);
    let restricted: Map<_, _> = restricted
        .map(|key| (format!("{} {}", text(key, "role"), text(key, "name")), key.clone()))
        .collect();

    let audit = admin(&["audit"]);
    let records = audit["records"].as_array().expect("records are a list").iter();
    let records: Map<_, _> = records
        .map(|record| (record["number"].to_string(), record.clone()))
        .collect();

    let mut settings = Map::new();
    for key in SETTINGS.map(|(key, _)| key).into_iter().chain(["cluster.locks"]) {
        let setting = admin(&["config", "get", key]);
        settings.insert(key.to_owned(), json!([setting["value"], setting["source"]]));
    }
    json!({
        "default_access": keys["default"],
        "keys": restricted,
        "audit": records,
        "settings": settings,
        "tls": admin(&["tls", "status"])["mode"],
        "erasure_policies": query_json(cluster, &["ec", "status", "/"])["policies"],
    })
}
