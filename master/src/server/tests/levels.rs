//! The cluster's feature level: new clusters rise, others when an operator says so and every master knows the next one.

use std::time::Duration;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::hello::{LEVEL_CHUNKSERVERS, PeerInfo};
use gabion_protocol::ids::{Incarnation, MasterId};
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::*;

use super::cluster::wait_for_leader;
use super::fake::*;
use crate::server::{Running, start};
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_raft::store::states::States;
use gabion_state::key::{Key, Level, LevelKey, TrashTermsKey, Value as _};
use gabion_state::{LEVEL_FIRST, LEVEL_KNOWN, read};

/// A cluster that stays at the first level until it is told to rise.
fn low(masters: u64) -> Cluster {
    let mut cluster = Cluster::of(masters);
    for config in &mut cluster.configs {
        config.cluster.level = Some(LEVEL_FIRST);
    }
    cluster
}

async fn upgrade_status(operator: &mut Peer) -> UpgradeStatus {
    match operator.ask(&Request::Admin(Admin::UpgradeStatus)).await.unwrap() {
        Response::UpgradeStatus(status) => status,
        other => panic!("{other:?}"),
    }
}

async fn finish(operator: &mut Peer, level: u32) -> Result<Response, WireError> {
    operator.ask(&Request::Admin(Admin::FinishUpgrade { level })).await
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

/// The leader's last log index once nothing is being logged.
async fn quiet_log(master: &Running) -> u64 {
    let mut last = 0;
    loop {
        let now = master.raft().metrics().last_log;
        if now == last {
            return now;
        }
        last = now;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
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
async fn a_new_cluster_waits_for_older_masters_and_one_that_is_used_for_an_operator() {
    for is_used in [false, true] {
        let cluster = Cluster::of(3);
        // To each master, the others run an older program.
        let pretend = |master: &Running, level| (1..=3).for_each(|id| master.raft().pretend_level(id, level));
        let mut masters = Vec::new();
        for config in &cluster.configs {
            masters.push(start(config).await.unwrap());
            pretend(&masters[masters.len() - 1], LEVEL_FIRST);
        }
        let (mut client, mut operator) = (cluster.client().await, cluster.peer(Role::Operator, "root"));
        wait_level(&mut operator, LEVEL_FIRST).await;
        // Several times as long as the leader needs to look again.
        tokio::time::sleep(SECOND / 2).await;
        assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_FIRST);
        if is_used {
            client.run(mkdir("/a")).await.unwrap();
        }
        masters.iter().for_each(|master| pretend(master, LEVEL_KNOWN));
        if is_used {
            tokio::time::sleep(SECOND / 2).await;
            assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_FIRST);
            finish(&mut operator, LEVEL_KNOWN).await.unwrap();
        }
        wait_level(&mut operator, LEVEL_KNOWN).await;
        stop(masters).await;
    }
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
    cluster.configs[0].cluster.level = None;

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
async fn a_command_waits_for_a_new_cluster_that_only_misses_a_master() {
    let mut cluster = low(3);
    let masters = cluster.start().await;
    let mut client = cluster.operator().await;
    stop(masters).await;
    let mut masters = Vec::new();
    for config in &mut cluster.configs[..2] {
        config.cluster.level = None;
        let master = start(config).await.unwrap();
        master.levels().pretend(LEVEL_KNOWN);
        masters.push(master);
    }
    let command = client.command(mkdir("/a"));
    // This finds the leader.
    upgrade_status(&mut client.peer).await;
    let early = client.peer.once(&command).await.unwrap_err();
    assert_ne!(early.action, Action::GiveUp, "{}", early.report());
    cluster.configs[2].cluster.level = None;
    masters.push(start(&cluster.configs[2]).await.unwrap());
    wait_level(&mut client.peer, LEVEL_KNOWN).await;
    client.peer.ask(&command).await.unwrap();
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn the_level_rises_only_when_every_master_answers_and_knows_it() {
    let cluster = low(3);
    let mut masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut operator = cluster.peer(Role::Operator, "root");
    wait_level(&mut operator, LEVEL_FIRST).await;
    let leads = wait_for_leader(&masters).await;
    let (old, silent) = ((leads + 1) % 3, (leads + 2) % 3);
    let id = |at: usize| cluster.configs[at].id;
    let raft = masters[leads].as_ref().unwrap().raft().clone();
    status_with_silent(&mut operator, &[]).await;
    raft.pretend_level(id(old), LEVEL_FIRST);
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
    assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_FIRST);

    let polling = Polling::until("every master answers");
    // The leader's connection to it may be the one that has just broken.
    while let Err(error) = finish(&mut operator, LEVEL_KNOWN).await {
        assert_eq!(error.code, ErrorCode::Conflict, "{}", error.report());
        polling.pause().await;
    }
    for level in [LEVEL_KNOWN, LEVEL_FIRST] {
        assert_eq!(finish(&mut operator, level).await.unwrap(), Response::Done);
        assert_eq!(upgrade_status(&mut operator).await.level, LEVEL_KNOWN);
    }
    stop(masters.into_iter().flatten()).await;
}

#[gabion_simulated_kernel::test]
async fn nothing_above_the_level_is_logged_and_the_same_command_runs_when_it_has_risen() {
    let mut cluster = low(1);
    // So that nothing is logged but what is asked for.
    cluster.configs[0].timing.tick = gabion_protocol::config::Span::from_millis(10_000);
    let masters = cluster.start().await;
    let (mut client, mut operator) = (cluster.client().await, cluster.peer(Role::Operator, "root"));
    client.run(mkdir("/a")).await.unwrap();
    masters[0].levels().pretend(LEVEL_KNOWN);
    let before = quiet_log(&masters[0]).await;
    let command = client.command(mkdir("/b"));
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
    assert_eq!(quiet_log(&masters[0]).await, before);
    assert_eq!(finish(&mut operator, LEVEL_KNOWN).await.unwrap(), Response::Done);
    let Response::Entry(made) = client.peer.ask(&command).await.unwrap() else {
        panic!("no entry");
    };
    assert_eq!(made.name, "b");
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn a_long_tick_is_shortened_at_the_level_that_has_locks() {
    let mut cluster = low(1);
    cluster.configs[0].timing.tick = gabion_protocol::config::Span::from_millis(2000);
    let masters = cluster.start().await;
    cluster.client().await.run(mkdir("/a")).await.unwrap();
    let (master, mut operator) = (&masters[0].master, cluster.peer(Role::Operator, "root"));
    assert_eq!(master.tick_period().await, Duration::from_secs(2));
    assert_eq!(finish(&mut operator, LEVEL_KNOWN).await.unwrap(), Response::Done);
    assert_eq!(master.cluster_level().await.unwrap(), LEVEL_KNOWN);
    assert_eq!(master.tick_period().await, Duration::from_secs(1));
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
        masters[0].raft().pretend_level(config.id, LEVEL_FIRST);
    }
    let add = |at: usize| {
        Request::Admin(Admin::AddMaster {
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
        "both know the first level"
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
    let old_process = process_of(&old, LEVEL_FIRST);
    master.heartbeat(&old_process, old.beat.clone()).await.unwrap();

    // The levels of the first two releases concern only the masters.
    finish(&mut operator, LEVEL_CHUNKSERVERS - 1).await.unwrap();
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

#[gabion_simulated_kernel::test]
async fn a_new_cluster_rises_as_far_as_its_oldest_master_allows() {
    let mut cluster = low(3);
    let masters = cluster.start().await;
    cluster.client().await;
    stop(masters).await;
    let pretend = |master: &Running, level| (1..=3).for_each(|id| master.raft().pretend_level(id, level));
    let mut masters = Vec::new();
    for config in &mut cluster.configs {
        config.cluster.level = None;
        masters.push(start(config).await.unwrap());
        pretend(&masters[masters.len() - 1], LEVEL_KNOWN - 1);
    }
    let mut operator = cluster.peer(Role::Operator, "root");
    wait_level(&mut operator, LEVEL_KNOWN - 1).await;
    masters.iter().for_each(|master| pretend(master, LEVEL_KNOWN));
    wait_level(&mut operator, LEVEL_KNOWN).await;
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn a_new_cluster_does_not_rise_past_a_chunkserver_that_it_has_not_heard_from() {
    let mut cluster = low(1);
    let masters = cluster.start().await;
    let mut server = FakeServer::register(&cluster, "c1").await;
    stop(masters).await;
    cluster.configs[0].cluster.level = None;
    let masters = cluster.start().await;
    let mut operator = cluster.peer(Role::Operator, "root");
    let refused = finish(&mut operator, LEVEL_KNOWN).await.unwrap_err();
    assert!(refused.message.ends_with(": c1"), "{}", refused.report());
    server.beat().await.unwrap();
    wait_level(&mut operator, LEVEL_KNOWN).await;
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn a_new_cluster_that_misses_a_master_does_not_stay_open() {
    let mut cluster = low(3);
    let masters = cluster.start().await;
    let mut client = cluster.client().await;
    stop(masters).await;
    for config in &mut cluster.configs {
        (config.cluster.level, config.cluster.default_access) = (None, DefaultAccess::None);
    }
    let mut masters = Vec::new();
    for config in &cluster.configs[..2] {
        masters.push(start(config).await.unwrap());
    }
    let early = tokio::time::timeout(Duration::from_secs(10), client.run(mkdir("/a"))).await;
    assert!(early.is_err(), "the first change did not wait: {early:?}");

    masters.push(start(&cluster.configs[2]).await.unwrap());
    let mut operator = cluster.peer(Role::Operator, "root");
    wait_level(&mut operator, LEVEL_KNOWN).await;
    let list = Request::Admin(Admin::Keys(KeyRequest::List { after: None }));
    let polling = Polling::until("the cluster is closed");
    while !matches!(operator.ask(&list).await, Ok(Response::KeyList(keys)) if keys.default == DefaultAccess::None) {
        polling.pause().await;
    }
    let refused = client.run(mkdir("/b")).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongRole);
    stop(masters).await;
}
