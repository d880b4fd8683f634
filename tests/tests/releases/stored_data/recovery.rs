//! A backup that a release made can be restored, and a restore that a release began can be finished.

use gabion_tests::catalogue::{self, assert_same};
use gabion_tests::command::Tool;
use gabion_tests::released::{self, AFCDB17, Release, V0_3_0, V0_4_0};
use gabion_tests::sample::{self, level4};
use gabion_tests::{Cluster, DEADLINE, MIB, until};

#[test]
fn a_backup_of_afcdb17_is_restored() {
    restore_backup(AFCDB17);
}

#[test]
fn a_backup_of_887636e_is_restored() {
    restore_backup(V0_3_0);
}

#[test]
fn a_backup_of_bdd8c749_is_restored() {
    restore_backup(V0_4_0);
}

#[test]
fn a_restore_that_afcdb17_began_is_finished() {
    finish_restore(AFCDB17);
}

#[test]
fn a_restore_that_887636e_began_is_finished() {
    finish_restore(V0_3_0);
}

#[test]
fn a_restore_that_bdd8c749_began_is_finished() {
    finish_restore(V0_4_0);
}

/// Without a backup, only the chunkservers know which keys were revoked.
#[test]
fn the_chunkservers_of_887636e_bring_revocations_back() {
    let _host = released::hold_host();
    let mut cluster = V0_3_0.unpack("data.tar.gz");
    restore(&mut cluster, "--empty");
    until("the keys are revoked again", DEADLINE, || {
        let list = cluster.operator().args(["admin", "key", "list", "-o", "json"]);
        let list = list.run().ok().json();
        let keys = list["keys"].as_array()?;
        let is_revoked = |name| keys.iter().any(|key| key["name"] == name && key["access"] == "revoked");
        (is_revoked("stolen") && is_revoked("retired")).then_some(())
    });
}

/// Replaces all masters with one that is restored from `source`, and starts the cluster.
fn restore(cluster: &mut Cluster, source: &str) {
    std::fs::remove_dir_all(&cluster.node("m1").dir).unwrap();
    let restore = Tool::new(&cluster.program("gabion-master")).args(["restore", source, "--apply", "--config"]);
    restore.arg(&cluster.node("m1").config).run().ok();
    cluster.start("m1");
    cluster.chunkservers().iter().for_each(|server| cluster.start(server));
    cluster.wait_ready();
}

fn restore_backup(release: Release) {
    let kept = release.contents();
    let _host = released::hold_host();
    let mut cluster = release.unpack("data.tar.gz");
    let backups = cluster.path().join("backups");
    cluster.verify().arg("backup").arg(&backups).run().ok();
    restore(&mut cluster, &format!("--from={}", backups.display()));
    assert_same(&kept["tree"], &catalogue::tree(&cluster, "/"));
    cluster.assert_clean();
}

/// The release restored a backup with the next root key, and was stopped before the lost file was salvaged.
fn finish_restore(release: Release) {
    let _host = released::hold_host();
    for upgrades_first in [false, true] {
        let mut cluster = release.unpack("restored.tar.gz");
        cluster.start_all();
        cluster.wait_ready();
        if upgrades_first {
            released::finish_upgrade(&cluster);
        }
        let gabion = |line: &str| cluster.operator().args(line.split(' ')).run().ok();
        let retired = cluster
            .gabion()
            .env("GABION_KEY_FILE", cluster.path().join("retired.key"));
        retired.args(["ls", "/"]).run().fails(6, &["WRONG_KEY"]);
        assert_eq!(gabion("admin root status -o json").json()["oldest"], 2);
        if release.level >= level4::LEVEL {
            let resumed = gabion("admin key resume --apply -o json");
            assert_eq!(
                resumed.json()["changed"],
                true,
                "the client keys were not suspended: {resumed}"
            );
        }
        cluster.gabion().args(["ls", "/"]).run().ok();

        let status = gabion("admin restore status --until-compared -o json").json();
        assert!(status["open"] == true && status["unclaimed_replicas"] != 0, "{status}");
        // Only the hints beside the chunks know this name.
        gabion("admin salvage --to /salvaged --apply");
        gabion("admin restore status --until-compared");
        gabion("admin restore finish --apply");
        for (seed, path) in [(1, "/in-backup"), (2, "/salvaged/by-path/after-backup")] {
            let read = gabion(&format!("cat {path}")).stdout;
            assert!(read == sample::bytes(seed, MIB + 5), "{path} has changed");
        }
        cluster.await_whole(DEADLINE);
        cluster.assert_clean();
    }
}
