//! Lost replicas are replaced, the most urgent ones first, whichever server fails meanwhile.

use std::time::Duration;

use gabion_protocol::messages::master::{AdminState, AdminStateChange, ChunkProblem, Health, ReplicaState};
use gabion_simulated_kernel::Host;
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::data::content::{KIB, MIB};
use crate::data::replicas::{Rows, await_redundancy};
use crate::faults::damage::flip_bit;
use crate::faults::disks::chunk_files;
use crate::{cluster, run, trace};

/// Crashes one holder of a file with two chunks, and waits until both are being copied, one from each remaining holder. Then `strike`
/// is called with a source and a target.
async fn interrupt_copies(strike: impl AsyncFnOnce(Host, Host)) {
    let [c1, c2, c3, spares @ ..] = form::<6>(&[]).await;
    let file = File::upload_to(&[c1, c2, c3], "/file", 8 * MIB).await;
    limit_bandwidth(Some(MIB as u64));
    cluster::crash(c1);
    run::until("both copies have begun", DEADLINE, async || {
        spares.map(chunk_files).concat().len() == 2
    })
    .await;
    sleep(Duration::from_millis(1_500)).await;
    let rows = Rows::read().await;
    let targets = Vec::from_iter(
        rows.chunks
            .keys()
            .flat_map(|chunk| rows.holders(*chunk, ReplicaState::Copying)),
    );
    assert_eq!(targets.len(), 2, "both copies are still in progress");
    strike(c2, targets[0]).await;
    limit_bandwidth(None);
    await_redundancy().await;
    file.assert_intact().await;
    assert_clean().await;
}

pub(super) async fn a_copy_survives_the_crash_of_its_target() {
    interrupt_copies(async |_, target| cluster::crash(target)).await;
}

pub(super) async fn a_copy_survives_the_crash_of_its_source_and_the_leader() {
    interrupt_copies(async |source, _| {
        cluster::crash(source);
        crash_leader().await;
    })
    .await;
}

/// Two servers crash, and `meanwhile` happens. Chunks that are down to one replica are repaired before the servers count as lost,
/// while the other chunks wait.
async fn lose_two_servers(meanwhile: impl Future) {
    let [c1, c2, c3, c4, _] = form(&["timing.lost=10m"]).await;
    let urgent = [
        File::upload_to(&[c1, c2, c3], "/urgent/large", MIB).await,
        File::upload_to(&[c1, c2, c3], "/urgent/small", 3 * KIB).await,
    ];
    let other = File::upload_to(&[c1, c3, c4], "/other", 5 * MIB).await;
    let before = Rows::read().await;
    cluster::crash(c1);
    cluster::crash(c2);
    meanwhile.await;
    for file in &urgent {
        run::until("the last replica is copied", DEADLINE, async || {
            file.holders().await.len() > 1
        })
        .await;
        file.assert_intact().await;
    }
    let after = Rows::read().await;
    for chunk in other.chunks().await {
        assert_eq!(
            after.chunks[&chunk], before.chunks[&chunk],
            "its server is not lost yet"
        );
    }
    let missing = cluster::admin()
        .operator()
        .unhealthy_chunks(ChunkProblem::Missing, None)
        .await;
    assert!(missing.expect("the masters answer").0.is_empty());
    other.assert_intact().await;
}

pub(super) async fn last_replicas_are_repaired_first() {
    lose_two_servers(async {}).await;
}

pub(super) async fn last_replicas_are_repaired_first_under_another_leader() {
    lose_two_servers(crash_leader()).await;
}

/// No leader lasts long enough to see the server's whole silence, so each must learn about it from the other masters.
pub(super) async fn frequent_elections_do_not_delay_repair() {
    let [c1, c2, c3, _] = form(&["timing.suspect=2s", "timing.lost=8s"]).await;
    let file = File::upload_to(&[c1, c2, c3], "/file", MIB).await;
    // Followers receive a heartbeat every second.
    sleep(Duration::from_secs(2)).await;
    cluster::crash(c1);
    let (crashed, mut next_election) = (Instant::now(), Instant::now());
    run::until("repair begins", DEADLINE, async || {
        if Instant::now() >= next_election {
            next_election += Duration::from_secs(4);
            cluster::start(crash_leader().await);
        }
        Rows::read().await.chunks.values().any(|chunk| chunk.replicas.len() > 3)
    })
    .await;
    assert!(
        crashed.elapsed() > Duration::from_secs(7),
        "the server was not lost yet"
    );
    await_redundancy().await;
    file.assert_intact().await;
    assert_clean().await;
}

