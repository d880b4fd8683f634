//! Full disks: of one chunkserver, of all, of a master, of the client. Nothing acknowledged is lost, what fails says so
//! with exit code 9, and room made is room used. Needs root for small file systems of their own.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use gabion_protocol::messages::master::ServerInfo;
use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Tool, left_in};
use gabion_tests::disk::SmallDisk;
use gabion_tests::files::assert_right;
use gabion_tests::load::Load;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};
use gabion_tests::{DEADLINE, MIB, content, scaled, until};

/// A small disk, or the test is skipped.
macro_rules! disk_or_skip {
    ($bytes:expr, $test:literal) => {
        match SmallDisk::new($bytes) {
            Ok(disk) => disk,
            Err(why) => {
                skip($test, &why);
                return;
            }
        }
    };
}

/// Reserves and chunks that suit the small disks.
const SMALL_RESERVE: &str = "reserve = \"8MiB\"\n";
const SMALL_CHUNKS: &str = "[cluster]\nchunk_size = \"4MiB\"\n";

/// One chunkserver of four is full, in the middle of an upload: the upload succeeds on the others, the full one serves
/// reads on and takes removals.
#[test]
fn one_full_chunkserver_is_not_noticed() {
    let disk = disk_or_skip!(96 * MIB, "one_full_chunkserver_is_not_noticed");
    let plan = Cluster::plan()
        .masters(1)
        .chunkservers(4)
        .master_tables(SMALL_CHUNKS)
        .chunkserver_lines(SMALL_RESERVE);
    let mut cluster = plan.dir("c1", &disk.path().join("data")).start();
    let local = cluster.scratch("big");
    // Far more than the small disk holds if it were in every chain.
    for round in 0..3 {
        let crc = content::file(&local, round, scaled(50, 100) * MIB);
        let remote = format!("/big-{round}");
        let outcome = cluster.gabion().arg("upload").arg(&local).arg(&remote).run();
        assert!([0, 8].contains(&outcome.code()), "{outcome}");
        assert_eq!(cluster.stat(&remote).unwrap().crc, crc);
    }
    // Its own doing or somebody else's: now the disk is full to the last byte.
    disk.fill();
    cluster
        .gabion()
        .args(["upload", "-", "/after"])
        .run_with(&content::bytes(9, 9 * MIB))
        .ok();
    cluster.assert_all_run();
    for remote in ["/big-0", "/big-1", "/big-2", "/after"] {
        cluster
            .gabion()
            .args(["download", "--force", remote])
            .arg(&local)
            .run()
            .ok();
    }
    let outcome = cluster.verify().arg("replicas").run();
    assert!([0, 8].contains(&outcome.code()), "nothing is damaged: {outcome}");
}

