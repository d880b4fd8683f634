//! Disks of a chunkserver that fail at single calls, or are not there: what they did not keep was never acknowledged,
//! the other disks keep serving, and the failure is reported ("durable when acknowledged", "never a wrong byte").

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::{Path, PathBuf};

use gabion_protocol::messages::master::{Load, ReplicaState};
use gabion_tests::binaries::binary;
use gabion_tests::cluster::{Cluster, Plan, in_state};
use gabion_tests::disk::SmallDisk;
use gabion_tests::files::assert_right;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};
use gabion_tests::{DEADLINE, MIB, content, damage, until};

/// The server whose disk fails.
const VICTIM: &str = "c1";

/// Skips a test that needs failing system calls where there are none.
macro_rules! strace_or_skip {
    ($test:literal) => {
        if let Some(why) = syscalls::missing() {
            skip($test, &why);
            return;
        }
    };
}

type Files = Vec<(String, Vec<u8>)>;

/// Uploads files of some chunks each, and small ones: each succeeds, with all replicas or fewer.
fn upload(cluster: &Cluster, prefix: &str, count: u64) -> Files {
    let mut files = Vec::new();
    for seed in 0..count {
        let len = if seed % 2 == 0 { 5 * MIB + 77 } else { 40_000 };
        let (remote, bytes) = (format!("/{prefix}-{seed}"), content::bytes(seed + 1, len));
        let tool = cluster.gabion().args(["upload", "--chunk-size", "1MiB", "-", &remote]);
        let outcome = tool.run_with(&bytes);
        assert!([0, 8].contains(&outcome.code()), "{outcome}");
        files.push((remote, bytes));
    }
    files
}

/// Uploads files as [`upload`] does, and waits until they have all their replicas.
fn upload_whole(cluster: &Cluster, prefix: &str, count: u64) -> Files {
    let files = upload(cluster, prefix, count);
    cluster.await_whole(DEADLINE);
    files
}

/// Killed and started again, the victim has all its disks and every file is right; offline, nothing is amiss.
fn assert_whole_after_restart(cluster: &mut Cluster, files: &Files) {
    cluster.kill(VICTIM);
    cluster
        .verify()
        .arg("offline")
        .arg(&cluster.node(VICTIM).dir)
        .run()
        .ok();
    cluster.start(VICTIM);
    cluster.wait_ready();
    assert_eq!(load(cluster).disks_failed, 0);
    assert_right(cluster, files);
    cluster.assert_undamaged();
}

/// Plans a cluster whose victim also has the disk `second`. All other disks are on the same file system, because a difference in
/// utilisation would skew placement and start rebalancing.
fn two_disks(second: &Path) -> Plan {
    let mut plan = Cluster::plan().masters(1).chunkserver_lines("reserve = \"32MiB\"");
    for name in [VICTIM, "c2", "c3", "c4"] {
        plan = plan.dir(name, &second.with_file_name(name));
    }
    plan.second_dir(VICTIM, second)
}

fn load(cluster: &Cluster) -> Load {
    let servers = cluster.fresh_status().servers;
    servers.into_iter().find(|server| server.name == VICTIM).unwrap().load
}

fn victim(cluster: &Cluster) -> u32 {
    cluster.node(VICTIM).process().id()
}

/// Names of the chunks that files consist of, as far as they count on the victim.
fn counted_on_victim(cluster: &Cluster, files: &Files) -> Vec<String> {
    let servers = cluster.status().servers;
    let id = servers.iter().find(|server| server.name == VICTIM).unwrap().server;
    let extents = files.iter().flat_map(|(remote, _)| cluster.locate(remote).extents);
    let here = extents.filter(|extent| extent.replicas.iter().any(|replica| replica.server == id));
    here.map(|extent| extent.chunk.to_string()).collect()
}

