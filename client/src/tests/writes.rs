//! Uploads, and servers that fail them.

use std::io::Write as _;

use futures_util::future::join_all;
use gabion_protocol::checksum::crc;
use gabion_protocol::messages::master::{Entry, Op};
use gabion_protocol::{ErrorCode, FsPath, ServerId};
use tokio::io::AsyncWriteExt as _;

use super::fakes::{CHUNK, Cluster, Mood};
use super::waiting::{cancel_when, until};
use crate::{Client, ClientTls, CreateOptions, Error};

pub(super) fn path() -> FsPath {
    FsPath::parse("/file").unwrap()
}

pub(super) fn content(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

pub(super) async fn upload(client: &Client, bytes: &[u8]) -> Result<Entry, Error> {
    let mut writer = client.create(&path(), CreateOptions::default()).await?;
    for part in bytes.chunks(77_777) {
        writer.write(part).await?;
    }
    writer.finish().await
}

pub(super) async fn upload_from_file(client: &Client, bytes: &[u8]) -> Result<Entry, Error> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    let length = bytes.len() as u64;
    client
        .upload_file(&path(), CreateOptions::default(), file, length, |_| ())
        .await
}

/// Every replica the masters know of holds exactly the file's bytes.
pub(super) async fn assert_stored(cluster: &Cluster, client: &Client, bytes: &[u8]) -> usize {
    let (entry, extents) = client.locate(&path()).await.unwrap();
    assert_eq!((entry.length, entry.crc), (bytes.len() as u64, crc(bytes)));
    let state = cluster.state.lock();
    let mut copies = usize::MAX;
    let mut end = 0;
    for extent in &extents {
        assert_eq!(extent.offset, end as u64);
        let part = &bytes[end..end + extent.length as usize];
        for replica in &extent.replicas {
            assert!(state.servers[&replica.server].chunks[&extent.chunk] == part);
        }
        copies = copies.min(extent.replicas.len());
        end += part.len();
    }
    assert_eq!(end, bytes.len());
    copies
}

#[gabion_simulated_kernel::test]
async fn every_size_is_stored_whole() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    let chunk = CHUNK as usize;
    for len in [
        0,
        1,
        65_535,
        65_536,
        65_537,
        131_072,
        131_073,
        chunk - 1,
        chunk,
        chunk + 1,
        3 * chunk + 5,
    ] {
        let client = cluster.client().await;
        let path = path();
        let options = CreateOptions {
            replace: true,
            ..CreateOptions::default()
        };
        let bytes = content(len);
        let mut writer = client.create(&path, options.clone()).await.unwrap();
        writer.write(&bytes).await.unwrap();
        assert_eq!(writer.written(), len as u64);
        let entry = writer.finish().await.unwrap();
        assert!(!entry.degraded);
        assert_stored(&cluster, &client, &bytes).await;

        let mut stream = client.create(&path, options).await.unwrap().into_stream();
        stream.write_all(&bytes).await.unwrap();
        stream.shutdown().await.unwrap();
        assert_eq!(stream.entry().unwrap().length, len as u64);
        assert_stored(&cluster, &client, &bytes).await;
    }
    drop(client);
}

#[gabion_simulated_kernel::test]
async fn a_small_file_costs_two_commands() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    upload(&client, &content(4096)).await.unwrap();
    let state = cluster.state.lock();
    assert!(
        matches!(&state.ran[..], [Op::OpenSized { .. }, Op::Edit(_)]),
        "{:?}",
        state.ran
    );
}

#[gabion_simulated_kernel::test]
async fn a_hung_server_is_left_out_and_the_file_is_degraded() {
    let with_hung_server = async |(from_file, hung)| {
        let cluster = Cluster::start(1, 3).await;
        let client = cluster.client().await;
        cluster.server(hung, |server| server.hang_after = Some(1));
        let bytes = content(3 * CHUNK as usize + 100);
        let entry = match from_file {
            true => upload_from_file(&client, &bytes).await.unwrap(),
            false => upload(&client, &bytes).await.unwrap(),
        };
        assert!(entry.degraded, "two of three replicas are told as such");
        assert_eq!(assert_stored(&cluster, &client, &bytes).await, 2);
    };
    join_all([(false, 1), (true, 2), (false, 3)].map(with_hung_server)).await;
}

