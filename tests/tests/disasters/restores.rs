//! Restores from a surviving master and from a backup.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use gabion_protocol::Ino;
use gabion_protocol::messages::master::{AttributeFilter, ReplicaState};
use gabion_tests::catalogue::{self, assert_same};
use gabion_tests::cluster::{fs_path, in_state};
use gabion_tests::command::Tool;
use gabion_tests::files::assert_right;
use gabion_tests::load::{Load, connect};
use gabion_tests::{Cluster, DEADLINE, MIB, content, damage, released, scaled, skip, syscalls, until};

use super::procedure::Procedure;
use super::{back_up, backups, copy, elect, kill_masters, killing_strace, lose, plan, restore, upload};

const PAGE: &str = "recover/disasters.md";

fn operate(cluster: &Cluster, line: &str) {
    cluster.operator().args(line.split(' ')).run().ok();
}

fn chunk_files(cluster: &Cluster) -> BTreeSet<PathBuf> {
    let servers = cluster.chunkservers();
    let files = servers
        .iter()
        .flat_map(|server| damage::chunk_files(&cluster.node(server).dir));
    files.map(|(path, _)| path).collect()
}

#[test]
fn a_survivor_has_every_acknowledged_write_and_running_clients_go_on() {
    let mut cluster = plan().start();
    // With m3 down, every acknowledged change is in the log of m1, whichever of the two leads.
    cluster.make_leader("m2");
    cluster.kill("m3");
    let load = Load::start(&cluster, 3);
    load.await_progress(40, DEADLINE);
    cluster.kill("m2");
    let advice = cluster
        .operator()
        .args(["admin", "health", "--explain", "NO_LEADER"])
        .run()
        .ok();
    assert!(advice.text().contains("gabion-master restore"), "{advice}");
    let own = cluster.node("m1").dir.clone();
    restore(&cluster, "m1", &own).run().fails(4, &["is running"]);
    lose(&mut cluster, &["m2", "m3"]);

    let mut procedure = Procedure::read(PAGE, "Restore from a surviving master", "m1");
    procedure.step(&mut cluster, 1);
    let shown = procedure.step(&mut cluster, 2).unwrap().ok();
    assert!(shown.stderr.contains("other masters acknowledged after"), "{shown}");
    procedure.run(&mut cluster);
    Procedure::read(PAGE, "Review access", "m1").run(&mut cluster);
    load.await_progress(40, DEADLINE);
    let report = load.stop();
    report.assert_kept(&cluster);

    cluster.await_finding("TOO_FEW_MASTERS", 8);
    Procedure::read(PAGE, "Complete the recovery", "m1").run(&mut cluster);
    cluster.await_no_finding("TOO_FEW_MASTERS");
    cluster.assert_clean();
    // The new masters are full members: they carry on without the restored one.
    cluster.kill("m1");
    cluster.wait_leader_other_than("m1");
    cluster.start("m1");
    cluster.wait_ready();
    report.assert_kept(&cluster);
}

