//! A copy of a directory shows one moment, appears atomically, and leaves nothing behind if its client is killed.

use gabion_client::{CopyOptions, Role};
use tokio::time::sleep;

use super::steps::{PAST_TOKENS, SETTINGS, await_no_reservation, create_limited, fill, list, usage};
use crate::cluster::{self, Machine};
use crate::scenarios::data::steps::{assert_clean, await_leader, await_stored, crash_leader, form};
use crate::scenarios::masters::steps::mkdir;
use crate::scenarios::reports::assert_fails;
use crate::workload::{path, put};

const DIRECTORIES: usize = 4;
/// So many empty files in each directory make a copy take several commands.
const FILLERS: usize = 300;

async fn create_tree() {
    mkdir("/d").await;
    for directory in 0..DIRECTORIES {
        fill(&format!("/d/{directory}"), FILLERS, b"").await;
    }
    write(0).await;
}

/// Replaces one file in each directory.
async fn write(round: u8) {
    for directory in 0..DIRECTORIES {
        let written = put(&cluster::admin(), &path(&format!("/d/{directory}/w")), &[round; 2000]).await;
        written.expect("no write fails");
    }
}

async fn assert_shows(root: &str, round: u8) {
    for directory in (0..DIRECTORIES).map(|number| format!("{root}/{number}")) {
        let read = cluster::admin().read(&path(&format!("{directory}/w"))).await;
        assert!(
            read.expect("the copy is readable") == [round; 2000][..],
            "{directory} is not from round {round}"
        );
        assert_eq!(list(&directory).await.len(), FILLERS + 1);
    }
}

/// Another client replaces files during every step of the copy, and the leader crashes after the first step.
pub(super) async fn a_copy_shows_one_moment_of_what_others_write() {
    form::<3>(SETTINGS).await;
    create_tree().await;
    let client = cluster::connect(cluster::client_config(Role::Client, "copier")).await;
    let begun = client
        .begin_tree_copy(&path("/d"), &path("/copy"), CopyOptions::default())
        .await;
    let mut copier = begun.expect("the tree exists");
    for round in 1.. {
        assert_fails(client.stat(&path("/copy")).await, 3, &[]);
        if round == 2 {
            cluster::crash(await_leader().await);
        }
        let (step, ()) = tokio::join!(Box::pin(copier.step()), Box::pin(write(round)));
        if step.expect("no step fails").is_some() {
            assert!(round >= 2, "the copy ended before the leader crashed");
            break;
        }
    }
    assert_shows("/copy", 0).await;
    client.delete_all(&path("/d")).await.expect("the copy has ended");
    sleep(PAST_TOKENS).await;
    await_stored(3 * DIRECTORIES as u64).await;
    assert_shows("/copy", 0).await;
    assert_clean().await;
}

pub(super) async fn a_copy_whose_client_is_killed_leaves_nothing() {
    form::<3>(SETTINGS).await;
    create_tree().await;
    create_limited(1 << 30, 1_000_000).await;
    let machine = Machine::start("copier").await;
    let begin = machine.run(|client| async move {
        let begun = client
            .begin_tree_copy(&path("/d"), &path("/q/copy"), CopyOptions::default())
            .await;
        let mut copier = begun.expect("the tree exists");
        assert_eq!(copier.step().await.expect("the cluster is healthy"), None);
        // Its destructor would abort the copy.
        std::mem::forget(copier);
    });
    begin.await;
    cluster::retire(machine.host);
    assert_eq!(list("/q").await, []);
    assert!(
        usage().await.reserved_entries > 0,
        "the reservation has ended before the lease"
    );
    assert_fails(cluster::admin().delete_all(&path("/d")).await, 4, &["is being copied"]);
    crash_leader().await;
    await_no_reservation().await;
    assert_eq!(list("/q").await, []);
    cluster::admin()
        .delete_all(&path("/d"))
        .await
        .expect("the copy has ended");
    await_stored(0).await;
    assert_clean().await;
}