#[gabion_simulated_kernel::test]
async fn a_server_whose_bytes_are_damaged_on_the_way_is_left_out() {
    // Everything on its way to one server; then everything on its way from one, which others complain of.
    let to = |server| -> Vec<(u32, u32)> { (0..4).map(|from| (from, server)).collect() };
    let from_first = vec![(1, 2), (1, 3)];
    for garbled in [to(1), to(2), to(3), from_first] {
        for len in [1000, 3 * CHUNK as usize + 100] {
            let cluster = Cluster::start(1, 3).await;
            cluster.state.lock().garbled = garbled.clone();
            let client = cluster.client().await;
            let bytes = content(len);
            let entry = upload(&client, &bytes)
                .await
                .unwrap_or_else(|error| panic!("{garbled:?}: {}", error.report()));
            assert!(entry.degraded, "two of three replicas are told as such");
            assert_eq!(assert_stored(&cluster, &client, &bytes).await, 2);
        }
    }
}

#[gabion_simulated_kernel::test]
async fn with_a_spare_server_nothing_is_degraded() {
    let cluster = Cluster::start(1, 4).await;
    let client = cluster.client().await;
    cluster.server(2, |server| server.mood = Mood::Hung);
    let bytes = content(2 * CHUNK as usize);
    let entry = upload(&client, &bytes).await.unwrap();
    assert!(!entry.degraded);
    assert_eq!(assert_stored(&cluster, &client, &bytes).await, 3);
    let told = cluster.state.lock().ran.iter().any(|op| match op {
        Op::GrantChunks {
            placements, abandoned, ..
        } => placements.avoid.contains(&ServerId(2)) && !abandoned.is_empty(),
        _ => false,
    });
    assert!(
        told,
        "the masters hear which server to avoid and which chunk was given up"
    );
}

#[gabion_simulated_kernel::test]
async fn a_server_killed_in_mid_upload_costs_no_error() {
    let cluster = Cluster::start(1, 4).await;
    let client = cluster.client().await;
    let bytes = content(6 * CHUNK as usize);
    let mut writer = client.create(&path(), CreateOptions::default()).await.unwrap();
    writer.write(&bytes[..bytes.len() / 2]).await.unwrap();
    cluster.kill_server(1);
    writer.write(&bytes[bytes.len() / 2..]).await.unwrap();
    assert!(!writer.finish().await.unwrap().degraded);
    assert_eq!(assert_stored(&cluster, &client, &bytes).await, 3);
}

#[gabion_simulated_kernel::test]
async fn a_full_server_is_avoided_small_and_large() {
    for len in [1000, 2 * CHUNK as usize] {
        let cluster = Cluster::start(1, 4).await;
        let client = cluster.client().await;
        cluster.server(2, |server| server.full = true);
        let bytes = content(len);
        upload(&client, &bytes).await.unwrap();
        assert_eq!(assert_stored(&cluster, &client, &bytes).await, 3);
    }
}

#[gabion_simulated_kernel::test]
async fn a_small_file_survives_a_hung_server() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    cluster.server(3, |server| server.mood = Mood::Hung);
    assert!(upload(&client, b"small").await.unwrap().degraded);
    assert_eq!(assert_stored(&cluster, &client, b"small").await, 2);
}

#[gabion_simulated_kernel::test]
async fn a_stream_whose_shutdown_failed_keeps_failing() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.impatient_client().await;
    let writer = client.create(&path(), CreateOptions::default()).await.unwrap();
    let mut stream = writer.into_stream();
    stream.write_all(b"small").await.unwrap();
    (1..=3).for_each(|id| cluster.kill_server(id));
    let error = stream.shutdown().await.unwrap_err().to_string();
    assert_eq!(stream.shutdown().await.unwrap_err().to_string(), error);
    assert_eq!(stream.flush().await.unwrap_err().to_string(), error);
    assert!(stream.entry().is_none());
}

#[gabion_simulated_kernel::test]
async fn when_all_fail_each_is_named() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.impatient_client().await;
    (1..=3).for_each(|id| cluster.kill_server(id));
    let error = upload(&client, &content(200_000)).await.unwrap_err();
    assert_eq!(error.exit_code(), 5, "{}", error.report());
    let report = error.report();
    assert!(report.contains("cannot write /file"), "{report}");
    assert!(
        (1..=3).all(|id| report.contains(&format!("c{id} 127.0.0.1:"))),
        "{report}"
    );
}

