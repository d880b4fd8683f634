//! Making, keeping and verifying backups.

use std::collections::BTreeSet;
use std::path::Path;

use gabion_tests::cluster::Access;
use gabion_tests::command::Tool;
use gabion_tests::ledger::{Answer, Deed, Found};
use gabion_tests::load::{Load, survey};
use gabion_tests::{Cluster, DEADLINE, damage, mount, skip, syscalls};

use super::{back_up, backups, copy, killing_strace, lose, plan, restore, upload};

fn verify(cluster: &Cluster, directory: &Path) -> Tool {
    cluster.verify().arg("backup").arg(directory)
}

fn names(directory: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[test]
fn a_backup_under_load_has_every_write_that_was_acknowledged_before_it() {
    let mut cluster = plan().start();
    let load = Load::start(&cluster, 3);
    load.await_progress(30, DEADLINE);
    let first = back_up(&cluster).args(["-o", "json"]).run().ok().json();
    load.await_progress(10, DEADLINE);
    let second = back_up(&cluster).args(["-o", "json"]).run().ok().json();
    assert_eq!(
        (&first["copied_bytes"], &first["master"]),
        (&first["bytes"], &second["master"])
    );
    assert!(second["copied_bytes"].as_u64() < second["bytes"].as_u64(), "{second}");
    let source = format!("m{}", first["master"]);
    assert_ne!(source, cluster.wait_leader());
    assert_eq!(names(&cluster.node(&source).dir.join("exports")), BTreeSet::new());

    // The usual source is down, so another master is asked.
    cluster.kill(&source);
    let report = load.stop();
    report.assert_unnoticed(&cluster);
    let third = back_up(&cluster).args(["--keep", "1", "-o", "json"]).run().ok().json();
    assert_eq!(
        (third["number"].as_u64(), third["removed_backups"].as_u64()),
        (Some(3), Some(2))
    );
    let manifest = std::fs::read_to_string(backups(&cluster).join("manifests/000003")).unwrap();
    let files = names(&backups(&cluster).join("files"));
    assert!(
        files.iter().all(|file| manifest.contains(file)),
        "unused files are removed"
    );

    lose(&mut cluster, &["m1", "m2", "m3"]);
    restore(&cluster, "m3", &backups(&cluster)).arg("--apply").run().ok();
    cluster.start("m3");
    cluster.wait_ready();
    let is_file = |deed: &Deed| matches!(deed, Deed::Put(Found::File { .. }));
    let records = report.ledger.records();
    assert!(
        records
            .iter()
            .any(|record| is_file(&record.deed) && record.answer == Answer::Ok)
    );
    assert_eq!(report.ledger.judge(&survey(&cluster, "/load")), []);
}

#[test]
fn a_damaged_or_incomplete_backup_is_refused_with_the_reason() {
    let mut cluster = plan().masters(1).start();
    upload(&cluster, "/f", 100);
    back_up(&cluster).run().ok();
    let (good, bad) = (backups(&cluster), cluster.scratch("bad"));
    restore(&cluster, "m1", &good).run().fails(4, &["is running"]);
    // The next backup replaces a damaged file that it needs.
    let (largest, _) = damage::files(&good.join("files"), |_| true)
        .into_iter()
        .max_by_key(|(_, len)| *len)
        .unwrap();
    damage::flip_bit(&largest, 3);
    verify(&cluster, &good).run().fails(7, &["cannot be restored"]);
    back_up(&cluster).args(["--keep", "1"]).run().ok();
    let report = verify(&cluster, &good).args(["--all", "-o", "json"]).run().ok().json();
    assert_eq!(report["backups"][0]["files"], 1, "{report}");

    lose(&mut cluster, &["m1"]);
    let refused = |code: i32, why: &str| {
        // The servers' programs exit with 4 for damage.
        restore(&cluster, "m1", &bad)
            .arg("--apply")
            .run()
            .fails(code.min(4), &[why]);
        let verified = verify(&cluster, &bad).run();
        assert!(
            verified.code() == code && verified.to_string().contains(why),
            "{verified}"
        );
        assert!(!cluster.node("m1").dir.join("state").exists());
    };
    for (file, len) in damage::files(&good, |path| !path.ends_with("lock")) {
        let damaged = bad.join(file.strip_prefix(&good).unwrap());
        let is_manifest = file.parent().unwrap().ends_with("manifests");
        if len > 0 {
            copy(&good, &bad);
            damage::flip_bit(&damaged, len / 2);
            refused(7, "checksum does not match");
            std::fs::File::options()
                .write(true)
                .open(&damaged)
                .unwrap()
                .set_len(len / 2)
                .unwrap();
            refused(7, if is_manifest { "incomplete" } else { "bytes instead of" });
        }
        copy(&good, &bad);
        std::fs::remove_file(&damaged).unwrap();
        match is_manifest {
            true => refused(3, "no complete backup"),
            false => refused(7, "is missing"),
        }
    }

    let other = Cluster::plan().masters(1).chunkservers(0).start();
    restore(&other, "m1", &good)
        .args(["--set", &format!("dir={}", other.scratch("new").display())])
        .run()
        .fails(6, &["current root key"]);
    other
        .operator()
        .args(["admin", "backup", "create"])
        .arg(&good)
        .run()
        .fails(6, &["another cluster"]);
    other
        .gabion()
        .args(["admin", "backup", "create"])
        .arg(other.scratch("b"))
        .run()
        .fails(6, &["operator"]);
}

#[test]
fn a_backup_that_is_killed_at_any_step_leaves_the_others_intact() {
    if let Some(why) = syscalls::missing() {
        return skip::skip("killed backup", &why);
    }
    let cluster = plan().masters(1).start();
    back_up(&cluster).run().ok();
    let operator = Access {
        key_file: cluster.path().join("operator.key"),
        ..cluster.access()
    };
    for calls in ["rename", "unlink"] {
        let completed_at = (1..).find(|nth| {
            upload(&cluster, &format!("/{calls}/{nth}"), 10);
            let killed = operator
                .tool(Path::new("/usr/bin/strace"))
                .args(killing_strace(calls, *nth));
            let killed = killed
                .arg(cluster.program("gabion"))
                .args(["admin", "backup", "create", "--keep", "1"]);
            let outcome = killed.arg(backups(&cluster)).run();
            verify(&cluster, &backups(&cluster)).arg("--all").run().ok();
            // Every round begins without leftovers, so that a later call is reached.
            back_up(&cluster).args(["--keep", "1"]).run().ok();
            outcome.stderr.contains("created backup")
        });
        assert!(completed_at > Some(2), "{calls}: {completed_at:?}");
    }
}

#[test]
fn health_warns_when_there_is_no_backup_or_the_last_one_is_old() {
    let mut cluster = plan().masters(1).master_tables("[health]\nbackup_age = \"1s\"").start();
    cluster.operator().args(["admin", "health", "--wait", "1m"]).run().ok();
    cluster.gabion().args(["mkdir", "/d"]).run().ok();
    let says = |words| {
        let finding = cluster.await_finding("BACKUP_OLD", 8);
        finding["summary"].as_str().unwrap().contains(words)
    };
    assert!(says("never been backed up"));
    back_up(&cluster).run().ok();
    gabion_tests::until("the backup is old", DEADLINE, || says("the last backup").then_some(()));
    cluster.stop("m1");
    let config = &cluster.node("m1").config;
    let patient = std::fs::read_to_string(config)
        .unwrap()
        .replace("backup_age = \"1s\"", "backup_age = \"1h\"");
    std::fs::write(config, patient).unwrap();
    cluster.start("m1");
    cluster.await_no_finding("BACKUP_OLD");
}

#[test]
fn only_usable_backups_count_as_kept_and_other_directories_are_refused() {
    let cluster = plan().masters(1).start();
    for _ in 1..=3 {
        back_up(&cluster).run().ok();
    }
    let manifests = backups(&cluster).join("manifests");
    std::fs::write(manifests.join("000003"), "").unwrap();
    back_up(&cluster).args(["--keep", "2"]).run().ok();
    assert_eq!(
        names(&manifests),
        ["000002", "000003", "000004"].map(str::to_owned).into()
    );
    verify(&cluster, &backups(&cluster)).args(["--number", "2"]).run().ok();

    let shared = cluster.scratch("shared");
    std::fs::create_dir_all(shared.join("files")).unwrap();
    for directory in [&shared, &cluster.node("m1").dir, &cluster.node("c1").dir] {
        let create = cluster.operator().args(["admin", "backup", "create"]).arg(directory);
        create.run().fails(2, &["contains files that are not backups"]);
    }
}

#[test]
fn a_backup_may_be_stored_in_a_mount_of_another_cluster_but_not_of_its_own() {
    if !mount::is_possible(&[]) {
        return;
    }
    let (cluster, other) = (plan().masters(1).start(), plan().masters(1).start());
    let mount = mount::Mount::start(&cluster, &[]);
    let directory = mount.path().join("backups/masters");
    let create = |of: &Cluster| of.operator().args(["admin", "backup", "create"]).arg(&directory).run();
    create(&cluster).fails(2, &["mount of the cluster that you are backing up"]);
    assert_eq!(names(&mount.path()), BTreeSet::new());
    create(&other).ok();
    verify(&other, &directory).run().ok();
}
