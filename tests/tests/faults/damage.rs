//! One flipped bit in each kind of file of one chunkserver: "never a wrong byte" holds, and the damage is reported.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::{Path, PathBuf};

use gabion_tests::cluster::Cluster;
use gabion_tests::files::{Files, assert_right};
use gabion_tests::{DEADLINE, MIB, content, damage, scaled, until};

/// The server whose files or connections are damaged where one is.
const VICTIM: &str = "c2";

/// Files of several chunks, `/d/f0` to `/d/f2`, and small ones that are kept in the log, stored on all three servers.
fn fill(cluster: &Cluster) -> Files {
    let files = Files::upload_in(cluster, "1MiB", (3, 3 * MIB + 77), 30);
    cluster.assert_clean();
    files
}

/// Every file comes whole, whichever copy is asked first: several times, as the choice is random.
fn assert_served(cluster: &Cluster, files: &[(String, Vec<u8>)]) {
    for _ in 0..4 {
        assert_right(cluster, files);
    }
}

/// The verifier says which server is damaged (7) or lacks replicas (8). If the server itself was quicker its replica is on its
/// way to be replaced, or was replaced: then its log says what it set aside.
fn assert_named(cluster: &Cluster, victim: &str, codes: &[i32]) {
    // A server that has ended is not waited for as long as an operator would.
    let outcome = cluster.verify().args(["--wait", "10s", "replicas"]).run();
    let log = std::fs::read_to_string(&cluster.node(victim).log).unwrap();
    let was_quicker = ["replica quarantined", "found damaged replica at startup"]
        .iter()
        .any(|what| log.contains(what));
    let is_repaired = was_quicker && outcome.code() == 0;
    assert!(
        codes.contains(&outcome.code()) || is_repaired,
        "exit code {codes:?} expected: {outcome}"
    );
    let said = outcome.text() + &outcome.stderr;
    assert!(said.contains(victim) || was_quicker, "nobody names {victim}: {outcome}");
}

/// Flips a bit in the middle of what the file holds, and tells where. Zeros are none of it: a log has them at its end and
/// between its entries.
fn flip_in(path: &Path) -> u64 {
    let bytes = std::fs::read(path).unwrap();
    let used: Vec<_> = (0_u64..).zip(&bytes).filter(|(_, byte)| **byte != 0).collect();
    let (middle, _) = used.get(used.len() / 2).expect("it holds something to damage");
    damage::flip_bit(path, *middle);
    *middle
}

/// Kills a server, damages the largest file that `find` gives, and starts it again.
fn damage_while_down(cluster: &mut Cluster, victim: &str, find: impl Fn(&Path) -> Vec<(PathBuf, u64)>) {
    cluster.kill(victim);
    let (path, _) = find(&cluster.node(victim).dir).remove(0);
    flip_in(&path);
    eprintln!("one bit of {} is flipped", path.display());
    cluster.start(victim);
    // It serves again, or it has said why it cannot; or the disk is set aside while the server is alive.
    until(&format!("{victim} has come up or given up"), DEADLINE, || {
        let seen = cluster.status_of(&cluster.leader()?)?;
        let server = seen.servers.iter().find(|server| server.name == victim)?;
        // Only a heartbeat of the new process counts.
        let started = cluster.node(victim).process().age().as_millis();
        let alive = server.beat_age_ms.is_some_and(|age| u128::from(age) < started);
        (alive || cluster.ended(victim)).then_some(())
    });
}

/// A bit in a chunk's file while the server runs: the verifier names file, chunk and server, readers get the right bytes
/// from elsewhere, and a good replica takes the place of the bad one. Two bad replicas of three are as harmless; three are
/// told as damage (7), and no file appears.
#[test]
fn a_bit_in_a_data_file() {
    let cluster = Cluster::plan().masters(1).start();
    let Files(files) = fill(&cluster);
    let chunk_of = |path: &str| cluster.locate(path).extents[1].chunk;
    let (chunk, hopeless) = (chunk_of("/d/f0"), chunk_of("/d/f1"));
    let file_on = |server: &str, chunk| {
        let file = cluster.chunk_file(server, chunk);
        file.unwrap_or_else(|| panic!("{server} holds chunk {chunk} in a file of its name"))
    };
    damage::flip_bit(&file_on(VICTIM, chunk), 70_000);
    // Before anyone else finds it: it is replaced within a second or two.
    let found = cluster.verify().arg("replicas").run();
    assert_eq!(found.code(), 7, "{found}");
    let said = found.text() + &found.stderr;
    for word in ["/d/f0", &chunk.to_string(), VICTIM] {
        assert!(said.contains(word), "it does not name {word}: {found}");
    }
    assert_served(&cluster, &files);
    until("a good replica takes its place", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });

    damage::flip_bit(&file_on("c1", chunk), 500_000);
    damage::flip_bit(&file_on(VICTIM, chunk), 70_000);
    assert_served(&cluster, &files);
    for server in ["c1", VICTIM, "c3"] {
        damage::flip_bit(&file_on(server, hopeless), 1);
    }
    let out = cluster.scratch("out");
    cluster
        .gabion()
        .args(["download", "/d/f1"])
        .arg(&out)
        .run()
        .fails(7, &["/d/f1"]);
    assert!(!out.exists(), "a file that cannot be read whole must not appear");
    let others: Vec<_> = files.into_iter().filter(|(path, _)| path != "/d/f1").collect();
    assert_served(&cluster, &others);
}

