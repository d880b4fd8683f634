//! The cluster's feature level: a new cluster has the highest. An upgraded one rises when an operator says so, and every server knows it.

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::hello::{LEVEL_MIN, PeerInfo};
use gabion_protocol::ids::{Incarnation, MasterId};
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::*;

use super::cluster::wait_for_leader;
use super::fake::*;
use crate::server::start;
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_raft::store::states::States;
use gabion_state::key::{Key, Level, LevelKey, TrashTermsKey, Value as _};
use gabion_state::{LEVEL_KNOWN, read};

/// A cluster that stays at the previous level until it is told to rise.
fn low(masters: u64) -> Cluster {
    let mut cluster = Cluster::of(masters);
    for config in &mut cluster.configs {
        config.begins_at_previous_level = true;
    }
    cluster
}

async fn upgrade_status(operator: &mut Peer) -> UpgradeStatus {
    match operator.ask(&Call::Admin(Admin::UpgradeStatus)).await.unwrap() {
        Response::UpgradeStatus(status) => status,
        other => panic!("{other:?}"),
    }
}

async fn finish(operator: &mut Peer, level: u32) -> Result<Response, WireError> {
    operator.ask(&Call::Admin(Admin::FinishUpgrade { level })).await
}

async fn wait_level(operator: &mut Peer, level: u32) {
    let polling = Polling::until("the cluster has the level");
    while upgrade_status(operator).await.level != level {
        polling.pause().await;
    }
}

/// Returns the status, in which exactly the masters `ids` must be silent.
async fn status_with_silent(operator: &mut Peer, ids: &[u64]) -> UpgradeStatus {
    let status = upgrade_status(operator).await;
    let silent = status.masters.iter().filter(|master| master.silent.is_some());
    assert_eq!(Vec::from_iter(silent.map(|master| master.id.0)), ids);
    status
}

/// Changes a row of the first master, which does not run.
fn set_row<K: Key>(cluster: &Cluster, key: &K, value: Option<K::Value>) {
    let memory = Memory::new(MemoryLimits::default());
    let states = States::open(&cluster.configs[0].dir.join(gabion_raft::STATE_DIR), &memory).unwrap();
    let rows = states.current();
    let changes = [(key.row_key(), value.map(|value| value.encode()))].into();
    rows.store(changes, &rows.applied().unwrap()).unwrap();
    rows.flush().unwrap();
}

#[gabion_simulated_kernel::test]
async fn a_new_cluster_has_all_features_and_keeps_them() {
    let cluster = Cluster::of(3);
    let masters = cluster.start().await;
    let mut operator = cluster.peer(Role::Operator, "root");
    wait_level(&mut operator, LEVEL_KNOWN).await;
    stop(masters).await;
    let masters = cluster.start().await;
    let status = upgrade_status(&mut operator).await;
    assert_eq!((status.level, status.newest), (LEVEL_KNOWN, LEVEL_KNOWN));
    let status = status_with_silent(&mut operator, &[]).await;
    assert_eq!(status.in_the_way(LEVEL_KNOWN).count(), 0, "{status:?}");
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn an_older_directory_is_raised_to_the_previous_level_before_it_is_served() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    cluster.client().await.run(mkdir("/a")).await.unwrap();
    stop(masters).await;
    set_row(&cluster, &LevelKey, Some(Level { level: 2 }));

    let master = start(&cluster.configs[0]).await.unwrap();
    let began = std::time::Instant::now();
    let level = loop {
        // Without a pause, so that it comes between the election and the rise.
        if let Ok(level) = master.master.cluster_level().await {
            break level;
        }
        assert!(began.elapsed() < HANG_TIMEOUT, "the cluster does not serve");
        tokio::task::yield_now().await;
    };
    assert_eq!(level, LEVEL_MIN);
    cluster.client().await.run(mkdir("/a/b")).await.unwrap();
    stop([master]).await;
}

/// A gateway that is started together with its cluster is such a client.
#[gabion_simulated_kernel::test]
async fn the_first_client_finds_all_features() {
    // What a leader leaves that dies after the first command.
    let mut cluster = low(1);
    let masters = cluster.start().await;
    cluster.client().await;
    stop(masters).await;
    set_row(&cluster, &TrashTermsKey, None);
    cluster.configs[0].begins_at_previous_level = false;

    let master = start(&cluster.configs[0]).await.unwrap();
    let began = std::time::Instant::now();
    // Without a pause, so that it comes between the first commands.
    while master.master.open_session().await.is_err() {
        assert!(began.elapsed() < HANG_TIMEOUT, "the cluster does not begin");
        tokio::task::yield_now().await;
    }
    let view = master.raft().stale_view().await;
    assert_eq!(read::level(&view).unwrap(), LEVEL_KNOWN);
    assert!(read::trash_terms(&view).unwrap().is_some());
    drop(view);
    stop([master]).await;
}

