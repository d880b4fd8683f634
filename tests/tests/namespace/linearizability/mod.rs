//! Many clients that create, rename, link and remove over one another, while masters fail: every answer that anybody gets,
//! every snapshot, and what is there in the end, is that of one serial order of all operations, each at a moment between its
//! beginning and its end.
//!
//! [`clients`] records the history, and [`gabion_linearizability`] checks it.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod clients;

use gabion_tests::cluster::Cluster;
use gabion_tests::{DEADLINE, scaled};

use clients::{Work, alone};

/// Operations that are answered between two faults, and during each.
fn progress() -> u64 {
    scaled(400, 4000)
}

/// Without others and faults, a client is told what the model says: what the other tests measure by.
#[test]
fn one_client_alone_is_told_what_the_model_says() {
    let cluster = Cluster::plan().masters(1).start();
    let count = scaled(750, 10_000);
    cluster.runtime().block_on(alone(cluster.access(), count));
}

/// The promise, while the leader is killed twice. A command that runs twice, or is lost after its answer, a rule that is
/// looked at before the log and not in it, an answer of one who does not lead would break it.
#[test]
fn a_serial_order_explains_what_all_were_told_while_leaders_are_killed() {
    let mut cluster = Cluster::plan().start();
    let work = Work::start(&cluster);
    work.progress(progress());
    for _ in 0..scaled(2, 6) {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        cluster.wait_leader_other_than(&leader);
        work.progress(progress());
        cluster.start(&leader);
        cluster.wait_ready();
        work.progress(progress());
    }
    work.judge(&cluster);
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}
