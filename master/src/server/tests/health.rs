//! Health is not "ok" on outdated counts, or without a majority.

use gabion_protocol::health::checks::{COUNTS_OUTDATED, REPLICAS_DAMAGED};
use gabion_protocol::ids::Incarnation;
use gabion_protocol::messages::master::{Damage, Registration};
use gabion_state::{Command, events};

use super::cluster::wait_for_leader;
use super::fake::*;
use super::repair::{row, store};
use crate::server::workers::health::replica_counts::ReplicaCounts;

#[gabion_simulated_kernel::test]
async fn the_first_overview_after_the_loss_of_the_majority_has_no_leader() {
    // The survivor is the leader, and then a follower.
    for distance in [0, 1] {
        let cluster = Cluster::of(3);
        let mut masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
        cluster.client().await.run(mkdir("/a")).await.unwrap();
        let at = (wait_for_leader(&masters).await + distance) % 3;
        let survivor = masters[at].take().unwrap();
        let polling = Polling::until("the overview is the leader's");
        while !survivor.master.overview().await.unwrap().is_from_leader() {
            polling.pause().await;
        }
        for master in masters.into_iter().flatten() {
            master.abort().await;
        }
        let overview = survivor.master.overview().await.unwrap();
        assert_eq!(overview.leader, None);
        assert_ne!(overview.health(), "ok");
        survivor.abort().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_logged_loss_is_a_finding_before_the_chunks_are_counted_again() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let mut servers = register_all(&cluster, &["one", "two"]).await;
    let (master, mut client) = (&running[0].master, cluster.client().await);
    let (chunk, _) = store(&mut client, "/a", b"bytes").await;
    let (holder, replica, _) = row(&mut client, chunk).await.replicas[0];
    let found = async || {
        let overview = master.overview().await.unwrap();
        [COUNTS_OUTDATED, REPLICAS_DAMAGED].map(|check| overview.findings.iter().any(|of| of.code == check.code))
    };
    assert_eq!(found().await, [false, false]);
    let (counts, what) = (master.count_chunks(HANG_TIMEOUT).await, "suspected".to_owned());
    let suspicion = Command::DamageSuspected {
        found: vec![(holder, Damage { chunk, replica, what })],
    };
    master.propose(&suspicion).await.unwrap();
    assert!(!master.memory.replica_counts.has_loss_after(&counts));
    let server = servers.iter_mut().find(|of| of.beat.server == holder).unwrap();
    let what = "missing".to_owned();
    server.beat.damaged.push(Damage { chunk, replica, what });
    server.beat().await.unwrap();
    let polling = Polling::until("the loss is counted");
    loop {
        match found().await {
            [false, false] => panic!("the overview hides the loss"),
            [false, true] => break,
            [true, _] => polling.pause().await,
        }
    }
    stop(running).await;
}

#[gabion_simulated_kernel::test]
async fn a_replaced_server_is_a_loss_even_if_its_registration_is_never_answered() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let servers = register_all(&cluster, &["one", "two"]).await;
    store(&mut cluster.client().await, "/a", b"bytes").await;
    let master = &running[0].master;
    let counts = master.count_chunks(HANG_TIMEOUT).await;
    for (name, is_loss) in [("three", false), ("one", true)] {
        let registration = Registration {
            server: None,
            incarnation: Incarnation::random(),
            boot: 1,
            address: servers[0].address.clone(),
            rack: String::new(),
        };
        // A request that is cancelled leaves only its log entry behind.
        let name = name.to_owned();
        master
            .propose(&Command::RegisterServer {
                name,
                root: gabion_protocol::keys::FIRST_ROOT,
                registration,
            })
            .await
            .unwrap();
        assert_eq!(master.memory.replica_counts.has_loss_after(&counts), is_loss);
    }
    let overview = master.overview().await.unwrap();
    let is_outdated = overview.findings.iter().any(|of| of.code == COUNTS_OUTDATED.code);
    assert!(is_outdated || overview.chunks.under_replicated == 1, "{overview:?}");
    stop(running).await;
}

#[gabion_simulated_kernel::test]
async fn a_new_leader_reports_missing_replicas_before_it_has_heard_from_their_server() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let mut servers = register_all(&cluster, &["one", "two"]).await;
    store(&mut cluster.client().await, "/a", b"bytes").await;
    stop(running).await;

    // The servers report to this leader that they hold no replicas.
    let running = cluster.start().await;
    let polling = Polling::until("the finding is logged");
    loop {
        beat_all(&mut servers).await;
        let log = running[0].master.read_stale(|view| events::health_log(view)).await;
        if log.unwrap().open.contains_key(COUNTS_OUTDATED.code) {
            break;
        }
        polling.pause().await;
    }
    stop(running).await;

    let running = cluster.start().await;
    let polling = Polling::until("the overview is the leader's");
    let overview = loop {
        match running[0].master.overview().await.unwrap() {
            overview if overview.is_from_leader() => break overview,
            _ => polling.pause().await,
        }
    };
    let finding = overview.findings.iter().find(|of| of.code == COUNTS_OUTDATED.code);
    assert_eq!(finding.map(|finding| finding.details.len()), Some(2), "{overview:?}");
    stop(running).await;
}

#[gabion_simulated_kernel::test]
async fn a_lost_server_is_counted_without_reading_the_chunks_of_others() {
    let cluster = Cluster::with_failure_detection();
    let running = cluster.start().await;
    let mut servers = register_all(&cluster, &["one", "two", "three", "four"]).await;
    let (master, mut client) = (&running[0].master, cluster.client().await);
    let mut holders = Vec::new();
    for number in 0..20 {
        holders.extend(store(&mut client, &format!("/{number}"), b"bytes").await.1);
        beat_all(&mut servers).await;
    }
    let count_until = async |servers: &mut [FakeServer], is_done: &dyn Fn(&ReplicaCounts) -> bool| {
        let polling = Polling::until("the chunks are counted");
        loop {
            beat_all(servers).await;
            let counts = master.memory.replica_counts.last();
            if is_done(&counts) {
                return counts;
            }
            polling.pause().await;
        }
    };
    count_until(&mut servers, &|counts| {
        counts.replicas == [0, 0, 20] && counts.recounted == Some(0)
    })
    .await;

    let held = holders.iter().filter(|server| **server == holders[0]).count();
    servers.retain(|server| server.beat.server != holders[0]);
    let counts = count_until(&mut servers, &|counts| counts.under_replicated > 0).await;
    assert_eq!(counts.replicas, [0, held as u64, 20 - held as u64]);
    assert!(held < 20 && counts.recounted == Some(held), "{held}: {counts:?}");
    stop(running).await;
}