#[test]
fn a_backup_finds_moved_replicas_lists_deleted_files_and_deletes_nothing() {
    let mut cluster = plan().chunkservers(4).prepare();
    for name in ["m1", "m2", "m3", "c1", "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    operate(&cluster, "admin balance stop --apply");
    let load = Load::start(&cluster, 2);
    load.await_progress(20, DEADLINE);
    let report = load.stop();
    let kept = [
        upload(&cluster, "/kept/large", 2 * MIB),
        upload(&cluster, "/kept/small", 100),
    ];
    upload(&cluster, "/deleted", MIB + 5);
    let only = content::bytes(7, MIB);
    cluster.placing_on(&["c3"], || {
        cluster
            .gabion()
            .args(["upload", "--replicas", "1", "-", "/only"])
            .run_with(&only)
            .ok()
    });
    // This upload is open in the backup, so the restored masters take its chunks for garbage.
    let before = chunk_files(&cluster);
    let mut late = cluster
        .gabion()
        .args(["upload", "--chunk-size", "1MiB", "-", "/late"])
        .start_piped();
    late.stdin
        .as_mut()
        .unwrap()
        .write_all(&content::bytes(8, 3 * MIB))
        .unwrap();
    until("the upload has begun", DEADLINE, || {
        chunk_files(&cluster).difference(&before).next().map(drop)
    });
    Procedure::read("operate/backup.md", "Make a backup", "m1").run(&mut cluster);
    drop(late.stdin.take());
    late.wait().ok();

    // Every replica of c3 moves to a server that the backup does not know.
    cluster.start("c4");
    cluster.wait_ready();
    let deleted = cluster.chunks_of([&"/deleted".to_owned()]);
    operate(&cluster, "rm --now /deleted");
    operate(&cluster, "admin server drain c3 --apply");
    until("c3 is empty, and the deleted file is gone", DEADLINE * 2, || {
        let holds = |server: &str, chunk| cluster.chunk_file(server, chunk).is_some();
        let is_gone = deleted
            .iter()
            .all(|chunk| ["c1", "c2", "c4"].iter().all(|server| !holds(server, *chunk)));
        (is_gone && damage::chunk_files(&cluster.node("c3").dir).is_empty()).then_some(())
    });
    upload(&cluster, "/later", MIB + 1);
    lose(&mut cluster, &["m1", "m2", "m3"]);
    let on_disk = chunk_files(&cluster);

    Procedure::read(PAGE, "Restore from a backup", "m2").run(&mut cluster);
    cluster.wait_ready();
    Procedure::read(PAGE, "Review access", "m2").run(&mut cluster);
    let mut completion = Procedure::read(PAGE, "Complete the recovery", "m2");
    let listed = completion.step(&mut cluster, 2).unwrap().fails(7, &["1 file"]);
    assert_eq!(listed.text(), "/deleted  (1.0 MiB missing)\n");
    assert_right(&cluster, &kept);
    assert_right(&cluster, &[("/only".to_owned(), only)]);
    let moved = cluster.chunk_row(cluster.locate("/only").extents[0].chunk);
    assert!(
        in_state(&moved, ReplicaState::Live)
            .iter()
            .any(|server| cluster.name_of(*server) != "c3")
    );
    report.assert_kept(&cluster);
    assert!(cluster.stat("/later").is_none() && cluster.stat("/late").is_none());
    completion.step(&mut cluster, 3).unwrap().ok();
    assert_right(
        &cluster,
        &[("/salvaged/by-path/late".to_owned(), content::bytes(8, 3 * MIB))],
    );
    assert_eq!(
        on_disk.difference(&chunk_files(&cluster)).next(),
        None,
        "a chunk was deleted"
    );

    let new = upload(&cluster, "/new", MIB + 2);
    operate(&cluster, "rm --now /deleted");
    cluster.await_finding("RESTORE_OPEN", 8);
    completion.run(&mut cluster);
    assert_right(&cluster, &[kept[0].clone(), kept[1].clone(), new]);
    cluster.assert_clean();
}

#[test]
fn a_restore_that_is_killed_at_any_step_can_be_completed() {
    if let Some(why) = syscalls::missing() {
        return skip::skip("killed restore", &why);
    }
    let mut cluster = plan().start();
    let files = [upload(&cluster, "/a", 100), upload(&cluster, "/b", MIB)];
    let survivor = cluster.follower();
    elect(&cluster, &survivor);
    cluster.kill_all();
    let (dir, original) = (cluster.node(&survivor).dir.clone(), cluster.scratch("original"));
    std::fs::remove_file(dir.join("reserve")).unwrap();
    copy(&dir, &original);
    let (mut started, mut repeated) = (0_u32, 0_u32);
    for nth in (1..).step_by(scaled(2, 1)) {
        copy(&original, &dir);
        let killed = Tool::new(Path::new("/usr/bin/strace")).args(killing_strace("rename", nth));
        let killed =
            killed
                .arg(cluster.program("gabion-master"))
                .args(["restore", "--keep-access", "--apply", "--config"]);
        let outcome = killed
            .arg(&cluster.node(&survivor).config)
            .arg("--from")
            .arg(&dir)
            .run();
        if outcome.stderr.contains("Restored 2 files") {
            break;
        }
        // From this point on, a start completes the restore.
        if nth % 3 == 0 && (dir.join("restore.ready").exists() || dir.join("restore.moving").exists()) {
            cluster.start(&survivor);
            cluster.wait_leader();
            assert_eq!(cluster.names("/"), ["a", "b"]);
            cluster.kill(&survivor);
            started += 1;
        } else if gabion_tests::long() || nth % 3 == 1 {
            let again = restore(&cluster, &survivor, &dir).arg("--apply").run().ok();
            assert!(again.stderr.contains("Restored 2 files"), "after rename {nth}: {again}");
            repeated += 1;
        } else {
            restore(&cluster, &survivor, &dir).run().ok();
        }
    }
    assert!(
        started >= scaled(1, 3) && repeated >= scaled(3, 6),
        "{started} starts, {repeated} repetitions"
    );
    // What was moved aside is a source too.
    let entries = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
    let aside: Vec<_> = entries
        .filter(|path| path.to_string_lossy().contains("before-restore-"))
        .collect();
    restore(&cluster, &survivor, &aside[0]).arg("--apply").run().ok();
    for name in [survivor.as_str(), "c1", "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    assert_right(&cluster, &files);
}

#[test]
fn the_data_of_e3b02ca_is_restored_from_a_survivor_and_from_a_backup() {
    restore_data_of(released::E3B02CA);
}

#[test]
fn the_data_of_fba1805_is_restored_from_a_survivor_and_from_a_backup() {
    restore_data_of(released::FBA1805);
}

/// The first two releases could not make backups, so the programs under test make one of their data.
fn restore_data_of(release: released::Release) {
    let (data, kept) = (release.data(), release.contents());
    let _host = released::hold_host();
    for from_backup in [false, true] {
        let dir = released::unpack(&data.join("data.tar.gz"));
        let mut cluster = Cluster::plan().plain().host(released::HOST).left_in(dir).prepare();
        let index = |master: &String| {
            let shown = restore(&cluster, master, &cluster.node(master).dir).run().ok().stderr;
            let (_, rest) = shown.split_once("ends in term ").unwrap();
            let numbers = rest.split([' ', ',']).filter_map(|word| word.parse().ok());
            numbers.take(2).collect::<Vec<u64>>()
        };
        let best = cluster.masters().into_iter().max_by_key(index).unwrap();
        let mut source = cluster.node(&best).dir.clone();
        if from_backup {
            cluster.start_all();
            cluster.wait_ready();
            back_up(&cluster).run().ok();
            kill_masters(&mut cluster);
            source = backups(&cluster);
        } else {
            cluster.chunkservers().iter().for_each(|server| cluster.start(server));
        }
        restore(&cluster, &best, &source).arg("--apply").run().ok();
        cluster.start(&best);
        cluster.wait_ready();
        let now = catalogue::of_release(&cluster, release);
        for part in ["tree", "snapshots"] {
            assert_same(&kept[part], &now[part]);
        }
        cluster.assert_clean();
    }
}

#[test]
fn a_survivor_that_lacks_its_log_or_its_rows_is_still_a_source() {
    let mut cluster = plan().masters(1).start();
    upload(&cluster, "/in-snapshot", 10);
    operate(&cluster, "admin raft snapshot");
    until("the snapshot is there", DEADLINE, || cluster.status().snapshot);
    upload(&cluster, "/in-log", 10);
    cluster.kill("m1");
    let (dir, partial) = (cluster.node("m1").dir.clone(), cluster.scratch("partial"));
    copy(&dir, &cluster.scratch("whole"));
    for (lost, said) in [("state", "Restored 2 files"), ("raft", "Its log is missing")] {
        copy(&cluster.scratch("whole"), &partial);
        std::fs::remove_dir_all(partial.join(lost)).unwrap();
        let restored = restore(&cluster, "m1", &partial).arg("--apply").run().ok();
        assert!(restored.stderr.contains(said), "{restored}");
    }
    cluster.start("m1");
    cluster.wait_ready();
    assert!(cluster.stat("/in-snapshot").is_some());
}

#[test]
fn a_version_that_the_restore_has_undone_is_not_used_again() {
    let mut cluster = plan().masters(1).start();
    upload(&cluster, "/f", 10);
    back_up(&cluster).run().ok();
    let append = |cluster: &Cluster, text: &str| {
        cluster
            .gabion()
            .args(["append", "-", "/f"])
            .run_with(text.as_bytes())
            .ok();
        let stat = async {
            let root = connect(&cluster.access()).await.at(Ino::ROOT);
            root.stat(&fs_path("/f"), AttributeFilter::None).await.unwrap()
        };
        cluster.runtime().block_on(stat).generation
    };
    let mut versions = vec![append(&cluster, "lost")];
    for text in ["once", "more"] {
        cluster.kill("m1");
        restore(&cluster, "m1", &backups(&cluster)).arg("--apply").run().ok();
        cluster.start("m1");
        cluster.wait_ready();
        let version = append(&cluster, text);
        assert!(!versions.contains(&version), "{version:?}");
        versions.push(version);
    }
}

#[test]
fn a_drain_that_waits_for_deletions_names_the_unfinished_restore() {
    let mut cluster = plan().masters(1).start();
    upload(&cluster, "/f", 3);
    kill_masters(&mut cluster);
    let own = cluster.node("m1").dir.clone();
    restore(&cluster, "m1", &own).arg("--apply").run().ok();
    cluster.start("m1");
    cluster.wait_ready();
    operate(&cluster, "rm --now /f");
    operate(&cluster, "admin server drain c1 --force --apply");
    let wait = || cluster.operator().args(["admin", "server", "drain", "c1", "--wait"]);
    // Until the chunk is garbage, the obstacle is that no other chunkserver can take its replica.
    until("the wait names the restore", DEADLINE, || {
        let outcome = wait().env("GABION_WAIT", "2s").run();
        assert_ne!(outcome.code(), 0, "{outcome}");
        outcome
            .unlike(4, &["gabion admin restore finish"])
            .is_none()
            .then_some(())
    });
    operate(&cluster, "admin restore status --until-compared");
    operate(&cluster, "admin restore finish --apply");
    wait().run().ok();
}
