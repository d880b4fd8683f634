//! Health is not "ok" while reads or writes keep failing, whatever the cause. A client's own mistakes do not count.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::disk::SmallDisk;
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, DEADLINE, MIB, Plan, content, until};
use serde_json::Value;

use super::monitoring::http::shows;

fn plan() -> Plan {
    let plan = Cluster::plan().masters(1).chunkservers(1);
    plan.master_tables("[cluster]\nreplicas = 1\n[timing]\nplacement_wait = \"1s\"")
}

/// Repeats `fail` until health shows the finding `code`, and returns that finding.
fn fail_until_found(cluster: &Cluster, code: &str, fail: impl Fn()) -> Value {
    until(&format!("health shows {code}"), DEADLINE, || {
        fail();
        let health = cluster.operator().args(["admin", "health", "-o", "json"]).run().json();
        let finding = health["findings"]
            .as_array()?
            .iter()
            .find(|finding| finding["code"] == code)?;
        assert_ne!(health["health"], "ok");
        Some(finding.clone())
    })
}

/// The chunkserver sends its heartbeats, but it advertises a port where nothing listens, and the leader does not probe it.
#[test]
fn failures_that_only_clients_see_are_findings() {
    let mut cluster = plan().master_tables("[health]\nprobe_addresses = false").start();
    cluster.gabion().args(["upload", "-", "/f"]).run_with(b"bytes").ok();
    cluster.stop("c1");
    cluster.advertise("c1", &cluster.spare_address(1));
    cluster.start("c1");
    let impatient = || cluster.gabion().args(["--wait", "2s"]);
    let reads = fail_until_found(&cluster, "READS_FAILING", || {
        assert_ne!(impatient().args(["cat", "/f"]).run().code(), 0);
    });
    let writes = fail_until_found(&cluster, "WRITES_FAILING", || {
        assert_ne!(impatient().args(["upload", "-", "/g"]).run_with(b"bytes").code(), 0);
    });
    for finding in [reads, writes] {
        assert!(finding["details"].to_string().contains(" on c1"), "{finding}");
    }
}

#[test]
fn refused_placements_are_a_finding_although_bytes_are_free() {
    let disk = match SmallDisk::new(96 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("refused_placements_are_a_finding_although_bytes_are_free", &why),
    };
    let plan = plan().master_tables("[cluster]\nchunk_size = \"1MiB\"");
    let cluster = plan.dir("c1", &disk.path().join("data")).start();
    let writes = fail_until_found(&cluster, "WRITES_FAILING", || {
        let upload = cluster.gabion().args(["upload", "--chunk-size", "128MiB", "-", "/f"]);
        upload.run_with(&content::bytes(1, MIB)).fails(9, &[]);
    });
    assert!(writes["summary"].to_string().contains("NO_SPACE"), "{writes}");
}

#[test]
fn a_client_s_own_mistakes_are_no_finding() {
    let cluster = plan().start();
    cluster.gabion().args(["mkdir", "/q"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "--bytes", "1KiB", "/q"])
        .run()
        .ok();
    let bytes = content::bytes(1, 10_000);
    for _ in 0..4 {
        cluster
            .gabion()
            .args(["upload", "-", "/q/f"])
            .run_with(&bytes)
            .fails(9, &[]);
        cluster
            .gabion()
            .args(["upload", "-", "/nowhere/f"])
            .run_with(&bytes)
            .fails(3, &[]);
        cluster.gabion().args(["cat", "/nothing"]).run().fails(3, &[]);
        let upload = cluster
            .gabion()
            .args(["--wait", "2s", "upload", "--replicas", "2", "-", "/f"]);
        upload.run_with(&bytes).fails(5, &[]);
    }
    let health = cluster.operator().args(["admin", "health"]).run();
    assert!(!health.text().contains("_FAILING"), "{health}");
}

#[test]
fn the_status_page_shows_backups_tls_and_erasure_coding() {
    let cluster = Cluster::plan().masters(1).chunkservers(4).plain().start();
    shows(
        &cluster,
        "m1",
        "/",
        200,
        &["<b>Never</b>", "<b>off</b>", "<b>No policy</b>"],
    );
    let operate = |words: &str| cluster.operator().args(words.split(' '));
    operate("admin backup create")
        .arg(cluster.scratch("backups"))
        .run()
        .ok();
    operate("admin tls prefer --apply").run().ok();
    operate("mkdir /cold").run().ok();
    operate("ec set /cold --scheme 2+2").run().ok();
    shows(&cluster, "m1", "/", 200, &[" ago</b>", "<b>prefer</b>", "<b>2+2</b>"]);
}