/// Two chunkservers of four are full to the last byte: uploads go on with the two replicas that find room and say so, reads
/// and removals go on everywhere, and when there is room again the third replicas are made.
#[test]
fn two_full_chunkservers_leave_two_copies() {
    let disks = [
        disk_or_skip!(96 * MIB, "two_full_chunkservers_leave_two_copies"),
        disk_or_skip!(96 * MIB, "two_full_chunkservers_leave_two_copies"),
    ];
    let mut plan = Cluster::plan()
        .masters(1)
        .chunkservers(4)
        .short_tokens()
        .master_tables(SMALL_CHUNKS)
        .chunkserver_lines(SMALL_RESERVE);
    for (number, disk) in (1..).zip(&disks) {
        plan = plan.dir(&format!("c{number}"), &disk.path().join("data"));
    }
    let mut cluster = plan.start();
    // Balance would move replicas off the full disks, which makes room there.
    cluster
        .operator()
        .args(["admin", "balance", "stop", "--apply"])
        .run()
        .ok();
    let before = content::bytes(1, 20 * MIB);
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/before"]).run_with(&before));
    let gone = content::bytes(3, 3 * MIB);
    let upload = cluster.gabion().args(["upload", "--replicas", "4", "-", "/gone"]);
    upload.run_with(&gone).ok();
    disks.iter().for_each(SmallDisk::fill);
    until("the masters know that they are full", DEADLINE, || {
        let full = |server: &&ServerInfo| server.load.bytes_free == 0;
        (cluster.status().servers.iter().filter(full).count() == 2).then_some(())
    });
    cluster.await_finding("SPACE_LOW", 8);
    let during = content::bytes(2, 20 * MIB);
    let outcome = cluster.gabion().args(["upload", "-", "/during"]).run_with(&during);
    outcome.fails(8, &["2 of 3 replicas"]);
    until("both disks are listed as full", DEADLINE, || {
        let listed = cluster.operator().args(["admin", "disk", "list"]).run().ok().text();
        (listed.matches(" full ").count() == 2).then_some(())
    });
    let right = |cluster: &Cluster| {
        for (path, bytes) in [("/before", &before), ("/during", &during)] {
            assert!(
                cluster.gabion().args(["cat", path]).run().ok().stdout == *bytes,
                "{path}"
            );
        }
    };
    right(&cluster);
    let chunks = cluster.chunks_of([&"/gone".to_owned()]);
    let on_full = |server: &str| chunks.iter().any(|chunk| cluster.chunk_file(server, *chunk).is_some());
    assert!(on_full("c1") && on_full("c2"), "four replicas are on all four servers");
    cluster.gabion().args(["rm", "--now", "/gone"]).run().ok();
    until("what was removed leaves the full disks, too", DEADLINE, || {
        (!on_full("c1") && !on_full("c2")).then_some(())
    });
    right(&cluster);
    cluster.assert_all_run();
    disks.iter().for_each(SmallDisk::relieve);
    until("the third replicas are made", DEADLINE, || {
        (!cluster.stat("/during")?.degraded).then_some(())
    });
    right(&cluster);
    cluster.assert_clean();
}

/// All chunkservers are full: an upload fails with 9 and says which servers were passed over and why; no file appears;
/// everything stored before can be read; removing files makes room, and the room is used.
#[test]
fn when_all_chunkservers_are_full_removing_helps() {
    let disks = [
        disk_or_skip!(96 * MIB, "when_all_chunkservers_are_full_removing_helps"),
        disk_or_skip!(96 * MIB, "when_all_chunkservers_are_full_removing_helps"),
        disk_or_skip!(96 * MIB, "when_all_chunkservers_are_full_removing_helps"),
    ];
    let mut plan = Cluster::plan()
        .masters(1)
        .short_tokens()
        .master_tables(SMALL_CHUNKS)
        .chunkserver_lines(SMALL_RESERVE);
    for (number, disk) in (1..).zip(&disks) {
        plan = plan.dir(&format!("c{number}"), &disk.path().join("data"));
    }
    let mut cluster = plan.start();
    let bytes = content::bytes(1, 30 * MIB);
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/before"]).run_with(&bytes));
    let local = cluster.scratch("big");
    content::file(&local, 2, 100 * MIB);
    let failed = cluster
        .gabion()
        .args(["--wait", "10s", "upload"])
        .arg(&local)
        .arg("/big")
        .run();
    let failed = failed.fails(9, &["/big"]);
    // One of them may have room for a chunk more, with which nobody is helped.
    let named = ["c1", "c2", "c3"]
        .iter()
        .filter(|server| failed.stderr.contains(**server));
    assert!(named.count() > 1, "{failed}");
    assert_eq!(cluster.stat("/big"), None);
    cluster.assert_all_run();
    assert!(cluster.gabion().args(["cat", "/before"]).run().ok().stdout == bytes);
    // Versions take no further space, so they can still be created, restored and deleted.
    for line in [
        "mkdir /v",
        "versions enable /v",
        "cp /before /v/f",
        "rm /v/f",
        "versions restore /v/f",
        "versions rm --all /v",
    ] {
        cluster.gabion().args(line.split(' ')).run().ok();
    }
    cluster.gabion().args(["rm", "--now", "/before"]).run().ok();
    // Both the aborted upload's chunks and the removed file's.
    until("all chunks are gone", DEADLINE, || {
        let empty = |server: &ServerInfo| server.load.chunks == 0;
        cluster.status().servers.iter().all(empty).then_some(())
    });
    for server in cluster.status().servers {
        eprintln!("{} has {} MiB free", server.name, server.load.bytes_free / MIB);
    }
    let again = content::bytes(3, 50 * MIB);
    let outcome = cluster.gabion().args(["upload", "-", "/again"]).run_with(&again).ok();
    eprintln!("the room is used again after {:?}", outcome.took);
    assert!(cluster.gabion().args(["cat", "/again"]).run().ok().stdout == again);
    cluster.assert_clean();
}

