//! What a chunkserver holds is compared with what the masters know: what is missing is made anew, what nobody knows is kept
//! for a while and then removed, and masters with outdated metadata remove nothing ("nothing deleted on doubt").
//!
//! The simulation checks that these replicas also outlast `inventory.keep_unknown`.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use gabion_protocol::messages::master::{Admin, Call, ReplicaState, Response, ServerInventory};
use gabion_tests::cluster::{Cluster, in_state};
use gabion_tests::files::assert_right;
use gabion_tests::{DEADLINE, Detect, MIB, content, damage, scaled, seconds, until};

/// Inventory periods that are short enough to wait for.
const PERIODS: &str = "[inventory]\nkeep_unknown = \"4s\"\nquiet = \"1s\"\n";

fn upload(cluster: &Cluster, path: &str, seed: u64, len: u64) -> (String, Vec<u8>) {
    let bytes = content::bytes(seed, len);
    let tool = cluster
        .gabion()
        .args(["upload", "--parents", "--chunk-size", "1MiB", "-", path]);
    cluster.assert_stored(tool.run_with(&bytes));
    (path.to_owned(), bytes)
}

/// The large file is of two chunks, the small ones of one each.
fn fill(cluster: &Cluster, below: &str, small: u64) -> Vec<(String, Vec<u8>)> {
    let mut files = vec![upload(cluster, &format!("/{below}/large"), 99, 2 * MIB)];
    for seed in 0..small {
        files.push(upload(cluster, &format!("/{below}/{seed}"), seed, 3000 + seed));
    }
    files
}

fn inventories(cluster: &Cluster) -> Option<Vec<ServerInventory>> {
    let request = Call::Admin(Admin::InventoryStatus);
    match cluster.ask(&cluster.leader()?, &request) {
        Ok(Response::Inventories(servers)) => Some(servers),
        _ => None,
    }
}

fn inventory(cluster: &Cluster, name: &str) -> Option<ServerInventory> {
    inventories(cluster)?.into_iter().find(|server| server.name == name)
}

/// Replicas a directory of a stopped server.
fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn put_back(copy: &Path, dir: &Path) {
    std::fs::remove_dir_all(dir).unwrap();
    copy_dir(copy, dir);
}

