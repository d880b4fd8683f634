//! A new, empty chunkserver fills up by itself until all are about as full, whoever leads meanwhile, and nothing is lost,
//! doubled or short of replicas on the way. Needs root for small file systems of their own.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::time::Instant;

use gabion_protocol::messages::master::{BalancePlan, ChunkInfo, Query, ReplicaState, Response};
use gabion_protocol::{ChunkId, ServerId};
use gabion_tests::cluster::Cluster;
use gabion_tests::disk::SmallDisk;
use gabion_tests::skip::skip;
use gabion_tests::wait::{try_until, watch};
use gabion_tests::{DEADLINE, MIB, content, scaled, seconds, until};

/// A few small replicas are moved at a time.
const SETTINGS: &str = "[balance]\nbudget = \"12MiB\"\n[cluster]\nchunk_size = \"1MiB\"\n";

fn plan(cluster: &Cluster) -> BalancePlan {
    match cluster.query(&Query::BalancePlan).unwrap() {
        Response::BalancePlan(plan) => *plan,
        other => panic!("{other:?}"),
    }
}

/// How far each server that takes part is from the mean, in millionths of its space.
fn deviations(plan: &BalancePlan) -> Vec<(String, i64)> {
    let taking_part = plan.servers.iter().filter(|server| server.excluded_reason.is_none());
    let off = taking_part.map(|server| {
        let off = i64::from(server.used_ppm) - i64::from(plan.mean_ppm);
        (server.info.name.clone(), off)
    });
    off.collect()
}

/// The servers that have a replica of each chunk, or are getting or removing one.
fn placement(cluster: &Cluster, chunks: &BTreeSet<ChunkId>) -> Vec<BTreeSet<ServerId>> {
    let servers = |id: &ChunkId| {
        cluster
            .chunk_row(*id)
            .replicas
            .iter()
            .map(|(server, ..)| *server)
            .collect()
    };
    chunks.iter().map(servers).collect()
}

fn live(info: &ChunkInfo) -> usize {
    let copies = info.replicas.iter();
    copies.filter(|(_, _, state)| *state == ReplicaState::Live).count()
}

/// Says whether replicas may be moved, as an operator does.
fn switch(cluster: &Cluster, verb: &str) {
    let tool = || cluster.operator().args(["admin", "balance", verb]);
    let shown = tool().run().ok();
    assert!(shown.stderr.contains("--apply"), "{shown}");
    tool().arg("--apply").run().ok();
}

/// Waits until `gabion admin balance plan` shows a move of more than `count` replicas to `target`.
fn await_planned_moves(cluster: &Cluster, target: &str, count: u64) {
    until(&format!("there is something to move to {target}"), DEADLINE, || {
        let shown = cluster.operator().args(["admin", "balance", "plan", "-o", "json"]);
        let shown = shown.run().ok().json();
        let mut moves = shown["moves"].as_array()?.iter();
        moves
            .any(|one| one["to_name"] == target && one["copies"].as_u64() > Some(count))
            .then_some(())
    });
}

