//! Files that the masters have lost come back from their chunks, once, and with notes that tell the truth.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeMap;
use std::path::Path;

use gabion_tests::cluster::Cluster;
use gabion_tests::command::Tool;
use gabion_tests::files::assert_right;
use gabion_tests::{MIB, content};
use serde_json::Value;

fn upload(cluster: &Cluster, path: &str, seed: u64, len: u64) -> (String, Vec<u8>) {
    let (bytes, local) = (content::bytes(seed, len), cluster.scratch("upload"));
    std::fs::write(&local, &bytes).unwrap();
    let tool = cluster
        .gabion()
        .args(["upload", "--parents", "--force", "--chunk-size", "1MiB"]);
    cluster.assert_stored(tool.arg(local).arg(path).run());
    (path.to_owned(), bytes)
}

fn read(cluster: &Cluster, path: &str) -> Vec<u8> {
    cluster.gabion().args(["cat", path]).run().ok().stdout
}

fn salvage(cluster: &Cluster) -> Tool {
    cluster.operator().args(["admin", "salvage", "--to", "/salvaged"])
}

/// Runs a salvage, and returns the record of each file by its path.
fn listed(tool: Tool) -> BTreeMap<String, Value> {
    let lines = tool.args(["-o", "jsonl"]).run().ok().text();
    let records = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    records
        .map(|record| (record["path"].as_str().unwrap().to_owned(), record))
        .collect()
}

fn copy_dir(from: &Path, to: &Path) {
    Tool::new(Path::new("cp")).arg("-a").arg(from).arg(to).run().ok();
}

/// Runs `work`, then puts the directory of the only master back to where it was before.
fn put_back_after<T>(cluster: &mut Cluster, work: impl FnOnce(&Cluster) -> T) -> T {
    let (dir, copy) = (cluster.node("m1").dir.clone(), cluster.scratch("m1"));
    cluster.stop("m1");
    copy_dir(&dir, &copy);
    cluster.start("m1");
    cluster.wait_ready();
    let done = work(cluster);
    cluster.stop("m1");
    std::fs::remove_dir_all(&dir).unwrap();
    copy_dir(&copy, &dir);
    cluster.start("m1");
    cluster.wait_ready();
    done
}

#[test]
fn files_come_back_after_the_masters_were_put_back() {
    let mut cluster = Cluster::plan().masters(1).start();
    let known = [upload(&cluster, "/known", 1, 500)];
    assert!(listed(salvage(&cluster)).is_empty());
    let mut lost = put_back_after(&mut cluster, |cluster| {
        let lengths = [2 * MIB + 5, 1, 3000, 200_000];
        let file = |(seed, len)| upload(cluster, &format!("/lost/{seed}"), seed, len).1;
        (2..).zip(lengths).map(file).collect::<Vec<_>>()
    });
    let chunk_files = cluster.chunk_files();
    let planned = listed(salvage(&cluster));
    assert_eq!(cluster.names("/"), ["known"], "that was only the plan");
    cluster
        .gabion()
        .args(["admin", "salvage", "--to", "/salvaged"])
        .run()
        .fails(6, &["operator"]);
    let into_file = cluster.operator().args(["admin", "salvage", "--to", "/known/"]).run();
    assert!(into_file.stderr.contains("it is a file"), "{into_file}");

    let kept = salvage(&cluster).args(["--apply", "--memory", "1KiB"]);
    assert_eq!(listed(kept), planned);
    let mut found: Vec<_> = planned.keys().map(|path| read(&cluster, path)).collect();
    found.sort();
    lost.sort();
    assert!(found == lost, "{planned:#?}");
    assert_eq!(cluster.chunk_files(), chunk_files, "nothing was copied");
    assert!(listed(salvage(&cluster).arg("--apply")).is_empty());
    assert_right(&cluster, &known);
    cluster.await_no_finding("CHUNKS_FORGOTTEN");
    cluster.assert_clean();
}
