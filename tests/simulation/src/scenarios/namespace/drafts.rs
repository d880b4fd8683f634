//! A new file that is written in any order under a quota.

use gabion_client::buffered::Draft;
use gabion_client::{ChangeOptions, CreateOptions};

use super::steps::{SETTINGS, await_no_reservation, create_limited, list};
use crate::cluster;
use crate::data::content::{self, MIB};
use crate::scenarios::data::steps::{assert_clean, crash_leader, form};
use crate::workload::path;

pub(super) async fn a_draft_matches_its_model_though_the_leader_dies() {
    form::<3>(SETTINGS).await;
    create_limited(4 * MIB as u64, 1).await;
    let (client, path) = (cluster::admin(), path("/q/f"));
    let options = CreateOptions::default().chunk_bytes(MIB as u64);
    let mut draft = Draft::create(&client, &path, options).await.expect("the name is free");
    let mut model = Vec::new();
    for step in 0..16 {
        if step == 8 {
            crash_leader().await;
        }
        let start = fastrand::usize(..3 * MIB);
        let end = start + fastrand::usize(1..MIB / 4);
        match fastrand::u8(..4) {
            0 => {
                model.resize(start, 0);
                draft = draft.truncate(start as u64).await.expect("the quota suffices");
            }
            1 => {
                let bytes;
                (draft, bytes) = draft
                    .read(start as u64..end as u64)
                    .await
                    .expect("a writer can read its upload");
                assert!(
                    bytes[..] == model[start.min(model.len())..end.min(model.len())],
                    "step {step} has read wrong bytes"
                );
            }
            _ => {
                model.resize(model.len().max(end), 0);
                model[start..end].copy_from_slice(&content::random(end - start));
                draft = draft
                    .write(start as u64, &model[start..end])
                    .await
                    .expect("the quota suffices");
            }
        }
    }
    assert_eq!(list("/q").await, []);
    Box::pin(draft.finish(ChangeOptions::default()))
        .await
        .expect("the quota suffices");
    let reader = client.open(&path).await.expect("the file has appeared");
    let stored = reader
        .read_at(0, reader.entry().length)
        .await
        .expect("the file is readable");
    assert!(stored == model, "the file differs from its model");
    await_no_reservation().await;
    assert_clean().await;
}
