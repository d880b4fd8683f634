//! Three masters: redirects, the death of a leader, agreement.

use gabion_protocol::ErrorCode;
use gabion_protocol::error::Action;
use gabion_protocol::messages::master::*;

use super::fake::*;
use crate::server::Running;

pub(super) fn leader(masters: &[Option<Running>]) -> Option<usize> {
    let leads = |master: &Option<Running>| master.as_ref().is_some_and(|m| m.raft().is_established_leader());
    masters.iter().position(leads)
}

/// Waits until one of `masters` leads, and returns its position.
pub(super) async fn wait_for_leader(masters: &[Option<Running>]) -> usize {
    let polling = Polling::until("a master leads");
    loop {
        if let Some(position) = leader(masters) {
            return position;
        }
        polling.pause().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_follower_redirects_and_a_dead_leader_costs_no_command() {
    let cluster = Cluster::of(3);
    let mut masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut client = cluster.client().await;
    client.run(mkdir("/before")).await.unwrap();
    let first = wait_for_leader(&masters).await;
    client.peer.at = (first + 1) % 3;
    let redirect = client.peer.redirect(&Call::OpenSession).await;
    assert_eq!(
        (redirect.code, redirect.action),
        (ErrorCode::NotLeader, Action::Redirect)
    );
    assert_eq!(
        redirect.leader.as_deref(),
        Some(cluster.configs[first].client_listen.as_str())
    );
    let command = client.command(mkdir("/during"));
    client.peer.at = first;
    let answer = client.peer.ask(&command).await.unwrap();
    masters[first].take().unwrap().abort().await;
    assert_eq!(
        client.peer.ask(&command).await.unwrap(),
        answer,
        "the next leader knows the answer"
    );
    client.run(mkdir("/after")).await.unwrap();
    let second = wait_for_leader(&masters).await;
    assert_ne!(first, second);
    let list = Call::query(
        Query::List {
            path: path("/"),
            after: None,
            limit: 10,
        },
        Freshness::Linearizable,
    );
    let Response::Page(page) = client.peer.ask(&list).await.unwrap() else {
        panic!("no page");
    };
    let names: Vec<_> = page.entries.iter().map(|entry| entry.name.as_str()).collect();
    assert_eq!(names, ["after", "before", "during"]);
    stop(masters.into_iter().flatten()).await;
}

#[gabion_simulated_kernel::test]
async fn without_a_majority_the_error_says_so_and_stopping_hands_over() {
    let cluster = Cluster::of(3);
    let mut masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut client = cluster.client().await;
    client.run(mkdir("/a")).await.unwrap();
    let first = wait_for_leader(&masters).await;
    masters[first].take().unwrap().stop().await;
    client.run(mkdir("/b")).await.unwrap();
    let second = wait_for_leader(&masters).await;
    masters[second].take().unwrap().abort().await;
    let last = (0..3).find(|at| masters[*at].is_some()).unwrap();
    client.peer.at = last;
    let polling = Polling::until("the last master misses its leader");
    let error = loop {
        // Until it has noticed, it sends to the leader it knew.
        match client.peer.once(&Call::OpenSession).await {
            Err(error) if error.code != ErrorCode::NotLeader => break error,
            other => {
                assert!(other.is_err(), "no majority is left: {other:?}");
                polling.pause().await;
            }
        }
    };
    assert!(
        matches!(error.code, ErrorCode::NoLeader | ErrorCode::NoQuorum),
        "{}",
        error.report()
    );
    assert_eq!(error.tried.len(), 3, "{}", error.report());
    masters[last].take().unwrap().stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_leader_whose_machine_slept_proves_itself_without_a_request() {
    let cluster = Cluster::of(3);
    let masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut client = cluster.client().await;
    client.run(mkdir("/a")).await.unwrap();
    let first = wait_for_leader(&masters).await;
    let raft = masters[first].as_ref().unwrap().raft();
    let term = raft.metrics().term;
    gabion_simulated_kernel::Host::current().suspend_for(SECOND);
    assert_eq!(raft.established_term(), None);
    // Nobody reads: its own tick must ask a majority.
    let polling = Polling::until("it leads again in the same term");
    while raft.established_term() != Some(term) {
        polling.pause().await;
    }
    stop(masters.into_iter().flatten()).await;
}
