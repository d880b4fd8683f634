//! The steps that these scenarios share.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use gabion_client::{CreateOptions, Entry, QuotaChange, QuotaLimits, QuotaUse};

use crate::scenarios::data::steps::{DEADLINE, stored_replicas};
use crate::scenarios::masters::steps::mkdir;
use crate::workload::path;
use crate::{cluster, run};

/// Short leases and rare heartbeats make the waits cheaper to simulate.
pub(super) const SETTINGS: &[&str] = &["timing.upload_lease=20s", "timing.token=2s", "raft.heartbeat=200ms"];
/// After this time, a chunk that was mistaken for garbage would have been deleted.
pub(super) const PAST_TOKENS: Duration = Duration::from_secs(6);

/// Creates the directory `/q` with a quota.
pub(super) async fn create_limited(bytes: u64, entries: u64) {
    mkdir("/q").await;
    let change = QuotaChange::Set(QuotaLimits {
        bytes: Some(bytes),
        entries: Some(entries),
    });
    cluster::admin()
        .set_quota(&path("/q"), change)
        .await
        .expect("the directory exists");
}

pub(super) async fn usage() -> QuotaUse {
    cluster::admin()
        .quota(&path("/q"))
        .await
        .expect("the directory exists")
        .own
}

pub(super) async fn await_no_reservation() {
    run::until("nothing is reserved", DEADLINE, async || {
        let usage = usage().await;
        usage.reserved_bytes == 0 && usage.reserved_entries == 0
    })
    .await;
}

pub(super) async fn list(directory: &str) -> Vec<Entry> {
    cluster::admin()
        .list_all(&path(directory))
        .await
        .expect("the directory exists")
}

/// Creates `directory` with `count` files that contain `bytes`.
pub(super) async fn fill(directory: &str, count: usize, bytes: &[u8]) {
    mkdir(directory).await;
    let client = cluster::admin();
    let create = async |number| {
        let options = CreateOptions::default().length_hint(bytes.len() as u64);
        let created = client.create(&path(&format!("{directory}/f{number}")), options).await;
        let mut writer = created.expect("the cluster is healthy");
        writer.write(bytes).await.expect("the cluster is healthy");
        writer.finish().await.expect("the cluster is healthy");
    };
    stream::iter(0..count).for_each_concurrent(48, &create).await;
}

pub(super) async fn await_fewer_stored(count: u64) {
    run::until("a replica is deleted", DEADLINE, async || stored_replicas() < count).await;
}
