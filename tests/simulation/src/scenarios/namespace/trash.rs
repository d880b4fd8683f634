//! A removal can be undone until it expires or the trash is emptied. Then its data leaves every disk.

use std::time::Duration;

use gabion_client::{Entry, Error, TrashId, TrashRef};
use gabion_state::TICK_ROWS_MAX;
use tokio::time::{Instant, sleep};

use super::steps::{PAST_TOKENS, SETTINGS, await_fewer_stored, fill};
use crate::data::content::MIB;
use crate::scenarios::data::steps::{DEADLINE, File, assert_clean, await_leader, await_stored, form, stored_replicas};
use crate::scenarios::reports::assert_fails;
use crate::workload::path;
use crate::{cluster, run};

/// Moves `name` to the trash, and returns for how long it is kept there.
async fn remove(name: &str) -> Duration {
    cluster::admin()
        .move_all_to_trash(&path(name))
        .await
        .expect("the name exists")
        .keep
}

async fn restore(name: &str) -> Result<Entry, Error> {
    cluster::admin().restore(&TrashRef::Path(path(name)), None).await
}

async fn trash() -> Vec<TrashId> {
    let page = cluster::admin().trash_all().await.expect("the masters answer");
    page.entries.iter().map(|entry| entry.id).collect()
}

pub(super) async fn the_trash_expires_on_time() {
    form::<3>(&[SETTINGS, &["cluster.trash=15s"]].concat()).await;
    let restored = File::upload("/restored/f", MIB).await;
    File::upload("/d/f", MIB).await;
    remove("/restored").await;
    restore("/restored").await.expect("the directory is in the trash");
    let began = Instant::now();
    assert_eq!(remove("/d").await.as_secs(), 15);
    run::until("the directory expires", DEADLINE, async || trash().await.is_empty()).await;
    // The masters' clock advances once a second.
    assert!((14..=16).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_fails(restore("/d").await, 3, &["/d"]);
    await_stored(3).await;
    // The restored directory would have expired first.
    restored.assert_intact().await;
    assert_clean().await;
}

pub(super) async fn an_emptied_trash_leaves_the_disks_though_the_leader_dies() {
    // The masters need several steps to delete so many files.
    const FILES: usize = 2 * TICK_ROWS_MAX;
    let [.., hung] = form::<3>(SETTINGS).await;
    let kept = File::upload("/kept", MIB).await;
    fill("/tree", FILES, b"small").await;
    let stored = 3 * (FILES as u64 + 1);
    File::upload("/large", MIB).await;
    await_stored(stored + 3).await;
    remove("/large").await;
    let large = trash().await;
    remove("/tree").await;
    restore("/tree").await.expect("the directory is in the trash");
    remove("/tree").await;
    cluster::admin().empty_trash(&large).await.expect("the masters answer");
    await_stored(stored).await;
    sleep(PAST_TOKENS).await;
    assert_eq!((stored_replicas(), trash().await.len()), (stored, 1));

    // The deletion cannot finish while one server hangs.
    hung.hang();
    let on_the_others = stored_replicas();
    cluster::admin()
        .empty_trash(&trash().await)
        .await
        .expect("the masters answer");
    assert_eq!(trash().await, []);
    await_fewer_stored(on_the_others).await;
    cluster::crash(await_leader().await);
    hung.resume();
    await_stored(3).await;
    kept.assert_intact().await;
    assert_fails(restore("/large").await, 3, &["/large"]);
    assert_clean().await;
}