pub(super) async fn a_degraded_file_is_topped_up() {
    let [_, _, c3] = form(&[]).await;
    cluster::crash(c3);
    let files = [File::upload("/small", 500).await, File::upload("/large", 5 * MIB).await];
    let is_degraded = async |file: &File| file.entry().await.degraded;
    for file in &files {
        assert!(is_degraded(file).await);
    }
    cluster::start(c3);
    for file in &files {
        run::until("the file has all its replicas", DEADLINE, async || {
            !is_degraded(file).await
        })
        .await;
    }
    assert_clean().await;
}

/// Each of the two remaining holders is the first source for one chunk, and one of them is damaged.
pub(super) async fn repair_passes_over_a_damaged_source() {
    let [c1, c2, c3, c4] = form(&[]).await;
    let file = File::upload_to(&[c1, c2, c3], "/file", 7 * MIB).await;
    chunk_files(c1).iter().for_each(|path| flip_bit(c1, path, 2_000_000));
    cluster::crash(c3);
    await_rows("the spare server has both chunks", |rows| {
        rows.chunks
            .keys()
            .all(|chunk| rows.holders(*chunk, ReplicaState::Live).contains(&c4))
    })
    .await;
    assert!(trace::counted("received incorrect data while copying a replica") > 0);
    assert_clean().await;
    file.assert_intact().await;
}

/// The reader finds only the damaged replica at first, and must wait for an intact one.
pub(super) async fn a_reader_refuses_a_damaged_block() {
    let [c1, c2, c3] = form(&[]).await;
    let file = File::upload("/file", MIB).await;
    flip_bit(c1, &chunk_files(c1)[0], 7);
    cluster::crash(c2);
    cluster::crash(c3);
    let reader = cluster::admin().open(&file.path).await.expect("the file exists");
    let restart = async {
        run::until("the damage is found", DEADLINE, async || {
            trace::counted("detected a damaged replica") > 0
        })
        .await;
        start_all().await;
    };
    // The checksum of the whole chunk does not protect so short a read.
    let read = async { assert_eq!(reader.read_at(0, 10).await.expect("c2 returns"), file.bytes[..10]) };
    tokio::join!(read, restart);
    assert_clean().await;
}

pub(super) async fn maintenance_holds_repair_back_until_it_expires() {
    let [c1, c2, c3, c4] = form_with_one_master(&[]).await;
    let files = [
        File::upload_to(&[c1, c2, c3], "/large", MIB).await,
        File::upload_to(&[c1, c2, c3], "/small", KIB).await,
    ];
    let (id, before) = (server_state(c1).await.info.server, Rows::read().await.chunks);
    let maintain = async |for_ms| {
        operator()
            .set_admin_state(id, AdminStateChange::Maintain { for_ms }, false)
            .await
    };
    begin_maintenance(&[c2, c3]).await;
    assert_fails(maintain(600_000).await, 4, &["only readable replica"]);
    end_maintenance(&[c2, c3]).await;
    maintain(600_000).await.expect("two other replicas are readable");
    assert!(matches!(
        server_state(c1).await.condition,
        AdminState::Maintenance { .. }
    ));

    cluster::crash(c1);
    await_health(c1, Health::Lost).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(Rows::read().await.chunks, before, "repair has not waited");
    assert_intact(&files).await;
    start_all().await;
    assert_eq!(Rows::read().await.chunks, before, "the server has returned in time");

    end_maintenance(&[c1]).await;
    maintain(10_000).await.expect("two other replicas are readable");
    cluster::retire(c1);
    await_redundancy().await;
    assert_eq!(server_state(c1).await.condition, AdminState::InService);
    assert!(files[0].holders().await.contains(&c4));
    assert_intact(&files).await;
    remove_server(id).await;
    assert_clean().await;
}

pub(super) async fn replicas_follow_the_count_of_their_file() {
    form::<10>(&[SLOW_HEARTBEAT]).await;
    let mut files = Vec::new();
    for (path, length) in [("/small", 5_000), ("/large", MIB + 7)] {
        files.push(
            File::try_upload(&cluster::admin(), path, length, 10)
                .await
                .expect("there are ten servers"),
        );
    }
    assert_eq!(stored_replicas(), 30);
    for count in [10, 2, 5, 1] {
        for file in &files {
            file.open().await.set_replicas(count).await.expect("the masters answer");
        }
        if count == 5 {
            crash_leader().await;
        }
        await_stored(3 * u64::from(count)).await;
        assert_clean().await;
        for file in &files {
            assert_eq!(file.entry().await.replicas, count);
            file.assert_intact().await;
        }
    }
}
