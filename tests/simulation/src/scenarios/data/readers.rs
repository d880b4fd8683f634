//! A reader whose tokens have expired gets new ones for the file that it opened, whatever its path now leads to.

use gabion_client::{ErrorCode, LinkOptions};

use super::steps::*;
use crate::data::content::{self, MIB};
use crate::workload::path;
use crate::{cluster, run};

const PATH: &str = "/a/b/file";

/// Gets a token for `file`, and waits until it has expired. All earlier tokens have then expired too.
async fn await_expiry(file: &str) {
    let (_, extents) = cluster::admin().locate(&path(file)).await.expect("the file exists");
    let last = extents.last().expect("the file has data");
    run::until("the tokens expire", DEADLINE, async || {
        let verified = operator().verify_replica(last, &last.replicas[0]).await;
        verified.is_err_and(|error| error.code() == ErrorCode::BadToken)
    })
    .await;
}

async fn rename(from: &str, to: &str) {
    cluster::admin()
        .move_to(&path(from), &path(to))
        .await
        .expect("the source exists");
}

pub(super) async fn a_reader_keeps_its_file_through_renames_and_removal() {
    form_with_one_master::<3>(&["timing.token=2s"]).await;
    let (client, file) = (cluster::admin(), File::upload(PATH, 8 * MIB).await);
    let mut download = Download::start(&file).await;
    let mut reuse_path_and_read = async || {
        File::upload(PATH, 100).await;
        await_expiry(PATH).await;
        for _ in 0..2 {
            assert!(download.advance().await.expect("the reader gets new tokens"));
        }
    };
    rename(PATH, "/a/b/old").await;
    reuse_path_and_read().await;
    rename("/a", "/z").await;
    reuse_path_and_read().await;
    client
        .move_all_to_trash(&path("/z"))
        .await
        .expect("the directory exists");
    reuse_path_and_read().await;
    download.finish().await.expect("the file is in the trash");

    let trash = client.trash_all().await.expect("the masters answer");
    client
        .empty_trash(&[trash.entries[0].id])
        .await
        .expect("the entry exists");
    await_expiry(PATH).await;
    // The file may be gone by now, but the reader must never get zeros or the bytes of another file.
    match download.reader.read_at(0, MIB as u64).await {
        Ok(bytes) => assert!(bytes == file.bytes[..MIB]),
        failed => assert_fails(failed, 3, &[PATH]),
    }
    assert_clean().await;
}

/// The live file has the same inode, but other bytes.
pub(super) async fn a_reader_of_a_snapshot_stays_in_it() {
    form_with_one_master::<3>(&["timing.token=2s"]).await;
    let (client, live) = (cluster::admin(), File::upload(PATH, 4 * MIB).await);
    client
        .create_snapshot(&path("/a"), "first")
        .await
        .expect("the directory exists");
    client
        .link("/a/.snapshot/first", &path("/newest"), LinkOptions::default())
        .await
        .expect("the name is free");
    let snapshot = File {
        path: path("/newest/b/file"),
        bytes: live.bytes.clone(),
    };
    let mut download = Download::start(&snapshot).await;
    live.open()
        .await
        .write_at(0, content::random(4 * MIB))
        .await
        .expect("the cluster is healthy");
    client.delete(&path("/newest")).await.expect("the symlink exists");
    rename("/a", "/z").await;
    await_expiry("/z/b/file").await;
    download.finish().await.expect("the reader gets new tokens");
    assert_clean().await;
}
