//! A new cluster is closed, and an open one says so.

use std::os::unix::fs::PermissionsExt as _;

use gabion_tests::{Cluster, DEADLINE, until};

use super::{User, operate};

#[test]
fn a_client_key_of_a_new_cluster_has_no_access_until_it_gets_a_grant() {
    let cluster = Cluster::plan().masters(1).closed().start();
    let intern = User::new(&cluster, "client", "intern");
    operate(&cluster, "mkdir /hr");
    for line in ["list /hr", "upload - /hr/f", "upload - /f", "rm -r --now /hr"] {
        intern.may_not(&cluster, line);
    }
    operate(&cluster, "admin key grant intern /hr --write --apply");
    intern.may(&cluster, "upload - /hr/f");
    intern.may_not(&cluster, "rm --now /hr/f");
    intern.may(&cluster, "rm /hr/f");
    intern.may_not(&cluster, "trash empty --force");

    operate(&cluster, "admin key default full --apply");
    let finding = cluster.await_finding("GRANTS_UNPROTECTED", 8);
    assert!(finding.to_string().contains("admin key default none"), "{finding}");
    operate(&cluster, "admin key default none --apply");
    cluster.await_no_finding("GRANTS_UNPROTECTED");
}

#[test]
fn other_users_of_a_server_cannot_read_its_metadata() {
    let mut cluster = Cluster::plan().masters(1).start();
    let directories = [("m1", "raft"), ("m1", "state"), ("m1", "snapshots"), ("c1", "index")]
        .map(|(node, name)| cluster.node(node).dir.join(name));
    let modes = || {
        directories
            .each_ref()
            .map(|dir| dir.metadata().unwrap().permissions().mode() & 0o777)
    };
    assert_eq!(modes(), [0o700; 4]);

    cluster.kill_all();
    for dir in &directories {
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    cluster.start_all();
    until("the servers have closed their directories", DEADLINE, || {
        (modes() == [0o700; 4]).then_some(())
    });
}
