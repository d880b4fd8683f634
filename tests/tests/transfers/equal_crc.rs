//! An equal CRC never makes two files count as equal, and the bytes of a file are compared at most once.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_protocol::checksum::crc;
use gabion_tests::Cluster;

use super::shell;

/// Returns `length` bytes that end in their own CRC. All such records of one length have the same CRC.
pub(super) fn record(filler: u8, length: usize) -> Vec<u8> {
    let mut bytes = vec![filler; length - 4];
    bytes.extend(crc(&bytes).to_le_bytes());
    bytes
}

#[test]
fn files_with_one_crc_are_told_apart() {
    let cluster = Cluster::borrowed();
    shell(&cluster, "mkdir up down");
    let (old, new) = (record(1, 4096), record(2, 4096));
    assert_eq!(crc(&old), crc(&new));
    for (name, bytes) in [("old", old), ("new", new)] {
        std::fs::write(cluster.scratch("work").join(name), bytes).unwrap();
    }
    // Only the first of these records a hash, and the last one outdates it.
    let ways = [
        "gabion upload -fp old /t/f",
        "gabion upload -fp - /t/f < old",
        "gabion upload -fp new /t/f; gabion truncate 0 /t/f; gabion append old /t/f",
    ];
    for store in ways {
        let script = format!(
            "store() {{ {store}; }}; cp new up/f; store
            gabion check up /t || echo $?
            cp new down/f; gabion sync gabion:/t down; cmp old down/f
            cp new down/f; gabion download --force --resume /t/f down/f; cmp old down/f
            gabion sync up gabion:/t; gabion cat /t/f | cmp new
            store; gabion sync --archive up gabion:/t; gabion cat /t/f | cmp new
            store; gabion upload --force --resume up/f /t/f; gabion cat /t/f | cmp new"
        );
        assert!(shell(&cluster, &script).ends_with("8\n"), "{store}");
    }
}

#[test]
fn a_later_version_with_the_same_crc_is_not_taken_for_a_restored_one() {
    let cluster = Cluster::borrowed();
    shell(&cluster, "gabion mkdir /v; gabion versions enable /v");
    for (name, seed) in [("old", 1), ("new", 2)] {
        std::fs::write(cluster.scratch("work").join(name), record(seed, 4096)).unwrap();
    }
    shell(
        &cluster,
        "touch -r old new; gabion upload --preserve old /v/f; gabion rm /v/f; gabion upload --preserve new /v/f
        gabion trash restore --force /v/f; gabion cat /v/f | cmp old",
    );
}

#[test]
fn a_second_comparison_needs_no_chunkserver() {
    let mut cluster = Cluster::plan().masters(1).start();
    shell(
        &cluster,
        "mkdir up; echo content > up/f; for tree in checked fetched synced; do gabion upload -p - /$tree/f < up/f; done
        gabion check up /checked; gabion sync gabion:/fetched down
        XDG_CACHE_HOME=$PWD/elsewhere gabion sync up gabion:/synced",
    );
    for server in cluster.chunkservers() {
        cluster.kill(&server);
    }
    shell(
        &cluster,
        "gabion check up /checked; gabion sync gabion:/fetched down; gabion sync up gabion:/synced",
    );
}