#[gabion_simulated_kernel::test]
async fn the_level_rises_only_when_every_master_answers_and_knows_it() {
    let cluster = low(3);
    let mut masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut operator = cluster.peer(Role::Operator, "root");
    wait_level(&mut operator, LEVEL_MIN).await;
    let leads = wait_for_leader(&masters).await;
    let (old, silent) = ((leads + 1) % 3, (leads + 2) % 3);
    let id = |at: usize| cluster.configs[at].id;
    let raft = masters[leads].as_ref().unwrap().raft().clone();
    status_with_silent(&mut operator, &[]).await;
    raft.pretend_level(id(old), LEVEL_MIN);
    masters[silent].take().unwrap().abort().await;

    let status = status_with_silent(&mut operator, &[id(silent)]).await;
    let named: Vec<_> = status.in_the_way(LEVEL_KNOWN).map(|master| master.id.0).collect();
    assert_eq!(named.len(), 2, "{status:?}");
    assert!(named.contains(&id(old)) && named.contains(&id(silent)), "{status:?}");
    let heard = status.masters.iter().find(|master| master.id.0 == id(silent)).unwrap();
    assert_eq!(heard.known, Some(LEVEL_KNOWN), "it said so before it was gone");
    let refused = finish(&mut operator, LEVEL_KNOWN).await.unwrap_err();
    assert_eq!((refused.code, refused.action), (ErrorCode::Conflict, Action::GiveUp));
    for at in [old, silent] {
        assert!(
            refused.message.contains(&format!("m{}", id(at))),
            "{}",
            refused.report()
        );
    }
    assert!(
        !refused.message.contains(&format!("m{}", id(leads))),
        "{}",
        refused.report()
    );

    raft.pretend_level(id(old), LEVEL_KNOWN);
    let refused = finish(&mut operator, LEVEL_KNOWN).await.unwrap_err();
    assert!(
        refused.message.ends_with(&format!(": m{}", id(silent))),
        "{}",
        refused.report()
    );
    masters[silent] = Some(start(&cluster.configs[silent]).await.unwrap());
    // No master knows this one. If it were logged, all would stop.
    let refused = finish(&mut operator, LEVEL_KNOWN + 1).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Conflict, "{}", refused.report());
    assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_MIN);

    let polling = Polling::until("every master answers");
    // The leader's connection to it may be the one that has just broken.
    while let Err(error) = finish(&mut operator, LEVEL_KNOWN).await {
        assert_eq!(error.code, ErrorCode::Conflict, "{}", error.report());
        polling.pause().await;
    }
    for level in [LEVEL_KNOWN, LEVEL_MIN] {
        assert_eq!(finish(&mut operator, level).await.unwrap(), Response::Done);
        assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_KNOWN);
    }
    stop(masters.into_iter().flatten()).await;
}

