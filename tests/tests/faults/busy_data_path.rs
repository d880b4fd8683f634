//! Full speed on the data path does not disturb the masters.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::Cluster;
use gabion_tests::{DEADLINE, GIB, MIB, content, scaled, seconds};

/// No election takes place while files are written at full speed on the disk the masters use too. Raft on
/// the runtime or the threads that serve data, or a log sync that waits behind gigabytes of page cache, would break it.
/// The masters have long timeouts here, so only a stall of seconds shows.
#[test]
fn writing_at_full_speed_causes_no_election() {
    let cluster = Cluster::plan().start();
    let len = scaled(128 * MIB, GIB);
    let local = cluster.scratch("big");
    let crc = content::file(&local, 1, len);
    let (term, leader) = (cluster.status().term, cluster.wait_leader());
    let upload = cluster.gabion().arg("upload").arg(&local).arg("/big");
    cluster.assert_stored(upload.deadline(scaled(DEADLINE, seconds(300))).run());
    // Terms never go back, so an election during the upload would still show.
    for name in cluster.masters() {
        assert_eq!(cluster.status_of(&name).unwrap().term, term, "{name} saw an election");
    }
    assert_eq!((cluster.status().term, cluster.wait_leader()), (term, leader));
    let entry = cluster.stat("/big").expect("it is there");
    assert_eq!((entry.length, entry.crc), (len, crc));
}
