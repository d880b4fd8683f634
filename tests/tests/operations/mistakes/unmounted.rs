//! Servers start while their disks are not mounted, or with new disks in the place of dead ones.

use std::path::PathBuf;

use gabion_protocol::mounts::FSTAB_VARIABLE;
use gabion_tests::command::Tool;
use gabion_tests::{Cluster, DEADLINE, until};

use super::{admin, assert_mentions, assert_readable, assert_upload_fails, await_healthy, quick_to_suspect, upload};
use crate::operations::monitoring::http::shows;

const ALL: [&str; 3] = ["c1", "c2", "c3"];

/// Kills the server `name`, hides its directory under the name `hidden`, and starts it on the one hidden as `shown`, or on an
/// empty one.
fn restart_on(cluster: &mut Cluster, name: &str, hidden: &str, shown: &str) {
    cluster.kill(name);
    swap_directory(cluster, name, hidden, shown);
    cluster.start(name);
}

fn swap_directory(cluster: &Cluster, name: &str, hidden: &str, shown: &str) {
    let dir = cluster.node(name).dir.clone();
    let shown: PathBuf = dir.with_extension(shown);
    std::fs::rename(&dir, dir.with_extension(hidden)).unwrap();
    std::fs::create_dir_all(&shown).unwrap();
    std::fs::rename(shown, dir).unwrap();
}

fn unmount(cluster: &mut Cluster, name: &str) {
    restart_on(cluster, name, "disk", "beneath");
}

fn mount(cluster: &mut Cluster, name: &str) {
    restart_on(cluster, name, "beneath", "disk");
}

/// Waits until `count` servers are refused, and returns the finding.
fn await_refused(cluster: &Cluster, count: u64, exit_code: i32) -> serde_json::Value {
    until("the servers are refused", DEADLINE, || {
        Some(cluster.await_finding("SERVER_REFUSED", exit_code)).filter(|finding| finding["count"] == count)
    })
}

/// The second power cut finds the directories that the first one has left beneath the mount points.
#[test]
fn no_write_is_acknowledged_while_no_disk_is_mounted() {
    let mut cluster = quick_to_suspect().start();
    cluster.assert_stored(upload(&cluster, "/old", 3));
    for _ in 0..2 {
        for name in ALL {
            unmount(&mut cluster, name);
        }
        let finding = await_refused(&cluster, 2, 7);
        assert_mentions(&finding, "details", &["without its previous disks", "mount its disks"]);
        let waiting = &finding["subjects"][0].as_str().unwrap()[..2];
        shows(&cluster, waiting, "/ready", 503, &["without its previous disks"]);
        for replicas in [1, 3] {
            assert_upload_fails(&cluster, "/new", replicas);
        }
        let original = cluster
            .status()
            .servers
            .into_iter()
            .find(|server| server.name == waiting);
        let removal = format!("server remove {} --apply", original.unwrap().server);
        admin(&cluster, &removal).fails(4, &["no readable replica left"]);

        for name in ALL {
            mount(&mut cluster, name);
        }
        cluster.wait_ready();
        await_healthy(&cluster);
        assert_readable(&cluster, "/old");
    }
    assert_eq!(cluster.stat("/new"), None);
}

#[test]
fn what_one_server_writes_beneath_its_mount_point_has_other_replicas() {
    let mut cluster = quick_to_suspect().start();
    let original = cluster.number_of("c1");
    unmount(&mut cluster, "c1");
    cluster.wait_ready();
    let hidden = cluster.number_of("c1");
    assert!(hidden > original);
    let mut paths = Vec::new();
    for (number, replicas) in [1, 1, 1, 1, 1, 1, 1, 1, 2, 3].into_iter().enumerate() {
        paths.push(format!("/f{number}"));
        cluster.assert_stored(upload(&cluster, &paths[number], replicas));
    }
    cluster.begin_maintenance(&["c2", "c3"]);
    assert_upload_fails(&cluster, "/single", 1);
    cluster.end_maintenance(&["c2", "c3"]);

    mount(&mut cluster, "c1");
    cluster.wait_ready();
    await_healthy(&cluster);
    for path in &paths {
        assert_readable(&cluster, path);
    }
    let note = format!("the former c1 (number {hidden}) has not been removed yet");
    assert!(admin(&cluster, "health").ok().text().contains(&note));
    // Health counts a new replica at once, but a removal relies on it only after the inventory of its server.
    until("the inventory of c1 allows the removal", DEADLINE, || {
        let removal = admin(&cluster, &format!("server remove {hidden} --apply"));
        if removal.code() == 0 {
            return Some(());
        }
        removal.fails(4, &["would be under-replicated"]);
        None
    });
    cluster.await_no_finding("SWITCHED_OFF");
    cluster.assert_clean();
}

