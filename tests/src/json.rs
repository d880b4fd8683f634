//! Reads the JSON output of the command line.

use serde_json::Value;

use crate::cluster::Cluster;

/// Runs `gabion` as an operator, and returns its JSON document.
pub(crate) fn query_json(cluster: &Cluster, arguments: &[&str]) -> Value {
    cluster
        .operator()
        .args(arguments)
        .args(["-o", "json"])
        .run()
        .ok()
        .json()
}

pub(crate) fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field]
        .as_str()
        .unwrap_or_else(|| panic!("{field} is no text in {value}"))
}
