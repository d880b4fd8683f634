//! Transfers that share a limited bandwidth.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_protocol::FsPath;
use gabion_protocol::limits::PACKET_BYTES;

use super::fakes::{CHUNK, Cluster};
use super::waiting::unless_hung;
use super::writes::content;
use crate::{Client, CreateOptions};

const RATE: u64 = 4 << 20;

/// Asserts that so many bytes took the time that the limit gives them. The first packet need not wait.
fn assert_limited(bytes: u64, took: Duration) {
    let least = (bytes - PACKET_BYTES as u64) as f64 / RATE as f64;
    assert!(
        took.as_secs_f64() >= least,
        "{bytes} bytes took {took:?}, at least {least} s are right"
    );
}

async fn store(client: &Client, path: &FsPath, bytes: &[u8]) {
    let mut writer = client.create(path, CreateOptions::default()).await.unwrap();
    writer.write(bytes).await.unwrap();
    writer.finish().await.unwrap();
}

#[gabion_simulated_kernel::test]
async fn uploads_and_downloads_of_all_clones_share_one_limit() {
    let cluster = Cluster::start(1, 3).await;
    let client = Client::connect(cluster.config().with_bandwidth(RATE)).await.unwrap();
    let [a, b, c] = ["/a", "/b", "/c"].map(|path| FsPath::parse(path).unwrap());
    let bytes = content(2 * CHUNK as usize);

    let began = Instant::now();
    store(&client, &a, &bytes).await;
    assert_limited(2 * CHUNK, began.elapsed());

    let began = Instant::now();
    let clone = client.clone();
    let (read, ..) = tokio::join!(client.read(&a), store(&clone, &b, &bytes), store(&client, &c, &bytes));
    assert!(read.unwrap() == bytes);
    assert_limited(6 * CHUNK, began.elapsed());
}

/// The bytes of small files and records count as well, and so do those that are read again.
#[gabion_simulated_kernel::test]
async fn small_transfers_count_too() {
    let cluster = Cluster::start(1, 3).await;
    let client = Client::connect(cluster.config().with_bandwidth(RATE)).await.unwrap();
    let path = FsPath::parse("/a").unwrap();
    let bytes = content(100_000);
    let began = Instant::now();
    store(&client, &path, &bytes).await;
    let file = client.open_file(&path).await.unwrap();
    for _ in 0..20 {
        file.append(bytes.clone()).await.unwrap();
        assert!(client.open(&path).await.unwrap().read_at(0, 100_000).await.unwrap() == bytes);
    }
    assert_limited(41 * 100_000, began.elapsed());
}

#[gabion_simulated_kernel::test]
async fn a_transfer_that_is_given_up_costs_the_others_nothing() {
    let cluster = Cluster::start(1, 3).await;
    let bytes = content(CHUNK as usize);
    let path = FsPath::parse("/a").unwrap();
    store(&cluster.client().await, &path, &bytes).await;
    // A block takes a second, a whole chunk sixteen.
    let client = Client::connect(cluster.config().with_bandwidth(CHUNK / 16))
        .await
        .unwrap();
    let file = client.open(&path).await.unwrap();
    file.read_at(0, 1).await.unwrap();
    // If these reads kept their turns, the last read would wait for more than an hour.
    let reads = join_all((0..256).map(|_| file.read_at(0, CHUNK)));
    let given_up = tokio::time::timeout(Duration::from_millis(50), reads).await;
    assert!(given_up.is_err());
    unless_hung(file.read_at(0, 1)).await.unwrap();
}