/// One server is started with a replica of its disk from before: it lacks what was written since, and holds what was removed.
/// The lacking replicas are made anew. The others are more than the masters believe, so they stay until an operator accepts
/// it; then they go, and nothing else does.
#[test]
fn a_server_with_an_old_copy_of_its_disk_is_brought_up_to_date() {
    let mut cluster = Cluster::plan().masters(1).short_tokens().master_tables(PERIODS).start();
    fill(&cluster, "old", 12);
    let kept = fill(&cluster, "kept", 2);
    cluster.stop("c1");
    let (copy, dir) = (cluster.scratch("c1"), cluster.node("c1").dir.clone());
    copy_dir(&dir, &copy);
    cluster.start("c1");
    cluster.wait_ready();

    let new = fill(&cluster, "new", 3);
    cluster.gabion().args(["rm", "-r", "--now", "/old"]).run().ok();
    // Of the files that are left: 4 and 5 chunks on each server.
    until("what was removed is gone", DEADLINE, || {
        (cluster.chunks_held() == 27).then_some(())
    });
    cluster.stop("c1");
    put_back(&copy, &dir);
    cluster.start("c1");
    cluster.wait_ready();

    let found = until("the server is stopped", DEADLINE, || {
        inventory(&cluster, "c1").filter(|server| server.stopped && server.unknown >= 14)
    });
    assert_eq!((found.unknown, found.forgotten), (14, 0));
    until("what it lacked is made anew", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    assert_right(&cluster, &new);
    assert_right(&cluster, &kept);
    let on_c1 = |cluster: &Cluster| {
        let servers = cluster.status().servers.into_iter();
        servers
            .filter(|server| server.name == "c1")
            .map(|server| server.load.chunks)
            .sum::<u64>()
    };
    until("the beats say so", DEADLINE, || {
        (on_c1(&cluster) == 9 + 14).then_some(())
    });
    cluster.fresh_status();
    let status = cluster.operator().args(["admin", "status"]).run().ok().text();
    assert!(status.contains("too many unknown replicas"), "{status}");
    let accept = ["admin", "inventory", "accept", "c1"];
    cluster.operator().args(accept).run().ok();
    assert!(inventory(&cluster, "c1").unwrap().stopped, "that was only the plan");
    cluster.operator().args(accept).arg("--apply").run().ok();
    until("they are removed", DEADLINE, || (on_c1(&cluster) == 9).then_some(()));
    cluster.await_no_finding("INVENTORY_STOPPED");
    until("and forgotten", DEADLINE, || {
        inventory(&cluster, "c1").filter(|server| server.unknown == 0 && server.differing == 0)
    });
    cluster.assert_clean();
    assert_right(&cluster, &new);
}

/// A server dies, what it held is made anew elsewhere, and it comes back with an older replica of its disk, which lacks some of
/// it. Rows say that those chunks have a replica too many then. None of the good ones goes for one that is not there.
#[test]
fn no_copy_goes_for_one_that_an_old_disk_lacks() {
    let plan = Cluster::plan().chunkservers(4).short_timeouts(Detect::Chunkservers);
    let mut cluster = plan.master_tables("[inventory]\nquiet = \"2s\"").prepare();
    // Alone in its rack it gets a replica of every chunk, and keeps it when there is one too many.
    let config = cluster.node("c1").config.clone();
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{text}rack = \"other\"\n")).unwrap();
    cluster.start_all();
    cluster.wait_ready();
    fill(&cluster, "old", 6);
    cluster.stop("c1");
    let (copy, dir) = (cluster.scratch("c1"), cluster.node("c1").dir.clone());
    copy_dir(&dir, &copy);
    cluster.start("c1");
    cluster.wait_ready();
    let new = cluster.placing_on(&["c1", "c2", "c3"], || fill(&cluster, "new", 6));
    let chunks = cluster.chunks_of(new.iter().map(|(path, _)| path));
    let returned = cluster.number_of("c1");
    let on_others = |cluster: &Cluster, id| {
        let live = in_state(&cluster.chunk_row(id), ReplicaState::Live);
        live.into_iter().filter(|server| *server != returned).count()
    };
    cluster.kill("c1");
    until("what it held is made anew", DEADLINE, || {
        chunks.iter().all(|id| on_others(&cluster, *id) == 3).then_some(())
    });

    put_back(&copy, &dir);
    cluster.start("c1");
    let missing = until("what it lacks is found", DEADLINE, || {
        for id in &chunks {
            let good = on_others(&cluster, *id);
            assert!(
                good >= 3,
                "chunk {id} has {good} good replicas: one went for c1's, which is not there"
            );
        }
        inventory(&cluster, "c1").filter(|server| server.missing == chunks.len() as u64)
    });
    eprintln!("found: {missing:?}");
    cluster.wait_ready();
    let all = cluster.chunks_of(new.iter().map(|(path, _)| path).chain([&"/old/large".to_owned()]));
    cluster.await_exact(&all, 3);
    cluster.verify().arg("replicas").run().ok();
    assert_right(&cluster, &new);
    cluster.assert_clean();
}

fn chunk_files(cluster: &Cluster) -> BTreeSet<PathBuf> {
    let of = |name: &String| damage::chunk_files(&cluster.node(name).dir);
    cluster
        .chunkservers()
        .iter()
        .flat_map(of)
        .map(|(path, _)| path)
        .collect()
}

