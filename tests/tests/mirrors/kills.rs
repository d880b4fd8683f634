//! Random changes while the mirror process and both leaders are killed. Each snapshot of the target must be a state of the source.

use gabion_client::{Client, CreateOptions, Error};
use gabion_tests::cluster::{fs_path, seed};
use gabion_tests::load::{connect, put};
use gabion_tests::{Cluster, DEADLINE, KIB, MIB, content, scaled, until};

use super::{Site, small};
use crate::common::{Gate, kill_unless_ended};

async fn change(client: &Client, random: &mut fastrand::Rng) -> Result<(), Error> {
    let [directory, other] = [(); 2].map(|()| format!("/projects/d{}", random.u8(..4)));
    let [file, second] = [&directory, &other].map(|above| fs_path(&format!("{above}/f{}", random.u8(..4))));
    let length = random.u64(1..300 * KIB) >> random.u8(..8);
    let (bytes, offset) = (content::bytes(random.u64(..), length + 1), random.u64(..200 * KIB));
    match random.u8(..16) {
        0..=6 => {
            let options = CreateOptions {
                replace: true,
                parents: true,
                ..CreateOptions::default()
            };
            put(client, file.as_str(), &bytes, options).await
        }
        7..=10 => client.open_file(&file).await?.write_at(offset, bytes).await,
        11 => client.open_file(&file).await?.truncate(offset).await,
        12 | 13 => client.move_over(&file, &second).await.map(drop),
        14 => client.move_to(&fs_path(&directory), &fs_path(&other)).await.map(drop),
        _ => client.delete_all(&fs_path(&directory)).await.map(drop),
    }
}

fn restart_leader(cluster: &mut Cluster) {
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.start(&leader);
}

#[test]
fn every_snapshot_of_the_target_is_a_state_of_the_source() {
    let (target, gate) = Gate::start(small().masters(3), Cluster::chunkservers);
    let (mut source, mut target) = Site::pair(small().masters(3).start(), target);
    let client = source.cluster.runtime().block_on(connect(&source.cluster.access()));
    let (mut random, mut complete) = (fastrand::Rng::with_seed(seed()), source.files("/projects"));
    for round in 0..scaled(3, 60) {
        for _ in 0..30 {
            if let Err(error) = source.cluster.runtime().block_on(change(&client, &mut random)) {
                assert!(error.is_not_found() || error.is_already_exists(), "{}", error.report());
            }
        }
        // The gate holds this last file back, so the kills always hit an unfinished round.
        source.put("last", &content::bytes(round, 2 * MIB));
        let (run, mut steps) = (target.mirror(&source, "run projects --once"), random.u8(..10));
        let running = gate.hold_midway(run, 32 * KIB, |_| {
            until("the round begins", DEADLINE, || {
                target.status()["round_entries"].as_u64()
            });
            steps = steps.saturating_sub(1);
            steps == 0
        });
        target.gabion(&format!("snapshot create /projects@{round}")).run().ok();
        gate.open();
        let mut running = Some(running);
        if round % 3 == 0 {
            running.take().map(kill_unless_ended);
        }
        restart_leader(&mut target.cluster);
        restart_leader(&mut source.cluster);
        match running {
            Some(running) if round % 3 == 1 => drop(running.wait()),
            running => drop(running.map(kill_unless_ended)),
        }
        source.cluster.wait_ready();
        target.cluster.wait_ready();
        target.update(&source);
        assert_eq!(target.files(&format!("/projects/.snapshot/{round}")), complete);
        complete = source.files("/projects");
        assert_eq!(target.files(target.status()["snapshot"].as_str().unwrap()), complete);
        assert_eq!(source.cluster.names("/projects/.snapshot").len(), 1);
    }
    target.cluster.assert_masters_agree();
}
