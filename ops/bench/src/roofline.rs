//! The roofline: moving the bytes without Gabion, which shows what this machine allows.
//!
//! *Write*: a source file in the page cache is sent over loopback TCP through three relays. Each stores what it
//! receives with `O_DIRECT` while it receives and forwards, syncs it (`fdatasync`), and acknowledges when those after
//! it have. *Read*: `sendfile` from a stored file over loopback TCP into a local file (page cache, not synced). Both
//! can compute CRCs on each hop, and encrypt it. They use threads and blocking calls only.
//!
//! A roofline must be the fastest way to do its work. If Gabion is clearly faster, the roofline needs to be improved.

use std::fs::{File, OpenOptions};
use std::io::{IoSlice, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::checksum;
use gabion_protocol::limits::PACKET_BYTES;
use memmap2::MmapMut;
use rustix::fs::{Advice, FallocateFlags};

use crate::wire::Wire;

/// Buffers in flight within one relay.
const WINDOW: usize = 8;
/// Number of relays.
pub(crate) const HOPS: usize = 3;
/// Bytes that are copied at a time. They stay in the processor's cache from the read to the write.
const PIECE_BYTES: usize = 256 << 10;

/// What each hop does besides moving the bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Nothing,
    /// It computes the CRC of every 64 KiB block.
    Crc,
    /// It also uses TLS.
    CrcAndTls,
}

impl Work {
    pub(crate) fn encrypts(self) -> bool {
        self == Self::CrcAndTls
    }

    pub(crate) fn pass(self, bytes: &[u8]) {
        if self != Self::Nothing {
            std::hint::black_box(checksum::block_crcs(bytes));
        }
    }
}

/// Sends `source` through three relays that store it in `dir`. The files stay there for [`read`].
pub(crate) fn write(source: &Path, dir: &Path, stream: usize, pool: &Pool, work: Work) -> Result<()> {
    let length = std::fs::metadata(source)?.len();
    let mut next = None;
    let mut relays = Vec::new();
    for hop in (0..HOPS).rev() {
        let listener = TcpListener::bind("127.0.0.1:0").context("cannot open a loopback port for a relay")?;
        let address = listener.local_addr()?;
        let path = stored(dir, stream, hop);
        relays.push(thread::spawn(move || relay(&listener, next, (&path, length), work)));
        next = Some(address);
    }
    let socket = TcpStream::connect(next.expect("three relays have a first"))?;
    let mut socket = Wire::dialed(socket, work.encrypts())?;
    copy(&mut File::open(source)?, &mut socket, pool, work)?;
    socket.finish()?;
    acknowledged(&mut socket)?;
    for relay in relays {
        relay.join().expect("a relay thread does not panic")?;
    }
    Ok(())
}

/// Returns the path where hop `hop` of stream `stream` stores its file.
pub(crate) fn stored(dir: &Path, stream: usize, hop: usize) -> PathBuf {
    dir.join(format!("roofline-{stream}-{hop}"))
}

fn relay(listener: &TcpListener, next: Option<SocketAddr>, file: (&Path, u64), work: Work) -> Result<()> {
    let mut from = Wire::accepted(listener.accept()?.0, work.encrypts())?;
    let dial = |next| Wire::dialed(TcpStream::connect(next)?, work.encrypts());
    let mut to = next.map(dial).transpose()?;
    // The chunkservers' allocator uses huge pages too. A direct write from them has few segments, which can make a disk half as
    // fast again. A kernel without huge pages refuses the advice.
    let mut memory = MmapMut::map_anon(WINDOW * PACKET_BYTES)?;
    let _ = memory.advise(memmap2::Advice::HugePage);
    thread::scope(|scope| {
        let ((send, packets), (give_back, written)) = (mpsc::channel(), mpsc::channel());
        let disk = scope.spawn(move || store(file, &packets, &give_back));
        // The channels close if the disk has failed; the join below returns its error.
        for packet in memory.chunks_mut(PACKET_BYTES).chain(written) {
            // The source is a whole number of packets, so each is full and aligned.
            if fill(&mut from, packet)? == 0 {
                break;
            }
            work.pass(packet);
            if let Some(to) = &mut to {
                to.write_all(packet)?;
            }
            if send.send(packet).is_err() {
                break;
            }
        }
        drop(send);
        if let Some(to) = &mut to {
            to.finish()?;
        }
        disk.join().expect("a disk thread does not panic")
    })?;
    if let Some(to) = &mut to {
        acknowledged(to)?;
    }
    from.write_all(&[1])?;
    Ok(())
}

