//! Which masters a chunkserver registers with and heartbeats on: those of its configuration, those that were added since, and
//! those that others name.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::time::{Duration, Instant};

use crate::common::cluster::{FakeMaster, Node, TestCluster, until};
use crate::common::*;
use crate::disks::fill_up;
use gabion_chunkserver::storage::NewChunk;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{Order, OrderResult};
use gabion_protocol::{Epoch, ServerId};

/// The master of the configuration dies after a new one was added: the new one must be warm before, and the server
/// must obey it afterwards, or nothing could be written until somebody edits every chunkserver's configuration.
#[gabion_simulated_kernel::test]
async fn a_master_that_was_added_later_gets_heartbeats_and_is_obeyed() {
    let cluster = TestCluster::start(1).await;
    let (old, new) = (&cluster.master, FakeMaster::start().await);
    new.script.lock().epoch = None;
    old.script.lock().masters = vec![old.address.clone(), new.address.clone()];
    until("the new master gets heartbeats", || new.script.lock().heartbeats > 2).await;

    // It leads now. What it says of the masters counts alone, also where the configuration says more.
    let epoch = Epoch {
        term: 6,
        leader: MasterId(2),
    };
    new.script.lock().epoch = Some(epoch);
    new.script.lock().masters = vec![new.address.clone()];
    old.script.lock().epoch = None;
    let node = &cluster.nodes[0];
    let before = new.script.lock().heartbeats;
    until("the new leader gets heartbeats", || {
        new.script.lock().heartbeats > before + 2
    })
    .await;
    assert_eq!(
        node.store.epoch().await.unwrap(),
        epoch,
        "obeyed, and remembered on disk"
    );
    // Only the new leader can answer this.
    new.script.lock().addresses = std::mem::take(&mut old.script.lock().addresses);
    let access = node.masters.access(ServerId(1)).await.unwrap();
    assert_eq!(access.server, ServerId(1));
}

/// A master that was removed is dialled no more, unless the configuration names it; a follower's list, which may be
/// old, removes nobody.
#[gabion_simulated_kernel::test]
async fn only_a_leader_can_say_that_a_master_is_gone() {
    let cluster = TestCluster::start(1).await;
    let (old, new) = (&cluster.master, FakeMaster::start().await);
    new.script.lock().epoch = None;
    new.script.lock().masters = vec![format!("{}:7400", loopback::own_loopback())];
    old.script.lock().masters = vec![new.address.clone()];
    let heartbeats_to = |master: &FakeMaster, more: u64| {
        let (script, before) = (master.script.clone(), master.script.lock().heartbeats);
        async move { until("heartbeats", || script.lock().heartbeats > before + more).await }
    };
    // A second heartbeat shows that the server has handled the answer to the first.
    heartbeats_to(&new, 1).await;
    heartbeats_to(old, 1).await;

    // A follower that knows nobody: both stay.
    old.script.lock().epoch = None;
    old.script.lock().masters = Vec::new();
    heartbeats_to(old, 1).await;
    heartbeats_to(&new, 1).await;

    // The leader says that it is alone.
    old.script.lock().epoch = Some(Epoch {
        term: 7,
        leader: MasterId(1),
    });
    heartbeats_to(old, 2).await;
    let before = new.script.lock().heartbeats;
    heartbeats_to(old, 6).await;
    assert!(
        new.script.lock().heartbeats <= before + 1,
        "one heartbeat may have been under way"
    );
}

/// A server goes where it is sent, once: the master that sent it is not asked again. Masters that send it to each other,
/// as after an election of which one does not know yet, are asked with rests, and not as often as the network allows.
#[gabion_simulated_kernel::test]
async fn a_server_registers_where_it_is_sent_and_rests_when_it_is_sent_around() {
    let (old, new) = (FakeMaster::start().await, FakeMaster::start().await);
    let registrations = || old.script.lock().registrations + new.script.lock().registrations;
    old.script.lock().leader = Some(new.address.clone());
    let dir = tempfile::tempdir().unwrap();
    let first = Node::start(1, dir.path().join("c1"), &old).await;
    assert_eq!(registrations(), 2, "one master was asked and one registered it");
    drop(first);

    new.script.lock().leader = Some(old.address.clone());
    let (dir, master) = (dir.path().join("c2"), old.clone());
    let starting = tokio::spawn(async move { Node::start(2, dir, &master).await });
    until("it is sent around", || registrations() > 4).await;
    let began = Instant::now();
    let before = registrations();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let asked = registrations() - before;
    let seconds = began.elapsed().as_secs_f64();
    assert!(asked as f64 <= 20.0 * seconds, "{asked} requests in {seconds} s");
    new.script.lock().leader = None;
    starting.await.unwrap();
}

/// A leader that does not answer a report gets its heartbeats all the same: a server that waited for the answer would
/// look dead.
#[gabion_simulated_kernel::test]
async fn a_report_without_an_answer_delays_no_heartbeat() {
    let cluster = TestCluster::start(1).await;
    let script = &cluster.master.script;
    {
        let mut script = script.lock();
        script.ignores_scrubs = true;
        script.scrubs.clear();
    }
    until("a report is sent", || !script.lock().scrubs.is_empty()).await;
    // A server that waited would send a report, and thus wait again, after every heartbeat or two.
    until("several heartbeats arrive while a report is unanswered", || {
        script.lock().heartbeats_since_scrub_report >= 3
    })
    .await;
}

/// The index has no room for as much as a new leader's epoch. The leader is obeyed, and so there is room; and a server whose
/// disk is full to the last byte comes back from a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_is_obeyed_on_a_full_disk() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip("a_new_leader_is_obeyed_on_a_full_disk", "needs root and tmpfs");
        return;
    };
    let master = FakeMaster::start().await;
    let node = Node::start(1, mount.0.clone(), &master).await;
    let large = NewChunk {
        bytes_max: 40 << 20,
        ..new_chunk(1)
    };
    write(&node.store, &large, &content(1, 40 << 20)).await.unwrap();
    put_small(&node.store, &new_chunk(2), &content(2, 5000)).await.unwrap();
    fill_up(&mount, &node.store, 10_000).await;
    let epoch = Epoch {
        term: 1 << 40,
        leader: MasterId(2),
    };
    let (chunk, replica) = (large.chunk, large.replica);
    {
        let mut script = master.script.lock();
        script.epoch = Some(epoch);
        script.orders.insert(ServerId(1), vec![Order::Drop { chunk, replica }]);
    }
    until("the leader's order is carried out", || {
        master
            .script
            .lock()
            .done
            .contains(&OrderResult::Dropped { chunk, replica })
    })
    .await;
    assert_eq!(
        node.store.epoch().await.unwrap(),
        epoch,
        "remembered as soon as there was room"
    );
    node.stop().await.unwrap();
    mount.relieve();
    mount.fill(0);
    let node = Node::start(1, mount.0.clone(), &master).await;
    assert_eq!(read(&node.store, &new_chunk(2)).await.unwrap(), content(2, 5000));
    assert_eq!(node.store.epoch().await.unwrap(), epoch);
    node.stop().await.unwrap();
}

/// The leader places chunks on a server as soon as that has registered, and the server needs the time to check their tokens.
#[gabion_simulated_kernel::test]
async fn a_server_is_ready_without_waiting_for_a_heartbeat_interval() {
    let began = Instant::now();
    let _cluster = TestCluster::start(1).await;
    assert!(began.elapsed() < Duration::from_millis(250), "{:?}", began.elapsed());
}
