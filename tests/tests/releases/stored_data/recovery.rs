//! A backup that a release made can be restored, and a restore that a release began can be finished.

use gabion_tests::catalogue::{self, assert_same};
use gabion_tests::command::Tool;
use gabion_tests::released::{self, AFCDB17};
use gabion_tests::{DEADLINE, MIB, sample};

#[test]
fn a_backup_of_afcdb17_is_restored() {
    let kept = AFCDB17.contents();
    let _host = released::hold_host();
    let mut cluster = AFCDB17.unpack("data.tar.gz");
    let backups = cluster.path().join("backups");
    cluster.verify().arg("backup").arg(&backups).run().ok();
    std::fs::remove_dir_all(&cluster.node("m1").dir).unwrap();
    let restore = Tool::new(&cluster.program("gabion-master")).args(["restore", "--apply", "--config"]);
    let restore = restore.arg(&cluster.node("m1").config);
    restore.arg("--from").arg(&backups).run().ok();
    cluster.start("m1");
    cluster.chunkservers().iter().for_each(|server| cluster.start(server));
    cluster.wait_ready();
    assert_same(&kept["tree"], &catalogue::tree(&cluster, "/"));
    cluster.assert_clean();
}

/// The release restored a backup with the next root key, and was stopped before the lost file was salvaged.
#[test]
fn a_restore_that_afcdb17_began_is_finished() {
    let _host = released::hold_host();
    for upgrades_first in [false, true] {
        let mut cluster = AFCDB17.unpack("restored.tar.gz");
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
