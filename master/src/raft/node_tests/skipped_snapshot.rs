//! A snapshot that its receiver does not need.

use super::*;
use crate::raft::snapshot_sender;

/// The leader counts an acknowledged snapshot towards a majority. The follower here has the same entries, but only in memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn is_not_acknowledged_before_the_log_is_durable() {
    let cluster = Cluster::start(3).await;
    cluster.propose_to_all("a=1").await;
    let follower = cluster.follower().await;
    let stalled_disk = cluster.running[&follower].0.stats.gate.lock().await;
    let (index, _) = cluster.propose("a=2").await;
    cluster.wait_applied(follower, index).await;

    let leader = cluster.leader().await;
    leader.build_snapshot().await.unwrap();
    cluster.wait_metrics(leader.id(), |now| now.snapshot >= index).await;
    let snapshot = leader.0.machine.snapshots.current().unwrap();
    let to = (follower, &cluster.members[&follower]);
    let mut sending = Box::pin(snapshot_sender::send(
        &leader.0.links,
        to,
        leader.watched().vote,
        &snapshot,
    ));
    let early = timeout(Duration::from_secs(2), &mut sending).await;
    drop(stalled_disk);
    assert!(early.is_err(), "acknowledged with entries in memory only: {early:?}");
    sending.await.unwrap();
    cluster.stop().await;
}
