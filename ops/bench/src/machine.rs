//! Reads from `/proc` what processes use of the machine, and prepares its memory and page cache for a measurement.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use procfs_core::FromRead as _;
use procfs_core::process::{Stat, StatM};
use rustix::fs::{Mode, OFlags};

/// CPU time and memory that one process uses.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
pub(crate) struct Usage {
    /// CPU seconds since its start, user and system.
    pub(crate) cpu_seconds: f64,
    /// Resident memory, bytes.
    pub(crate) resident_bytes: u64,
}

/// Returns what the process `pid` has used so far.
pub(crate) fn usage(pid: u32) -> Result<Usage> {
    let stat = Stat::from_file(format!("/proc/{pid}/stat")).with_context(|| format!("process {pid} has exited"))?;
    let pages = StatM::from_file(format!("/proc/{pid}/statm"))?.resident;
    Ok(Usage {
        cpu_seconds: (stat.utime + stat.stime) as f64 / rustix::param::clock_ticks_per_second() as f64,
        resident_bytes: pages * rustix::param::page_size() as u64,
    })
}

/// Returns the nodes of a cluster made by `ops/cluster`, with their process ids.
pub(crate) fn cluster_processes(dir: &Path) -> Result<Vec<(String, u32)>> {
    let process = |node: &str| Ok((node.to_owned(), node_pid(dir, node)?));
    cluster_nodes(dir)?.lines().map(process).collect()
}

/// Returns the names of the nodes of the cluster in `dir`, one on each line. Fails if there is no cluster.
pub(crate) fn cluster_nodes(dir: &Path) -> Result<String> {
    std::fs::read_to_string(dir.join("nodes")).with_context(|| {
        format!(
            "{} does not contain a cluster created by ops/cluster or gabion-local; name its directory with --cluster",
            dir.display()
        )
    })
}

/// Returns the process id of `node` of the cluster in `dir`. Fails if it does not run.
pub(crate) fn node_pid(dir: &Path, node: &str) -> Result<u32> {
    let pid = std::fs::read_to_string(dir.join(node).join("pid")).with_context(|| format!("{node} is not running"))?;
    pid.trim()
        .parse()
        .with_context(|| format!("the pid file of {node} is invalid"))
}

/// Fills `bytes` of the page cache with a file in the current directory, and frees them. A virtual machine may return memory to its host seconds after it was freed. The
/// next use of that memory is then several times slower, which must not be part of what is measured.
///
/// This does nothing where no such file can be written.
pub(crate) fn touch_free_memory(bytes: usize) {
    let Ok(unnamed) = rustix::fs::open(".", OFlags::TMPFILE | OFlags::WRONLY, Mode::WUSR) else {
        return;
    };
    // The kernel takes memory in pieces as large as the writes, and small pieces would leave the large ones untouched.
    let (mut file, piece) = (std::fs::File::from(unnamed), vec![1; 2 << 20]);
    let _ = (0..bytes.div_ceil(piece.len())).try_for_each(|_| file.write_all(&piece));
}

/// Drops the chunkservers' data files from the page cache, so that the next read of them comes from the disk.
pub(crate) fn make_cluster_cold(dir: &Path) -> Result<()> {
    // The servers may delete files at any time.
    let is_gone = |error: &std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
    let mut found = false;
    for entry in walkdir::WalkDir::new(dir) {
        let entry = match entry {
            Err(error) if error.io_error().is_some_and(is_gone) => continue,
            entry => entry.context("cannot list the chunkservers' files")?,
        };
        let is_data = entry.path().components().any(|part| part.as_os_str() == "data");
        if is_data && entry.file_type().is_file() {
            match crate::roofline::make_cold(entry.path()) {
                Err(error) if is_gone(&error) => {}
                Err(error) => return Err(error).with_context(|| format!("cannot evict {}", entry.path().display())),
                Ok(()) => found = true,
            }
        }
    }
    anyhow::ensure!(found, "{} does not contain any chunkserver data", dir.display());
    Ok(())
}

/// Reads the file at `path` once, so that it is in the page cache.
pub(crate) fn warm(path: &Path) -> Result<()> {
    let mut file = std::io::BufReader::with_capacity(1 << 20, std::fs::File::open(path)?);
    std::io::copy(&mut file, &mut std::io::sink())?;
    Ok(())
}
