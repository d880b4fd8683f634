//! `gabion-verify replicas` while chunkservers are away: what counts is whether each chunk has the replicas it should have.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::Detect;
use gabion_tests::cluster::Cluster;
use gabion_tests::command::Outcome;
use gabion_tests::files::Files;

/// Runs `gabion-verify replicas` with so much patience that it would hang if it waited for a lost server.
fn verify_without_waiting(cluster: &Cluster) -> Outcome {
    cluster
        .verify()
        .env("GABION_WAIT", "1h")
        .args(["-o", "json", "replicas"])
        .run()
}

fn kill_for_good(cluster: &mut Cluster, name: &str) {
    cluster.kill(name);
    cluster.wait_lost(name);
}

/// One of four servers dies and all is copied anew: nothing is wrong, and the dead one is named but not waited for. When the
/// next one dies there is no fourth to copy to: the replicas that are missing are a failure, also found without waiting.
#[test]
fn dead_servers_count_only_where_copies_are_missing() {
    let mut cluster = Cluster::plan()
        .masters(1)
        .chunkservers(4)
        .short_timeouts(Detect::Chunkservers)
        .start();
    let files = cluster.placing_on(&["c2", "c3", "c4"], || Files::upload(&cluster, 2, 12));
    kill_for_good(&mut cluster, "c4");
    cluster.settled();
    let whole = verify_without_waiting(&cluster).ok();
    assert_eq!(whole.json()["findings"], serde_json::json!([]), "{whole}");
    let copies = whole.json()["checked"]["copies"].as_u64().unwrap();
    assert_eq!(copies, 3 * files.chunks(&cluster).len() as u64, "{whole}");
    assert!(
        whole.stderr.contains("all good") && whole.stderr.contains("c4"),
        "{whole}"
    );

    kill_for_good(&mut cluster, "c3");
    let short = verify_without_waiting(&cluster);
    assert_eq!(short.code(), 8, "{short}");
    let report = short.json();
    let findings = report["findings"].as_array().unwrap();
    let is_expected = |finding: &serde_json::Value| finding["kind"] == "unchecked" && finding["reported"] == false;
    assert!(!findings.is_empty() && findings.iter().all(is_expected), "{short}");
    assert!(findings.iter().any(|finding| finding["server"] == "c3"), "{short}");
}