/// All masters are started from older replicas of their directories. They know nothing of what was written since, and go on
/// counting where they were. No chunkserver removes a replica of what they forgot, whatever is written and removed later, and
/// everybody is told.
#[test]
fn masters_from_an_older_copy_make_nobody_remove_anything() {
    let mut cluster = Cluster::plan().short_tokens().master_tables(PERIODS).start();
    // On a busy machine a client may abandon a chunk and write it again. Its replicas must go while the masters still know them.
    let await_chunks = |cluster: &Cluster, large: usize, small: usize| {
        until("the servers hold only the chunks of the files", DEADLINE, || {
            let (files, held) = (cluster.chunk_files(), cluster.chunks_held() as usize);
            (files == 3 * large && held == 3 * (large + small)).then_some(())
        });
    };
    fill(&cluster, "known", 1);
    await_chunks(&cluster, 2, 1);
    let masters = cluster.masters();
    masters.iter().for_each(|name| cluster.stop(name));
    for name in &masters {
        copy_dir(&cluster.node(name).dir, &cluster.scratch(name));
    }
    masters.iter().for_each(|name| cluster.start(name));
    cluster.wait_ready();
    let before = chunk_files(&cluster);
    fill(&cluster, "forgotten", 3);
    await_chunks(&cluster, 4, 4);
    let forgotten: BTreeSet<_> = chunk_files(&cluster).difference(&before).cloned().collect();
    assert_eq!(forgotten.len(), 6, "two chunks of a file on three servers");
    let forgotten_term = cluster.status().term;
    masters.iter().for_each(|name| cluster.stop(name));
    for name in &masters {
        put_back(&cluster.scratch(name), &cluster.node(name).dir.clone());
    }
    masters.iter().for_each(|name| cluster.start(name));
    cluster.wait_leader();
    // Terms went back, too: chunkservers obey nobody until there are newer ones.
    // Each stop of a leader may have added a term.
    while cluster.status().term <= forgotten_term + 2 {
        cluster.make_leader(&cluster.follower());
    }
    cluster.wait_ready();
    assert_eq!(cluster.names("/"), ["known"]);

    // The same numbers would be given out again now.
    let new = fill(&cluster, "new", 3);
    cluster.gabion().args(["rm", "-r", "--now", "/known"]).run().ok();
    cluster.gabion().args(["rm", "--now", "/new/0"]).run().ok();
    until("the forgotten replicas are counted", DEADLINE, || {
        let found: u64 = inventories(&cluster)?.iter().map(|server| server.forgotten).sum();
        (found == 15).then_some(())
    });
    // Removed are what the masters know to be removed: /known and /new/0. Left are 5 forgotten chunks and 4 new ones.
    until("what was removed goes", DEADLINE, || {
        (cluster.chunks_held() == 27).then_some(())
    });
    assert!(forgotten.iter().all(|path| path.exists()), "{forgotten:?}");
    assert!(inventories(&cluster).unwrap().iter().all(|server| server.unknown == 0));
    let status = cluster.operator().args(["admin", "inventory", "status"]).run().ok();
    assert!(
        status.text().contains("forgotten") && status.stderr.contains("outdated copies"),
        "{status}"
    );
    cluster.await_finding("CHUNKS_FORGOTTEN", 7);
    assert_right(&cluster, &new[2..]);
}

/// A server with very many replicas comes back with an older copy of its disk that lacks ten of them. With default periods the
/// leader finds all ten, although it compares one bucket after the other, and they are re-replicated. When the leader then dies,
/// files can be read, and the next leader finds no difference.
#[test]
fn ten_missing_replicas_among_very_many_are_found() {
    let many = scaled(1_000, 1_000_000);
    let mut cluster = Cluster::plan().start();
    let dir = cluster.scratch("many");
    for number in 0..many {
        let below = dir.join((number / 1000).to_string());
        if number % 1000 == 0 {
            std::fs::create_dir_all(&below).unwrap();
        }
        std::fs::write(below.join(number.to_string()), number.to_string()).unwrap();
    }
    let upload = cluster.gabion().args(["upload", "-r"]).arg(dir.join(".")).arg("/many");
    cluster.assert_stored(upload.deadline(scaled(DEADLINE, seconds(3600))).run());
    cluster.stop("c1");
    let (copy, disk) = (cluster.scratch("c1"), cluster.node("c1").dir.clone());
    copy_dir(&disk, &copy);
    cluster.start("c1");
    cluster.wait_ready();
    let new = fill(&cluster, "new", 8);
    cluster.stop("c1");
    put_back(&copy, &disk);
    cluster.start("c1");
    cluster.wait_server("c1", true);

    until("all ten are missed", DEADLINE, || {
        inventory(&cluster, "c1").filter(|server| server.missing == 10)
    });
    // That they are missed is known before they are to be made: that no chunk lacks a replica says nothing yet.
    until("they are made anew", DEADLINE, || {
        let held = inventory(&cluster, "c1").map_or(0, |server| server.copies);
        (held >= many + 10).then_some(())
    });
    // `settled` would wait for a new count, and the leader counts this many chunks only every few minutes.
    until("the repair has ended", DEADLINE, || {
        cluster.pending_repair().is_none().then_some(())
    });
    assert_right(&cluster, &new);

    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    assert_right(&cluster, &new);
    cluster.wait_leader_other_than(&leader);
    let told = until("the next leader answers", DEADLINE, || inventories(&cluster));
    let compares = |server: &ServerInventory| server.differing > 0;
    assert!(
        !told.iter().any(compares),
        "nothing differs, and nothing seems to: {told:?}"
    );
    cluster.start(&leader);
    cluster.wait_ready();
    cluster.assert_undamaged();
}