/// Others take the disks to the last byte, and nothing is in reserve: uploads fail and are not there, and reads keep working.
/// Once there is room again, the pending removals finish and uploads succeed, without a restart.
#[test]
fn disks_full_to_the_last_byte_recover_by_themselves() {
    let disks = [
        disk_or_skip!(128 * MIB, "disks_full_to_the_last_byte_recover_by_themselves"),
        disk_or_skip!(128 * MIB, "disks_full_to_the_last_byte_recover_by_themselves"),
        disk_or_skip!(128 * MIB, "disks_full_to_the_last_byte_recover_by_themselves"),
    ];
    // No reserve, which is there to prevent just this.
    let mut plan = Cluster::plan()
        .masters(1)
        .short_tokens()
        .master_tables(SMALL_CHUNKS)
        .chunkserver_lines("reserve = \"0\"\n");
    for (number, disk) in (1..).zip(&disks) {
        plan = plan.dir(&format!("c{number}"), &disk.path().join("data"));
    }
    let mut cluster = plan.start();
    let bytes = content::bytes(1, 100_000);
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/before"]).run_with(&bytes));
    // Some chunks seem to fit.
    for disk in &disks {
        disk.fill();
        disk.spare(6 * MIB);
    }
    let tree = cluster.scratch("tree");
    std::fs::create_dir(&tree).unwrap();
    for seed in 0..300 {
        content::file(&tree.join(format!("f{seed}")), seed, 100_000);
    }
    let upload = |cluster: &Cluster| cluster.gabion().args(["upload", "-r"]).arg(&tree).arg("/tree");
    let failed = upload(&cluster).args(["--wait", "5s"]).run();
    assert!([8, 9].contains(&failed.code()), "30 MB fit: {failed}");
    let original = |name: String| (format!("/tree/{name}"), std::fs::read(tree.join(&name)).unwrap());
    let stored: Vec<_> = cluster.names("/tree").into_iter().map(original).collect();
    assert!(!stored.is_empty(), "no file was stored in 6 MiB of free space");
    assert_right(&cluster, &stored);
    disks.iter().for_each(SmallDisk::fill);
    cluster.await_finding("SPACE_FULL", 9);
    cluster.gabion().args(["rm", "--now", "-r", "/tree"]).run().ok();
    cluster.assert_all_run();
    let logs = |cluster: &Cluster| -> String {
        let names = cluster.chunkservers();
        names.iter().map(|name| cluster.node(name).process().log()).collect()
    };
    // A drop needs room in the disk's log, and the failed upload may have used all of it.
    let full = until("the chunkservers try to drop replicas", DEADLINE, || {
        let logs = logs(&cluster);
        (logs.contains("replica deleted") || logs.contains("cannot delete replica")).then_some(logs)
    });
    assert!(!full.contains("out of service"), "{full}");
    assert!(cluster.gabion().args(["cat", "/before"]).run().ok().stdout == bytes);
    disks.iter().for_each(SmallDisk::relieve);
    until("only the replicas of /before are left", DEADLINE, || {
        (cluster.chunks_held() == 3).then_some(())
    });
    let mut tries = 0;
    // One file at a time: without room a whole tree would take minutes to fail.
    until("an upload succeeds again", DEADLINE, || {
        tries += 1;
        let remote = format!("/again-{tries}");
        let tool = cluster.gabion().args(["--wait", "5s", "upload", "-", &remote]);
        (tool.run_with(&bytes).code() == 0).then_some(())
    });
    cluster.assert_stored(upload(&cluster).run());
    cluster.assert_all_run();
    cluster.assert_undamaged();
    cluster.await_no_finding("SPACE_FULL");
}

