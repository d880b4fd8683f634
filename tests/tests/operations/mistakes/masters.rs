//! The masters of a new cluster disagree about their members or their key.

use gabion_tests::{Cluster, DEADLINE, until};

use super::{admin, assert_mentions, await_healthy, configure, small_cluster};

/// Keeps only the masters with `ids` in the `members` of the master `name`.
fn list_only(cluster: &Cluster, name: &str, ids: &[i64]) {
    configure(cluster, name, |settings| {
        let members = settings["members"].as_array_mut().unwrap();
        members.retain(|member| ids.contains(&member["id"].as_integer().unwrap()));
    });
}

/// Only the chunkservers' configurations name both masters.
#[test]
fn masters_that_form_two_clusters_are_reported() {
    let mut cluster = small_cluster().masters(2).prepare();
    list_only(&cluster, "m1", &[1]);
    list_only(&cluster, "m2", &[2]);
    for name in ["m1", "c1", "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    cluster.start("m2");
    let health_of = |master: &str| {
        let operator = cluster.operator().env("GABION_MASTERS", &cluster.node(master).address);
        operator.args(["admin", "health"]).run()
    };
    let expected = format!(
        "MASTERS_SPLIT: 1 master in a separate cluster: m2 at {}",
        cluster.node("m2").address
    );
    for (master, words) in [("m1", expected.as_str()), ("m2", "error TOO_FEW_SERVERS")] {
        until(&format!("{master} reports {words}"), DEADLINE, || {
            let health = health_of(master);
            (health.code() != 0 && health.text().contains(words)).then_some(())
        });
    }
    cluster.stop("m2");
    await_healthy(&cluster);
}

#[test]
fn a_client_uses_none_of_the_separate_clusters_that_it_is_given() {
    let mut cluster = small_cluster().masters(3).prepare();
    list_only(&cluster, "m1", &[1, 2]);
    list_only(&cluster, "m2", &[1, 2]);
    list_only(&cluster, "m3", &[3]);
    for name in ["m1", "m2", "m3"] {
        cluster.start(name);
    }
    let run = |masters: &[&str], line: &str| {
        let addresses: Vec<_> = masters.iter().map(|name| cluster.node(name).address.as_str()).collect();
        let client = cluster.operator().env("GABION_MASTERS", addresses.join(","));
        // The check waits for a fraction of this.
        client.env("GABION_WAIT", "30m").args(line.split(' ')).run()
    };
    run(&["m1", "m2"], "mkdir /two").ok();
    run(&["m3"], "mkdir /one").ok();
    // Each run begins with a random master.
    for masters in [&["m1", "m2", "m3"][..], &["m3", "m1"], &["m2", "m3"]].repeat(2) {
        // The last two open no session.
        for line in [
            "mkdir /lost",
            "stat /one",
            "admin status",
            "admin health",
            "admin raft snapshot",
        ] {
            run(masters, line).fails(6, &["separate clusters", "m1 at", "m3 at"]);
        }
    }
    assert_eq!(run(&["m1"], "ls -1 /").ok().text(), "two\n");
    assert_eq!(run(&["m3"], "ls -1 /").ok().text(), "one\n");
}

#[test]
fn a_master_that_the_cluster_has_formed_without_is_reported_until_it_is_added() {
    let mut cluster = small_cluster().masters(2).prepare();
    list_only(&cluster, "m1", &[1]);
    cluster.start_all();
    let master = cluster.node("m2");
    assert_mentions(
        &cluster.await_finding("MASTER_UNUSED", 8),
        "summary",
        &[&master.address],
    );
    let (raft, client) = (master.raft_address.as_ref().unwrap(), &master.address);
    admin(&cluster, &format!("raft add 2 --raft {raft} --client {client} --apply")).ok();
    await_healthy(&cluster);
}

#[test]
fn a_master_with_the_key_of_another_cluster_is_named() {
    let (mut cluster, other) = (Cluster::plan().masters(2).prepare(), Cluster::plan().prepare());
    let wrong_key = other.path().join("root.key");
    configure(&cluster, "m2", |settings| {
        settings["key_file"] = wrong_key.to_str().unwrap().into()
    });
    cluster.start("m1");
    cluster.start("m2");
    until("m1 logs why the cluster does not begin", DEADLINE, || {
        let log = cluster.node("m1").process().log();
        log.contains("master 2 belongs to cluster").then_some(())
    });
}
