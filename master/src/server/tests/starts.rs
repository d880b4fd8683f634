//! Masters that must not start, and what they say to whatever would start them again.

use gabion_protocol::{ErrorCode, process};

use super::fake::*;
use crate::server::start;
use gabion_raft::STATE_DIR;

#[gabion_simulated_kernel::test]
async fn a_master_with_a_damaged_directory_says_so_and_is_not_to_be_started_again() {
    let cluster = Cluster::of(1);
    stop(cluster.start().await).await;
    let pointer = cluster.configs[0].dir.join(STATE_DIR).join("CURRENT");
    let before = std::fs::read(&pointer).unwrap();
    std::fs::write(&pointer, "x\n").unwrap();
    let refused = start(&cluster.configs[0]).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Corrupt, "{}", refused.report());
    assert!(refused.message.contains("CURRENT"), "{}", refused.report());
    assert_eq!(process::exit_code(refused.code), 4);
    std::fs::write(&pointer, before).unwrap();
    stop(cluster.start().await).await;
}

/// RocksDB would loop forever at the first kind of damage, and forget the later records at the second.
#[gabion_simulated_kernel::test]
async fn a_damaged_header_in_a_manifest_is_named() {
    let cluster = Cluster::of(1);
    stop(cluster.start().await).await;
    let (log, states) = (
        cluster.configs[0].dir.join("raft"),
        cluster.configs[0].dir.join(STATE_DIR),
    );
    let current = |dir: &std::path::Path| dir.join(std::fs::read_to_string(dir.join("CURRENT")).unwrap().trim_end());
    for database in [log, current(&states)] {
        // A start that fails at the log has already given the rows a new MANIFEST.
        let manifest = current(&database);
        let intact = std::fs::read(&manifest).unwrap();
        let second = 7 + usize::from(u16::from_le_bytes([intact[4], intact[5]]));
        for (offset, bit) in [(second + 6, 4), (second + 5, 64)] {
            let mut damaged = intact.clone();
            damaged[offset] ^= bit;
            std::fs::write(&manifest, damaged).unwrap();
            let refused = start(&cluster.configs[0]).await.unwrap_err();
            assert_eq!(refused.code, ErrorCode::Corrupt, "{}", refused.report());
            assert!(refused.message.contains("has a damaged record"), "{}", refused.report());
        }
        std::fs::write(&manifest, intact).unwrap();
    }
}
