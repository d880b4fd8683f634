//! What health says about erasure coding.

use gabion_protocol::erasure::Scheme;
use gabion_protocol::messages::master::{ErasurePolicy, Response};
use gabion_state::Command;
use gabion_state::erasure::ErasureStep;

use super::fake::*;

#[gabion_simulated_kernel::test]
async fn a_policy_that_does_not_fit_is_reported_without_its_directory() {
    let cluster = Cluster::of(1);
    let running = cluster.start().await;
    let Response::Entry(entry) = cluster.client().await.run(mkdir("/secret")).await.unwrap() else {
        panic!("no directory");
    };
    let (master, directory) = (&running[0].master, entry.ino);
    let policy = Some(ErasurePolicy {
        scheme: Scheme::USUAL[0],
        after_ms: 0,
        ignores_racks: false,
    });
    master
        .propose(&Command::Erasure(ErasureStep::SetPolicy { directory, policy }))
        .await
        .unwrap();
    let shown = format!("{:?}", master.overview().await.unwrap());
    assert!(
        shown.contains("needs more chunkservers or racks") && !shown.contains("secret"),
        "{shown}"
    );
    stop(running).await;
}
