//! A chunkserver dies or hangs in the middle of an upload or a download, and it costs no error.
//!
//! The masters do not suspect the server during these transfers, so a client that waited for them to notice would fail.
//! `gabion-bench failover` measures how long the stall is.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::io::{Read as _, Write as _};

use gabion_tests::cluster::Cluster;
use gabion_tests::command::Running;
use gabion_tests::{DEADLINE, Detect, MIB, content, damage, seconds, until};

/// How a server fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Killed,
    Hung,
}

/// Bytes of the files that go through the faults.
const LEN: u64 = 48 * MIB;

fn strike(cluster: &mut Cluster, name: &str, fault: Fault) {
    match fault {
        Fault::Killed => cluster.kill(name),
        Fault::Hung => cluster.pause(name),
    }
}

fn heal(cluster: &mut Cluster, name: &str, fault: Fault) {
    match fault {
        Fault::Killed => cluster.start(name),
        Fault::Hung => cluster.resume(name),
    }
    cluster.wait_ready();
}

/// Bytes of chunks on a server.
fn stored(cluster: &Cluster, name: &str) -> u64 {
    damage::chunk_files(&cluster.node(name).dir)
        .iter()
        .map(|(_, len)| len)
        .sum()
}

/// Half of the upload is in, and some of it on the victim's disk, when the victim fails; the other half follows.
fn upload_through(cluster: &mut Cluster, fault: Fault) {
    let remote = format!("/{fault:?}");
    let bytes = content::bytes(fault as u64 + 1, LEN);
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let before: Vec<_> = cluster
        .chunkservers()
        .into_iter()
        .map(|name| (stored(cluster, &name), name))
        .collect();
    let tool = cluster
        .gabion()
        .args(["upload", "-o", "json", "--chunk-size", "4MiB", "-", &remote]);
    let mut upload: Running = tool.start_piped();
    upload.stdin.as_mut().unwrap().write_all(first).unwrap();
    // Any server that takes part: that some of this very upload lies on it shows that it does.
    let victim = until("the upload reaches a disk", DEADLINE, || {
        before
            .iter()
            .find(|(bytes, name)| stored(cluster, name) > bytes + 4 * MIB)
            .map(|(_, name)| name.clone())
    });
    strike(cluster, &victim, fault);
    upload.stdin.as_mut().unwrap().write_all(second).unwrap();
    let outcome = upload.wait();
    // 8 says: stored, but some chunk has fewer replicas than wanted. With three servers it cannot be otherwise.
    if cluster.chunkservers().len() == 3 {
        assert_eq!(outcome.code(), 8, "{outcome}");
    } else {
        assert!([0, 8].contains(&outcome.code()), "{outcome}");
    }
    let entry = cluster.stat(&remote).expect("the file is there");
    assert_eq!((entry.length, entry.crc), (LEN, crc32fast::hash(&bytes)));
    if cluster.chunkservers().len() == 3 {
        // With two left a third replica is impossible: that is told, not hidden.
        assert!(
            entry.degraded,
            "a file with two replicas of three is reported as degraded"
        );
        until("the masters count what is under-replicated", DEADLINE, || {
            (cluster.status().under_replicated > 0).then_some(())
        });
    }
    let got = cluster.gabion().args(["cat", &remote]).run().ok();
    assert!(got.stdout == bytes, "{remote} is whole while {victim} is {fault:?}");
    heal(cluster, &victim, fault);
    let outcome = cluster.verify().args(["replicas", &remote]).run();
    assert!([0, 8].contains(&outcome.code()), "no replica is damaged: {outcome}");
}

