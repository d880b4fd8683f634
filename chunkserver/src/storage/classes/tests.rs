use gabion_protocol::StorageClass::Ssd;

use crate::storage::testing::{chunk, new, options, write};
use crate::storage::{NewChunk, Packet, Store};

#[tokio::test]
async fn pages_of_any_size_list_each_large_replica_of_several_ssds_once() {
    let top = tempfile::tempdir().unwrap();
    let dirs = ["a", "b"].map(|name| top.path().join(name));
    let mut options = options(&[&dirs[0], &dirs[1]]);
    options.classes = dirs.map(|dir| (dir, Ssd)).into();
    let store = Store::open(&options).unwrap().0;
    for counter in 0..30 {
        let bytes_max = if counter % 3 == 0 { 100 } else { 200_000 };
        let packet = Packet::computed(0, vec![7; bytes_max as usize].into());
        write(
            &store,
            NewChunk {
                bytes_max,
                ..new(counter, counter)
            },
            &packet,
        )
        .await;
    }
    for records_max in [1, 2, 7, 100] {
        let mut page = store.list_ssds(None, records_max).await.unwrap();
        let mut listed = page.chunks;
        while page.last.is_some() {
            page = store.list_ssds(page.last, records_max).await.unwrap();
            listed.extend(page.chunks);
        }
        assert_eq!(
            listed,
            Vec::from_iter((0..30).filter(|counter| counter % 3 > 0).map(chunk))
        );
    }
}
