//! The probe that keeps Kubernetes from evicting a chunkserver while another one's restart is being repaired.

use gabion_tests::{Cluster, DEADLINE};

use crate::operations::monitoring::http::shows;

#[test]
fn a_restarted_chunkserver_waits_for_the_repair_of_all_chunks() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(3).start();
    shows(&cluster, "c1", "/repaired", 200, &[]);
    // Repair has no place for the third replica while c3 is in maintenance.
    cluster.begin_maintenance(&["c3"]);
    cluster.stop("c3");
    let upload = cluster.gabion().args(["upload", "-", "/file"]).run_with(b"text");
    upload.fails(8, &["fewer replicas than requested"]);
    cluster.start("c3");
    shows(&cluster, "c3", "/ready", 200, &[]);
    shows(&cluster, "c3", "/repaired", 503, &["waiting for the repair"]);
    shows(&cluster, "c1", "/repaired", 200, &[]);
    cluster.end_maintenance(&["c3"]);
    shows(&cluster, "c3", "/repaired", 200, &[]);
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}
