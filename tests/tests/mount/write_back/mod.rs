//! `--write-back`: other clients see everything that was closed, a crash leaves a prefix of the changes, and no loss is silent.

mod crashes;
mod ending;
mod other_clients;

use std::time::Instant;

use gabion_tests::cluster::Plan;
use gabion_tests::mount::{Mount, Program};
use gabion_tests::{Cluster, DEADLINE, seconds, until};

use crate::operations::monitoring::http::metrics;

pub(super) fn small_plan() -> Plan {
    Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
}

fn small_cluster() -> Cluster {
    small_plan().start()
}

fn mount(cluster: &Cluster) -> Mount {
    Mount::start(cluster, &["--write-back"])
}

/// Creates `directory`, and returns a program that works in it as soon as its changes there are queued.
pub(super) fn program_in_delegation(cluster: &Cluster, mount: &Mount, directory: &str) -> Program {
    let leader = cluster.wait_leader();
    let commands = || metrics(cluster, &leader)[r#"gabion_master_request_duration_seconds_count{operation="command"}"#];
    let mut program = mount.program();
    program.run(&format!("mkdir('{directory}'); chdir('{directory}')"));
    until("forty changes share a few commands", DEADLINE, || {
        let before = commands();
        program.run("[(mkdir('probe'), rmdir('probe')) for _ in range(20)]");
        // The mount returns a delegation five seconds after its last change, and a slow fsync can use up that time.
        let last_change = Instant::now();
        program.run("fsync(open('.', O_RDONLY))");
        (commands() - before < 20.0 && last_change.elapsed() < seconds(2)).then_some(())
    });
    program
}

/// Evicts the only holder.
pub(super) fn evict(cluster: &Cluster) {
    let holder = || cluster.operator().args(["admin", "holder"]);
    let listed = holder().args(["list", "-o", "json"]).run().ok().json();
    let id = listed["holders"][0]["id"].to_string();
    holder().args(["evict", &id, "--apply"]).run().ok();
}
