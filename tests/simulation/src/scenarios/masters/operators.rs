//! An operator's request reaches the masters more than once.

use std::time::Duration;

use bytes::Bytes;
use gabion_client::{Error, ErrorCode, KeyChange, MasterId, Operator, Right, Role};
use gabion_protocol::frame::Kind;
use gabion_protocol::messages::master::{Admin, Call, Envelope, KeyRequest, Reply, RequestFields, Response};
use gabion_simulated_kernel::{self as kernel, Host, Link};

use super::steps::{cut, heal, make_leader, masters_except, metrics, mkdir};
use crate::faults::network::set_links;
use crate::masters::witness;
use crate::scenarios::data::steps::{DEADLINE, await_leader, form};
use crate::workload::path;
use crate::{cluster, run, trace};

fn grant() -> KeyChange {
    let (names, path, right) = (vec!["user".to_owned()], path("/d"), Right::Write);
    KeyChange::Grant { names, path, right }
}

async fn is_granted() -> bool {
    let list = cluster::admin().operator().keys().await.expect("the masters answer");
    let user = list.keys.iter().find(|key| key.identity.id == "user");
    user.and_then(|key| key.grants.as_ref())
        .is_some_and(|grants| !grants.is_empty())
}

/// Starts a host whose `request` must succeed, and cuts it off as soon as that has run.
async fn lose_reply(
    name: &str,
    request: impl AsyncFn(Operator) -> Result<(), Error> + Copy + Send + Sync + 'static,
    has_run: impl AsyncFnMut() -> bool,
) -> Host {
    let sender = cluster::add_client(name, move || async move {
        let client = cluster::connect(cluster::client_config(Role::Operator, "sender")).await;
        request(client.operator()).await.expect("the retry succeeds");
    });
    let slow = Link {
        delay: Duration::from_millis(200),
        ..Link::default()
    };
    set_links(&cluster::masters(), &[sender], slow);
    run::until("the request has run", DEADLINE, has_run).await;
    cut(sender, &cluster::masters());
    assert!(sender.is_up(), "the reply was not lost");
    sender
}

pub(super) async fn a_repeated_grant_does_not_undo_its_withdrawal() {
    form::<3>(&[]).await;
    mkdir("/d").await;
    let request = async |operator: Operator| operator.change_keys(grant(), true).await.map(drop);
    let sender = lose_reply("sender", request, is_granted).await;
    let withdrawal = KeyChange::Withdraw {
        names: vec!["user".to_owned()],
        path: path("/d"),
    };
    cluster::admin()
        .operator()
        .change_keys(withdrawal, true)
        .await
        .expect("the grant exists");
    kernel::reset_connections(sender, await_leader().await);
    heal().await;
    cluster::finished(sender).await;
    assert!(!is_granted().await, "the grant has come back");
}

/// The master cannot know what the other leader has done with another copy.
pub(super) async fn a_grant_from_an_earlier_term_is_refused() {
    form::<3>(&[]).await;
    mkdir("/d").await;
    let leader = await_leader().await;
    let connection = witness::dial_as(Role::Operator, leader).await.expect("the leader runs");
    let send = async |admin: Admin, nonce: Option<u64>| {
        let (call, fields) = (Call::Admin(admin), RequestFields::default().nonce(nonce));
        let request = Envelope { call, fields };
        let answer = connection
            .call(Kind::MasterRequest, &request, Bytes::new(), DEADLINE)
            .await;
        Reply::from(answer.map(|(response, _)| response)).answer
    };
    let Ok(Response::Nonce(nonce)) = send(Admin::Nonce, None).await else {
        panic!("the leader has issued no nonce");
    };
    make_leader(masters_except(leader)[0]).await;
    make_leader(leader).await;
    let late = Admin::Keys(KeyRequest::Change {
        change: grant(),
        apply: true,
    });
    assert_eq!(
        send(late, Some(nonce)).await.map_err(|error| error.code),
        Err(ErrorCode::Fenced)
    );
    assert!(!is_granted().await, "the late grant has run");
}

pub(super) async fn a_change_of_members_succeeds_although_its_leader_crashes() {
    form::<3>(&[]).await;
    let new = cluster::add_master();
    let id = MasterId(cluster::number(new));
    for (name, voters) in [("adder", 4), ("remover", 3)] {
        let leader = cluster::host("m1");
        make_leader(leader).await;
        let request = async move |operator: Operator| match voters {
            4 => {
                operator
                    .add_master(id, cluster::raft_address(new), cluster::address(new), None)
                    .await
            }
            _ => operator.remove_master(id).await,
        };
        let sender = lose_reply(name, request, async || metrics(leader).voters.len() == voters).await;
        cluster::cut_power(leader);
        set_links(&cluster::masters(), &[sender], Link::default());
        set_links(&[sender], &cluster::masters(), Link::default());
        cluster::finished(sender).await;
        assert!(
            request(cluster::admin().operator()).await.is_err(),
            "a new request is taken for a retry"
        );
        cluster::start(leader);
        let needed = metrics(await_leader().await).applied;
        run::until("the former leader has caught up", DEADLINE, async || {
            metrics(leader).applied > needed
        })
        .await;
    }
}

pub(super) async fn an_old_client_reaches_each_master_that_the_status_names() {
    form::<3>(&[]).await;
    // The client learns the founders when it opens its session.
    mkdir("/d").await;
    let (operator, new) = (cluster::admin().operator(), cluster::add_master());
    let added = operator.add_master(
        MasterId(cluster::number(new)),
        cluster::raft_address(new),
        cluster::address(new),
        None,
    );
    added.await.expect("the master can be added");
    for master in operator.status().await.expect("the leader answers").masters {
        operator
            .status_of(master.info.id, gabion_client::OverviewParts::default())
            .await
            .expect("the client knows the master");
    }
}

pub(super) async fn a_transfer_to_a_dead_master_causes_no_election() {
    form::<3>(&[]).await;
    let dead = masters_except(await_leader().await)[0];
    let elections = trace::counted("became leader");
    cluster::crash(dead);
    let operator = cluster::admin().operator();
    let refused = operator.transfer_leader(Some(MasterId(cluster::number(dead)))).await;
    let report = refused.expect_err("a dead master cannot lead").report();
    assert_eq!(trace::counted("became leader"), elections, "{report}");
}
