//! A second process runs with the name of a chunkserver, or with a copy of its directories too.

use std::path::{Path, PathBuf};

use gabion_tests::command::{Running, Tool};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{admin, assert_mentions, assert_readable, await_healthy, second_server, small_cluster, upload};
use crate::common::kill_unless_ended;

/// Copies the directory of c2 as a snapshot of a running machine does. The copy's next start counts higher than the original's.
fn clone_c2(cluster: &mut Cluster) -> PathBuf {
    let copy = cluster.scratch("clone");
    cluster.pause("c2");
    let copying = Tool::new(Path::new("/bin/cp")).arg("-a").arg(&cluster.node("c2").dir);
    copying.arg(&copy).run().ok();
    cluster.resume("c2");
    copy
}

#[track_caller]
fn await_address_of_c2(cluster: &Cluster, address: &str) {
    until(&format!("c2 is registered at {address}"), DEADLINE, || {
        let mut servers = cluster.status().servers.into_iter();
        servers.find(|server| server.name == "c2" && server.address == address)
    });
}

/// Pauses c2, and starts a clone of it that takes its place.
fn displace_c2(cluster: &mut Cluster) -> Running {
    let (copy, address) = (clone_c2(cluster), cluster.spare_address(1));
    cluster.pause("c2");
    let clone = second_server(cluster, "c2", &copy, &address).start();
    await_address_of_c2(cluster, &address);
    cluster.wait_server("c2", true);
    clone
}

#[test]
fn a_clone_is_refused_and_the_original_keeps_serving() {
    let mut cluster = Cluster::plan().masters(1).start();
    cluster.assert_stored(upload(&cluster, "/before", 3));
    let (copy, original) = (clone_c2(&mut cluster), cluster.node("c2").address.clone());
    let own = cluster.spare_address(1);
    // A cloned machine often keeps the original's setting.
    for advertised in [&own, &original] {
        let clone = second_server(&cluster, "c2", &copy, &own).args(["--set", &format!("advertise={advertised}")]);
        clone
            .run()
            .fails(4, &["a copy of this chunkserver is running", &original]);
        let finding = cluster.await_finding("SERVER_REFUSED", 8);
        assert_mentions(&finding, "subjects", &["c2 at "]);
        await_address_of_c2(&cluster, &original);
    }
    cluster.assert_stored(upload(&cluster, "/after", 3));
    cluster.assert_all_run();
    cluster.assert_clean();

    // A server that moves to another address is not a clone.
    cluster.kill("c2");
    let moved = second_server(&cluster, "c2", &cluster.node("c2").dir, &own).start();
    await_address_of_c2(&cluster, &own);
    kill_unless_ended(moved);
}

#[test]
fn the_original_takes_its_address_back_from_a_clone_that_has_gone() {
    let mut cluster = small_cluster().start();
    let clone = displace_c2(&mut cluster);
    cluster.assert_stored(upload(&cluster, "/during", 3));
    kill_unless_ended(clone);
    cluster.resume("c2");
    await_address_of_c2(&cluster, &cluster.node("c2").address);
    until("the original has every replica", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    assert_readable(&cluster, "/during");
    cluster.assert_all_run();
}

#[test]
fn two_copies_never_keep_serving_side_by_side() {
    let mut cluster = small_cluster().start();
    let mut clone = displace_c2(&mut cluster);
    cluster.resume("c2");
    until("one of them ends", DEADLINE, || {
        (cluster.ended("c2") || !clone.is_running()).then_some(())
    });
    let (said, survivor) = if cluster.ended("c2") {
        (cluster.wait_ended("c2", DEADLINE).1, cluster.spare_address(1))
    } else {
        (clone.wait().stderr, cluster.node("c2").address.clone())
    };
    assert!(said.contains("a copy of this chunkserver"), "{said}");
    await_address_of_c2(&cluster, &survivor);
}

#[test]
fn a_second_server_with_the_same_name_is_reported() {
    let cluster = Cluster::plan().masters(1).start();
    let (number, address) = (cluster.number_of("c2"), cluster.spare_address(1));
    let twin = second_server(&cluster, "c2", &cluster.scratch("twin"), &address).start();
    let finding = cluster.await_finding("SERVER_REFUSED", 8);
    assert_mentions(&finding, "details", &[&address, "this name is already in use"]);
    assert!(kill_unless_ended(twin).stderr.contains("its own name and key"));
    await_healthy(&cluster);
    assert_eq!(cluster.number_of("c2"), number);
    assert!(admin(&cluster, "events").ok().text().contains("SERVER_REFUSED"));
}