/// A part of the download has been read when a server that holds the rest fails.
fn download_through(cluster: &mut Cluster, fault: Fault) {
    let remote = format!("/down-{fault:?}");
    let bytes = content::bytes(40 + fault as u64, LEN);
    let upload = cluster.gabion().args(["upload", "--chunk-size", "4MiB", "-", &remote]);
    cluster.assert_stored(upload.run_with(&bytes));
    // The server that holds most replicas of the last chunks, among equals the one named first by the masters.
    let located = cluster.locate(&remote);
    let last = located.extents.last().expect("it has chunks");
    let holder = last.replicas.first().expect("it has replicas").server;
    let name_of = |id| {
        located
            .servers
            .iter()
            .find(|server| server.server == id)
            .map(|server| server.name.clone())
    };
    let victim = name_of(holder).expect("the masters name every server of a replica");

    let mut download = cluster.gabion().args(["download", &remote, "-"]).start_piped();
    let mut stdout = download.stdout.take().unwrap();
    let mut got = vec![0; 4 * MIB as usize];
    stdout.read_exact(&mut got).unwrap();
    strike(cluster, &victim, fault);
    stdout.read_to_end(&mut got).unwrap();
    download.wait().ok();
    assert!(got == bytes, "{} of {LEN} bytes came, or wrong ones", got.len());
    heal(cluster, &victim, fault);
}

fn all_faults(chunkservers: u64) {
    let plan = Cluster::plan().masters(1).short_timeouts(Detect::Stalls);
    let mut cluster = plan.chunkservers(chunkservers).start();
    for fault in [Fault::Killed, Fault::Hung] {
        upload_through(&mut cluster, fault);
        download_through(&mut cluster, fault);
    }
    cluster.assert_masters_agree();
}

/// With four chunkservers another one takes the place of the failed: uploads and downloads succeed.
#[test]
fn with_four_chunkservers_one_may_die_or_hang() {
    all_faults(4);
}

/// With three chunkservers two replicas are left: uploads and downloads succeed, and what is degraded is said to be.
#[test]
fn with_three_chunkservers_one_may_die_or_hang() {
    all_faults(3);
}

/// With a long stall timeout, an upload waits for a chunkserver that the default would leave out.
#[test]
fn an_upload_outlasts_a_pause_shorter_than_its_stall_timeout() {
    let mut cluster = Cluster::plan().start();
    let upload = |cluster: &Cluster, timeout: &str, len: u64| {
        let local = cluster.scratch(&len.to_string());
        content::file(&local, len, len);
        let tool = cluster.gabion().env("GABION_STALL_TIMEOUT", timeout);
        tool.arg("upload").arg(&local).arg(format!("/{len}")).start()
    };
    cluster.pause("c2");
    // A small file is written with one request, and a large one as a stream. Each file has its own order of the chain.
    let lengths = (0..4).flat_map(|number| [1000 + number, 4 * MIB + number]);
    let patient: Vec<_> = lengths.map(|len| upload(&cluster, "30s", len)).collect();
    // Each of these waits for the default timeout. Together they outlast the chunkservers' timeouts for each other.
    for len in 1..=4 {
        upload(&cluster, "", len).wait().fails(8, &["degraded"]);
    }
    cluster.resume("c2");
    for upload in patient {
        upload.wait().ok();
    }
}

/// Starts a cluster whose masters wait `placement_wait` for chunkservers, kills two of its three, and checks that an upload fails.
fn refuses_one_copy(placement_wait: &str) -> Cluster {
    let plan = Cluster::plan().short_timeouts(Detect::Chunkservers);
    let mut cluster = plan
        .master_tables(&format!("[timing]\nplacement_wait = {placement_wait:?}"))
        .start();
    cluster.kill("c2");
    cluster.kill("c3");
    cluster.wait_server("c2", false);
    cluster.wait_server("c3", false);
    let upload = cluster
        .gabion()
        .env("GABION_WAIT", "1h")
        .args(["--wait", "5s", "upload", "-", "/f"]);
    upload
        .run_with(b"x")
        .fails(5, &["TOO_FEW_SERVERS", "c2", "c3", "2 required"]);
    assert_eq!(cluster.stat("/f"), None);
    cluster
}

