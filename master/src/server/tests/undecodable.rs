//! A master never skips a log entry that it cannot decode.

use bytes::Bytes;
use gabion_protocol::error::ErrorCode;

use super::fake::*;
use crate::server::start;
use gabion_raft::StartError;
use gabion_raft::restart::{Locked, Survivor};
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_state::rows::RowsError;

#[gabion_simulated_kernel::test]
async fn a_master_stops_at_such_an_entry_and_no_restore_skips_it() {
    let cluster = Cluster::of(1);
    let master = cluster.start().await.remove(0);
    cluster.client().await.run(mkdir("/a")).await.unwrap();
    let unknown_command = Bytes::from_static(&[1, 127]);
    let proposed = master.raft().propose(unknown_command, None, HANG_TIMEOUT).await;
    assert!(proposed.is_err(), "{proposed:?}");
    let error = master.failed().await;
    assert_eq!(error.code, ErrorCode::WrongVersion, "{}", error.report());
    assert!(error.message.contains("is not a command"), "{}", error.report());
    master.abort().await;

    // The entry may not be known as committed, in which case the master meets it only after it is elected.
    let config = &cluster.configs[0];
    let error = match start(config).await {
        Ok(master) => {
            let error = master.failed().await;
            master.abort().await;
            error
        }
        Err(error) => error,
    };
    assert!(error.message.contains("is not a command"), "{}", error.report());

    let memory = Memory::new(MemoryLimits::default());
    let survivor = Survivor::open(&config.dir, &memory).unwrap();
    let target = Locked::new(&config.dir.with_file_name("restored")).unwrap();
    // The log of so young a cluster is complete, so the restore needs no rows.
    let mut staged = target.stage(&memory, |_| Ok::<_, StartError>(())).unwrap();
    let error = staged.replay(&survivor).unwrap_err();
    assert!(
        matches!(error, StartError::Rows(RowsError::Undecodable { .. })),
        "{error}"
    );
}
