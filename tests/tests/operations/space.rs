//! The commands that explain the use of space. The state machine's tests compare their figures with a model.

use gabion_tests::command::Outcome;
use gabion_tests::{Cluster, MIB, content};
use serde_json::json;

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
