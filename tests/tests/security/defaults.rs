//! A new cluster is closed, and an open one says so.

use gabion_tests::Cluster;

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