fn name_of(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

/// The first sync of a chunk's file on each disk thread fails, and later ones would succeed, as the kernel does it: what
/// was written is not on the disk though a second sync says so. No such chunk is acknowledged, no such file is synced
/// again, the disk takes no new chunks, and the uploads succeed on the others. What it holds is served until others have
/// been made from it elsewhere; then it is empty.
#[test]
fn a_chunk_whose_sync_failed_is_never_acknowledged() {
    strace_or_skip!("a_chunk_whose_sync_failed_is_never_acknowledged");
    let mut cluster = Cluster::plan().masters(1).chunkservers(4).short_tokens().start();
    let mut files = cluster.placing_on(&[VICTIM, "c2", "c3"], || upload_whole(&cluster, "before", 4));
    let mut acknowledged = counted_on_victim(&cluster, &files);
    let log = cluster.scratch("strace");
    let failing = FailingCalls::begin(victim(&cluster), "disk-write", "fdatasync", "1", &[], &log);
    let mut round = 0;
    let failed = until("a sync fails", DEADLINE, || {
        let new = upload(&cluster, &format!("during-{round}"), 2);
        round += 1;
        // At once: replicas leave a failing disk as soon as there are others.
        acknowledged.extend(counted_on_victim(&cluster, &new));
        files.extend(new);
        Some(failing.failed_on()).filter(|failed| !failed.is_empty() && round >= 2)
    });
    for path in &failed {
        let tried = failing.calls().into_iter().filter(|call| call.path == *path).count();
        assert_eq!(tried, 1, "{path} was synced again");
        assert!(!acknowledged.contains(&name_of(path)), "{path} counts as a replica");
    }
    failing.end();
    until("the disk is reported failed", DEADLINE, || {
        (load(&cluster).disks_failed == 1).then_some(())
    });
    let before = damage::chunk_files(&cluster.node(VICTIM).dir);
    files.extend(upload(&cluster, "after", 4));
    let new = damage::chunk_files(&cluster.node(VICTIM).dir);
    let new: Vec<_> = new.iter().filter(|file| !before.contains(file)).collect();
    assert!(new.is_empty(), "the disk takes new chunks: {new:?}");
    cluster.assert_all_run();
    assert_right(&cluster, &files);
    // The given-up replicas go by order, and what is left is what was promised.
    until("the given-up replicas are dropped", DEADLINE, || {
        failed.iter().all(|path| !PathBuf::from(path).exists()).then_some(())
    });
    let listed = until("the disk is listed as failing", DEADLINE, || {
        let list = ["admin", "disk", "list", "-o", "json", "--server", VICTIM];
        let listed = cluster.operator().args(list).run().ok().json();
        (listed["disks"][0]["state"] == "failing").then_some(listed)
    });
    assert_eq!(
        listed["disks"][0]["directory"],
        cluster.node(VICTIM).dir.to_str().unwrap()
    );
    until("the failing disk is empty", DEADLINE, || {
        assert_right(&cluster, &files);
        (load(&cluster).chunks == 0).then_some(())
    });
    cluster.await_whole(DEADLINE);
    cluster.assert_undamaged();
    assert_whole_after_restart(&mut cluster, &files);
}

/// A sync of the index's log fails once: the disk is out of service, no sync of that log is tried again, nothing that
/// waited for it is acknowledged, and after a restart everything acknowledged is there.
#[test]
fn an_index_whose_sync_failed_ends_its_disk() {
    strace_or_skip!("an_index_whose_sync_failed_ends_its_disk");
    let mut cluster = Cluster::plan().masters(1).chunkservers(4).start();
    // Without c4, the victim gets a replica of every chunk, and no other server can replace it.
    cluster.begin_maintenance(&["c4"]);
    let mut files = upload_whole(&cluster, "before", 4);
    let log = cluster.scratch("strace");
    let failing = FailingCalls::begin(victim(&cluster), "index-writer", "fdatasync,fsync", "3", &[], &log);
    files.extend(upload(&cluster, "during", 8));
    let calls = failing.calls();
    let first = calls.iter().position(|call| call.injected);
    let first = first.unwrap_or_else(|| panic!("no sync failed: {calls:?}"));
    assert!(calls[first].path.contains("/log/"), "{:?}", calls[first]);
    assert_eq!(calls[first + 1..], [], "synced again after a failure");
    failing.end();
    until("the disk is reported failed", DEADLINE, || {
        let load = load(&cluster);
        ((load.disks_ok, load.disks_failed) == (0, 1)).then_some(())
    });
    cluster.assert_all_run();
    assert_right(&cluster, &files);
    let outcome = cluster.verify().arg("replicas").run();
    assert!(
        outcome.code() != 0 && outcome.text().contains(VICTIM),
        "replicas cannot be read: {outcome}"
    );
    cluster.end_maintenance(&["c4"]);
    assert_whole_after_restart(&mut cluster, &files);
}

/// The disk cannot read some files: readers get the right bytes from elsewhere, the replicas are set aside for good, the
/// masters say so, and good replicas take their place.
#[test]
fn a_file_that_cannot_be_read_is_set_aside() {
    strace_or_skip!("a_file_that_cannot_be_read_is_set_aside");
    let cluster = Cluster::plan().start();
    let files = upload_whole(&cluster, "f", 4);
    let paths: Vec<_> = damage::chunk_files(&cluster.node(VICTIM).dir)
        .into_iter()
        .map(|(path, _)| path.canonicalize().unwrap())
        .collect();
    // Written past the page cache, so the first reader goes to the disk; what was read before is let go of here.
    for path in &paths {
        let file = std::fs::File::open(path).unwrap();
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }
    let log = cluster.scratch("strace");
    let failing = FailingCalls::begin(victim(&cluster), "disk-read", "sendfile", "1+", &paths, &log);
    until("a read fails", DEADLINE, || {
        assert_right(&cluster, &files);
        (!failing.failed_on().is_empty()).then_some(())
    });
    let failed = name_of(&failing.failed_on()[0]);
    failing.end();
    // Not what they count now: a good replica may be on its way before anybody looks.
    until("the masters are told of the damaged replica", DEADLINE, || {
        let told = |name: &String| {
            let log = cluster.node(name).process().log();
            let line =
                |line: &str| line.contains("found a damaged replica") && line.contains(&format!("chunk={failed} "));
            log.lines().any(line)
        };
        cluster.masters().iter().any(told).then_some(())
    });
    // The disk reads again; nobody believes those replicas any more.
    let said = cluster.node(VICTIM).process().log();
    let set_aside = |line: &str| line.contains("replica quarantined") && line.contains(&format!("chunk={failed} "));
    assert!(said.lines().any(set_aside), "{failed}: {said}");
    assert_right(&cluster, &files);
    until("good replicas take their place", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    assert_right(&cluster, &files);
}

/// One of two disks is not mounted at a start: its replicas are unavailable, not absent; its mount point is no new disk;
/// the other disk serves. Mounted again, it is as if nothing had happened.
#[test]
fn a_disk_that_is_not_mounted_is_not_a_new_one() {
    let base = tempfile::tempdir().unwrap();
    let second = base.path().join("second");
    // Otherwise the masters replace the unavailable replicas before the test has looked at them.
    let plan = two_disks(&second).master_tables("[inventory]\nquiet = \"10m\"");
    let mut cluster = plan.start();
    let first = cluster.node(VICTIM).dir.clone();
    let mut files = upload_whole(&cluster, "before", 8);
    let on_second = damage::chunk_files(&second).len();
    let on_first = damage::chunk_files(&first).len();
    assert!(on_first + on_second > 0);
    // The one that holds more goes.
    let gone = if on_second >= on_first { second } else { first };
    cluster.kill(VICTIM);
    let away = gone.with_extension("away");
    std::fs::rename(&gone, &away).unwrap();
    std::fs::create_dir(&gone).unwrap();
    cluster.start(VICTIM);
    cluster.wait_ready();
    let seen = load(&cluster);
    assert_eq!((seen.disks_ok, seen.disks_failed), (1, 1));
    assert_eq!(cluster.await_finding("DISK_FAILED", 8)["count"], 1);
    let said = cluster.node(VICTIM).process().log();
    assert!(
        said.contains("not a mount point") && said.contains("--adopt-disk"),
        "{said}"
    );
    assert_right(&cluster, &files);
    files.extend(upload(&cluster, "during", 4));
    assert!(!gone.join("disk.id").exists(), "the mount point was made a disk");
    let outcome = cluster.verify().arg("replicas").run();
    assert_eq!(outcome.code(), 8, "unavailable, not damaged: {outcome}");
    assert!(outcome.text().contains("out of service"), "{outcome}");
    cluster.stop(VICTIM);
    std::fs::remove_dir_all(&gone).unwrap();
    std::fs::rename(&away, &gone).unwrap();
    cluster.start(VICTIM);
    cluster.wait_ready();
    assert_eq!((load(&cluster).disks_ok, load(&cluster).disks_failed), (2, 0));
    cluster.await_no_finding("DISK_FAILED");
    assert_right(&cluster, &files);
    cluster.assert_clean();
}

/// Health reports a swapped disk before the masters know which replicas it held, and recovers only when those are repaired.
#[test]
fn health_is_not_ok_from_the_swap_of_a_disk_until_its_replicas_are_repaired() {
    let base = tempfile::tempdir().unwrap();
    let second = base.path().join("second");
    let plan = two_disks(&second).chunkservers(4);
    let plan = plan.master_tables("[inventory]\nquiet = \"10m\"");
    let mut cluster = plan.start();
    cluster.placing_on(&[VICTIM, "c2", "c3"], || upload_whole(&cluster, "f", 4));
    assert!(!damage::chunk_files(&second).is_empty());
    cluster.stop(VICTIM);
    std::fs::remove_dir_all(&second).unwrap();
    std::fs::create_dir(&second).unwrap();
    let adopt = cluster.access().tool(&binary("gabion-chunkserver"));
    let adopt = adopt.arg("--config").arg(&cluster.node(VICTIM).config);
    adopt.arg("--adopt-disk").arg(&second).run().ok();
    cluster.start(VICTIM);
    let finding = cluster.await_finding("COUNTS_OUTDATED", 8);
    assert_eq!(
        finding["details"],
        serde_json::json!(["c1 holds fewer replicas than it should"])
    );
    for words in [
        "admin config set inventory.quiet 500ms --apply",
        "admin health --wait 100s",
    ] {
        cluster.operator().args(words.split(' ')).deadline(DEADLINE).run().ok();
    }
    cluster.verify().arg("replicas").run().ok();
}

/// The directory of a disk is removed under its running server. No request has to touch the disk for that to be noticed.
#[test]
fn a_disk_whose_directory_vanishes_is_reported_and_its_replicas_are_replaced() {
    let base = tempfile::tempdir().unwrap();
    let second = base.path().join("second");
    let cluster = two_disks(&second).chunkservers(4).start();
    let files = cluster.placing_on(&[VICTIM, "c2", "c3"], || upload_whole(&cluster, "f", 8));
    assert!(!damage::chunk_files(&second).is_empty());
    // In one step, because the server may create files meanwhile.
    std::fs::rename(&second, base.path().join("away")).unwrap();
    let finding = cluster.await_finding("DISK_FAILED", 8);
    assert!(finding.to_string().contains(second.to_str().unwrap()), "{finding}");
    until("every chunk has three intact replicas", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    assert_right(&cluster, &files);
    assert!(!second.exists());
}

/// One of a server's two disks hangs whenever it is asked for its room, as one does whose file server is out of reach. Its
/// server goes on with the other disk, and counts this one as failed. A server that asks where others wait for their turn would
/// be silent from then on.
#[test]
fn a_disk_that_does_not_tell_its_room_stops_nothing_else() {
    strace_or_skip!("a_disk_that_does_not_tell_its_room_stops_nothing_else");
    let base = tempfile::tempdir().unwrap();
    let second = base.path().join("second");
    let mut cluster = two_disks(&second).start();
    let mut files = upload(&cluster, "before", 4);
    let log = cluster.scratch("strace");
    // Each call, of whichever thread, takes ten minutes before it fails.
    let when = "1+:delay_enter=600000000";
    let _hanging = FailingCalls::begin(victim(&cluster), "", "statfs", when, &[second], &log);
    files.extend(upload(&cluster, "during", 4));
    let disks = || (load(&cluster).disks_ok, load(&cluster).disks_failed);
    until("the disk is out of service", DEADLINE, || {
        (disks() == (1, 1)).then_some(())
    });
    assert_right(&cluster, &files);
    files.extend(upload(&cluster, "after", 4));
    cluster.assert_all_run();
    assert_right(&cluster, &files);
}

/// A directory that lacks a part must not be used again. Its server says so with an exit code that no crash has, so that
/// whoever starts servers again by himself does not do it for ever.
#[test]
fn a_server_that_must_not_start_again_says_so() {
    let mut cluster = Cluster::plan().masters(1).start();
    for (node, part) in [("m1", "boot"), ("c1", "disk.id")] {
        cluster.stop(node);
        std::fs::remove_file(cluster.node(node).dir.join(part)).unwrap();
        let outcome = cluster.server_tool(node).run();
        assert_eq!(outcome.code(), 4, "{outcome}");
        assert!(outcome.stderr.contains("STALE_DIRECTORY"), "{outcome}");
    }
}

/// One of a server's two disks dies while clients write: from then on every call to it fails with EIO. No upload and no
/// read notices, the server serves on with the other disk, and what lay on the dead one is made anew. A server that ended
/// with its disk, or that went on to count what it cannot read, would break it.
#[test]
fn a_dead_disk_takes_its_chunks_along_but_not_its_server() {
    let test = "a_dead_disk_takes_its_chunks_along_but_not_its_server";
    let (one, other) = match (SmallDisk::new(512 * MIB), SmallDisk::new(512 * MIB)) {
        (Ok(one), Ok(other)) => (one, other),
        (Err(why), _) | (_, Err(why)) => return skip(test, &why),
    };
    if let Some(why) = SmallDisk::cannot_cut_power() {
        return skip(test, &why);
    }
    let plan = Cluster::plan().masters(1).chunkservers(4);
    let plan = plan.chunkserver_lines("reserve = \"8MiB\"");
    let plan = plan.dir(VICTIM, &one.path().join("data"));
    let mut cluster = plan.second_dir(VICTIM, &other.path().join("data")).prepare();
    // The fourth comes later, so that each chunk has a replica on the victim.
    for name in ["m1", VICTIM, "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    let mut files = upload_whole(&cluster, "before", 10);
    cluster.start("c4");
    cluster.wait_ready();

    let held = |disk: &SmallDisk| damage::chunk_files(disk.path());
    let (dead, alive) = if held(&one).len() > held(&other).len() {
        (one, other)
    } else {
        (other, one)
    };
    let lost: Vec<_> = held(&dead)
        .iter()
        .map(|(path, _)| name_of(path.to_str().unwrap()))
        .collect();
    assert!(lost.len() > 2 && !held(&alive).is_empty(), "one disk has it all: void");
    let chunks = cluster.chunks_of(files.iter().map(|(path, _)| path));
    let lost: Vec<_> = chunks.iter().filter(|id| lost.contains(&id.to_string())).collect();
    dead.cut_power();
    files.extend(upload(&cluster, "during", 6));
    until("the disk is out of service", DEADLINE, || {
        let load = load(&cluster);
        ((load.disks_ok, load.disks_failed) == (1, 1)).then_some(())
    });
    assert_right(&cluster, &files);
    until("what it held is made anew", DEADLINE, || {
        let copies = |id: &&_| in_state(&cluster.chunk_row(**id), ReplicaState::Live).len();
        let is_whole = lost.iter().all(|id| copies(id) == 3);
        (is_whole && cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    cluster.assert_all_run();
    assert!(load(&cluster).chunks > 0, "the other disk serves");
    assert_right(&cluster, &files);
}
