//! `gabion mount`: programs work in it as on a local disk, and under faults they see a pause or a true error, never a wrong byte
//! or a silent loss. Needs root and `/dev/fuse`.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

/// Skips the test unless this machine can mount and has these tools.
macro_rules! needs {
    ($($tool:literal),*) => {
        if !gabion_tests::mount::is_possible(&[$($tool),*]) {
            return;
        }
    };
}

mod calls;
mod containers;
mod costs;
mod differential;
mod exercisers;
mod faults;
mod file_server;
mod full_cluster;
mod handover;
mod kernel_versions;
mod leases;
mod locks;
mod memory;
mod mounting;
mod notices;
mod past;
mod paths;
mod posix;
mod programs;
mod removed_files;
mod restarts;
mod restic;
mod restored_links;
mod restores;
mod sharing;
mod top;
mod versions;
mod write_back;
