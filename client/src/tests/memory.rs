//! Many files at a time, and how much of them a client holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use gabion_protocol::FsPath;
use gabion_protocol::checksum::crc;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Barrier;

use super::fakes::Cluster;
use super::waiting::unless_hung;
use super::writes::content;
use crate::{Client, Config, CreateOptions, Entry, FileWriter};

const MIB: usize = 1 << 20;
const FILES: usize = 100;
/// Twice what the files may hold in any case.
const MEMORY: u64 = 2 * (FILES * MIB) as u64;
/// Less than a chunk: without need none would be sealed before its file is finished.
const LENGTH: usize = 3 * MIB + 77;

async fn client(cluster: &Cluster, memory_bytes_max: u64) -> Client {
    let config = Config {
        memory_bytes_max,
        ..cluster.config()
    };
    Client::connect(config).await.unwrap()
}

async fn create(client: &Client, number: usize) -> FileWriter {
    let options = CreateOptions {
        replicas: Some(1),
        chunk_bytes: Some(16 << 20),
        ..CreateOptions::default()
    };
    let path = FsPath::parse(&format!("/{number}")).unwrap();
    client.create(&path, options).await.unwrap()
}

async fn create_all(client: &Client, count: usize) -> Vec<FileWriter> {
    join_all((0..count).map(|number| create(client, number))).await
}

/// Of `taken` bytes, what no chunkserver has for good must be held by the client.
fn assert_within_bound(cluster: &Cluster, taken: u64) {
    let state = cluster.state.lock();
    let chunks = state.servers.values().flat_map(|server| server.chunks.values());
    let stored: u64 = chunks.map(|chunk| chunk.len() as u64).sum();
    // What others have written may be stored before it is counted.
    let held = taken.saturating_sub(stored);
    assert!(held <= MEMORY, "{held} bytes are held");
}

fn assert_right(entry: &Entry, content: &[u8]) {
    assert_eq!((entry.length, entry.crc), (content.len() as u64, crc(content)));
}

#[gabion_simulated_kernel::test]
async fn a_hundred_files_written_at_once_stay_within_the_bound() {
    let cluster = Cluster::start(1, 1).await;
    let client = client(&cluster, MEMORY).await;
    let content = Arc::new(content(LENGTH));
    let (taken, all_written) = (Arc::new(AtomicU64::new(0)), Arc::new(Barrier::new(FILES)));
    let writers = create_all(&client, FILES).await.into_iter();
    let tasks = writers.map(|mut writer| {
        let (cluster, content) = (Arc::clone(&cluster), Arc::clone(&content));
        let (taken, all_written) = (Arc::clone(&taken), Arc::clone(&all_written));
        tokio::spawn(async move {
            for part in content.chunks(MIB / 2) {
                writer.write(part).await.unwrap();
                let taken = taken.fetch_add(part.len() as u64, Ordering::Relaxed);
                assert_within_bound(&cluster, taken);
            }
            // None gives way by coming to its end.
            all_written.wait().await;
            assert_right(&writer.finish().await.unwrap(), &content);
        })
    });
    for ended in unless_hung(join_all(tasks)).await {
        ended.unwrap();
    }
}

#[gabion_simulated_kernel::test]
async fn a_hundred_files_written_in_turns_by_one_task_stay_within_the_bound() {
    let cluster = Cluster::start(1, 1).await;
    let client = client(&cluster, MEMORY).await;
    let content = content(LENGTH);
    let mut writers = create_all(&client, FILES).await;
    let mut taken = 0;
    unless_hung(async {
        for part in content.chunks(MIB / 2) {
            for writer in &mut writers {
                writer.write(part).await.unwrap();
                taken += part.len() as u64;
                assert_within_bound(&cluster, taken);
            }
        }
        for writer in writers {
            assert_right(&writer.finish().await.unwrap(), &content);
        }
    })
    .await;
}

/// A stream takes bytes and leaves it to the next call to hand them on; a future may be polled once and then left. Neither
/// holds up the file that the program goes on with.
#[gabion_simulated_kernel::test]
async fn files_that_nobody_goes_on_with_hold_up_no_other() {
    let cluster = Cluster::start(1, 1).await;
    let client = client(&cluster, 12 << 20).await;
    // More than the queue of a chunk takes at once.
    let content = content(6 * MIB + 77);
    let mut writers = create_all(&client, 40).await;
    let mut streams: Vec<_> = writers.split_off(20).into_iter().map(FileWriter::into_stream).collect();
    unless_hung(async {
        for part in content.chunks(MIB) {
            for stream in &mut streams {
                stream.write_all(part).await.unwrap();
            }
        }
        let mut left: Vec<_> = writers
            .iter_mut()
            .map(|writer| Box::pin(writer.write(&content)))
            .collect();
        for write in &mut left {
            assert!(write.now_or_never().is_none(), "void: it was written at once");
            tokio::task::yield_now().await;
        }
        let mut other = create(&client, 99).await;
        other.write(&content).await.unwrap();
        assert_right(&other.finish().await.unwrap(), &content);
        join_all(left).await.into_iter().for_each(|written| written.unwrap());
        for writer in writers {
            assert_right(&writer.finish().await.unwrap(), &content);
        }
        for stream in &mut streams {
            stream.shutdown().await.unwrap();
            assert_right(stream.entry().unwrap(), &content);
        }
    })
    .await;
}

/// With what they held, another file gets a whole chunk.
#[gabion_simulated_kernel::test]
async fn dropped_writers_give_back_what_they_held() {
    let cluster = Cluster::start(1, 1).await;
    let client = client(&cluster, 24 << 20).await;
    let content = content(15 * MIB);
    unless_hung(async {
        for _ in 0..3 {
            let mut writers = create_all(&client, 4).await;
            for writer in &mut writers {
                writer.write(&content[..4 * MIB]).await.unwrap();
            }
        }
        let mut writer = create(&client, 99).await;
        writer.write(&content).await.unwrap();
        assert_right(&writer.finish().await.unwrap(), &content);
    })
    .await;
    let (_, extents) = client.locate(&FsPath::parse("/99").unwrap()).await.unwrap();
    assert_eq!(extents.len(), 1);
}

/// What nobody has asked for yet is read only while there is room, and nobody has to wait for that.
#[gabion_simulated_kernel::test]
async fn many_readers_read_less_ahead() {
    const READERS: usize = 20;
    let cluster = Cluster::start(1, 1).await;
    let client = client(&cluster, 16 << 20).await;
    let content = content(9 * MIB);
    let mut writer = create(&client, 0).await;
    writer.write(&content).await.unwrap();
    let entry = writer.finish().await.unwrap();
    let file = client.open(&FsPath::parse("/0").unwrap()).await.unwrap();
    let mut streams: Vec<_> = (0..READERS).map(|_| file.stream()).collect();
    unless_hung(async {
        for stream in &mut streams {
            assert_eq!(stream.next().await.unwrap().unwrap(), content[..MIB]);
        }
        // Each has been given a piece and may have the next one; a quarter of the bound is for more.
        let reads = cluster
            .state
            .lock()
            .servers
            .values()
            .map(|server| server.reads)
            .sum::<u32>();
        assert!(reads as usize <= 2 * READERS + 4, "{reads} pieces were read");
        for mut stream in streams {
            let mut length = MIB;
            while let Some(bytes) = stream.next().await.unwrap() {
                length += bytes.len();
            }
            assert_eq!(length as u64, entry.length);
        }
    })
    .await;
}
