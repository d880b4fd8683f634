//! The early election that replaces a leader whose process has ended.

use super::*;

#[gabion_simulated_kernel::test]
async fn a_leader_whose_process_ends_is_replaced_but_not_within_its_read_lease() {
    for count in [3, 5] {
        let mut cluster = Cluster::start(count).await;
        // Without Raft's own elections, only the early one can replace the leader.
        for master in cluster.running.values() {
            master.0.raft.runtime_config().elect(false);
        }
        let (leader, asked) = (cluster.leader().await.id(), Instant::now());
        let index = cluster.propose_to_all("k=v").await;
        let term = cluster.running[&leader].metrics().term;
        cluster.kill(leader).await;
        let is_later = |master: &RaftHandle| master.metrics().term > term;
        until("an election begins", || cluster.running.values().any(is_later)).await;
        assert!(asked.elapsed() > Timings::TRUSTED, "{:?}", asked.elapsed());
        assert!(cluster.propose("#").await.0 > index);
        assert_eq!(row(&cluster.view().await, "k"), Some("v".to_owned()));
        cluster.stop().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_follower_finds_no_majority_against_a_leader_that_the_others_hear() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let term = leader.metrics().term;
    let succession = cluster.running[&follower].0.succession.upgrade().unwrap();
    let other = *cluster
        .running
        .keys()
        .find(|id| ![leader.id(), follower].contains(id))
        .unwrap();
    let members = leader.watched().membership_config.membership().clone();
    let vote = cluster.running[&other].watched().vote;
    assert!(
        !succession
            .poll(&cluster.running[&follower].0.links, &members, vote)
            .await
    );
    assert_eq!(leader.metrics().term, term);
    drop(succession);
    cluster.stop().await;
}
