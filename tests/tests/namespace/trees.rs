//! Trees that are copied, stored and fetched. A copy of a directory shows one moment of what others write, appears whole, and
//! leaves nothing behind when its client dies.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::StreamExt as _;
use gabion_client::{Client, CreateOptions, Error};
use gabion_protocol::messages::master::{Query, Response};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::command::{Tool, left_in};
use gabion_tests::load::{connect, get, put, survey};
use gabion_tests::{DEADLINE, Detect, content, scaled, until};
use rustix::process::Signal;

use crate::common::{Gate, PAST_SHORT_TOKENS, SHORT_LEASES, SHORT_TOKENS, check_during};

const WRITERS: u64 = 4;
/// Files a writer writes one after the other, each in a directory of its own.
const FILES: u64 = 10;

#[track_caller]
fn well<T>(answer: Result<T, Error>) -> T {
    answer.unwrap_or_else(|error| panic!("{}", error.report()))
}

/// A file between many others: so far apart that no two are copied with one command.
fn place(root: &str, writer: u64, file: u64) -> String {
    format!("{root}/d{file}/w{writer}")
}

fn bytes(writer: u64, round: u64) -> Vec<u8> {
    let mut bytes = content::bytes((writer << 32) | round, 2000);
    bytes[..8].copy_from_slice(&round.to_le_bytes());
    bytes
}

fn round_of(writer: u64, found: &[u8]) -> u64 {
    let round = u64::from_le_bytes(*found.first_chunk().unwrap());
    assert!(round < 1 << 32 && bytes(writer, round) == found, "a file is not whole");
    round
}

/// Makes empty files between those that are written.
async fn fill(client: &Client, each: u64) {
    let names = (0..FILES).flat_map(|directory| (0..each).map(move |file| format!("/d/d{directory}/e{file}")));
    let options = || CreateOptions {
        parents: true,
        ..CreateOptions::default()
    };
    let mut made = futures_util::stream::iter(names)
        .map(|name| async move { client.create_empty(&fs_path(&name), options()).await })
        .buffer_unordered(48);
    while let Some(made) = made.next().await {
        well(made);
    }
}

/// Round after round over all its files.
async fn write(client: Client, writer: u64, rounds: Arc<AtomicU64>, stop: Arc<AtomicBool>) {
    let options = || CreateOptions {
        replace: true,
        parents: true,
        length_hint: Some(2000),
        ..CreateOptions::default()
    };
    for round in 1.. {
        for file in 0..FILES {
            let path = place("/d", writer, file);
            well(put(&client, &path, &bytes(writer, round), options()).await);
        }
        rounds.store(round, Ordering::SeqCst);
        if stop.load(Ordering::Relaxed) {
            return;
        }
    }
}

/// A replica shows a writer's files as they were between two of its steps.
async fn assert_one_moment(client: &Client, root: &str, writer: u64, earliest: u64) {
    let mut rounds = Vec::new();
    for file in 0..FILES {
        let found = well(get(client, &place(root, writer, file)).await);
        rounds.push(round_of(writer, &found));
    }
    let (first, last) = (rounds[0], *rounds.last().unwrap());
    assert!(
        rounds.is_sorted_by(|a, b| a >= b) && first - last <= 1 && last >= earliest,
        "{root} shows writer {writer} at {rounds:?}, {earliest} had ended before"
    );
}

