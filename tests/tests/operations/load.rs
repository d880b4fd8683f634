//! An operator sees who loads the leader. The figures themselves are checked in virtual time.

use gabion_tests::{Cluster, DEADLINE, until};

#[test]
fn top_names_the_busy_directory_to_operators_only() {
    let cluster = Cluster::borrowed();
    let _ = cluster.gabion().args(["mkdir", "-p", "/teams/a/data"]).run().ok();
    until("top shows the listing", DEADLINE, || {
        let _ = cluster.gabion().args(["list", "/teams/a/data"]).run().ok();
        let report = cluster
            .operator()
            .args(["top", "-n", "100", "-o", "json"])
            .run()
            .ok()
            .json();
        let mut rows = report["directories"].as_array()?.iter();
        rows.any(|row| row["name"] == "/teams/a" && row["requests"].as_u64() > Some(0))
            .then_some(())
    });
    let table = cluster.operator().args(["top"]).run().ok().text();
    assert!(
        ["KEY", "MACHINE", "DIRECTORY", "REQUESTS/S"]
            .iter()
            .all(|heading| table.contains(heading)),
        "{table}"
    );
    let _ = cluster.gabion().args(["top"]).run().fails(6, &["WRONG_ROLE"]);
}
