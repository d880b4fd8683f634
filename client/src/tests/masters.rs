//! Finding the leader, and keeping one answer per command.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_protocol::messages::master::Op;
use gabion_protocol::{ErrorCode, FsPath, MasterId};

use super::fakes::{Cluster, Mood};
use super::waiting::{SHORT_WAIT, unless_hung, until};
use crate::Client;

fn path(text: &str) -> FsPath {
    FsPath::parse(text).unwrap()
}

#[gabion_simulated_kernel::test]
async fn a_follower_names_the_leader() {
    let cluster = Cluster::start(3, 0).await;
    cluster.state.lock().leader = 2;
    let config = crate::Config {
        masters: vec![cluster.addresses[0].clone()],
        ..cluster.config()
    };
    let client = Client::connect(config).await.unwrap();
    client.create_dir(&path("/a")).await.unwrap();
    let ids: Vec<u64> = client.masters().iter().map(|(id, _)| id.0).collect();
    assert_eq!(ids, [1, 3], "the leader was learned from the redirect");
}

#[gabion_simulated_kernel::test]
async fn a_command_whose_answer_is_lost_runs_once() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.client().await;
    client.create_dir(&path("/a")).await.unwrap();
    cluster.state.lock().lose_answers = 2;
    client.create_dir(&path("/b")).await.unwrap();
    let state = cluster.state.lock();
    assert_eq!(state.received, 4, "sent again after each loss");
    let made = state.ran.iter().filter(|op| matches!(op, Op::Edit(_))).count();
    assert_eq!(made, 2, "run once each");
}

#[gabion_simulated_kernel::test]
async fn an_answer_lost_on_a_living_connection_is_asked_for_again() {
    let with_masters = async |masters| {
        let cluster = Cluster::start(masters, 0).await;
        let client = cluster.client().await;
        client.create_dir(&path("/a")).await.unwrap();
        cluster.state.lock().swallow_answers = 1;
        client.create_dir(&path("/b")).await.unwrap();
        let state = cluster.state.lock();
        assert_eq!(state.received, 3, "asked again once");
        assert_eq!(state.ran.len(), 2, "run once each");
    };
    join_all([1, 3].map(with_masters)).await;
}

/// A command is repeated after 2 s and again after 6 s. A client that restarted its timeout with the first repeat would
/// still be waiting at the second.
#[gabion_simulated_kernel::test]
async fn asking_again_does_not_outlast_the_time_one_waits() {
    let cluster = Cluster::start(3, 0).await;
    let wait = Duration::from_millis(4500);
    let config = crate::Config {
        wait,
        ..cluster.config()
    };
    let client = Client::connect(config).await.unwrap();
    cluster.state.lock().swallow_answers = 100;
    let begun = Instant::now();
    let error = client.create_dir(&path("/a")).await.unwrap_err();
    let took = begun.elapsed();
    assert_eq!(error.code(), ErrorCode::OutcomeUnknown, "{}", error.report());
    assert!(
        took >= wait && took < wait + Duration::from_millis(100),
        "gave up after {took:?}"
    );
    let state = cluster.state.lock();
    assert_eq!(state.ran.len(), 1);
    assert_eq!(state.received, 2);
}

#[gabion_simulated_kernel::test]
async fn a_command_waits_for_the_successor_of_a_killed_leader() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.client().await;
    client.create_dir(&path("/a")).await.unwrap();
    cluster.kill_master(0);
    {
        let mut state = cluster.state.lock();
        state.leader = 99;
        state.asked.clear();
    }
    let election = async {
        until("the client has polled the survivors several times", || {
            cluster.state.lock().asked.len() >= 10
        })
        .await;
        cluster.state.lock().leader = 1;
    };
    let directory = path("/b");
    let (created, ()) = tokio::join!(client.create_dir(&directory), election);
    created.unwrap();
    assert_eq!(cluster.state.lock().ran.len(), 2);
}

#[gabion_simulated_kernel::test]
async fn a_client_with_spare_connections_needs_no_handshake_for_a_new_leader() {
    let cluster = Cluster::start(3, 0).await;
    let config = crate::Config {
        masters: vec![cluster.addresses[0].replace("127.0.0.1", "localhost")],
        // Otherwise the client replaces its first connection, because the mode is `off`.
        tls: crate::ClientTls::Require,
        ..cluster.config()
    };
    let client = Client::connect(config).await.unwrap();
    let members = Vec::from_iter((1..).map(MasterId).zip(cluster.addresses.clone()));
    client.state.masters.learn(&members);
    let accepted = || {
        let mut masters = Vec::from_iter(cluster.state.lock().connections.iter().map(|(master, _)| *master));
        masters.sort_unstable();
        masters
    };
    client.state.masters.connect_spares();
    until("the client has connected to the followers", || accepted().len() >= 3).await;
    client.state.masters.connect_spares();
    for leader in [1, 0] {
        cluster.state.lock().leader = leader;
        client.create_dir(&path(&format!("/led-by-{leader}"))).await.unwrap();
    }
    cluster.kill_master(0);
    cluster.state.lock().leader = 2;
    client.create_dir(&path("/a")).await.unwrap();
    assert_eq!(accepted(), [0, 1, 2], "one connection each, even under two addresses");
}

