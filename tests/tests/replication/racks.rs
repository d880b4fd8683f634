//! Chunks whose replicas have ended up in one rack are reported, and spread again.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::Cluster;
use gabion_tests::files::Files;

#[test]
fn chunks_that_were_written_while_a_rack_was_away_survive_the_loss_of_the_other() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(4).prepare();
    for (name, rack) in cluster.chunkservers().iter().zip(["a", "a", "a", "b"]) {
        let config = &cluster.node(name).config;
        let text = std::fs::read_to_string(config).unwrap();
        std::fs::write(config, format!("rack = \"{rack}\"\n{text}")).unwrap();
    }
    cluster.start_all();
    cluster.wait_ready();
    cluster.begin_maintenance(&["c4"]);
    let files = Files::upload(&cluster, 2, 12);
    let chunks = files.chunks(&cluster);
    cluster.await_exact(&chunks, 3);
    assert!(cluster.await_finding("CHUNKS_ONE_RACK", 8)["count"].as_u64() > Some(0));

    cluster.end_maintenance(&["c4"]);
    cluster.await_no_finding("CHUNKS_ONE_RACK");
    cluster.await_exact(&chunks, 3);
    ["c1", "c2", "c3"].iter().for_each(|name| cluster.kill(name));
    files.assert_right(&cluster);
}
