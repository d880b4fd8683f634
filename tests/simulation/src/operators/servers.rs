//! An operator adds a chunkserver, drains another one, and removes it as soon as the masters allow that.
//!
//! Invariant: the removal completes. The server is destroyed immediately, so the other workloads notice if it was still needed.

use gabion_protocol::messages::master::{AdminState, AdminStateChange};

use crate::run::{self, Phase};
use crate::workload::{pause, unless_outage};
use crate::{cluster, trace};

pub(super) async fn replace() {
    // The data workloads take another server out of service, and a stripe needs four.
    if cluster::shape().chunkservers < 6 {
        return;
    }
    let operator = cluster::admin().operator();
    run::reach(Phase::Faults).await;
    pause(6000).await;
    let old = cluster::chunkservers().pop().expect("there are chunkservers");
    let new = cluster::add_chunkserver();
    tracing::info!(%old, %new, "replacing a chunkserver");
    // A server that has been removed ends its process.
    cluster::tolerate_exits(old, true);
    loop {
        pause(1000).await;
        let Some((_, servers)) = unless_outage(operator.servers().await) else {
            continue;
        };
        // A server whose disk was replaced has several numbers.
        let numbers = servers.iter().filter(|server| server.info.name == old.to_string());
        let Some(server) = numbers.max_by_key(|server| server.info.server) else {
            break;
        };
        let change = match server.condition {
            AdminState::InService | AdminState::Maintenance { .. } => AdminStateChange::Drain,
            AdminState::Draining => AdminStateChange::Remove,
            AdminState::Removing => continue,
        };
        match operator.set_admin_state(server.info.server, change, false).await {
            Ok(()) if change == AdminStateChange::Remove => cluster::retire(old),
            Ok(()) => {}
            Err(error) => tracing::info!(%error, "a chunkserver cannot be removed yet"),
        }
    }
    cluster::retire(old);
    trace::count("operators: a chunkserver was removed");
}