#[gabion_simulated_kernel::test]
async fn a_new_command_is_refused_until_the_upgrade_is_finished() {
    let cluster = low(1);
    let masters = cluster.start().await;
    let (mut client, mut operator) = (cluster.client().await, cluster.peer(Role::Operator, "root"));
    client.run(mkdir("/a")).await.unwrap();
    let (path, change) = (path("/a"), AttributeChange::Implicit);
    let command = client.command(Op::ChangeAttributes {
        path,
        change: change.into(),
    });
    let refused = client.peer.ask(&command).await.unwrap_err();
    assert_eq!(
        (refused.code, refused.action),
        (ErrorCode::WrongVersion, Action::GiveUp)
    );
    assert!(
        refused.report().contains("gabion admin upgrade"),
        "{}",
        refused.report()
    );
    assert_eq!(finish(&mut operator, LEVEL_KNOWN).await.unwrap(), Response::Done);
    client.peer.ask(&command).await.unwrap();
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn an_older_master_is_not_added_to_a_cluster_that_has_risen() {
    let cluster = low(1);
    let masters = cluster.start().await;
    let joining = [2, 3].map(|id| cluster.joining(id));
    let mut started = Vec::new();
    for config in &joining {
        started.push(start(config).await.unwrap());
        masters[0].raft().pretend_level(config.id, LEVEL_MIN);
    }
    let add = |at: usize| {
        Call::Admin(Admin::AddMaster {
            id: MasterId(joining[at].id),
            raft_address: joining[at].raft_listen.clone(),
            client_address: joining[at].client_listen.clone(),
            replaces: None,
        })
    };
    let mut operator = cluster.peer(Role::Operator, "root");
    assert_eq!(
        operator.ask(&add(0)).await.unwrap(),
        Response::Done,
        "both know the previous level"
    );
    masters[0].raft().pretend_level(2, LEVEL_KNOWN);
    assert_eq!(finish(&mut operator, LEVEL_KNOWN).await.unwrap(), Response::Done);
    let refused = operator.ask(&add(1)).await.unwrap_err();
    assert_eq!(
        (refused.code, refused.action),
        (ErrorCode::WrongVersion, Action::GiveUp)
    );
    assert!(refused.message.contains("older release"), "{}", refused.report());
    assert_eq!(
        upgrade_status(&mut operator).await.masters.len(),
        2,
        "it does not follow either"
    );
    masters[0].raft().pretend_level(3, LEVEL_KNOWN);
    assert_eq!(operator.ask(&add(1)).await.unwrap(), Response::Done);
    stop(started).await;
    for master in masters {
        master.abort().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_master_below_the_cluster_s_level_does_not_start_and_says_what_to_do() {
    let cluster = Cluster::of(1);
    stop(cluster.start().await).await;
    let set_level = |level| set_row(&cluster, &LevelKey, Some(Level { level }));
    set_level(LEVEL_KNOWN + 1);
    let refused = start(&cluster.configs[0]).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongVersion, "{}", refused.report());
    assert!(
        refused.message.contains("install the newer release"),
        "{}",
        refused.report()
    );
    set_level(LEVEL_KNOWN);
    stop(cluster.start().await).await;
}

/// Returns the handshake of another process of `server`, whose program supports `level`.
fn process_of(server: &FakeServer, level: u32) -> PeerInfo {
    PeerInfo {
        identity: server.peer.dialer.identity.clone(),
        boot: 1,
        incarnation: Incarnation::random(),
        level,
        nonce: [0; 16],
    }
}

#[gabion_simulated_kernel::test]
async fn chunkservers_hold_the_level_back_and_old_ones_are_refused_once_it_has_risen() {
    let cluster = low(1);
    let masters = cluster.start().await;
    let master = &masters[0].master;
    let mut operator = cluster.peer(Role::Operator, "root");
    cluster.client().await.run(mkdir("/a")).await.unwrap();
    let mut old = FakeServer::register(&cluster, "old").await;
    let mut silent = FakeServer::register(&cluster, "silent").await;
    let old_process = process_of(&old, LEVEL_MIN);
    master.heartbeat(&old_process, old.beat.clone()).await.unwrap();

    let refused = finish(&mut operator, LEVEL_KNOWN).await.unwrap_err();
    assert_eq!((refused.code, refused.action), (ErrorCode::Conflict, Action::GiveUp));
    assert!(refused.message.ends_with(": old, silent"), "{}", refused.report());
    old.beat().await.unwrap();
    let refused = finish(&mut operator, LEVEL_KNOWN).await.unwrap_err();
    assert!(refused.message.ends_with(": silent"), "{}", refused.report());
    silent.beat().await.unwrap();
    finish(&mut operator, LEVEL_KNOWN).await.unwrap();

    let registration = Registration {
        server: Some(old.beat.server),
        incarnation: old.beat.incarnation,
        boot: 2,
        address: old.address.clone(),
        rack: String::new(),
    };
    // Another process than the one that answers probes could be refused as a duplicate first.
    let old_process = PeerInfo {
        incarnation: old.peer.dialer.incarnation,
        ..process_of(&old, LEVEL_KNOWN - 1)
    };
    for answer in [
        master.register(&old_process, registration).await,
        master.heartbeat(&old_process, old.beat.clone()).await,
    ] {
        let refused = answer.unwrap_err();
        assert_eq!(
            (refused.code, refused.action),
            (ErrorCode::WrongVersion, Action::GiveUp)
        );
    }
    old.beat().await.unwrap();
    stop(masters).await;
}