/// The promise: a replica is one moment, though four clients write and the leader is killed; it has no part in what happens
/// to the original afterwards.
#[test]
fn a_copy_shows_one_moment_of_what_others_write() {
    let mut cluster = Cluster::plan()
        .chunkservers(4)
        .short_timeouts(Detect::Leader)
        .master_tables(SHORT_TOKENS)
        .start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    cluster.runtime().block_on(fill(&client, scaled(300, 2000)));
    let stop: Arc<AtomicBool> = Arc::default();
    let rounds: Vec<Arc<AtomicU64>> = (0..WRITERS).map(|_| Arc::default()).collect();
    let mut writers = Vec::new();
    for (writer, rounds) in (0..).zip(&rounds) {
        let client = cluster.runtime().block_on(connect(&cluster.access()));
        let work = write(client, writer, Arc::clone(rounds), Arc::clone(&stop));
        writers.push(cluster.runtime().spawn(work));
    }
    let ended = || -> Vec<u64> { rounds.iter().map(|rounds| rounds.load(Ordering::SeqCst)).collect() };
    until("every writer has ended a round", DEADLINE, || {
        (!ended().contains(&0)).then_some(())
    });
    let mut bounds = Vec::new();
    for number in 0..3 {
        let earliest = ended();
        let copy = cluster
            .gabion()
            .args(["cp", "-r", "/d", &format!("/copy{number}")])
            .start();
        let killed = (number == 1).then(|| cluster.wait_leader());
        if let Some(leader) = &killed {
            cluster.kill(leader);
        }
        let outcome = copy.wait().ok();
        eprintln!("copy {number}: {}", outcome.stderr.trim());
        if let Some(leader) = &killed {
            cluster.start(leader);
        }
        bounds.push(earliest);
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        cluster.runtime().block_on(writer).unwrap();
    }
    for (number, earliest) in bounds.iter().enumerate() {
        for writer in 0..WRITERS {
            let root = format!("/copy{number}");
            let check = assert_one_moment(&client, &root, writer, earliest[writer as usize]);
            cluster.runtime().block_on(check);
        }
    }
    let shown = |cluster: &Cluster| survey(cluster, "/copy1/d3");
    let before = shown(&cluster);
    cluster.gabion().args(["rm", "-r", "--now", "/d", "/copy0"]).run().ok();
    cluster.wait_ready();
    // If the chunks of the copies were taken for garbage, they would be deleted in this time.
    check_during(&cluster, PAST_SHORT_TOKENS, || {
        assert!(cluster.stat("/copy1").is_some())
    });
    assert!(shown(&cluster) == before, "a copy has changed with its original");
    cluster.assert_undamaged();
}

#[test]
fn a_tree_is_copied_into_an_existing_directory_but_never_over_one() {
    let cluster = Cluster::borrowed();
    let run = |line: &str| cluster.gabion().args(line.split(' ')).run();
    run("mkdir -p /from/d /to").ok();
    run("cp -r /from /to").ok();
    assert!(cluster.stat("/to/from/d").is_some());
    run("cp -r /from /to").fails(4, &["/to/from", "cannot replace an existing directory"]);
    run("cp -r /from /from/d").fails(2, &["into itself"]);
    run("cp /from /new").fails(4, &["/from", "gabion cp -r"]);
}

/// Entries that copies under way hold in their target.
fn reserved(cluster: &Cluster) -> u64 {
    match cluster.query(&Query::Quota { path: fs_path("/to") }) {
        Ok(Response::Quota(report)) => report.own.reserved_entries,
        other => panic!("{other:?}"),
    }
}

