//! A disk that is added to a chunkserver takes over replicas from the full one beside it. Needs root for small file systems.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::Cluster;
use gabion_tests::disk::SmallDisk;
use gabion_tests::files::assert_right;
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, MIB, content, damage, until};

const CHUNKS: usize = 32;

#[test]
fn a_new_disk_fills_up_even_if_its_server_crashes_meanwhile() {
    let (old, new) = match (SmallDisk::new(96 * MIB), SmallDisk::new(96 * MIB)) {
        (Ok(old), Ok(new)) => (old, new),
        (Err(why), _) | (_, Err(why)) => return skip("a_new_disk_fills_up_even_if_its_server_crashes_meanwhile", &why),
    };
    let [first, second] = [&old, &new].map(|disk| disk.path().join("gabion"));
    let plan = Cluster::plan().masters(1).chunkservers(1);
    let mut cluster = plan.chunkserver_lines("reserve = \"2MiB\"").dir("c1", &first).start();
    let files = [("/f".to_owned(), content::bytes(1, CHUNKS as u64 * MIB))];
    let upload = ["upload", "--replicas", "1", "--chunk-size", "1MiB", "-", "/f"];
    cluster.gabion().args(upload).run_with(&files[0].1).ok();
    cluster
        .operator()
        .args(["admin", "balance", "stop", "--apply"])
        .run()
        .ok();

    cluster.stop("c1");
    let config = cluster.node("c1").config.clone();
    let text = std::fs::read_to_string(&config).unwrap();
    let both = text.replace(&format!("[{first:?}]"), &format!("[{first:?}, {second:?}]"));
    std::fs::write(&config, both).unwrap();
    cluster.start("c1");
    cluster.wait_ready();
    let held = || [&first, &second].map(|dir| damage::chunk_files(dir).len());

    cluster
        .operator()
        .args(["admin", "balance", "start", "--apply"])
        .run()
        .ok();
    until("a replica moves", DEADLINE, || (held()[1] > 0).then_some(()));
    cluster.kill("c1");
    cluster.start("c1");
    cluster.wait_ready();
    until(
        "the disks are about as full, and no file is left over",
        DEADLINE,
        || {
            assert_right(&cluster, &files);
            let [on_old, on_new] = held();
            (on_new >= CHUNKS / 3 && on_old + on_new == CHUNKS).then_some(())
        },
    );
    assert!(held()[0] >= CHUNKS / 3, "{:?}", held());
    cluster.assert_undamaged();
    assert!(!cluster.node("c1").process().log().contains("quarantined"));
}
