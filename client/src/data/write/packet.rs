//! Packets, and the packets of one chunk in order: new ones as they come, and all of them again when a chain has
//! failed.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use gabion_protocol::buffer::{Buffer, Pool};
use gabion_protocol::checksum::{block_crcs, combine_blocks};
use gabion_protocol::limits::PACKET_BYTES;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tokio::sync::mpsc;

use crate::Error;
use crate::data::memory::EarlyEnd;

/// Bytes of idle packet buffers that are kept: the packets of one default chunk, so that those kept for a pipe are
/// reused.
const POOL_BYTES: usize = 64 << 20;

/// Packets that wait between the task that cuts them and the one that sends them.
pub(super) const QUEUE_PACKETS: usize = 4;

const CANNOT_READ: &str = "cannot read the local file";

/// Returns a packet buffer of `len` bytes.
pub(super) fn buffer(len: usize) -> Buffer {
    static POOL: OnceLock<Pool> = OnceLock::new();
    POOL.get_or_init(|| Pool::new(POOL_BYTES)).take(len)
}

/// Returns the length of the packet that begins at `offset` of a chunk of at most `chunk_bytes`.
pub(super) fn packet_len(chunk_bytes: u64, offset: u64) -> usize {
    usize::try_from(chunk_bytes - offset).map_or(PACKET_BYTES, |left| left.min(PACKET_BYTES))
}

/// Bytes with the CRC of each block, which is computed once.
#[derive(Debug, Clone)]
pub(super) struct Packet {
    pub(super) bytes: Bytes,
    pub(super) crcs: Vec<u32>,
}

impl Packet {
    pub(super) fn new(bytes: Bytes) -> Self {
        let crcs = block_crcs(&bytes);
        Self { bytes, crcs }
    }

    /// Returns the length of the packet and the CRC of all its bytes.
    pub(super) fn sum(&self) -> (u64, u32) {
        let length = self.bytes.len() as u64;
        (length, combine_blocks(&self.crcs, length))
    }

    /// Reads the `len` bytes at `offset` of a file.
    fn read(file: &File, offset: u64, len: usize) -> Result<Self, Error> {
        let mut buffer = buffer(len);
        match file.read_exact_at(buffer.as_mut(), offset) {
            Ok(()) => Ok(Self::new(buffer.freeze())),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Err(became_shorter()),
            Err(error) => Err(Error::local(CANNOT_READ, &error)),
        }
    }
}

/// A message to the task that writes a chunk.
#[derive(Debug)]
pub(super) enum Piece {
    Packet(Packet),
    /// The chunk is complete. If the channel closes without this, the chunk was abandoned.
    End,
}

/// Where the packets of a chunk come from when they are needed again.
#[derive(Debug)]
pub(super) enum Replay {
    /// They are kept until the chunk is sealed: a pipe cannot be read twice.
    Kept(Vec<Packet>),
    /// They are read again, so that a file costs no memory.
    File {
        file: Arc<File>,
        /// Offset in the file at which the chunk begins.
        offset: u64,
    },
}

/// The packets of a chunk in order.
#[derive(Debug)]
pub(super) struct Feed {
    live: mpsc::Receiver<Piece>,
    replay: Replay,
    chunk_bytes: u64,
    /// Bytes that came from the channel.
    received: u64,
    /// Bytes returned since the last rewind.
    given: u64,
    /// Packets returned since the last rewind.
    index: usize,
    ended: bool,
    /// Reports that the chunk is to end before its writer says so.
    early_end: Option<EarlyEnd>,
}

impl Feed {
    pub(super) fn new(live: mpsc::Receiver<Piece>, replay: Replay, chunk_bytes: u64) -> Self {
        Self {
            live,
            replay,
            chunk_bytes,
            received: 0,
            given: 0,
            index: 0,
            ended: false,
            early_end: None,
        }
    }

    /// Makes this the feed of a chunk that may be ended early.
    pub(super) fn until(mut self, end: EarlyEnd) -> Self {
        self.early_end = Some(end);
        self
    }

    /// Waits until a chunk that keeps its packets has the first one. An empty chunk cannot be ended early, so it must not
    /// hold a stream while its writer waits for memory.
    pub(super) async fn wait_for_bytes(&mut self) -> Result<(), Error> {
        if matches!(self.replay, Replay::Kept(_)) {
            self.next().await?;
            self.rewind();
        }
        Ok(())
    }

