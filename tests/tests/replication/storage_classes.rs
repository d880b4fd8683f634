//! An operator moves a directory between SSDs and hard disks with `gabion storage`. Needs root for a small file system.

use gabion_tests::cluster::Cluster;
use gabion_tests::disk::SmallDisk;
use gabion_tests::files::assert_right;
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, MIB, content, damage, until};
use serde_json::json;

#[test]
fn a_directory_follows_its_storage_policy() {
    // An SSD takes large chunks only while it is less than 85 % full, which the machine's own disk may not be.
    let top = match SmallDisk::new(256 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("a_directory_follows_its_storage_policy", &why),
    };
    let [ssd, hdd] = ["ssd", "hdd"].map(|name| top.path().join(name));
    let plan = Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .dir("c1", &ssd)
        .second_dir("c1", &hdd);
    let cluster = plan
        .chunkserver_lines(&format!("ssd_dirs = [{ssd:?}]\nhdd_dirs = [{hdd:?}]"))
        .start();
    let run = |line: &str| cluster.operator().args(line.split(' ')).run();
    let await_status = |state: &str| {
        until(state, DEADLINE, || {
            let status = run("storage status /d/e -o json").ok().json();
            (status["bytes"][state] == 2 * MIB).then_some(status)
        })
    };
    let held = || [&ssd, &hdd].map(|dir| damage::chunk_files(dir).len());
    let files = [("/d/e/f".to_owned(), content::bytes(1, 2 * MIB))];
    run("mkdir -p /d/e").ok();
    cluster
        .gabion()
        .args(["upload", "--replicas", "1", "-", "/d/e/f"])
        .run_with(&files[0].1)
        .ok();
    await_status("hdd");
    assert_eq!(held(), [0, 1]);
    assert_eq!(run("df -o json").ok().json()["classes"][0]["class"], "ssd");

    cluster
        .gabion()
        .args(["storage", "set", "/d", "--class", "ssd"])
        .run()
        .fails(6, &["operator"]);
    run("storage set /d --class nvme").fails(2, &["ssd", "hdd"]);
    run("storage set /d --class ssd --after 1d").fails(2, &["--then"]);
    run("storage set /d --class hdd --then ssd --after 1d").fails(2, &["cannot age"]);

    run("storage set /d --class SSD --then hdd --after 1h").ok();
    let policy = json!({"directory": "/d", "class": "ssd", "then": "hdd", "after_ms": 3_600_000});
    assert_eq!(await_status("ssd")["policies"], json!([policy]));
    until("only the SSD has the file", DEADLINE, || {
        (held() == [1, 0]).then_some(())
    });
    run("storage set /d/e --class hdd").ok();
    await_status("hdd");
    run("storage clear /d/e").ok();
    await_status("ssd");
    assert_right(&cluster, &files);
}
