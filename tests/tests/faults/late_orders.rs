//! An order that arrives late, after the situation has changed, has no effect ("nothing deleted on doubt").

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::Cluster;
use gabion_tests::files::Files;
use gabion_tests::proxy::LateOrders;
use gabion_tests::{DEADLINE, until};

/// What a server says of a leader whose time is over.
const REFUSED: &str = "ignoring instructions from a stale leader";

/// Files lose one of their three replicas and get it back, on the same server, because there is no other. Then the servers
/// hear all those orders again, twice, the last first, in place of what is due: first as the word of the leader that
/// gave them and still leads, so that only the replica's number tells that another one is meant; then under the next
/// leader. Every replica stays. A server that dropped a chunk for the number of an earlier copy, or that obeyed a leader after
/// having heard the next, would break it.
#[test]
fn a_late_drop_takes_no_copy_that_is_wanted_again() {
    let mut cluster = Cluster::plan().plain().prepare();
    let late = LateOrders::default();
    for (number, master) in cluster.masters().iter().enumerate() {
        let listen = cluster.spare_address(number as u16);
        cluster.advertise(master, &listen);
        late.add(cluster.runtime(), &listen, &cluster.node(master).address);
    }
    cluster.start_all();
    cluster.wait_ready();
    let files = Files::upload(&cluster, 2, 12);
    let chunks = files.chunks(&cluster);
    for copies in [2, 3] {
        let wanted = copies.to_string();
        cluster.gabion().args(["setrep", &wanted, "-R", "/d"]).run().ok();
        cluster.await_exact(&chunks, copies);
    }
    let dropped = late.drops().len();
    assert!(dropped >= chunks.len(), "only {dropped} drops were ordered");

    let leader = cluster.wait_leader();
    late.repeat();
    until("every order was heard again", DEADLINE, || {
        late.were_repeated(2).then_some(())
    });
    assert_eq!(cluster.wait_leader(), leader, "another leads: void");
    cluster.assert_clean();

    cluster.kill(&leader);
    let next = cluster.wait_leader_other_than(&leader);
    until("old orders were refused", DEADLINE, || {
        let refused = |name: &String| cluster.node(name).process().log().contains(REFUSED);
        cluster.chunkservers().iter().any(refused).then_some(())
    });
    cluster.start(&leader);
    cluster.wait_ready();
    eprintln!("{dropped} late drops, under {leader} and under {next}");
    files.assert_right(&cluster);
    cluster.assert_clean();
}
