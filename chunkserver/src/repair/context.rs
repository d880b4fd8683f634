//! What every creation of a replica shares: writing bytes that come from elsewhere, and the result to report.

use std::mem::{replace, take};
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use gabion_protocol::hint::Hint;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::{OrderResult, ReplicateOrder};
use gabion_protocol::{ChunkId, Ino, StorageClass, checksum};

use super::orders::Key;
use super::small_replicas::SmallReplicaBatcher;
use crate::erasure::Stripes;
use crate::masters::Masters;
use crate::peers::Peers;
use crate::sources::Failure;
use crate::storage::{NewChunk, Packet, Store};
use crate::throttle::{Priority, Throttle};

/// What the creation of replicas needs.
#[derive(Debug, Clone)]
pub(crate) struct RepairContext {
    /// Where the replicas are stored.
    pub(super) store: Store,
    masters: Masters,
    /// The class for the replica that this clone works on.
    pub(super) class: StorageClass,
    /// The servers to read from.
    pub(super) peers: Peers,
    /// The stripes to decode.
    pub(super) stripes: Stripes,
    /// Limits the work while clients are served.
    pub(super) throttle: Throttle,
    /// Stores small replicas.
    small: Arc<SmallReplicaBatcher>,
}

/// The bytes of a replica that is to be created.
pub(super) trait PacketSource: Send {
    /// Reads and checks `range`, which consists of whole blocks. The packet may end earlier if the replica is not a small one.
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>>;
}

impl RepairContext {
    pub(crate) fn new(store: Store, masters: Masters, peers: Peers, stripes: Stripes, throttle: Throttle) -> Self {
        let small = Arc::new(SmallReplicaBatcher::new(store.clone(), throttle.clone()));
        Self {
            store,
            masters,
            class: StorageClass::default(),
            peers,
            stripes,
            throttle,
            small,
        }
    }

    /// Returns a clone for the work on `chunk`, which has `length` bytes.
    pub(super) async fn for_chunk(&self, chunk: ChunkId, length: u64) -> Self {
        let class = match length {
            ..=SMALL_CHUNK_BYTES => StorageClass::Ssd,
            _ => self.masters.class_for(chunk).await,
        };
        Self {
            class,
            throttle: self
                .throttle
                .for_disk(self.store.position_of_disk_for(chunk, class, length)),
            ..self.clone()
        }
    }

    /// Creates the replica `new`, which has `new.bytes_max` bytes, from `source`, and returns its length and CRC. Then
    /// it is as durable as any sealed chunk. `known` has both as the masters know them, if they do.
    ///
    /// # Errors
    /// [`Failure::Wrong`] if the bytes are not those that the masters know; [`Failure::Dropped`] if they have ordered the
    /// replica dropped; any failure of `source` and of the store.
    pub(super) async fn create(
        &self,
        priority: Priority,
        new: NewChunk,
        known: Option<(u64, u32)>,
        source: &mut dyn PacketSource,
    ) -> Result<(u64, u32), Failure> {
        let length = new.bytes_max;
        if length <= SMALL_CHUNK_BYTES {
            let packet = source.packet(0..length).await?;
            let crc = checksum::combine_blocks(packet.crcs(), length);
            check_whole(known, length, crc)?;
            self.small.put(priority, new, packet).await?;
            return Ok((length, crc));
        }
        let mut chunk = self.store.open_write(new).await?;
        let piece = |offset: u64| offset..length.min(offset + self.throttle.piece_bytes() as u64);
        let mut next = Some(source.packet(piece(0)).await?);
        let (mut written, mut unwritten) = (0, Vec::new());
        while let Some(packet) = next {
            let appended = chunk.append(&packet);
            appended.map_err(|error| Failure::Wrong(error.to_string()))?;
            unwritten.push(packet.bytes().clone());
            let end = chunk.length();
            let storing = async {
                if end < length && unwritten.len() < self.throttle.packets_per_write() {
                    return Ok(());
                }
                let _turn = self.throttle.turn(priority).await;
                chunk.write(replace(&mut written, end), take(&mut unwritten)).await
            };
            // The next packet is read during the write.
            let step = async {
                if end == length {
                    storing.await?;
                    return Ok(None);
                }
                let (stored, read) = tokio::join!(storing, source.packet(piece(end)));
                stored?;
                read.map(Some)
            };
            let read: Result<_, Failure> = tokio::select! {
                read = step => read,
                () = chunk.cancelled() => return Err(Failure::Dropped),
            };
            next = read?;
        }
        let crc = chunk.crc();
        check_whole(known, length, crc)?;
        let _turn = self.throttle.turn(priority).await;
        chunk.seal(length, crc).await?;
        Ok((length, crc))
    }

    /// Returns what to report of the order to create a replica; `None` if the masters have ordered the replica dropped
    /// meanwhile.
    pub(super) fn result(&self, (chunk, replica): Key, created: Result<(u64, u32), Failure>) -> Option<OrderResult> {
        let why = match created {
            Ok((length, crc)) => {
                return Some(OrderResult::Replicated {
                    chunk,
                    replica,
                    length,
                    crc,
                });
            }
            Err(Failure::Dropped) => return None,
            // The drop may be the reason for the error.
            Err(Failure::Own(_)) if self.store.was_dropped(chunk, replica) => return None,
            Err(failure) => failure.to_string(),
        };
        tracing::warn!(%chunk, %replica, why, "cannot create replica");
        Some(OrderResult::ReplicationFailed { chunk, replica, why })
    }

    /// Returns the replica of `order`, whose chunk was written at `file_offset` of the file `owner`.
    pub(super) fn new_replica(&self, order: &ReplicateOrder, owner: Ino, file_offset: u64, hint: Hint) -> NewChunk {
        NewChunk {
            chunk: order.chunk,
            generation: order.generation,
            replica: order.replica,
            owner,
            file_offset,
            bytes_max: order.length,
            hint,
            class: self.class,
        }
    }
}

/// Checks that `length` and `crc` are those that the masters have for the chunk, if they have any.
fn check_whole(known: Option<(u64, u32)>, length: u64, crc: u32) -> Result<(), Failure> {
    match known {
        Some((known_length, known_crc)) if (length, crc) != (known_length, known_crc) => Err(Failure::Wrong(format!(
            "the data has {length} bytes with checksum {crc:08x}, but the masters expect {known_length} bytes with \
             checksum {known_crc:08x}"
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_masters_know_is_the_chunk() {
        assert!(check_whole(Some((300, 5)), 300, 5).is_ok());
        for (length, crc) in [(300, 6), (299, 5), (0, 0)] {
            assert!(matches!(
                check_whole(Some((300, 5)), length, crc),
                Err(Failure::Wrong(_))
            ));
        }
        assert!(
            check_whole(None, 300, 6).is_ok(),
            "of a compaction they know nothing before"
        );
    }
}