#[gabion_simulated_kernel::test]
async fn a_commit_whose_answers_are_lost_is_found_done() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.impatient_client().await;
    let mut writer = client.create(&path(), CreateOptions::default()).await.unwrap();
    writer.write(b"small").await.unwrap();
    cluster.state.lock().lose_answers = u32::MAX;
    assert_eq!(writer.finish().await.unwrap().length, 5);
}

#[gabion_simulated_kernel::test]
async fn a_refusal_comes_before_any_byte_and_an_abort_leaves_nothing() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    upload(&client, b"one").await.unwrap();
    let error = client.create(&path(), CreateOptions::default()).await.unwrap_err();
    assert_eq!((error.code(), error.exit_code()), (ErrorCode::Exists, 4));
    assert_eq!(error.to_string(), "cannot write /file: /file exists");

    let other = FsPath::parse("/other").unwrap();
    let mut writer = client.create(&other, CreateOptions::default()).await.unwrap();
    writer.write(b"two").await.unwrap();
    writer.abort().await.unwrap();
    drop(client.create(&other, CreateOptions::default()).await.unwrap());
    let aborted = || {
        let state = cluster.state.lock();
        state
            .ran
            .iter()
            .filter(|op| matches!(op, Op::AbortUpload { .. }))
            .count()
    };
    until("both uploads are aborted", || aborted() == 2).await;
    assert_eq!(client.stat(&other).await.unwrap_err().exit_code(), 3);
}

/// Bytes that a call was given up with may be lost. A file without them must not appear.
#[gabion_simulated_kernel::test]
async fn after_a_write_that_was_given_up_no_file_appears() {
    let cluster = Cluster::start(1, 3).await;
    // The client must keep its first connection, because a hung master accepts no other.
    let config = cluster.config().with_tls(Some(ClientTls::Require));
    let client = Client::connect(config).await.unwrap();
    let path = FsPath::parse("/f").unwrap();
    // It turns out larger than promised: the masters are asked only when it is written.
    let options = CreateOptions {
        length_hint: Some(10),
        ..CreateOptions::default()
    };
    let mut writer = client.create(&path, options).await.unwrap();
    cluster.state.lock().masters[0] = Mood::Hung;
    cancel_when(writer.write(content(3 << 20)), "the master is asked", || {
        !cluster.state.lock().ignored.is_empty()
    })
    .await;
    cluster.state.lock().masters[0] = Mood::Well;
    assert_eq!(writer.write(b"more").await.unwrap_err().code(), ErrorCode::Interrupted);
    assert_eq!(writer.finish().await.unwrap_err().code(), ErrorCode::Interrupted);
    assert_eq!(client.stat(&path).await.unwrap_err().code(), ErrorCode::NotFound);
}

#[gabion_simulated_kernel::test]
async fn a_local_file_that_became_shorter_is_told() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for len in [200, CHUNK] {
        // Not a sparse file: the fake masters cannot say whether they accept holes.
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&content(len as usize / 2)).unwrap();
        let uploaded = client
            .upload_file(&path(), CreateOptions::default(), file, len, |_| ())
            .await;
        let error = uploaded.unwrap_err();
        assert!(error.report().contains("truncated"), "{}", error.report());
        assert_eq!(client.stat(&path()).await.unwrap_err().code(), ErrorCode::NotFound);
    }
    assert!(matches!(cluster.state.lock().ran.last(), Some(Op::AbortUpload { .. })));
}

#[gabion_simulated_kernel::test]
async fn progress_never_goes_back() {
    let cluster = Cluster::start(1, 4).await;
    let client = cluster.client().await;
    cluster.server(3, |server| server.hang_after = Some(2));
    let bytes = content(3 * CHUNK as usize);
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&bytes).unwrap();
    let seen = std::sync::Arc::new(parking_lot::Mutex::new(vec![0]));
    let told = std::sync::Arc::clone(&seen);
    let progress = move |stored| told.lock().push(stored);
    let length = bytes.len() as u64;
    client
        .upload_file(&path(), CreateOptions::default(), file, length, progress)
        .await
        .unwrap();
    let seen = seen.lock();
    assert!(seen.is_sorted() && seen.last() == Some(&length), "{seen:?}");
}
