use super::*;
use crate::storage::testing::{HANG_TIMEOUT, chunk, hang_reads, new, open, open_with_timeout, packet};

#[gabion_simulated_kernel::test]
async fn a_replica_is_found_while_another_disk_hangs() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [a, b] = [dirs[0].path(), dirs[1].path()];
    open(&[a, b]).close().await;
    // A disk that knows nothing of a chunk says so without a look. This one has another replica.
    for (dir, replica) in [(a, 7), (b, 2)] {
        let store = open(&[dir]);
        store.put_small(new(2, replica), packet(2, 100)).await.unwrap();
        store.close().await;
    }
    let store = open_with_timeout(&[a, b], Duration::from_secs(3600));
    let hanging = Arc::clone(&store.disks()[0]);
    let in_memory = hanging.index().unwrap().record_in_memory(chunk(2));
    assert!(in_memory.is_none(), "void: the disk is not asked");
    let _hang = hang_reads(&hanging).await;
    let found = timeout(HANG_TIMEOUT, store.find(chunk(2), ReplicaNumber(2)));
    let found = found.await.expect("it waits for the disk that hangs").unwrap();
    assert!(found.is_some_and(|found| !Arc::ptr_eq(&found.disk, &hanging)));
}