/// The leader's disk fills up under load: it is one of a minority, so work goes on; nothing acknowledged is lost; with
/// room again (restarted, if it had ended) it is a member like before.
#[test]
fn a_full_master_is_not_noticed() {
    let disks = [
        disk_or_skip!(512 * MIB, "a_full_master_is_not_noticed"),
        disk_or_skip!(512 * MIB, "a_full_master_is_not_noticed"),
        disk_or_skip!(512 * MIB, "a_full_master_is_not_noticed"),
    ];
    let mut plan = Cluster::plan();
    for (number, disk) in (1..).zip(&disks) {
        plan = plan.dir(&format!("m{number}"), &disk.path().join("data"));
    }
    let mut cluster = plan.start();
    let load = Load::start(&cluster, 4);
    load.await_progress(20, DEADLINE);
    let leader = cluster.wait_leader();
    let number: usize = leader[1..].parse().unwrap();
    disks[number - 1].fill();
    load.await_progress(200, DEADLINE);
    disks[number - 1].relieve();
    if cluster.ended(&leader) {
        let (_, log) = cluster.wait_ended(&leader, DEADLINE);
        assert!(
            log.to_lowercase().contains("space"),
            "{leader} ended without saying that its disk is full:\n{log}"
        );
        cluster.start(&leader);
    }
    cluster.wait_ready();
    load.await_progress(20, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// The quotas of all masters are used up at once, and raised. RocksDB takes that for a broken disk, and its databases take no
/// write any more until they are reopened. No operation fails permanently, nothing acknowledged is lost, and no process ends: a
/// service manager that gives up after a few crashes would make an outage of it.
#[test]
fn masters_go_on_after_the_end_of_their_quota() {
    if let Some(why) = syscalls::missing() {
        return skip("masters_go_on_after_the_end_of_their_quota", &why);
    }
    let mut cluster = Cluster::plan().start();
    // The program of m1 is removed while it runs, as in a package upgrade.
    let old_package = tempfile::tempdir().unwrap();
    let copy = Tool::new(Path::new("cp")).arg(cluster.program("gabion-master"));
    copy.arg(old_package.path()).run().ok();
    cluster.stop("m1");
    cluster.use_programs(Some(old_package.path()));
    cluster.start("m1");
    cluster.use_programs(None);
    cluster.wait_ready();
    drop(old_package);
    let load = Load::start(&cluster, 4);
    load.await_progress(20, DEADLINE);
    let newest_log = |name: &str| {
        let files = std::fs::read_dir(cluster.node(name).dir.join("raft")).unwrap();
        let logs = files.map(|file| file.unwrap().path());
        logs.filter(|path| path.extension().is_some_and(|kind| kind == "log"))
            .max()
    };
    // A log can move on to its next file at any time.
    let mut failing = BTreeMap::<String, (PathBuf, FailingCalls)>::new();
    until("all masters have restarted", DEADLINE, || {
        let has_restarted = |name: &String| cluster.node(name).process().log().contains("restarting the master");
        let waiting = Vec::from_iter(cluster.masters().into_iter().filter(|name| !has_restarted(name)));
        for name in &waiting {
            let newest = newest_log(name)?;
            if failing
                .get(name)
                .is_none_or(|(log, calls)| *log != newest && calls.failed_on().is_empty())
            {
                failing.remove(name);
                let (process, calls) = (
                    cluster.node(name).process().id(),
                    cluster.scratch(&format!("strace-{name}")),
                );
                let paths = std::slice::from_ref(&newest);
                let calls = FailingCalls::begin_with("error=EDQUOT", process, "raft-log", "write", "1+", paths, &calls);
                failing.insert(name.clone(), (newest, calls));
            }
        }
        waiting.is_empty().then_some(())
    });
    assert!(
        failing.values().all(|(_, calls)| !calls.failed_on().is_empty()),
        "no write failed"
    );
    drop(failing);
    load.await_progress(20, DEADLINE);
    cluster.wait_ready();
    cluster.assert_all_run();
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// The disks of all three masters fill up: reading and removing go on, what needs room is refused with 9 and says where
/// room is needed; no master ends, a killed one starts, and with room again writes are taken without a restart. A
/// reserve that is sparse, or that is only given back after something failed, would break it; so would a leader that
/// refuses removals.
#[test]
fn three_full_masters_are_no_outage() {
    let disks = [
        disk_or_skip!(512 * MIB, "three_full_masters_are_no_outage"),
        disk_or_skip!(512 * MIB, "three_full_masters_are_no_outage"),
        disk_or_skip!(512 * MIB, "three_full_masters_are_no_outage"),
    ];
    let mut plan = Cluster::plan();
    for (number, disk) in (1..).zip(&disks) {
        plan = plan.dir(&format!("m{number}"), &disk.path().join("data"));
    }
    let mut cluster = plan.start();
    let bytes = content::bytes(1, MIB);
    let upload = |cluster: &Cluster, path: &str| cluster.gabion().args(["upload", "-", path]).run_with(&bytes);
    for path in ["/kept", "/a", "/b", "/c"] {
        cluster.assert_stored(upload(&cluster, path));
    }
    let reserves = || {
        disks
            .iter()
            .filter(|disk| disk.path().join("data/reserve").exists())
            .count()
    };
    assert_eq!(reserves(), 3);
    disks.iter().for_each(SmallDisk::fill);
    let serves = |cluster: &mut Cluster, gone: &str| {
        let refused = until("uploads are refused", DEADLINE, || {
            // One may still be taken before the leader has heard of all disks; the next replaces it.
            let late = cluster.gabion().args(["upload", "--force", "-", "/late"]);
            let outcome = late.run_with(&bytes);
            (outcome.code() != 0).then_some(outcome)
        });
        let where_room_is_needed = disks[0].path().display().to_string();
        refused.fails(9, &["/late", "m1", &where_room_is_needed, "free up disk space"]);
        cluster.gabion().args(["mkdir", "/dir"]).run().fails(9, &["/dir"]);
        cluster.await_finding("MASTERS_FULL", 9);
        until("the status shows it", DEADLINE, || {
            let status = cluster.operator().args(["admin", "status"]).run().ok();
            status.text().contains("error MASTERS_FULL").then_some(())
        });
        assert!(cluster.gabion().args(["cat", "/kept"]).run().ok().stdout == bytes);
        // What goes to the trash stays, with rows that say how to restore it.
        cluster
            .gabion()
            .args(["rm", gone])
            .run()
            .fails(9, &[gone, "m1", "--now"]);
        cluster.gabion().args(["rm", "--now", gone]).run().ok();
        assert_eq!(cluster.stat(gone), None);
        cluster.assert_all_run();
    };
    until("the disks get their reserves", DEADLINE, || {
        (reserves() == 0).then_some(())
    });
    serves(&mut cluster, "/a");
    for name in cluster.masters() {
        cluster.kill(&name);
    }
    cluster.start_all();
    cluster.wait_ready();
    serves(&mut cluster, "/b");

    disks.iter().for_each(SmallDisk::relieve);
    until("uploads are taken again", DEADLINE, || {
        (upload(&cluster, "/again").code() == 0).then_some(())
    });
    until("the reserves are there again", DEADLINE, || {
        (reserves() == 3).then_some(())
    });
    cluster.assert_all_run();

    // Full before the start: nothing can be written until the reserve is given back.
    for name in cluster.masters() {
        cluster.stop(&name);
    }
    disks.iter().for_each(SmallDisk::fill);
    cluster.start_all();
    cluster.wait_ready();
    assert_eq!(reserves(), 0);
    serves(&mut cluster, "/c");
    disks.iter().for_each(SmallDisk::relieve);
    until("uploads are taken again", DEADLINE, || {
        (upload(&cluster, "/at-last").code() == 0).then_some(())
    });
    cluster.assert_all_run();
    cluster.assert_clean();
    cluster.await_no_finding("MASTERS_FULL");
}

/// A write of a master's own finds the disk full, before anybody looked: it gets the reserve, and what it wrote is
/// written after all. A store that stays broken after its first full disk, or a process that ends, would break it.
#[test]
fn a_master_that_finds_its_disk_full_goes_on() {
    let disk = disk_or_skip!(160 * MIB, "a_master_that_finds_its_disk_full_goes_on");
    let data = disk.path().join("data");
    let mut cluster = Cluster::plan().masters(1).dir("m1", &data).start();
    cluster.gabion().args(["mkdir", "/a"]).run().ok();
    let before = cluster.status();
    assert_eq!(before.snapshot, None);
    until("it has its reserve", DEADLINE, || {
        data.join("reserve").exists().then_some(())
    });
    disk.fill();
    // Writes out all rows: more than the disk takes.
    cluster.operator().args(["admin", "raft", "snapshot"]).run().ok();
    until("the master notices", DEADLINE, || {
        let log = cluster.node("m1").process().log();
        log.contains("the disk was full; retrying").then_some(())
    });
    until("the snapshot is there", DEADLINE, || {
        (cluster.status_of("m1")?.snapshot >= Some(before.applied)).then_some(())
    });
    // It looks at its disk from time to time, and takes what needs room until it knows.
    let mut round = 0;
    let refused = until("what needs room is refused", DEADLINE, || {
        round += 1;
        let made = cluster.gabion().args(["mkdir", &format!("/b{round}")]).run();
        (made.code() != 0).then_some(made)
    });
    refused.fails(9, &["/b", "m1"]);
    cluster.gabion().args(["rm", "--now", "-r", "/a"]).run().ok();
    cluster.kill("m1");
    cluster.start("m1");
    cluster.wait_ready();
    assert_eq!(cluster.stat("/a"), None);
    disk.relieve();
    until("directories are made again", DEADLINE, || {
        (cluster.gabion().args(["mkdir", "/b"]).run().code() == 0).then_some(())
    });
    cluster.assert_all_run();
}

/// The client's own disk is full: the download fails with 9 and leaves nothing, neither the file nor a part of it.
#[test]
fn a_full_client_disk_leaves_no_half_file() {
    let disk = disk_or_skip!(16 * MIB, "a_full_client_disk_leaves_no_half_file");
    let cluster = Cluster::borrowed();
    let upload = cluster.gabion().args(["upload", "-", "/f"]);
    cluster.assert_stored(upload.run_with(&content::bytes(1, 30 * MIB)));
    let dir = disk.path().join("downloads");
    std::fs::create_dir(&dir).unwrap();
    let out = dir.join("f");
    cluster
        .gabion()
        .args(["download", "/f"])
        .arg(&out)
        .run()
        .fails(9, &["space"]);
    assert_eq!(left_in(&dir), []);
    // Of a tree, what fits is there and whole, the rest is told (8 or 9) and absent.
    cluster.gabion().args(["mkdir", "/tree"]).run().ok();
    let upload = cluster.gabion().args(["upload", "-", "/tree/fits"]);
    cluster.assert_stored(upload.run_with(&content::bytes(2, MIB)));
    cluster.gabion().args(["mv", "/f", "/tree/too-big"]).run().ok();
    let outcome = cluster
        .gabion()
        .args(["download", "-r", "-j", "1", "/tree"])
        .arg(&dir)
        .run();
    assert!([8, 9].contains(&outcome.code()), "{outcome}");
    assert!(outcome.stderr.contains("too-big"), "{outcome}");
    let files: Vec<_> = left_in(&dir).into_iter().filter(|(_, len)| *len > 0).collect();
    assert!(
        files.iter().all(|(path, len)| path.ends_with("fits") && *len == MIB),
        "{files:?}"
    );
}
