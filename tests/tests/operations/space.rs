//! The commands that explain the use of space. The state machine's tests compare their figures with a model.

use gabion_tests::command::Outcome;
use gabion_tests::{Cluster, DEADLINE, MIB, content, until};
use serde_json::json;

use super::monitoring::http::shows;

#[track_caller]
fn run(cluster: &Cluster, words: &str) -> Outcome {
    cluster.operator().args(words.split(' ')).run().ok()
}

fn upload(cluster: &Cluster, path: &str, mebibytes: u64) {
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", path]);
    cluster.assert_stored(upload.run_with(&content::bytes(1, mebibytes * MIB)));
}

#[test]
fn only_operators_list_quotas() {
    let cluster = Cluster::borrowed();
    run(&cluster, "mkdir /b /a");
    upload(&cluster, "/a/f", 1);
    run(&cluster, "quota set /b --entries 5");
    run(&cluster, "quota set /a --bytes 4MiB");
    let expected = json!([
        { "directory": "/a", "of": "bytes", "limit": 4 * MIB, "used": MIB, "reserved": 0, "left": 3 * MIB, "percent": 25 },
        { "directory": "/b", "of": "entries", "limit": 5, "used": 0, "reserved": 0, "left": 5, "percent": 0 },
    ]);
    assert_eq!(run(&cluster, "quota list -o json").json()["quotas"], expected);
    assert!(run(&cluster, "quota list").text().contains("3.0 MiB  25 %  /a\n"));
    let refused = cluster.gabion().args(["quota", "list"]).run();
    assert!(
        refused.code() != 0 && refused.stderr.contains("operator key"),
        "{refused}"
    );
}

#[test]
fn the_command_the_metrics_and_the_page_show_what_fills_the_disks() {
    let cluster = Cluster::plan().masters(1).start();
    run(&cluster, "mkdir /salaries");
    run(&cluster, "quota set /salaries --bytes 1GiB");
    upload(&cluster, "/salaries/replaced", 3);
    for name in ["one", "two"] {
        run(&cluster, &format!("snapshot create /salaries@{name}"));
    }
    run(&cluster, "rm --now /salaries/replaced");
    upload(&cluster, "/salaries/live", 1);
    upload(&cluster, "/salaries/trashed", 2);
    run(&cluster, "rm /salaries/trashed");

    let freed = |names: &str| run(&cluster, &format!("snapshot rm -n -o json {names}")).json()["bytes_freed"].clone();
    assert_eq!(freed("/salaries@one"), 0);
    assert_eq!(freed("/salaries@one /salaries@two"), 3 * MIB);
    let missing = cluster.operator().args(["snapshot", "rm", "-n", "/salaries@three"]);
    missing.run().fails(3, &["three"]);

    let report = until("the first count has ended", DEADLINE, || {
        let outcome = cluster.operator().args(["admin", "space", "-o", "json"]).run();
        (outcome.code() == 0).then(|| outcome.json())
    });
    let parts = ["files", "trash", "snapshots"].map(|part| report["parts"][part].clone());
    assert_eq!(parts, [MIB, 2 * MIB, 3 * MIB]);
    let tree = run(&cluster, "admin space / -o json").ok().json();
    assert_eq!(tree["directories"][0]["path"], "/salaries");
    assert_eq!(
        ["files", "trash", "snapshots"].map(|part| tree["directories"][0]["parts"][part].clone()),
        parts
    );
    let mistyped = cluster.operator().args(["admin", "space", "/typo"]);
    mistyped.run().fails(3, &["/typo"]);
    assert!(run(&cluster, "admin space").text().contains("A forecast needs 7 days"));
    let series = ["{part=\"snapshots\"} 3145728", "gabion_quotas{state=\"ok\"} 1"];
    shows(&cluster, "m1", "/metrics", 200, &series);
    let page = shows(&cluster, "m1", "/", 200, &["<span>3.0 MiB</span>", "1 quota"]);
    assert!(!page.body.contains("salaries"));
}
