//! The directories of a chunkserver share a disk, or are the same directory.

use gabion_tests::{Cluster, DEADLINE, until};

use super::{admin, assert_mentions, await_healthy, configure, dirs, upload};

#[test]
fn health_names_chunkservers_that_share_a_disk() {
    let mut cluster = Cluster::plan().masters(1).prepare();
    for name in ["c1", "c3"] {
        configure(&cluster, name, |settings| drop(settings.remove("allow_shared_disks")));
    }
    cluster.start_all();
    let finding = cluster.await_finding("DISK_SHARED", 8);
    assert_mentions(&finding, "details", &["c1", "c3", "same disk"]);
    assert_eq!(finding["count"], 1, "{finding}");
}

#[test]
fn directories_on_one_disk_count_once_with_a_warning() {
    let mut cluster = Cluster::plan().masters(1).prepare();
    let outer = cluster.node("c2").dir.clone();
    let (beside, nested) = (cluster.path().join("beside"), outer.join("nested"));
    configure(&cluster, "c2", |settings| {
        settings["dirs"] = dirs(&[&outer, &beside, &nested]);
        settings.remove("allow_shared_disks");
    });
    let checked = cluster.server_tool("c2").arg("--check-config").run().ok();
    assert_eq!(checked.stderr.matches("same file system").count(), 2, "{checked}");
    cluster.start_all();
    cluster.wait_ready();
    let assert_counted_once = |cluster: &Cluster| {
        let load = |name: &str| {
            cluster
                .status()
                .servers
                .into_iter()
                .find(|server| server.name == name)
                .unwrap()
                .load
        };
        let (one, three) = (load("c1"), load("c2"));
        assert_eq!((three.disks_ok, three.bytes_total), (3, one.bytes_total));
        assert!(three.bytes_free <= three.bytes_total);
    };
    assert_counted_once(&cluster);
    let finding = cluster.await_finding("DISK_SHARED", 8);
    assert_mentions(&finding, "subjects", &["beside", "nested"]);
    assert!(cluster.node("c2").process().log().contains("same file system"));
    let listed = admin(&cluster, "disk list");
    assert!(format!("{listed}").contains("same file system"), "{listed}");
    cluster.assert_stored(upload(&cluster, "/f", 3));

    cluster.stop("c2");
    configure(&cluster, "c2", |settings| {
        drop(settings.insert("allow_shared_disks".into(), true.into()))
    });
    cluster.start("c2");
    cluster.wait_ready();
    await_healthy(&cluster);
    assert_counted_once(&cluster);
    cluster.assert_clean();
}

#[test]
fn a_directory_that_is_named_twice_through_a_symlink_is_refused() {
    let cluster = Cluster::plan().prepare();
    let (dir, link) = (cluster.node("c1").dir.clone(), cluster.scratch("link"));
    std::fs::create_dir(&dir).unwrap();
    std::os::unix::fs::symlink(&dir, &link).unwrap();
    configure(&cluster, "c1", |settings| settings["dirs"] = dirs(&[&dir, &link]));
    for flags in [&["--check-config"][..], &[]] {
        let outcome = cluster.server_tool("c1").args(flags).run();
        outcome.fails(
            2,
            &["link: it is the same directory as", "remove one of the two directories"],
        );
    }
}

/// The first start writes the cluster of the key into the empty directories. The next error must give a way out.
#[test]
fn a_chunkserver_with_the_key_of_another_cluster_joins_once_it_has_the_right_one() {
    let (mut cluster, other) = (Cluster::plan().masters(1).prepare(), Cluster::plan().prepare());
    cluster.start("m1");
    let wrong_key = format!("key_file={}", other.path().join("c1.key").display());
    let outcome = cluster.server_tool("c1").args(["--set", &wrong_key]).run();
    outcome.fails(6, &["WRONG_CLUSTER", "key file"]);
    let outcome = cluster.server_tool("c1").run();
    outcome.fails(6, &["it belongs to cluster", "empty the directory"]);
    std::fs::remove_dir_all(&cluster.node("c1").dir).unwrap();
    cluster.start("c1");
    until("c1 joins", DEADLINE, || {
        cluster.assert_all_run();
        cluster.status().servers.pop()
    });
}