#[gabion_simulated_kernel::test]
async fn a_hung_leader_is_bypassed_and_its_successor_remembered() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.client().await;
    client.create_dir(&path("/a")).await.unwrap();
    {
        let mut state = cluster.state.lock();
        state.masters[0] = Mood::Hung;
        state.leader = 1;
    }
    client.create_dir(&path("/b")).await.unwrap();
    cluster.state.lock().asked.clear();
    client.create_dir(&path("/c")).await.unwrap();
    assert_eq!(cluster.state.lock().asked[0], 1, "the new leader is asked first");
    // A client that has never met a responsive master gets past the hung one, too.
    cluster.client().await;
}

#[gabion_simulated_kernel::test]
async fn a_leader_that_stays_busy_is_not_reported_as_missing() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.impatient_client().await;
    cluster.state.lock().leader_is_busy = true;
    let error = client.create_dir(&path("/a")).await.unwrap_err();
    assert_eq!(
        error.details().why.as_deref(),
        Some("too much to do"),
        "{}",
        error.report()
    );
}

/// Masters hold some requests before they say why they are busy, so the client's time can end while a repeat is unanswered.
#[gabion_simulated_kernel::test]
async fn a_timeout_keeps_the_reason_of_a_busy_leader_that_holds_the_repeat() {
    for masters in [1, 3] {
        let cluster = Cluster::start(masters, 0).await;
        let client = cluster.impatient_client().await;
        client.create_dir(&path("/a")).await.unwrap();
        {
            let mut state = cluster.state.lock();
            (state.leader_is_busy, state.busy_retry_ms) = (true, 200);
            state.asked.clear();
        }
        let holding = async {
            until("the leader has answered", || cluster.state.lock().asked.contains(&0)).await;
            cluster.state.lock().masters[0] = Mood::Hung;
            until("the repeat has arrived", || !cluster.state.lock().ignored.is_empty()).await;
            Instant::now()
        };
        let file = path("/b");
        let (created, held_since) = tokio::join!(client.create(&file, crate::CreateOptions::default()), holding);
        assert!(held_since.elapsed() > Duration::from_secs(1));
        let error = created.unwrap_err();
        let (details, report) = (error.details(), error.report());
        assert_eq!(error.code(), ErrorCode::Timeout, "{report}");
        assert!(
            details.why.as_ref().unwrap().ends_with("was: too much to do"),
            "{report}"
        );
        assert!(
            details.tried[0].result.ends_with("before that: too much to do"),
            "{report}"
        );
    }
}

#[gabion_simulated_kernel::test]
async fn nobody_leads_and_nobody_is_there_are_told_apart() {
    let without_leader = async |killed| {
        let cluster = Cluster::start(3, 0).await;
        let client = cluster.impatient_client().await;
        cluster.state.lock().leader = 99;
        (0..killed).for_each(|master| cluster.kill_master(master));
        (cluster, client)
    };
    let all_up = async {
        let (_cluster, client) = without_leader(0).await;
        // Not a command that others could see: if one is in flight when the time is up, its outcome is unknown.
        let error = client
            .create(&path("/a"), crate::CreateOptions::default())
            .await
            .unwrap_err();
        assert_eq!((error.code(), error.exit_code()), (ErrorCode::NoLeader, 5));
        assert_eq!(error.details().tried.len(), 3, "{}", error.report());
        let report = error.report();
        assert!(
            report.starts_with("error[NO_LEADER]: cannot write /a: the masters have no leader"),
            "{report}"
        );
    };
    let one_up = async {
        let (_cluster, client) = without_leader(2).await;
        let error = client.stat(&path("/a")).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::NoQuorum, "{}", error.report());
    };
    let none_up = async {
        let (cluster, client) = without_leader(3).await;
        let config = crate::Config {
            wait: SHORT_WAIT,
            ..cluster.config()
        };
        let directory = path("/a");
        let (found, connected) = tokio::join!(client.stat(&directory), Client::connect(config));
        let error = found.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Unreachable, "{}", error.report());
        assert!(connected.unwrap_err().report().contains("refused"));
    };
    tokio::join!(all_up, one_up, none_up);
}

