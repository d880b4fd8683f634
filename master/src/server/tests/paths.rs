//! Reports of bad network paths steer placement and reads, and become findings.

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::*;
use gabion_protocol::paths::{Fault, Observation, Remote};

use super::fake::*;
use super::repair::store;
use crate::server::shared::Master;

async fn report(peer: &mut Peer, to: ServerId, fault: Option<Fault>) {
    let call = Call::ReportPaths(vec![Observation {
        to: Remote::Chunkserver(to),
        fault,
        age_ms: 0,
    }]);
    peer.ask(&call).await.unwrap();
}

async fn findings(master: &Master) -> Vec<String> {
    let (overview, _) = master.make_overview(false).await.unwrap();
    let found = master.path_findings(&overview).await.unwrap();
    found
        .iter()
        .map(|of| format!("{} {}", of.code, of.subjects.join(", ")))
        .collect()
}

async fn unhealthy(client: &mut Client) -> Vec<ServerId> {
    let query = Query::Locate {
        path: path("/a"),
        ino: None,
        offset: 0,
        limit: 9,
        session: client.session,
    };
    let freshness = Freshness::Linearizable;
    let Response::LocatedFile { located, .. } = client.peer.ask(&Call::query(query, freshness)).await.unwrap() else {
        panic!("not located");
    };
    located.extents[0]
        .replicas
        .iter()
        .filter(|of| !of.healthy)
        .map(|of| of.server)
        .collect()
}

#[gabion_simulated_kernel::test]
async fn a_report_steers_later_processes_with_the_same_key_and_no_others() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let mut servers = register_all(&cluster, &["one", "two", "three"]).await;
    let (mut first, mut later, mut other) = (cluster.client().await, cluster.client().await, cluster.operator().await);
    let (_, holders) = store(&mut first, "/a", b"bytes").await;
    let polling = Polling::until("the replica is avoided");
    while unhealthy(&mut later).await != holders[..1] {
        report(&mut first.peer, holders[0], Some(Fault::Broken)).await;
        beat_all(&mut servers).await;
        polling.pause().await;
    }
    assert_eq!(unhealthy(&mut other).await, []);
    stop(running).await;
}

#[gabion_simulated_kernel::test]
async fn a_broken_path_is_a_finding_only_between_running_servers_and_until_it_heals_or_one_restarts() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let mut servers = register_all(&cluster, &["dead", "one", "two"]).await;
    let (master, dead, two) = (&running[0].master, servers[0].beat.server, servers[2].beat.server);
    for restarts in [false, true] {
        let polling = Polling::until("the path is a finding");
        let found = loop {
            for to in [dead, two] {
                report(&mut servers[1].peer, to, Some(Fault::Broken)).await;
            }
            beat_all(&mut servers[1..]).await;
            match findings(master).await {
                found if found.is_empty() => polling.pause().await,
                found => break found,
            }
        };
        assert_eq!(found, ["PATH_BROKEN one and two"]);
        match restarts {
            true => master
                .fleet
                .lock()
                .restarted(two, gabion_protocol::process::monotonic()),
            false => report(&mut servers[1].peer, two, Some(Fault::Interrupted)).await,
        }
        assert_eq!(findings(master).await, [""; 0]);
    }
    stop(running).await;
}
