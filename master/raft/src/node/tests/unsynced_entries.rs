//! Snapshots of a master that has applied entries which its own log has not synced yet.

use super::*;
use crate::snapshots::sender;

/// The leader counts an acknowledged snapshot towards a majority. The follower here has the same entries, but only in memory.
#[gabion_simulated_kernel::test]
async fn a_skipped_snapshot_is_not_acknowledged_before_the_log_is_durable() {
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
    let (vote, alarm) = (leader.watched().vote, &leader.0.machine.states.alarm);
    let mut sending = Box::pin(sender::send(&leader.0.links, to, vote, &snapshot, alarm));
    let early = timeout(Duration::from_secs(2), &mut sending).await;
    drop(stalled_disk);
    assert!(early.is_err(), "acknowledged with entries in memory only: {early:?}");
    sending.await.unwrap();
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_new_snapshot_covers_the_entries_that_a_crash_took_from_the_log() {
    let mut cluster = Cluster::start(1).await;
    let (early, _) = cluster.propose("a=1").await;
    cluster.leader().await.build_snapshot().await.unwrap();
    cluster.wait_metrics(1, |now| now.snapshot >= early).await;
    // The copy must be from the same term, because no crash loses a vote.
    let (log, shorter) = (cluster.path(1).join(LOG_DIR), cluster.dir.path().join("shorter"));
    copy_tree(&log, &shorter);

    let (late, _) = cluster.propose("a=2").await;
    cluster.running.remove(&1).unwrap().shutdown().await;
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::rename(&shorter, &log).unwrap();

    cluster.run(1).await.unwrap();
    cluster
        .wait_metrics(1, |now| now.purged >= late && now.snapshot >= late)
        .await;
    cluster.stop().await;
}
