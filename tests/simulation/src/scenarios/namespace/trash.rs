//! A removal can be undone until it expires or the trash is emptied. Then its data leaves every disk.

use std::time::Duration;

use gabion_client::{Client, Entry, Error, Role, TrashId, TrashRef};
use gabion_state::TICK_ROWS_MAX;
use tokio::time::{Instant, sleep};

use super::steps::{PAST_TOKENS, SETTINGS, await_fewer_stored, fill};
use crate::case::Order;
use crate::data::content::{self, MIB};
use crate::scenarios::data::steps::{
    DEADLINE, File, assert_clean, await_leader, await_stored, form, form_from, one_master, stored_replicas,
};
use crate::scenarios::reports::{assert_fails, await_overview};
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

/// Forms a cluster that has room for about 30 MiB of files, and returns a client that uses the trash.
async fn form_small() -> Client {
    let shape = cluster::Shape {
        disk_mib: 24,
        ..one_master()
    };
    form_from::<3>(shape, &["cluster.tls=off"]).await;
    cluster::connect(cluster::client_config(Role::Operator, "team")).await
}

async fn store(client: &Client, name: &str, bytes: &[u8]) {
    let stored = content::upload(client, &path(name), bytes, 2 * MIB).await;
    stored.unwrap_or_else(|error| panic!("the trash has not made room for {name}: {}", error.report()));
}

async fn is_in_trash(name: &str) -> bool {
    cluster::admin().trash_entry(&TrashRef::Path(path(name))).await.is_ok()
}

/// One team builds a tree and writes checkpoints every minute, for as long as `--fault-seconds` says. By default, it does that more
/// often and only until it has written several times the size of the cluster.
pub(super) async fn churn_never_fills_the_cluster() {
    let seconds = Order::from_environment().and_then(|order| order.case.fault_seconds);
    let (rounds, period) = seconds.map_or((24, 5), |seconds| (seconds / 60, 60));
    let client = &form_small().await;
    let (checkpoint, object) = (content::random(2 * MIB), content::random(20_000));
    for name in ["/teams/quiet/removed", "/teams/quiet/replaced", "/teams/quiet/replaced"] {
        store(client, name, &checkpoint[..MIB / 4]).await;
    }
    let expiry = Instant::now() + remove("/teams/quiet/removed").await - Duration::from_secs(60);
    let mut minutes = tokio::time::interval(Duration::from_secs(period));
    for round in 0..rounds {
        minutes.tick().await;
        store(client, "/teams/busy/checkpoint", &checkpoint).await;
        store(client, &format!("/teams/busy/step-{round}"), &checkpoint).await;
        if let Some(old) = round.checked_sub(2) {
            remove(&format!("/teams/busy/step-{old}")).await;
        }
        for number in 0..8 {
            store(client, &format!("/teams/busy/build/{}/{number}.o", number % 2), &object).await;
        }
        remove("/teams/busy/build/0").await;
        for name in ["/teams/quiet/removed", "/teams/quiet/replaced"] {
            assert!(
                is_in_trash(name).await || Instant::now() > expiry,
                "{name} was given up in round {round}"
            );
        }
    }
    let losses = async |name| {
        cluster::admin()
            .trash_losses(&path(name))
            .await
            .expect("the masters answer")
    };
    assert_eq!(losses("/teams/quiet").await, []);
    assert_ne!(losses("/teams/busy").await, []);
    await_overview("the loss is reported", |overview| {
        overview
            .findings
            .iter()
            .any(|finding| finding.code == "TRASH_GIVEN_UP")
            .then_some(())
    })
    .await;
}

pub(super) async fn a_full_cluster_gives_up_the_oldest_entries() {
    let client = &form_small().await;
    let bytes = content::random(4 * MIB);
    let names = Vec::from_iter((0..3).map(|number| format!("/removed-{number}")));
    for name in &names {
        store(client, name, &bytes).await;
    }
    // They no longer count as temporary files then.
    sleep(Duration::from_secs(61)).await;
    for name in &names {
        remove(name).await;
    }
    let mut stored = 0;
    while content::upload(&cluster::admin(), &path(&format!("/live-{stored}")), &bytes[..MIB], MIB)
        .await
        .is_ok()
    {
        stored += 1;
        let kept = [
            is_in_trash(&names[0]).await,
            is_in_trash(&names[1]).await,
            is_in_trash(&names[2]).await,
        ];
        assert!(kept.is_sorted(), "a newer entry went first: {kept:?}");
    }
    assert_eq!(
        trash().await,
        [],
        "an upload has failed after {stored} MiB, although the trash could have made room"
    );
}
