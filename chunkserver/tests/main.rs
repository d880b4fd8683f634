//! Tests of the crate's public interface. They form one program, so that RocksDB is linked only once. The tests that start
//! servers as processes are in `processes.rs`.
//!
//! Most tests run in virtual time. Those with `#[tokio::test]` need a real file system, and no timeout decides their result.

mod builds;
mod chain;
mod common;
mod disk;
mod disks;
mod inventory;
mod log;
mod masters;
mod offline;
mod power_cuts;
mod real_time;
mod replication;
mod scrub;
mod tickets;

/// A suite whose file lies here and that nobody named above would never run, and never be missed.
#[test]
fn every_suite_is_named() {
    // Cargo runs tests where their package is now, which need not be where they were built.
    let here = "tests";
    let named = concat!(include_str!("main.rs"), include_str!("processes.rs"));
    let suite = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.expect("the directory of the suites can be read").path();
        path.file_stem().expect("it has a name").to_string_lossy().into_owned()
    };
    let suites = std::fs::read_dir(here).expect("the suites lie in the package");
    let missing: Vec<_> = suites
        .map(suite)
        .filter(|suite| !["main", "processes"].contains(&suite.as_str()))
        .filter(|suite| !named.contains(&format!("\nmod {suite};\n")))
        .collect();
    assert_eq!(missing, [""; 0], "suites that are named in neither file");
}