/// The cluster replaces the small chunks that were in the log, and the server finds its large ones again.
#[test]
fn a_disk_loses_its_index_and_its_log() {
    let mut cluster = Cluster::plan().masters(1).start();
    let mut files = Files::upload_in(&cluster, "1MiB", (1, 2 * MIB), 100);
    let (chunks, single) = (files.chunks(&cluster), content::bytes(7, 2 * MIB + 77));
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", "/single"]);
    cluster.placing_on(&[VICTIM], || upload.run_with(&single).ok());
    files.0.push(("/single".to_owned(), single));
    cluster.stop(VICTIM);
    for name in ["index", "log"] {
        std::fs::remove_dir_all(cluster.node(VICTIM).dir.join(name)).unwrap();
    }
    cluster.start(VICTIM);
    until("every replica is back", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    cluster.await_exact(&chunks, 3);
    ["c1", "c3"].iter().for_each(|name| cluster.kill(name));
    files.assert_right(&cluster);
}

/// A bit in one file after the other that is no chunk's: of each server another kind.
#[test]
fn a_bit_in_any_other_file() {
    let mut cluster = Cluster::plan().start();
    let Files(files) = fill(&cluster);
    a_stopped_directory_can_be_examined(&mut cluster);
    a_bit_in_disk_id(&mut cluster, "c1", &files);
    a_bit_in_an_index_table(&mut cluster, "c2", &files);
    a_bit_in_the_log(&mut cluster, "c3", &files);
    a_bit_in_a_masters_log(&mut cluster, &files);
}

/// `gabion-verify offline` examines a stopped server's directory without any cluster: it finds nothing wrong with good
/// ones, names a flipped bit (7), and leaves a running server's directory alone.
fn a_stopped_directory_can_be_examined(cluster: &mut Cluster) {
    let offline = |cluster: &Cluster, name: &str| cluster.verify().arg("offline").arg(&cluster.node(name).dir).run();
    for name in ["m1", "c2"] {
        let outcome = offline(cluster, name);
        assert_ne!(
            outcome.code(),
            0,
            "{name} runs: its directory is not for others: {outcome}"
        );
        assert_ne!(outcome.code(), 7, "{name} is not damaged: {outcome}");
        cluster.stop(name);
        offline(cluster, name).ok();
    }
    let (path, _) = damage::chunk_files(&cluster.node("c2").dir).remove(0);
    damage::flip_bit(&path, 100_000);
    let outcome = offline(cluster, "c2");
    assert_eq!(outcome.code(), 7, "{outcome}");
    let name = path.file_name().unwrap().to_string_lossy().into_owned();
    assert!(
        (outcome.text() + &outcome.stderr).contains(&name),
        "it names {name}: {outcome}"
    );
    damage::flip_bit(&path, 100_000);
    offline(cluster, "c2").ok();
    // Examined, they are as they were.
    cluster.start_all();
    cluster.wait_ready();
}

/// A bit in `disk.id`, which says whose disk it is. The server corrects the bit, and keeps its disk and its number.
fn a_bit_in_disk_id(cluster: &mut Cluster, victim: &str, files: &[(String, Vec<u8>)]) {
    let disk_id = |dir: &Path| damage::files(dir, |path| path.ends_with("disk.id"));
    damage_while_down(cluster, victim, disk_id);
    cluster.wait_ready();
    assert!(cluster.node(victim).process().log().contains("corrected a flipped bit"));
    assert_eq!(cluster.status().servers.len(), 3);
    cluster.verify().arg("replicas").run().ok();
    assert_served(cluster, files);
}

/// A bit in the index's table, where all CRCs live. The server rebuilds the index, and keeps its disk.
fn a_bit_in_an_index_table(cluster: &mut Cluster, victim: &str, files: &[(String, Vec<u8>)]) {
    // A graceful restart writes the memory tables out.
    cluster.stop(victim);
    cluster.start(victim);
    cluster.wait_ready();
    damage_while_down(cluster, victim, |dir| damage::index_files(dir, "sst"));
    assert!(cluster.node(victim).process().log().contains("rebuilt the index"));
    cluster.verify().arg("replicas").run().ok();
    assert_served(cluster, files);
    cluster.assert_masters_agree();
}

/// A bit in a small chunk's bytes, which are in the disk's log.
fn a_bit_in_the_log(cluster: &mut Cluster, victim: &str, files: &[(String, Vec<u8>)]) {
    cluster.kill(victim);
    let small = files
        .iter()
        .map(|(_, bytes)| bytes)
        .filter(|bytes| bytes.len() < MIB as usize);
    damage::flip_logged_bit(
        &cluster.node(victim).dir,
        small.max_by_key(|bytes| bytes.len()).unwrap(),
        0,
    );
    cluster.start(victim);
    cluster.wait_ready();
    assert_served(cluster, files);
    assert_named(cluster, victim, &[7, 8]);
    cluster.assert_masters_agree();
}

/// A bit in a master's Raft log, in the middle of what it has acknowledged. Taken for the log's end, it would cut
/// off entries this master has promised to hold, and the next election could lose what a client was told is safe. The
/// offline examination names it, and the master does not start as if nothing were missing.
fn a_bit_in_a_masters_log(cluster: &mut Cluster, files: &[(String, Vec<u8>)]) {
    let victim = cluster.follower();
    cluster.kill(&victim);
    let is_log = |path: &Path| {
        path.extension().is_some_and(|extension| extension == "log")
            && path.components().any(|part| part.as_os_str() == "raft")
    };
    // An older file only waits to be reused, and the newest one may end in stale bytes.
    let logs = damage::files(&cluster.node(&victim).dir, is_log);
    let (path, _) = logs.into_iter().max().unwrap();
    damage::flip_bit(&path, 2000);
    let outcome = cluster.verify().arg("offline").arg(&cluster.node(&victim).dir).run();
    cluster.start(&victim);
    let (success, log) = cluster.wait_ended(&victim, DEADLINE);
    assert!(!success, "{log}");
    assert_eq!(outcome.code(), 7, "a flipped bit in {}: {outcome}", path.display());
    assert_right(cluster, &files[..3]);
}

/// Bits flip on the way to and from one chunkserver, where TCP's checksum does not see them: what is stored is
/// right, what is read is right, and no replica is damaged. Nearly every chunk and every other read that goes there is
/// hit: with two good servers that costs a replica, and is told, but no upload and no download. A payload passed on or
/// stored before its CRC was compared would break it, and so would a writer that does not avoid such a server.
#[test]
fn bits_that_flip_on_the_wire() {
    let mut cluster = Cluster::plan().masters(1).plain().prepare();
    let listen = cluster.spare_address(1);
    cluster.advertise(VICTIM, &listen);
    let target = cluster.node(VICTIM).address.clone();
    let flipped = gabion_tests::proxy::flip_bits(cluster.runtime(), &listen, &target, 2 * MIB + 12_345);
    cluster.start_all();
    cluster.wait_ready();
    let flips = || flipped.load(std::sync::atomic::Ordering::Relaxed);
    // With three servers every chain includes the victim, and a file of this size cannot reach it intact.
    for seed in 0..scaled(2, 10) {
        let (bytes, remote) = (content::bytes(seed, 24 * MIB), format!("/f{seed}"));
        let before = flips();
        let tool = cluster.gabion().args(["upload", "--chunk-size", "4MiB", "-", &remote]);
        tool.run_with(&bytes).fails(8, &["degraded"]);
        assert!(flips() > before, "the proxy flipped no bit");
        assert!(cluster.stat(&remote).unwrap().degraded);
        for _ in 0..3 {
            let got = cluster.gabion().args(["cat", &remote]).run().ok();
            assert!(got.stdout == bytes, "{remote}: wrong bytes were served");
        }
    }
    cluster.assert_all_run();
    cluster.assert_undamaged();
}