/// A replica whose client is killed in the middle: nothing of it is ever seen, what it held comes back, its original can go,
/// and no chunk is left.
#[test]
fn a_copy_whose_client_is_killed_leaves_nothing() {
    let plan = Cluster::plan()
        .short_timeouts(Detect::Leader)
        .master_tables(SHORT_TOKENS);
    let (mut cluster, gate) = Gate::start(plan.master_tables(SHORT_LEASES), Cluster::masters);
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    cluster.runtime().block_on(fill(&client, scaled(500, 2000)));
    for file in 0..FILES {
        let bytes = bytes(file, 1);
        let path = place("/d", file, file);
        well(
            cluster
                .runtime()
                .block_on(put(&client, &path, &bytes, CreateOptions::default())),
        );
    }
    cluster.gabion().args(["mkdir", "/to"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/to", "--entries", "1000000"])
        .run()
        .ok();
    let copy = cluster.gabion().args(["cp", "-r", "/d", "/to/copy"]);
    let mut copy = gate.hold_midway(copy, 256, |_| reserved(&cluster) > 0);
    copy.signal(Signal::KILL);
    drop(copy.wait());
    gate.open();
    assert_eq!(cluster.names("/to"), [""; 0]);
    assert!(
        reserved(&cluster) > 0,
        "it holds its reservation until its lease has ended"
    );
    cluster
        .gabion()
        .args(["rm", "-r", "--now", "/d"])
        .run()
        .fails(4, &["is being copied"]);
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    until("what the copies held comes back", DEADLINE, || {
        (reserved(&cluster) == 0).then_some(())
    });
    assert_eq!(cluster.names("/to"), [""; 0]);
    cluster.start(&leader);
    cluster.wait_ready();
    cluster.gabion().args(["rm", "-r", "--now", "/d"]).run().ok();
    until("every chunk is gone", DEADLINE, || {
        (cluster.chunks_held() == 0 && cluster.chunk_files() == 0).then_some(())
    });
    cluster.assert_masters_agree();
    let follower = cluster.follower();
    cluster.stop(&follower);
    cluster
        .verify()
        .arg("offline")
        .arg(&cluster.node(&follower).dir)
        .run()
        .ok();
}

/// What is excluded is neither stored, fetched nor compared, and not even looked at.
#[test]
fn excluded_names_stay_where_they_are() {
    let cluster = Cluster::borrowed();
    let here = cluster.scratch("here");
    for name in [
        "a.txt",
        "a.tmp",
        "keep.tmp",
        "build/x",
        "cache/c",
        "sub/b.txt",
        "sub/build/y",
        "sub/cache/d",
    ] {
        let file = here.join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, name).unwrap();
    }
    std::os::unix::fs::symlink("nowhere", here.join("broken.tmp")).unwrap();
    let patterns = cluster.scratch("patterns");
    std::fs::write(
        &patterns,
        "\u{feff}# from an editor on Windows\r\n\r\n*.tmp  \r\n/build/\r\n",
    )
    .unwrap();
    let gabion = |verb: &[&str]| {
        let tool = cluster
            .gabion()
            .args(verb)
            .args(["--include", "keep.tmp", "--exclude-from"]);
        tool.arg(&patterns).args(["--exclude", "cache/"])
    };
    gabion(&["upload", "-r", "-L"]).arg(here.join(".")).arg("/t").run().ok();
    let fetched = |tool: Tool, name: &str| -> Vec<String> {
        let back = cluster.scratch(name);
        tool.arg("/t").arg(&back).run().ok();
        let left = left_in(&back).into_iter();
        left.map(|(path, _)| path.display().to_string()).collect()
    };
    let all = cluster.gabion().args(["download", "-r"]);
    let stored = ["a.txt", "keep.tmp", "sub", "sub/b.txt", "sub/build", "sub/build/y"];
    assert_eq!(fetched(all, "all"), stored);
    let some = cluster.gabion().args(["download", "-r", "--exclude", "/sub/b*"]);
    assert_eq!(fetched(some, "some"), ["a.txt", "keep.tmp", "sub"]);
    gabion(&["check", "-L"]).arg(&here).arg("/t").run().ok();
    cluster.gabion().arg("check").arg(&here).arg("/t").run().fails(8, &[]);
    // Also of files that the shell has named.
    let named = cluster.gabion().args(["upload", "--exclude", "*.tmp"]);
    let named = named.args([here.join("a.txt"), here.join("a.tmp")]);
    named.arg("/named/").run().ok();
    assert_eq!(cluster.names("/named"), ["a.txt"]);
    let wrong = cluster.scratch("wrong");
    std::fs::write(&wrong, "*.tmp\n!keep.tmp\n").unwrap();
    let refused = cluster.gabion().args(["check", "--exclude-from"]).arg(&wrong);
    refused.arg(&here).arg("/t").run().fails(2, &["line 2", "!"]);
}
