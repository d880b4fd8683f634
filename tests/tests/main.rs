//! All suites as one program, because a program is linked once: nearly all of one is the client library and what it rests
//! on, the same in each.
//!
//! A suite is a module, and is run by its name: `cargo test --release -p gabion-tests repair::`, one test by its own name.
//! Each test brings the clusters it needs, and no test changes anything of the process that runs them all (its environment,
//! limits, working directory): the next one would inherit it.

mod access;
mod addresses;
mod append;
mod bad_input;
mod balance;
mod batches;
mod chunkservers;
mod clocks;
mod common;
mod configuration;
mod copies;
mod damage;
mod disasters;
mod disks;
mod downloads;
mod drain;
mod edits;
mod examples;
mod filters;
mod followers;
mod full_disk;
mod garbage;
mod health;
mod holes;
mod imports;
mod interrupt;
mod inventory;
mod large_directory;
mod late_orders;
mod leader;
mod leases;
mod levels;
mod links;
mod local;
mod manual;
mod merge;
mod mistakes;
mod monitoring;
mod mount;
mod names;
mod object_store;
mod once;
mod quiet;
mod quotas;
mod reclaim;
mod records;
mod released;
mod released_programs;
mod renamed;
mod repair;
mod report;
mod restart;
mod resume;
mod s3;
mod s3_clients;
mod scrub;
mod serial;
mod settings;
mod setup;
mod sizes;
mod snapshot;
mod snapshots;
mod swapped_disks;
mod sync;
mod transfers;
mod trash;
mod trees;
mod unknown_checksums;
mod upgrade;
mod verify;

/// A suite whose file lies here and that nobody named above would never run, and never be missed.
#[test]
fn every_suite_is_named() {
    // Cargo runs tests where their package is now, which need not be where they were built.
    let here = "tests";
    let named = include_str!("main.rs");
    let suite = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.expect("the directory of the suites can be read").path();
        path.file_stem().expect("it has a name").to_string_lossy().into_owned()
    };
    let suites = std::fs::read_dir(here).expect("the suites lie in the package");
    let missing: Vec<_> = suites
        .map(suite)
        .filter(|suite| suite != "main" && !named.contains(&format!("\nmod {suite};\n")))
        .collect();
    assert_eq!(missing, [""; 0], "suites that are not named in tests/tests/main.rs");
}