#[gabion_simulated_kernel::test]
async fn a_command_that_was_only_ever_refused_is_not_in_doubt() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.impatient_client().await;
    {
        let mut state = cluster.state.lock();
        state.leader = 99;
        state.asked.clear();
    }
    let election = async {
        until("all masters have refused it", || cluster.state.lock().asked.len() >= 3).await;
        // The new leader puts the client off for an hour, so that no request is in flight when the time is up.
        let mut state = cluster.state.lock();
        (state.leader, state.leader_is_busy, state.busy_retry_ms) = (1, true, 3_600_000);
    };
    let directory = path("/a");
    let (created, ()) = tokio::join!(client.create_dir(&directory), election);
    let error = created.unwrap_err();
    let report = error.report();
    assert_eq!((error.code(), error.exit_code()), (ErrorCode::Timeout, 5), "{report}");
    assert!(report.contains("cannot create the directory /a"), "{report}");
}

#[gabion_simulated_kernel::test]
async fn a_leader_that_is_silent_but_named_is_told() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.impatient_client().await;
    client.create_dir(&path("/a")).await.unwrap();
    cluster.state.lock().masters[0] = Mood::Hung;
    let error = client.stat(&path("/b")).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Timeout, "{}", error.report());
    assert!(error.report().contains("is a follower"), "{}", error.report());
}

/// Somebody has the command, and does not say what became of it: nobody is told that it failed, or to try again.
#[gabion_simulated_kernel::test]
async fn a_command_that_may_have_run_is_told_as_such() {
    let cluster = Cluster::start(3, 3).await;
    let client = cluster.impatient_client().await;
    client.create_dir(&path("/a")).await.unwrap();
    let mut writer = client
        .create(&path("/f"), crate::CreateOptions::default())
        .await
        .unwrap();
    writer.write(b"some").await.unwrap();
    cluster.state.lock().masters = vec![Mood::Hung; 3];
    let [a, b, c, g] = ["/a", "/b", "/c", "/g"].map(path);
    let (created, moved, finished, opened) = tokio::join!(
        client.create_dir(&b),
        client.move_to(&a, &c),
        writer.finish(),
        client.create(&g, crate::CreateOptions::default()),
    );
    for error in [created.unwrap_err(), moved.unwrap_err(), finished.unwrap_err()] {
        assert_eq!((error.code(), error.exit_code()), (ErrorCode::OutcomeUnknown, 1));
        let report = error.report();
        assert!(
            report.contains("may still have been applied") && report.contains("check whether"),
            "{report}"
        );
    }
    assert_eq!(
        opened.unwrap_err().exit_code(),
        5,
        "nobody sees an upload that is begun"
    );
}

#[gabion_simulated_kernel::test]
async fn a_wrong_key_is_told_at_once() {
    let cluster = Cluster::start(3, 0).await;
    let mut config = cluster.config();
    config.key.key = gabion_protocol::keys::Key::random();
    config.wait = Duration::from_secs(3600);
    let error = unless_hung(Client::connect(config)).await.unwrap_err();
    assert_eq!(error.exit_code(), 6, "{}", error.report());
}

#[gabion_simulated_kernel::test]
async fn a_wrong_key_is_reported_although_a_master_is_down() {
    let cluster = Cluster::start(3, 0).await;
    cluster.kill_master(0);
    let mut config = cluster.config();
    config.key.key = gabion_protocol::keys::Key::random();
    config.wait = SHORT_WAIT;
    let error = unless_hung(Client::connect(config)).await.unwrap_err();
    assert_eq!(error.exit_code(), 6, "{}", error.report());
}

#[gabion_simulated_kernel::test]
async fn an_election_is_not_given_as_the_only_reason_for_a_missing_leader() {
    let cluster = Cluster::start(1, 0).await;
    let client = cluster.impatient_client().await;
    cluster.state.lock().leader = 99;
    let error = client.stat(&path("/a")).await.unwrap_err();
    let report = error.report();
    assert_eq!(error.code(), ErrorCode::NoLeader, "{report}");
    assert!(report.contains("half of the cluster's masters are down"), "{report}");
    assert!(report.contains("gabion admin health"), "{report}");
}

#[gabion_simulated_kernel::test]
async fn many_commands_share_a_window() {
    let cluster = Cluster::start(3, 0).await;
    let client = cluster.client().await;
    let made = (0..300).map(|i| {
        let client = client.clone();
        tokio::spawn(async move { client.create_dir(&path(&format!("/{i}"))).await })
    });
    for made in made.collect::<Vec<_>>() {
        made.await.unwrap().unwrap();
    }
    assert_eq!(cluster.state.lock().ran.len(), 300);
}

#[gabion_simulated_kernel::test]
async fn a_leader_that_not_even_a_relay_reaches_is_not_called_missing() {
    let cluster = Cluster::start(3, 0).await;
    let mut config = cluster.config();
    config.masters[cluster.state.lock().leader] = "127.0.0.1:1".to_owned();
    config.wait = Duration::from_secs(5);
    cluster.state.lock().addresses.clone_from(&config.masters);
    let outcome = async { Client::connect(config).await?.create_dir(&path("/a")).await };
    let error = outcome.await.unwrap_err().to_string();
    assert!(error.contains("the leader cannot be reached"), "{error}");
}