    /// Returns whether the chunk is known to be shorter than a full packet.
    pub(super) fn is_short(&self) -> bool {
        (1..PACKET_BYTES as u64).contains(&self.received)
    }

    /// Ends the chunk with the packets that it has, if it may be ended early.
    pub(super) fn end_early(&self) {
        if let Some(early_end) = &self.early_end {
            early_end.request();
        }
    }

    /// Frees the memory of the packets that arrive, if they can be read again. Cancel-safe.
    pub(super) async fn discard_arrivals(&mut self) {
        while matches!(self.replay, Replay::File { .. }) && !self.ended {
            match self.live.recv().await {
                Some(Piece::Packet(packet)) => self.received += packet.bytes.len() as u64,
                Some(Piece::End) => self.ended = true,
                None => return,
            }
        }
    }

    /// Begins again with the first packet.
    pub(super) fn rewind(&mut self) {
        self.given = 0;
        self.index = 0;
    }

    /// Returns the next packet, or `None` at the end of the chunk. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Packet>, Error> {
        let packet = if self.given < self.received {
            self.again().await?
        } else if self.ended {
            return Ok(None);
        } else {
            match self.receive().await {
                Some(Piece::Packet(packet)) => packet,
                Some(Piece::End) => {
                    self.ended = true;
                    return Ok(None);
                }
                None => return Err(Error::interrupted("the upload was aborted")),
            }
        };
        let is_new = self.given == self.received;
        self.given += packet.bytes.len() as u64;
        self.index += 1;
        if is_new {
            self.received = self.given;
            if let Replay::Kept(kept) = &mut self.replay {
                kept.push(packet.clone());
            }
        }
        Ok(Some(packet))
    }

    async fn receive(&mut self) -> Option<Piece> {
        let Some(early_end) = &mut self.early_end else {
            return self.live.recv().await;
        };
        tokio::select! {
            // This comes first, because the writer of a chunk that was ended early does not use the channel any more.
            biased;
            () = early_end.at(self.received) => Some(Piece::End),
            piece = self.live.recv() => piece,
        }
    }

    async fn again(&self) -> Result<Packet, Error> {
        match &self.replay {
            Replay::Kept(kept) => Ok(kept[self.index].clone()),
            Replay::File { file, offset } => {
                let (file, at) = (Arc::clone(file), offset + self.given);
                let left = usize::try_from(self.received - self.given).unwrap_or(PACKET_BYTES);
                let len = packet_len(self.chunk_bytes, self.given).min(left);
                read_packet(file, at, len).await
            }
        }
    }
}

/// Reads a packet of exactly `len` bytes on a thread that may block.
pub(super) async fn read_packet(file: Arc<File>, offset: u64, len: usize) -> Result<Packet, Error> {
    let reading = tokio::task::spawn_blocking(move || Packet::read(&file, offset, len));
    reading.await.map_err(|_| Error::interrupted(CANNOT_READ))?
}

/// Returns the error for a local file that has become shorter since the upload began.
fn became_shorter() -> Error {
    gabion_protocol::WireError::new(
        gabion_protocol::ErrorCode::Conflict,
        "the local file was truncated during the upload",
    )
    .action(gabion_protocol::Action::GiveUp)
    .help("upload the file again when no other program is writing to it")
    .into()
}

/// A piece of a local file.
#[derive(Debug)]
pub(super) enum Cut {
    Packet(Packet),
    /// So many zeros that the file system does not store. The chunk before ends there.
    Hole(u64),
}

/// Shorter holes are sent as zeros: that costs less than another chunk.
pub(super) const HOLE_BYTES_MIN: u64 = 1 << 20;

/// Returns the first hole of `file` that begins in `range` and is long enough to be left out. Where the file system
/// does not support holes, there is none.
pub(super) fn next_hole(file: &File, range: Range<u64>) -> Option<Range<u64>> {
    let mut at = range.start;
    while at < range.end {
        let begin = seek(file, SeekFrom::Hole(at)).ok().filter(|begin| *begin < range.end)?;
        let end = match seek(file, SeekFrom::Data(begin)) {
            Ok(data) => data.min(range.end),
            // There is nothing but the hole.
            Err(Errno::NXIO) => range.end,
            Err(_) => return None,
        };
        if end - begin >= HOLE_BYTES_MIN {
            return Some(begin..end);
        }
        at = end;
    }
    None
}

