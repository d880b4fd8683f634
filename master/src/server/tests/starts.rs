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