/// "Durable when acknowledged" forbids an acknowledgement with a single replica if more were requested.
/// With one chunkserver of three
/// left an upload must wait and then fail with code 5, naming the servers passed over, and leave nothing. With
/// `--replicas 1`, which says what it is, it succeeds.
#[test]
fn one_copy_is_not_enough_unless_asked_for() {
    // The client gives up before the masters have said what is missing. If it waited for them, it would hang.
    refuses_one_copy("1h");
    // The masters give up first, and say it themselves.
    let mut cluster = refuses_one_copy("1s");
    cluster
        .gabion()
        .args(["upload", "--replicas", "1", "-", "/one"])
        .run_with(b"x")
        .ok();
    cluster.start("c2");
    cluster.wait_server("c2", true);
    let outcome = cluster.gabion().args(["upload", "-", "/two"]).run_with(b"x");
    outcome.fails(8, &["1 chunk × 2 of 3 replicas", "degraded"]);
    assert!(cluster.stat("/two").unwrap().degraded);
}

/// Of a tree some files lie on servers that are dead or hung. Whoever fetches the tree waits for them once, as long as
/// he said, and not once for every file; what can be read is fetched, and every file that cannot is listed.
#[test]
fn many_unreachable_files_cost_one_wait() {
    // Two jobs that waited five seconds for each of 60 files would pass the deadline of the command.
    let (dead, hung) = ("c1", "c3");
    let holders = [(dead, 0..56), (hung, 56..60), ("c2", 60..64)];
    let (gone, readable) = (0..60, 60..64);
    let plan = Cluster::plan().masters(1).short_timeouts(Detect::Chunkservers);
    let mut cluster = plan.master_tables("[timing]\nlost = \"10m\"").start();
    let dir = cluster.scratch("tree");
    std::fs::create_dir(&dir).unwrap();
    let name = |number: u64| format!("f{number:02}");
    for (server, numbers) in holders {
        let mut upload = cluster.gabion().args(["upload", "--replicas", "1"]);
        for number in numbers {
            content::file(&dir.join(name(number)), number, 10_000);
            upload = upload.arg(dir.join(name(number)));
        }
        cluster.placing_on(&[server], || upload.arg("/tree/").run().ok());
    }
    cluster.kill(dead);
    cluster.pause(hung);
    let out = cluster.scratch("out");
    let tool = cluster
        .gabion()
        .env("GABION_WAIT", "1h")
        .args(["--wait", "5s", "download", "-r", "-j", "2", "/tree"]);
    let paths: Vec<_> = gone.clone().map(|number| format!("/tree/{}", name(number))).collect();
    let mut words = vec!["60 of 64 files could not be downloaded", "UNREACHABLE"];
    words.extend(paths.iter().map(String::as_str));
    let outcome = tool.arg(&out).run().fails(8, &words);
    assert!(outcome.took >= seconds(5), "it waits as long as it was told: {outcome}");
    for number in gone {
        assert!(
            !out.join(name(number)).exists(),
            "a file that cannot be read must not appear"
        );
    }
    for number in readable {
        assert!(content::same(&out.join(name(number)), &dir.join(name(number))));
    }
    // The masters have too few servers for any file, which the first one finds out.
    cluster.wait_server(hung, false);
    let outcome = cluster
        .gabion()
        .args(["--wait", "5s", "upload", "-r", "-j", "2", "--replicas", "2"])
        .arg(dir.join("."))
        .arg("/other")
        .run();
    outcome.fails(
        5,
        &["64 of 64 files", "after the last error", "TOO_FEW_SERVERS", dead, hung],
    );
    cluster.resume(hung);
}

/// The master waits for more chunkservers longer than the client does, and no follower can say that it is up.
#[test]
fn a_single_master_that_waits_for_chunkservers_is_not_called_unreachable() {
    let cluster = Cluster::plan().masters(1).chunkservers(1).start();
    let upload = cluster
        .gabion()
        .args(["upload", "--replicas", "3", "--wait", "3s", "-", "/file"]);
    let _ = upload.run_with(b"data").fails(5, &["TOO_FEW_SERVERS"]);
}