/// Cuts a range of a file into packets, and into holes if `has_holes`, and sends them to `packets`. The range begins
/// where a chunk begins. Ends early if the receiver is gone.
pub(super) fn read_packets(
    file: &File,
    range: Range<u64>,
    has_holes: bool,
    chunk_bytes: u64,
    packets: &mpsc::Sender<Cut>,
) -> Result<(), Error> {
    let cannot_read = |error| Error::local(CANNOT_READ, &error);
    let mut offset = range.start;
    // An upload is resumed where its last chunk ended, which need not be full.
    let mut chunk = offset;
    let find = |from| next_hole(file, from..range.end).filter(|_| has_holes);
    let mut hole = find(offset);
    while offset < range.end {
        if let Some(found) = hole.take_if(|hole| hole.start == offset) {
            // One at the end may be what another program cut off.
            if file.metadata().map_err(cannot_read)?.len() < found.end {
                return Err(became_shorter());
            }
            offset = found.end;
            chunk = offset;
            if packets.blocking_send(Cut::Hole(found.end - found.start)).is_err() {
                return Ok(());
            }
            hole = find(offset);
            continue;
        }
        let end = hole.as_ref().map_or(range.end, |hole| hole.start);
        let left = usize::try_from(end - offset).unwrap_or(usize::MAX);
        let len = packet_len(chunk_bytes, (offset - chunk) % chunk_bytes).min(left);
        let packet = Packet::read(file, offset, len)?;
        offset += len as u64;
        if packets.blocking_send(Cut::Packet(packet)).is_err() {
            return Ok(());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use gabion_protocol::limits::BLOCK_BYTES;

    use super::*;

    /// Servers take whole blocks, but for the last one of a chunk.
    #[test]
    fn a_chunk_that_begins_anywhere_in_a_file_is_cut_into_whole_blocks() {
        const CHUNK: u64 = 5 << 19;
        let file = tempfile::tempfile().unwrap();
        let (begin, end) = (100_001, 7_000_000);
        file.set_len(end).unwrap();
        let (packets, mut cut) = mpsc::channel(64);
        read_packets(&file, begin..end, false, CHUNK, &packets).unwrap();
        let mut at = begin;
        while let Ok(Cut::Packet(packet)) = cut.try_recv() {
            let (offset, len) = ((at - begin) % CHUNK, packet.bytes.len());
            at += len as u64;
            let is_last = offset + len as u64 == CHUNK || at == end;
            assert!(
                offset + len as u64 <= CHUNK && (is_last || len.is_multiple_of(BLOCK_BYTES)),
                "{len} bytes at {offset} of a chunk"
            );
        }
        assert_eq!(at, end);
    }

    #[test]
    fn long_holes_are_left_out_and_end_a_chunk() {
        const MIB: u64 = 1 << 20;
        let file = tempfile::tempfile().unwrap();
        file.set_len(100 * MIB + 5).unwrap();
        // Two ends of a chunk, and two pieces with little between them.
        for at in [3 * MIB, 50 * MIB, 50 * MIB + MIB / 2] {
            file.write_all_at(&[7; 4096], at).unwrap();
        }
        let whole = 0..100 * MIB + 5;
        if next_hole(&file, whole.clone()).is_none() {
            // The file system has none.
            return;
        }
        let (packets, mut cut) = mpsc::channel(999);
        read_packets(&file, whole.clone(), true, 4 * MIB, &packets).unwrap();
        drop(packets);
        let (mut at, mut sent, mut read) = (0, 0, Vec::new());
        while let Ok(next) = cut.try_recv() {
            match next {
                Cut::Packet(packet) => {
                    read.extend(
                        packet
                            .bytes
                            .iter()
                            .enumerate()
                            .filter(|(_, byte)| **byte != 0)
                            .map(|(i, _)| at + i as u64),
                    );
                    sent += packet.bytes.len() as u64;
                    at += packet.bytes.len() as u64;
                }
                Cut::Hole(bytes) => at += bytes,
            }
        }
        assert_eq!(at, whole.end);
        assert!(sent < 2 * MIB, "{sent} bytes are sent");
        assert_eq!((read.len(), read[0], read[4096]), (3 * 4096, 3 * MIB, 50 * MIB));
    }
}
