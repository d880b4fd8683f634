//! Transfers as their users see them on long ways, and of files that change meanwhile. Those that are interrupted and go
//! on: `resume`.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use gabion_tests::cluster::{Cluster, Valves, fs_path};
use gabion_tests::command::{Tool, left_in};
use gabion_tests::load::connect;
use gabion_tests::proxy::far_away;
use gabion_tests::{DEADLINE, MIB, content, scaled, until};

use super::equal_crc::record;
use rustix::process::Signal;

/// From a client to a server, or back.
const WAY: Duration = Duration::from_millis(20);

/// TCP connections of a process.
fn connections(process: u32) -> usize {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let all: BTreeSet<&str> = table
        .lines()
        .filter_map(|line| line.split_whitespace().nth(9))
        .collect();
    let Ok(open) = std::fs::read_dir(format!("/proc/{process}/fd")) else {
        return 0;
    };
    let targets = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    let inode = |target: std::path::PathBuf| {
        let target = target.to_string_lossy().into_owned();
        target.strip_prefix("socket:[")?.strip_suffix(']').map(str::to_owned)
    };
    targets
        .filter_map(inode)
        .filter(|inode| all.contains(inode.as_str()))
        .count()
}

/// Runs a transfer to its end, and returns the most connections that it was seen to have.
fn watched(cluster: &Cluster, tool: Tool) -> usize {
    let mut running = tool.start();
    let mut most = 0;
    until("it ends", DEADLINE, || {
        most = most.max(connections(running.id()));
        (!running.is_running()).then_some(())
    });
    cluster.assert_stored(running.wait());
    most
}

/// Many small files over a long way: each costs several journeys, so that one after the other they would take minutes.
/// They go side by side, and share a connection to each server.
#[test]
fn many_small_files_go_side_by_side_over_few_connections() {
    let mut cluster = Cluster::plan().masters(1).prepare();
    let servers: Vec<_> = cluster.masters().into_iter().chain(cluster.chunkservers()).collect();
    let mut data_paths = Vec::new();
    for (number, server) in servers.iter().enumerate() {
        let listen = cluster.spare_address(number as u16);
        cluster.advertise(server, &listen);
        let in_flight = far_away(cluster.runtime(), &listen, &cluster.node(server).address, WAY);
        if cluster.node(server).raft_address.is_none() {
            data_paths.push(in_flight);
        }
    }
    cluster.start_all();
    cluster.wait_ready();
    let count = scaled(300, 5_000);
    let here = cluster.scratch("here");
    for number in 0..count {
        let directory = here.join(format!("d{}", number % 10));
        std::fs::create_dir_all(&directory).unwrap();
        content::file(&directory.join(format!("f{number}")), number, 4096);
    }
    let assert_shared = |what: &str, most: usize| {
        let peak = data_paths.iter().map(|path| path.take_peak()).max().unwrap();
        eprintln!("{what}: up to {peak} bytes in flight to one chunkserver, {most} connections");
        assert!(peak >= 4 * 4096, "{what}: the files waited for one another");
        // One to each server, and another where one was given up or is dialed anew.
        assert!((2..=2 * servers.len()).contains(&most), "{what}: {most} connections");
    };
    let upload = cluster.gabion().args(["upload", "-r"]).arg(&here).arg("/t");
    assert_shared("upload", watched(&cluster, upload));
    let back = cluster.scratch("back");
    let download = cluster.gabion().args(["download", "-r", "/t"]).arg(&back);
    assert_shared("download", watched(&cluster, download));
    for number in 0..count {
        let name = format!("d{}/f{number}", number % 10);
        assert_eq!(std::fs::read(back.join(name)).unwrap(), content::bytes(number, 4096));
    }
    cluster.assert_clean();
}

/// Starts a cluster of one chunkserver behind a valve. A client has no other server to turn to, so it waits while the valve is
/// closed.
fn cluster_with_valve() -> (Cluster, Valves) {
    let plan = Cluster::plan().masters(1).chunkservers(1);
    let mut cluster = plan.master_tables("[cluster]\nreplicas = 1").prepare();
    let valves = cluster.start_with_valves();
    (cluster, valves)
}

