//! File locks across machines: two programs never hold conflicting locks, the next holder sees what the previous one wrote, and
//! a program that has lost its lock changes nothing.

mod calls;
mod contention;
mod eviction;
mod scope;
mod shared_memory;

use gabion_tests::Cluster;
use gabion_tests::command::Outcome;
use gabion_tests::mount::{Mount, Program};
use serde_json::Value;

/// Returns a program that has all of the module `fcntl` too, and has opened `name` as `f`.
fn program_with(mount: &Mount, name: &str) -> Program {
    let mut program = mount.program();
    program.run(&format!(
        "from fcntl import *; f = open('{name}', O_RDWR | O_CREAT, 0o666)"
    ));
    program
}

/// Runs `gabion admin` with the words of `line`.
fn admin(cluster: &Cluster, line: &str) -> Outcome {
    cluster.operator().arg("admin").args(line.split_whitespace()).run()
}

/// Returns the holders that have a lock on `path`, or all of them if that is empty.
fn holders(cluster: &Cluster, path: &str) -> Vec<Value> {
    let listed = admin(cluster, &format!("holder list -o json {path}")).ok().json();
    listed["holders"].as_array().unwrap().clone()
}
