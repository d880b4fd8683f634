//! An operator transfers the leadership, and replaces a master that is running, lost or damaged.
//!
//! Invariants: an acknowledged change of members lasts, and an interrupted one can be finished by repeating it. The checks in
//! [`crate::masters`] then cover the new master.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_client::{Error, MasterId};
use gabion_simulated_kernel::Host;
use tokio::time::timeout;

use crate::run::{self, Phase};
use crate::workload::{one_in, pause, unless_outage};
use crate::{cluster, faults, masters, trace};

fn id(master: Host) -> MasterId {
    MasterId(cluster::number(master))
}

pub(super) async fn change() {
    let operator = cluster::admin().operator();
    run::reach(Phase::Faults).await;
    pause(4000).await;
    if fastrand::bool() && operator.transfer_leader(None).await.is_ok() {
        trace::count("operators: the leadership was transferred");
    }
    pause(4000).await;
    let old = fastrand::choice(cluster::masters()).expect("there are masters");
    if !one_in(3) && !faults::has_one_victim() {
        faults::damage::damage_master(old).await;
        // If the master still runs, it must have the right rows, and must be fit to lead.
        unless_outage(operator.mark_hash().await);
        let _ = timeout(Duration::from_secs(2), operator.transfer_leader(Some(id(old)))).await;
        masters::state::compare_hashes();
    }
    let new = cluster::add_master();
    let mut voters = BTreeSet::from_iter(cluster::masters().into_iter().map(id));
    tracing::info!(%old, %new, "replacing a master");
    if one_in(3) && !faults::has_one_victim() {
        trace::count("operators: a master was lost");
        cluster::retire(old);
    }
    let add = |replaces| operator.add_master(id(new), cluster::raft_address(new), cluster::address(new), replaces);
    if one_in(3) {
        insist(&voters, || add(None)).await;
        voters.remove(&id(old));
        insist(&voters, || operator.remove_master(id(old))).await;
    } else {
        voters.remove(&id(old));
        insist(&voters, || add(Some(id(old)))).await;
    }
    trace::count("operators: a master was replaced");
    // The former member keeps running for a while, and must not disturb the others.
    pause(3000).await;
    cluster::retire(old);
    run::reach(Phase::Checks).await;
    assert_eq!(current_voters().await, voters, "the change of members has not lasted");
}

/// Repeats `request` until the voters are `expected`.
async fn insist<F: Future<Output = Result<(), Error>>>(expected: &BTreeSet<MasterId>, request: impl Fn() -> F) {
    loop {
        match request().await {
            Ok(()) => return assert_eq!(current_voters().await, *expected, "the change of members had no effect"),
            Err(error) => tracing::info!(%error, "a change of members failed"),
        }
        pause(1000).await;
        if current_voters().await == *expected {
            return;
        }
    }
}

async fn current_voters() -> BTreeSet<MasterId> {
    loop {
        if let Some(status) = unless_outage(cluster::admin().operator().status().await) {
            return status
                .master_infos()
                .filter(|master| master.voter)
                .map(|master| master.id)
                .collect();
        }
    }
}
