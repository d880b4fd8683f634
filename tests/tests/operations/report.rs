//! `gabion admin report` says what is wrong, also without a leader, and gives away neither keys nor file names.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::{Access, Cluster};
use gabion_tests::command::Outcome;
use gabion_tests::{DEADLINE, MIB, damage, until};

/// Every name and value that a user chooses in this test contains this word.
const SECRET: &str = "canary";

#[track_caller]
fn assert_private(cluster: &Cluster, report: &Outcome) {
    let text = report.text();
    assert!(!text.contains(SECRET), "{text}");
    let keys = damage::files(cluster.path(), |path| path.extension().is_some_and(|end| end == "key"));
    assert!(keys.len() >= 6, "{keys:?}");
    for (path, _) in keys {
        let file: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        assert!(!text.contains(file["key"].as_str().unwrap()), "{}", path.display());
    }
}

#[test]
fn a_report_has_the_trouble_and_no_secrets() {
    let mut cluster = Cluster::plan().start();
    let content = SECRET.repeat(MIB as usize / 4);
    for line in [
        "mkdir /canary-directory",
        "upload --replicas 1 - /canary-directory/canary-file",
        "ln -s canary-target /canary-link",
        "xattr set /canary-directory user.canary canary-value",
        "quota set /canary-directory --entries 100",
        "snapshot create /canary-directory@canary-snapshot",
        "rm /canary-link",
    ] {
        let _ = cluster
            .operator()
            .args(line.split(' '))
            .run_with(content.as_bytes())
            .ok();
    }
    // Damage is the likeliest way for a file's name to get into a finding or an event.
    let chunk = *cluster
        .chunks_of([&"/canary-directory/canary-file".to_owned()])
        .first()
        .unwrap();
    damage::flip_bit(&cluster.chunk_file(&cluster.holders(chunk)[0], chunk).unwrap(), MIB);
    let scrub = cluster
        .operator()
        .args(["admin", "scrub", "start", "/canary-directory"]);
    let _ = scrub.run().fails(7, &["canary-file"]);

    let report = until("the report has the damage as an event", DEADLINE, || {
        let report = cluster.operator().args(["admin", "report"]).run();
        assert_private(&cluster, &report);
        // The overview may be a second older than the events.
        let is_complete = |report: &serde_json::Value| {
            report["events"].to_string().contains("CHUNKS_MISSING") && report["health"]["health"] == "error"
        };
        (report.code() == 0).then(|| report.json()).filter(is_complete)
    });
    assert_eq!(report["status"]["masters"][0]["version"], env!("CARGO_PKG_VERSION"));
    for list in [
        "/raft/masters",
        "/servers",
        "/scrub/servers",
        "/inventory/servers",
        "/upgrade/servers",
    ] {
        assert_eq!(report.pointer(list).unwrap().as_array().unwrap().len(), 3, "{list}");
    }
    assert!(
        report["settings"]["settings"].to_string().contains("timing.lost"),
        "{report}"
    );
    assert!(report["disks"]["disks"].is_array(), "{report}");
    let _ = cluster.gabion().args(["admin", "report"]).run().fails(6, &["operator"]);

    cluster.kill("m1");
    cluster.kill("m2");
    let survivor = Access {
        masters: vec![cluster.node("m3").address.clone()],
        key_file: cluster.path().join("operator.key"),
        ..cluster.access()
    };
    let report = until("the survivor knows that there is no leader", DEADLINE, || {
        let tool = survivor.tool(&cluster.program("gabion"));
        let report = tool.args(["admin", "report", "--wait", "3s"]).run();
        // A part that has timed out is missing, and then names no leader either.
        let parts = report.json();
        let has_answered = ["health", "events", "status_of_m3"]
            .iter()
            .all(|part| !parts[*part].is_null());
        (has_answered && parts["health"]["leader"].is_null()).then_some(report)
    });
    assert_private(&cluster, &report);
    let report = report.fails(8, &["status_of_m1", "raft"]).json();
    assert!(
        report["health"]["findings"].to_string().contains("NO_LEADER"),
        "{report}"
    );
    assert!(report["events"].to_string().contains("CHUNKS_MISSING"), "{report}");
    assert_eq!(report["status_of_m3"]["servers"].as_array().unwrap().len(), 3);
    let why = report["missing"]["status_of_m1"].as_str().unwrap();
    assert!(why.contains("UNREACHABLE"), "{why}");
}
