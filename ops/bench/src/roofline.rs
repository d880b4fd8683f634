//! The roofline: moving the bytes without Gabion, which shows what this machine allows.
//!
//! *Write*: a source file in the page cache is sent over loopback TCP through three relays. Each stores what it
//! receives with `O_DIRECT` while it receives and forwards, syncs it (`fdatasync`), and acknowledges when those after
//! it have. *Read*: `sendfile` from a stored file over loopback TCP into a local file (page cache, not synced). Both
//! can compute CRCs on each hop. They use threads and blocking calls only.
//!
//! A roofline must be the fastest way to do its work. If Gabion is clearly faster, the roofline needs to be improved.

use std::fs::{File, OpenOptions};
use std::io::{IoSlice, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt;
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

/// Buffers in flight within one relay.
const WINDOW: usize = 8;
/// Number of relays.
pub(crate) const HOPS: usize = 3;
/// Bytes that are copied at a time. They stay in the processor's cache from the read to the write.
const PIECE_BYTES: usize = 256 << 10;

/// Whether each hop computes CRCs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crc {
    /// Each hop computes the CRC of every 64 KiB block.
    PerHop,
    /// No hop computes CRCs.
    Off,
}

impl Crc {
    pub(crate) fn pass(self, bytes: &[u8]) {
        if self == Self::PerHop {
            std::hint::black_box(checksum::block_crcs(bytes));
        }
    }
}

/// Sends `source` through three relays that store it in `dir`. The files stay there for [`read`].
pub(crate) fn write(source: &Path, dir: &Path, stream: usize, pool: &Pool, crc: Crc) -> Result<()> {
    let length = std::fs::metadata(source)?.len();
    let mut next = None;
    let mut relays = Vec::new();
    for hop in (0..HOPS).rev() {
        let listener = TcpListener::bind("127.0.0.1:0").context("cannot open a loopback port for a relay")?;
        let address = listener.local_addr()?;
        let path = stored(dir, stream, hop);
        relays.push(thread::spawn(move || relay(&listener, next, (&path, length), crc)));
        next = Some(address);
    }
    let mut socket = TcpStream::connect(next.expect("three relays have a first"))?;
    copy(&mut File::open(source)?, &mut socket, pool, crc)?;
    socket.shutdown(std::net::Shutdown::Write)?;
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

fn relay(listener: &TcpListener, next: Option<SocketAddr>, file: (&Path, u64), crc: Crc) -> Result<()> {
    let mut from = listener.accept()?.0;
    let mut to = next.map(TcpStream::connect).transpose()?;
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
            crc.pass(packet);
            if let Some(to) = &mut to {
                to.write_all(packet)?;
            }
            if send.send(packet).is_err() {
                break;
            }
        }
        drop(send);
        if let Some(to) = &mut to {
            to.shutdown(std::net::Shutdown::Write)?;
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

/// Sends the file `stored` by `sendfile` into a new local file `to`.
///
/// With a spare core, a second thread writes while the first one receives. Without one, that would only add thread switches.
pub(crate) fn read(stored: &Path, to: &Path, pool: &Pool, crc: Crc, has_spare_core: bool) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut socket = TcpStream::connect(listener.local_addr()?)?;
    let (sending, file, mut to) = (listener.accept()?.0, File::open(stored)?, File::create(to)?);
    let sender = thread::spawn(move || {
        rustix::fs::fadvise(&file, 0, None, Advice::Sequential)?;
        send_range(&sending, &file, 0, file.metadata()?.len())
    });
    if has_spare_core {
        let (send, pieces) = mpsc::sync_channel::<Bytes>(4);
        let writer = thread::spawn(move || pieces.iter().try_for_each(|piece| to.write_all(&piece)));
        // A closed channel means that the write failed; the join below returns its error.
        while let Some(piece) = receive(&mut socket, pool, PIECE_BYTES, crc)?
            && send.send(piece).is_ok()
        {}
        drop(send);
        writer.join().expect("a writer thread does not panic")?;
    } else {
        copy(&mut socket, &mut to, pool, crc)?;
    }
    sender.join().expect("a sender thread does not panic")
}

/// Sends `length` bytes from `offset` of `file` without copying them.
pub(crate) fn send_range(socket: &TcpStream, file: &File, mut offset: u64, length: u64) -> Result<()> {
    let end = offset + length;
    while offset < end {
        let left = usize::try_from(end - offset).unwrap_or(usize::MAX);
        let sent = rustix::fs::sendfile(socket, file, Some(&mut offset), left)?;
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
fn copy(from: &mut dyn Read, to: &mut dyn Write, pool: &Pool, crc: Crc) -> Result<()> {
    while let Some(piece) = receive(from, pool, PIECE_BYTES, crc)? {
        to.write_all(&piece)?;
    }
    Ok(())
}

/// Returns the next `length` bytes of `from`, or fewer at its end; `None` after that.
fn receive(from: &mut dyn Read, pool: &Pool, length: usize, crc: Crc) -> Result<Option<Bytes>> {
    let mut buffer = pool.take(length);
    let read = fill(from, buffer.as_mut())?;
    crc.pass(&buffer.as_ref()[..read]);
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

fn acknowledged(socket: &mut TcpStream) -> Result<()> {
    let mut byte = [0];
    socket
        .read_exact(&mut byte)
        .context("a relay did not acknowledge the data")
}
