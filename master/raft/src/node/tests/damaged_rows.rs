//! A master stops when it finds its rows damaged, and does not pass them on.

use super::*;

/// Returns a cluster whose leader, master 1, has a snapshot. Master 3 is down, and needs that snapshot.
async fn with_snapshot() -> Cluster {
    let mut cluster = Cluster::start(3).await;
    cluster.elect(1).await;
    cluster.kill(3).await;
    for key in 0..400 {
        let value = String::from_iter(std::iter::repeat_with(|| format!("{:?}", Incarnation::random())).take(8));
        cluster.propose(&format!("{key:03}={value}")).await;
    }
    cluster
}

/// Flips a bit in the middle of the leader's rows and snapshot.
fn damage_leader(cluster: &Cluster) {
    let snapshot = Snapshots::newest(&cluster.path(1).join(SNAPSHOT_DIR)).unwrap().unwrap();
    let table = durable::list(&snapshot)
        .unwrap()
        .into_iter()
        .find(|name| name.ends_with(".sst"));
    // The file is changed in place, because the rows have a hard link to it.
    let table = snapshot.join(table.unwrap());
    let mut bytes = std::fs::read(&table).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(table, bytes).unwrap();
}

async fn assert_leader_stops(cluster: &mut Cluster) {
    let failure = timeout(HANG_TIMEOUT, cluster.running[&1].failed()).await.unwrap();
    assert!(matches!(failure, Failure::Damaged(_)), "{failure}");
    cluster.kill(1).await;
}

#[gabion_simulated_kernel::test]
async fn a_query_that_finds_damage_stops_the_master() {
    let mut cluster = with_snapshot().await;
    damage_leader(&cluster);
    cluster.view().await.scan(&[1], &[2], usize::MAX).unwrap_err();
    assert_leader_stops(&mut cluster).await;
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_damaged_snapshot_does_not_spread() {
    let mut cluster = with_snapshot().await;
    // This caches the intact blocks.
    cluster.view().await.scan(&[1], &[2], usize::MAX).unwrap();
    damage_leader(&cluster);
    cluster.run(3).await.unwrap();
    assert_leader_stops(&mut cluster).await;
    cluster.propose_to_all("").await;
    let rows = cluster.running[&3].stale_view().await.scan(&[1], &[2], usize::MAX);
    assert_eq!(rows.unwrap().len(), 400);
    cluster.stop().await;
}
