//! All suites as one program, because a program is linked once: nearly all of one is the client library and what it rests
//! on, the same in each.
//!
//! The suites are modules, grouped by topic. `ops/test replication` runs a group, and `ops/test repair` one suite.
//! Each test brings the clusters it needs, and no test changes anything of the process that runs them all (its environment,
//! limits, working directory): the next one would inherit it.

mod common;
mod csi;
mod disasters;
mod erasure;
mod faults;
mod files;
mod mirrors;
mod mount;
mod moving_in;
mod namespace;
mod network;
mod object_store;
mod operations;
mod project;
mod releases;
mod replication;
mod s3;
mod s3_clients;
mod security;
mod transfers;
mod web;

use std::path::PathBuf;

/// A suite that no `mod` line names would never run, and nobody would notice.
#[test]
fn every_suite_is_named() {
    // Cargo runs tests in the current directory of their package, which need not be where they were built.
    let mut folders = vec![PathBuf::from("tests")];
    let mut missing = Vec::new();
    while let Some(folder) = folders.pop() {
        let read = |name| std::fs::read_to_string(folder.join(name)).ok();
        let Some(named) = read("main.rs").or_else(|| read("mod.rs")) else {
            continue;
        };
        for entry in std::fs::read_dir(&folder).expect("a folder of suites can be listed") {
            let path = entry.expect("a folder of suites can be listed").path();
            let is_module = path.join("mod.rs").is_file() || path.extension().is_some_and(|end| end == "rs");
            let name = path.file_stem().expect("it has a name").to_string_lossy();
            // `write.rs` is an example, which `Cargo.toml` names.
            let is_exempt = ["main", "mod"].contains(&&*name) || path.ends_with("stored_data/write.rs");
            if is_module && !is_exempt && !named.contains(&format!("mod {name};\n")) {
                missing.push(path.clone());
            }
            if path.is_dir() {
                folders.push(path);
            }
        }
    }
    assert!(missing.is_empty(), "no `mod` line names these suites: {missing:?}");
}