/// Stores `length` bytes of `packets`, and gives their buffers back. Those that arrive during a write are written together.
fn store<'a>(
    (path, length): (&Path, u64),
    packets: &mpsc::Receiver<&'a mut [u8]>,
    give_back: &mpsc::Sender<&'a mut [u8]>,
) -> Result<()> {
    const O_DIRECT: i32 = rustix::fs::OFlags::DIRECT.bits() as i32;
    let mut options = OpenOptions::new();
    options.write(true).create(true);
    let mut file = options
        .clone()
        .custom_flags(O_DIRECT)
        .open(path)
        .or_else(|_| options.open(path))
        .with_context(|| format!("cannot create {}", path.display()))?;
    // A file system that cannot preallocate does so with each write.
    let _ = rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, length);
    for first in packets {
        let batch: Vec<&mut [u8]> = [first]
            .into_iter()
            .chain(packets.try_iter().take(WINDOW / 2 - 1))
            .collect();
        let mut slices: Vec<IoSlice<'_>> = batch.iter().map(|packet| IoSlice::new(packet)).collect();
        let mut left = &mut slices[..];
        while !left.is_empty() {
            let written = file.write_vectored(left)?;
            IoSlice::advance_slices(&mut left, written);
        }
        for packet in batch {
            // After the last packet, nobody waits for buffers.
            let _ = give_back.send(packet);
        }
    }
    file.sync_data()?;
    Ok(())
}

/// Sends the file `stored` into a new local file `to`.
///
/// With a spare core, a second thread writes while the first one receives. Without one, that would only add thread switches.
pub(crate) fn read(stored: &Path, to: &Path, pool: &Pool, work: Work, has_spare_core: bool) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let socket = TcpStream::connect(listener.local_addr()?)?;
    let (sending, file, mut to) = (listener.accept()?.0, File::open(stored)?, File::create(to)?);
    let sender = thread::spawn(move || {
        rustix::fs::fadvise(&file, 0, None, Advice::Sequential)?;
        let mut sending = Wire::accepted(sending, work.encrypts())?;
        send_range(
            &mut sending,
            &file,
            0..file.metadata()?.len(),
            &mut vec![0; PIECE_BYTES / 2],
        )
    });
    let mut socket = Wire::dialed(socket, work.encrypts())?;
    if has_spare_core {
        let (send, pieces) = mpsc::sync_channel::<Bytes>(4);
        let writer = thread::spawn(move || pieces.iter().try_for_each(|piece| to.write_all(&piece)));
        // A closed channel means that the write failed; the join below returns its error.
        while let Some(piece) = receive(&mut socket, pool, PIECE_BYTES, work)?
            && send.send(piece).is_ok()
        {}
        drop(send);
        writer.join().expect("a writer thread does not panic")?;
    } else {
        copy(&mut socket, &mut to, pool, work)?;
    }
    sender.join().expect("a sender thread does not panic")
}

/// Sends a `range` of `file`. It is copied through `buffer` only if it must be encrypted.
pub(crate) fn send_range(wire: &mut Wire, file: &File, range: Range<u64>, buffer: &mut [u8]) -> Result<()> {
    let (mut offset, end) = (range.start, range.end);
    while offset < end {
        let left = usize::try_from(end - offset).unwrap_or(usize::MAX);
        let sent = if let Wire::Plain(socket) = wire {
            rustix::fs::sendfile(socket, file, Some(&mut offset), left)?
        } else {
            let most = left.min(buffer.len());
            let read = file.read_at(&mut buffer[..most], offset)?;
            wire.write_all(&buffer[..read])?;
            offset += read as u64;
            read
        };
        ensure!(sent > 0, "the baseline test's file is shorter than expected");
    }
    Ok(())
}

/// Drops the file at `path` from the page cache, so that the next read comes from the disk.
pub(crate) fn make_cold(path: &Path) -> std::io::Result<()> {
    let file = File::open(path)?;
    file.sync_data()?;
    rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
    Ok(())
}

/// Copies all of `from`, a piece at a time.
fn copy(from: &mut dyn Read, to: &mut dyn Write, pool: &Pool, work: Work) -> Result<()> {
    while let Some(piece) = receive(from, pool, PIECE_BYTES, work)? {
        to.write_all(&piece)?;
    }
    Ok(())
}

/// Returns the next `length` bytes of `from`, or fewer at its end; `None` after that.
fn receive(from: &mut dyn Read, pool: &Pool, length: usize, work: Work) -> Result<Option<Bytes>> {
    let mut buffer = pool.take(length);
    let read = fill(from, buffer.as_mut())?;
    work.pass(&buffer.as_ref()[..read]);
    Ok((read > 0).then(|| buffer.freeze().slice(..read)))
}

fn fill(from: &mut dyn Read, buffer: &mut [u8]) -> Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match from.read(&mut buffer[filled..])? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

fn acknowledged(socket: &mut Wire) -> Result<()> {
    let mut byte = [0];
    socket
        .read_exact(&mut byte)
        .context("a relay did not acknowledge the data")
}