/// A file that is written to while it is stored may be neither its old nor its new content, and that is told. One that only
/// grows is stored as it was.
#[test]
fn a_source_that_changes_while_it_is_read_is_told() {
    const LENGTH: u64 = 128 * MIB;
    let (cluster, valves) = cluster_with_valve();
    let upload = |name: &str, change: fn(&File) -> std::io::Result<()>| {
        let local = cluster.scratch(name);
        content::file(&local, 1, LENGTH);
        valves.close_after(2 * MIB);
        let tool = cluster.gabion().args(["upload", "--chunk-size", "1MiB"]).arg(&local);
        let running = tool.arg(format!("/{name}")).start();
        valves.await_closed();
        change(&File::options().read(true).write(true).open(&local).unwrap()).unwrap();
        valves.open();
        (running.wait(), local)
    };
    let (grown, local) = upload("log", |file| file.write_all_at(b"more", LENGTH));
    assert!(grown.ok().stderr.contains("log grew during the upload"));
    File::options()
        .write(true)
        .open(&local)
        .unwrap()
        .set_len(LENGTH)
        .unwrap();
    cluster.gabion().arg("check").arg(&local).arg("/log").run().ok();

    let (changed, local) = upload("source", |file| file.write_all_at(b"other", 0));
    changed.fails(4, &["source", "changed during the upload", "a mix of old and new"]);
    // And what is compared afterwards is found to differ.
    cluster
        .gabion()
        .arg("check")
        .arg(&local)
        .arg("/source")
        .run()
        .fails(8, &[]);

    // The upload stores a change that it has yet to reach, so it must not record the hash of the former content.
    let (ahead, local) = upload("ahead", |file| file.write_all_at(b"other", LENGTH / 2));
    ahead.ok();
    cluster.gabion().arg("check").arg(&local).arg("/ahead").run().ok();

    // Neither the CRC nor the modification time shows this change.
    let (torn, _) = upload("torn", |file| {
        let (modified, mut bytes) = (file.metadata()?.modified()?, [0; 8]);
        for offset in [0, LENGTH / 2] {
            file.read_exact_at(&mut bytes, offset)?;
            let masks = std::iter::zip(record(1, 8), record(2, 8));
            let changed = std::iter::zip(bytes, masks).map(|(byte, (one, other))| byte ^ one ^ other);
            file.write_all_at(&Vec::from_iter(changed), offset)?;
        }
        file.set_modified(modified)
    });
    torn.fails(4, &["torn", "changed during the upload"]);

    let (cut, _) = upload("short", |file| file.set_len(MIB));
    cut.fails(4, &["short", "was truncated", "from 134217728 to 1048576 bytes"]);
    assert!(cluster.stat("/short").is_none());
}

/// A file of the cluster that changes while it is fetched is fetched as it was, or not at all.
#[test]
fn a_file_that_changes_while_it_is_fetched_is_never_mixed() {
    let (cluster, valves) = cluster_with_valve();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let length = 96 * MIB;
    let local = cluster.scratch("source");
    content::file(&local, 1, length);
    let old = std::fs::read(&local).unwrap();
    let downloads = cluster.scratch("downloads");
    std::fs::create_dir(&downloads).unwrap();
    let mut told = 0;
    for round in 0..scaled(2, 20) {
        let upload = cluster.gabion().args(["upload", "--force", "--chunk-size", "1MiB"]);
        cluster.assert_stored(upload.arg(&local).arg("/f").run());
        let file = cluster.runtime().block_on(client.open_file(&fs_path("/f"))).unwrap();
        let target = downloads.join("f");
        valves.close_after(4 * MIB);
        let mut running = cluster.gabion().args(["download", "/f"]).arg(&target).start();
        valves.await_closed();
        running.signal(Signal::STOP);
        valves.open();
        // Its beginning and its end.
        let mut new = old.clone();
        for offset in [0, length - 3 * MIB] {
            let bytes = content::bytes(100 + round, MIB);
            let at = offset as usize;
            new[at..at + bytes.len()].copy_from_slice(&bytes);
            cluster.runtime().block_on(file.write_at(offset, bytes)).unwrap();
        }
        running.signal(Signal::CONT);
        let outcome = running.wait();
        if outcome.code() == 0 {
            let fetched = std::fs::read(&target).unwrap();
            assert!(fetched == old, "round {round}: it is not what it was");
            std::fs::remove_file(&target).unwrap();
        } else {
            told += 1;
            outcome.fails(4, &["/f", "modified while it was being read", "read the file again"]);
        }
        assert_eq!(left_in(&downloads), [], "something was left behind");
        let fetched = cluster.gabion().args(["cat", "/f"]).run().ok();
        assert!(fetched.stdout == new, "the next reader sees all of it");
    }
    assert!(told > 0, "no download noticed the change");
}