/// The first replacement needs no command. The second one needs the command that its finding gives.
#[test]
fn dead_disks_are_replaced_one_after_the_other() {
    let mut cluster = quick_to_suspect().start();
    cluster.assert_stored(upload(&cluster, "/f", 3));
    unmount(&mut cluster, "c1");
    cluster.wait_ready();
    await_healthy(&cluster);

    let second = cluster.number_of("c2");
    unmount(&mut cluster, "c2");
    let finding = await_refused(&cluster, 1, 8);
    cluster.wait_lost("c2");
    let command = finding["details"][0].as_str().unwrap().split('`').nth(1).unwrap();
    admin(&cluster, command.strip_prefix("gabion admin ").unwrap()).ok();
    cluster.wait_ready();
    await_healthy(&cluster);
    assert!(cluster.number_of("c2") > second);
    assert_readable(&cluster, "/f");
    until("the old number is gone", DEADLINE, || {
        let servers = cluster.status().servers;
        servers.iter().all(|server| server.server != second).then_some(())
    });
}

/// Without the check, masters and chunkservers that all lack their disks would form a new, empty cluster.
#[test]
fn no_server_starts_empty_beneath_a_mount_point_of_fstab() {
    let cluster = Cluster::plan().masters(1).prepare();
    let fstab = cluster.scratch("fstab");
    let mount_point = cluster.path().display().to_string();
    std::fs::write(&fstab, format!("UUID=1 {mount_point} ext4 nofail 0 2\n")).unwrap();
    let server = |name| cluster.server_tool(name).env(FSTAB_VARIABLE, &fstab);
    for name in ["m1", "c1"] {
        let outcome = server(name).run();
        let words = [mount_point.as_str(), "is not mounted", "mount the disk"];
        assert_ne!(outcome.code(), 0, "{outcome}");
        assert_eq!(outcome.unlike(outcome.code(), &words), None);
        assert!(
            !cluster.node(name).dir.exists(),
            "{name} has written beneath the mount point"
        );
    }
    let restore = Tool::new(&cluster.program("gabion-master")).env(FSTAB_VARIABLE, &fstab);
    let restore = restore
        .args(["restore", "--empty", "--apply", "--config"])
        .arg(&cluster.node("m1").config)
        .run();
    restore.fails(2, &[&mount_point, "is not mounted"]);
    assert!(!cluster.node("m1").dir.exists());
    let checked = server("c1").arg("--check-config").run().ok();
    assert!(checked.stderr.contains("is not mounted"), "{checked}");
}

#[test]
fn a_master_rejoins_when_its_disk_is_mounted_again() {
    let mut cluster = Cluster::plan().start();
    let master = cluster.follower();
    unmount(&mut cluster, &master);
    assert_mentions(&cluster.await_finding("MASTER_REFUSED", 5), "advice", &["mount it"]);
    cluster.assert_stored(upload(&cluster, "/f", 3));
    mount(&mut cluster, &master);
    cluster.wait_ready();
    await_healthy(&cluster);
    cluster.assert_masters_agree();
}

#[test]
fn masters_without_their_disks_form_no_new_cluster() {
    const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
    let mut cluster = Cluster::plan().start();
    cluster.assert_stored(upload(&cluster, "/old", 3));
    until("every master has created its marker", DEADLINE, || {
        let files = std::fs::read_dir(cluster.path()).unwrap().flatten();
        let markers = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "member"));
        (markers.count() == MASTERS.len()).then_some(())
    });
    let mut restart_all = |hidden, shown| {
        MASTERS.iter().for_each(|name| cluster.kill(name));
        for name in MASTERS {
            swap_directory(&cluster, name, hidden, shown);
            cluster.start(name);
        }
        if shown == "beneath" {
            until("the first master refuses to form a cluster", DEADLINE, || {
                let log = cluster.node("m1").process().log();
                log.contains("refusing to form a new cluster").then_some(())
            });
            assert!(cluster.leader().is_none());
        }
    };
    restart_all("disk", "beneath");
    restart_all("beneath", "disk");
    cluster.wait_ready();
    assert_eq!(cluster.names("/"), ["old"]);
}

/// With a long timeout, the temporary number stays alive, so the original one is certain to be waiting for its name.
#[test]
fn a_number_whose_disks_are_back_is_not_removed() {
    let mut cluster = quick_to_suspect().start();
    let original = cluster.number_of("c1");
    unmount(&mut cluster, "c1");
    cluster.wait_ready();
    let hidden = cluster.number_of("c1");
    admin(&cluster, "config set timing.lost 10m --apply").ok();
    admin(&cluster, "config set timing.suspect 5m --apply").ok();
    // The longer timeout applies from the server's next heartbeat.
    cluster.fresh_status();
    mount(&mut cluster, "c1");
    until("the original waits for its name", DEADLINE, || {
        let waiting = format!("already in use by chunkserver number {hidden}");
        cluster.node("c1").process().log().contains(&waiting).then_some(())
    });
    admin(&cluster, &format!("server remove {original} --apply")).fails(4, &["about to rejoin"]);
    // The findings are cached, and those from before the original's return still mention it.
    until("the original is no longer reported as replaced", DEADLINE, || {
        let health = admin(&cluster, "health").text();
        (!health.is_empty() && !health.contains("the former c1")).then_some(())
    });
    admin(&cluster, "config reset timing.suspect --apply").ok();
    until("the original has its name again", DEADLINE, || {
        let note = format!("the former c1 (number {hidden})");
        admin(&cluster, "health").text().contains(&note).then_some(())
    });
}
