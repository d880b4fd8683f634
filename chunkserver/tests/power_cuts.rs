//! The store on a simulated disk, which loses any of its unsynced pages and names. `GABION_TEST_SEED` varies the cuts.

use std::time::Duration;

use gabion_simulated_kernel::disk::{self, Faults};
use tokio::time::timeout;

use crate::common::churn::{Churn, log_ends_in_recycled_segment};
use crate::common::is_long;

#[gabion_simulated_kernel::test]
async fn acknowledged_writes_and_drops_survive_power_cuts_kills_and_failed_syncs() {
    let (churn, mut dir) = (Churn::default(), tempfile::tempdir().unwrap());
    // A disk of this size has segments of 1 MiB.
    disk::mount(dir.path(), 64 << 20);
    let mut cuts_in_recycled_segments = 0;
    for round in 0..if is_long() { 24_u64 } else { 12 } {
        let store = churn.recover(dir.path()).await;
        let mut running = Box::pin(churn.run(&store));
        let ended = timeout(Duration::from_millis(1 + round * 97 % 300), &mut running).await;
        assert!(ended.is_err(), "writes fail on a healthy disk: {ended:?}");
        if round % 4 == 3 {
            disk::set_faults(
                dir.path(),
                Faults {
                    write_error_percent: 5,
                    ..Faults::default()
                },
            );
            let _ = timeout(Duration::from_millis(50), &mut running).await;
            disk::set_faults(dir.path(), Faults::default());
        }
        let (copy, is_power_cut) = (tempfile::tempdir().unwrap(), round % 3 != 0);
        disk::move_to_copy(dir.path(), copy.path(), is_power_cut);
        drop(running);
        store.close().await;
        drop(store);
        dir = copy;
        cuts_in_recycled_segments += u32::from(is_power_cut && log_ends_in_recycled_segment(dir.path()));
    }
    churn.recover(dir.path()).await;
    assert!(
        cuts_in_recycled_segments > 0,
        "inconclusive: no cut hit a recycled segment"
    );
}