#[test]
fn an_empty_fourth_server_fills_up_while_leaders_die_and_an_operator_stops_it() {
    const NAME: &str = "an_empty_fourth_server_fills_up_while_leaders_die_and_an_operator_stops_it";
    let mut disks = Vec::new();
    let size = scaled(256, 1024) * MIB;
    for _ in 0..4 {
        match SmallDisk::new(size) {
            Ok(disk) => disks.push(disk),
            Err(why) => return skip(NAME, &why),
        }
    }
    let mut cluster = Cluster::plan()
        .chunkservers(4)
        .master_tables(SETTINGS)
        .short_tokens()
        .chunkserver_lines("reserve = \"8MiB\"\n");
    for (number, disk) in (1..).zip(&disks) {
        cluster = cluster.dir(&format!("c{number}"), &disk.path().join("data"));
    }
    let mut cluster = cluster.prepare();
    let valves = cluster.add_valves();
    for name in ["m1", "m2", "m3", "c1", "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();

    // About half of each disk, in chunks of their own files; and some that live in the indexes.
    let dir = cluster.scratch("files");
    std::fs::create_dir_all(&dir).unwrap();
    let large = size * 45 / 100 / (8 * MIB);
    for seed in 0..large {
        content::file(&dir.join(format!("f{seed}")), seed, 8 * MIB);
    }
    for seed in 0..16 {
        content::file(&dir.join(format!("s{seed}")), 1000 + seed, 1000 + seed * 3000);
    }
    let outcome = cluster
        .gabion()
        .args(["upload", "-r"])
        .arg(dir.join("."))
        .arg("/d")
        .run();
    cluster.assert_stored(outcome);
    let files: Vec<String> = cluster.names("/d");
    let chunks: BTreeSet<ChunkId> = files
        .iter()
        .flat_map(|name| cluster.locate(&format!("/d/{name}")).extents)
        .map(|extent| extent.chunk)
        .collect();
    assert_eq!(chunks.len() as u64, large * 8 + 16);
    // A replica that the writer abandoned may still be on a disk.
    let counted = cluster.settled().servers.iter().map(|server| server.load.chunks).sum();
    let stored = 3 * chunks.len() as u64..=counted;
    let alone = plan(&cluster);
    assert!(
        alone.moves.is_empty() && alone.moving == 0,
        "three servers hold all: {alone:?}"
    );

    // Nothing moves until the plan has been looked at.
    switch(&cluster, "stop");
    cluster.start("c4");
    cluster.wait_server("c4", true);
    let began = Instant::now();
    await_planned_moves(&cluster, "c4", 20);

    // An operator stops it, and it stays stopped when the leader dies.
    valves.close_after(8 * MIB);
    switch(&cluster, "start");
    valves.await_closed();
    switch(&cluster, "stop");
    valves.open();
    until("what was under way has ended", DEADLINE, || {
        let plan = plan(&cluster);
        (!plan.runs && plan.moving == 0).then_some(())
    });
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    cluster.start(&leader);
    cluster.wait_ready();
    until("orders have ended", DEADLINE, || {
        chunks
            .iter()
            .all(|id| cluster.chunk_row(*id).replicas.len() == 3)
            .then_some(())
    });
    // Rows say where replicas are. The plan's moves do not: they are a forecast from the servers' heartbeats, and change
    // while these catch up with the last removals.
    let stopped = placement(&cluster, &chunks);
    watch(seconds(3), || {
        let now = plan(&cluster);
        let same = !now.runs && now.moving == 0 && placement(&cluster, &chunks) == stopped;
        (!same).then(|| format!("replicas are moved though it was stopped: {now:?}"))
    });
    until("much is left to move, or the stop proves nothing", DEADLINE, || {
        plan(&cluster).moves.iter().any(|one| one.copies > 10).then_some(())
    });

    // On again, and the leader dies in the middle.
    valves.close_after(4 * MIB);
    switch(&cluster, "start");
    valves.await_closed();
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    valves.open();
    cluster.wait_leader_other_than(&leader);
    eprintln!("killed {leader} after {:?}", began.elapsed());
    let even = try_until(DEADLINE, || {
        let plan = plan(&cluster);
        let near = deviations(&plan);
        let is_even = near.len() == 4 && near.iter().all(|(_, off)| off.abs() <= 50_000);
        (is_even && plan.moving == 0 && plan.moves.is_empty()).then_some(plan)
    });
    let Some(even) = even else {
        panic!("not even after {:?}: {:?}", began.elapsed(), plan(&cluster));
    };
    eprintln!("even after {:?}: {:?}", began.elapsed(), deviations(&even));

    // Exactly as many replicas as wanted, no order left, and all bytes are what they were.
    until("every chunk has exactly its replicas", DEADLINE, || {
        let exact = |id: &ChunkId| {
            let info = cluster.chunk_row(*id);
            assert!(live(&info) >= 3, "a chunk is short of replicas: {info:?}");
            info.replicas.len() == 3
        };
        chunks.iter().all(exact).then_some(())
    });
    cluster.start(&leader);
    cluster.wait_ready();
    let as_rows = try_until(DEADLINE, || stored.contains(&cluster.chunks_held()).then_some(()));
    assert!(
        as_rows.is_some(),
        "the disks hold {} replicas, not {stored:?}",
        cluster.chunks_held()
    );
    let back = cluster.scratch("back");
    cluster.gabion().args(["download", "-r", "/d"]).arg(&back).run().ok();
    for name in &files {
        assert!(
            content::same(&dir.join(name), &back.join(name)),
            "{name} is not what was uploaded"
        );
    }
    cluster.assert_clean();
}

#[test]
fn an_operator_sees_the_planned_moves_and_starts_them() {
    let (full, empty) = match (SmallDisk::new(96 * MIB), SmallDisk::new(96 * MIB)) {
        (Ok(full), Ok(empty)) => (full, empty),
        (Err(why), _) | (_, Err(why)) => return skip("an_operator_sees_the_planned_moves_and_starts_them", &why),
    };
    let cluster = Cluster::plan()
        .masters(1)
        .chunkservers(2)
        .master_tables(SETTINGS)
        .chunkserver_lines("reserve = \"2MiB\"")
        .dir("c1", &full.path().join("data"))
        .dir("c2", &empty.path().join("data"))
        .start();
    let refused = cluster.gabion().args(["admin", "balance", "stop", "--apply"]).run();
    refused.fails(6, &["cannot stop rebalancing"]);
    switch(&cluster, "stop");
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", "/f"]);
    cluster.placing_on(&["c1"], || upload.run_with(&content::bytes(1, 32 * MIB)).ok());
    await_planned_moves(&cluster, "c2", 4);

    switch(&cluster, "start");
    let chunks = cluster.chunks_of([&"/f".to_owned()]);
    until("a replica has moved", DEADLINE, || {
        chunks.iter().find(|chunk| cluster.holders(**chunk) == ["c2"])
    });
}
