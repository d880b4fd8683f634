//! What the tests of this crate share: stores, and chunks to put there.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::checksum::block_crcs;
use gabion_protocol::hint::Hint;
use gabion_protocol::{ChunkId, ClusterId, Generation, Ino, ReplicaNumber, StorageClass, Timeline, VolumeId};

use super::disks::disk::Disk;
use super::{DISK_TIMEOUT, NewChunk, Packet, Store, StoreOptions};

/// The deadline for anything that must happen. It only ends a test that hangs, and says nothing about speed.
pub(crate) const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Blocks until `holds` returns true. `what` describes the condition.
pub(crate) fn until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < HANG_TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub(crate) fn chunk(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    }
}

pub(crate) fn new(counter: u64, replica: u64) -> NewChunk {
    NewChunk {
        chunk: chunk(counter),
        generation: Generation(1),
        replica: ReplicaNumber(replica),
        owner: Ino(5),
        file_offset: 0,
        bytes_max: 8 << 20,
        hint: Hint::default(),
        class: StorageClass::default(),
    }
}

/// The first packet of a chunk.
pub(crate) fn packet(counter: u64, len: usize) -> Packet {
    let bytes = Bytes::from(vec![3; len]);
    Packet::verify(chunk(counter), 0, block_crcs(&bytes), bytes).unwrap()
}

pub(crate) fn open(dirs: &[&Path]) -> Store {
    open_with_timeout(dirs, DISK_TIMEOUT)
}

/// Opens a store that considers a disk hung after `timeout`.
pub(crate) fn open_with_timeout(dirs: &[&Path], timeout: Duration) -> Store {
    let options = StoreOptions {
        patience: timeout,
        ..options(dirs)
    };
    Store::open(&options).unwrap().0
}

pub(crate) fn options(dirs: &[&Path]) -> StoreOptions {
    StoreOptions {
        dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect(),
        cluster: ClusterId([7; 16]),
        reserve: Some(0),
        direct_io: true,
        allow_shared_disks: true,
        classes: [].into(),
        pool: Pool::new(4 << 20),
        patience: DISK_TIMEOUT,
    }
}

/// Begins a chunk in a file, and abandons it.
pub(crate) async fn abandon(store: &Store, new: NewChunk) {
    let writer = store.open_write(new).await.unwrap();
    writer.write(0, vec![vec![3; 1 << 20].into()]).await.unwrap();
}

/// Stores a chunk as a stream of one packet.
pub(crate) async fn write(store: &Store, new: NewChunk, packet: &Packet) {
    let mut writer = store.open_write(new).await.unwrap();
    writer.append(packet).unwrap();
    writer.write(0, vec![packet.bytes().clone()]).await.unwrap();
    let (length, crc) = (writer.length(), writer.crc());
    writer.seal(length, crc).await.unwrap();
}

/// Blocks all threads that read from `disk`, until the result is dropped.
pub(crate) async fn hang_reads(disk: &Arc<Disk>) -> Vec<mpsc::Sender<()>> {
    let mut ends = Vec::new();
    for _ in 0..disk.reads.threads_max() {
        let ((begin, begun), (end, ended)) = (tokio::sync::oneshot::channel(), mpsc::channel());
        let hang = move || {
            begin.send(()).unwrap();
            let _ = ended.recv();
            Ok(())
        };
        let disk = Arc::clone(disk);
        tokio::spawn(async move { disk.reads.run(hang).await });
        begun.await.unwrap();
        ends.push(end);
    }
    ends
}
