//! Writes frames to the write half of a socket: small ones together, payloads without a copy, files by `sendfile`.
//! With TLS, all of them pass through rustls instead.

use std::fs::File;
use std::io::{IoSlice, IoSliceMut};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use rustix::io::{ReadWriteFlags, preadv2};
use rustix::net::SendFlags;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::{Notify, mpsc};

use super::liveness::segments::{Batching, Sender};
use super::liveness::{STALL, Watchdog};
use super::timeout::CoarseTimeout;
use super::tls::{BATCH_BYTES, Session};
use crate::buffer::Pool;
use crate::frame::{Head, Kind};
use crate::limits::KEEP_ALIVE_MS;

/// Bytes of small frames that are put together before they are written.
const GATHER_BYTES: usize = 64 << 10;
/// Payload length below which a frame is small, bytes.
const SMALL_BYTES: usize = 8 << 10;

/// A frame to send.
#[derive(Debug)]
pub enum Outgoing {
    /// A frame whose payload is in memory.
    Frame {
        /// The family of the message.
        kind: Kind,
        /// The id of the call or stream.
        stream: u64,
        /// The message, encoded by postcard.
        message: Vec<u8>,
        /// The payload.
        payload: Bytes,
    },
    /// A frame whose payload is a range of a file, sent by `sendfile` unless it must be encrypted. If the file turns out
    /// to be shorter, the connection is closed: the length in the header cannot be taken back.
    File {
        /// The family of the message.
        kind: Kind,
        /// The id of the call or stream.
        stream: u64,
        /// The message, encoded by postcard.
        message: Vec<u8>,
        /// The file that holds the payload.
        file: Arc<File>,
        /// Offset in the file of the first byte to send.
        offset: u64,
        /// Number of bytes to send.
        len: usize,
    },
}

impl Outgoing {
    /// Returns whether the frame is better written together with others than at once.
    fn is_small(&self) -> bool {
        match self {
            Self::Frame { payload, .. } => payload.len() < SMALL_BYTES,
            Self::File { .. } => false,
        }
    }
}

/// The write half of a connection's socket.
pub(super) struct WriteHalf {
    pub(super) socket: OwnedWriteHalf,
    /// `None` on a plain connection.
    pub(super) session: Option<Session>,
    pub(super) pool: Pool,
}

impl WriteHalf {
    /// Writes a frame of the handshake.
    pub(super) async fn write(&mut self, frame: &[u8]) -> std::io::Result<()> {
        let Some(session) = &self.session else {
            return self.socket.write_all(frame).await;
        };
        session.encrypt(&[IoSlice::new(frame)])?;
        session.send_all(self.socket.as_ref()).await
    }
}

/// Writes the frames from `queue` to the socket until the queue is closed, the socket fails or its path breaks.
pub(super) async fn write_all(
    half: WriteHalf,
    queue: mpsc::Receiver<Outgoing>,
    watchdog: Watchdog,
    batching: Option<Batching>,
) -> std::io::Result<()> {
    let WriteHalf {
        socket: mut half,
        session,
        pool,
    } = half;
    let wrote = Notify::new();
    tokio::select! {
        biased;
        written = write_frames(half.as_ref(), session.as_ref(), pool, batching, queue, &wrote) => written?,
        error = watchdog.run(half.as_ref(), &wrote) => return Err(error),
    }
    half.shutdown().await
}

async fn write_frames(
    socket: &TcpStream,
    session: Option<&Session>,
    pool: Pool,
    batching: Option<Batching>,
    mut queue: mpsc::Receiver<Outgoing>,
    wrote: &Notify,
) -> std::io::Result<()> {
    let mut writer = Writer {
        sender: Sender::new(socket),
        batching,
        session,
        pool,
        gathered: BytesMut::new(),
        stall_timeout: CoarseTimeout::new(STALL),
        wrote,
    };
    let mut quiet = CoarseTimeout::new(Duration::from_millis(KEEP_ALIVE_MS));
    loop {
        let mut next = match quiet.run(queue.recv()).await {
            Some(Some(outgoing)) => Some(outgoing),
            Some(None) => break,
            None => {
                Head::write(Kind::KeepAlive, 0, 0, &[], 0, &mut writer.gathered);
                None
            }
        };
        if next.as_ref().is_some_and(Outgoing::is_small) {
            // Other tasks that are about to send go first, so that many small frames share one system call: each costs
            // several microseconds here and a wake-up at the peer.
            tokio::task::yield_now().await;
        }
        while let Some(outgoing) = next {
            writer.write(outgoing).await?;
            next = if writer.gathered.len() < GATHER_BYTES {
                queue.try_recv().ok()
            } else {
                None
            };
        }
        writer.flush(Bytes::new()).await?;
    }
    let Some(session) = session else {
        return Ok(());
    };
    session.close();
    writer.send_records(session, writer.sender).await
}

struct Writer<'a> {
    sender: Sender<'a>,
    batching: Option<Batching>,
    session: Option<&'a Session>,
    pool: Pool,
    /// Headers and small frames that wait for a system call. It grows with the traffic.
    gathered: BytesMut,
    stall_timeout: CoarseTimeout,
    /// Notified of every write that made progress.
    wrote: &'a Notify,
}

impl Writer<'_> {
    async fn write(&mut self, outgoing: Outgoing) -> std::io::Result<()> {
        match outgoing {
            Outgoing::Frame {
                kind,
                stream,
                message,
                payload,
            } => {
                Head::write(kind, 0, stream, &message, payload.len(), &mut self.gathered);
                if payload.len() < SMALL_BYTES {
                    // A copy costs less than a system call of its own.
                    self.gathered.extend_from_slice(&payload);
                    return Ok(());
                }
                self.flush(payload).await
            }
            Outgoing::File {
                kind,
                stream,
                message,
                file,
                offset,
                len,
            } => {
                Head::write(kind, 0, stream, &message, len, &mut self.gathered);
                if self.session.is_some() || self.sender.small.is_some() {
                    return self.copy_file(&file, offset, len).await;
                }
                self.send_before_more().await?;
                self.send_file(&file, offset, len).await
            }
        }
    }

    /// Writes `gathered` and then `payload`, in one system call where the socket takes both.
    async fn flush(&mut self, mut payload: Bytes) -> std::io::Result<()> {
        let sender = match &mut self.batching {
            Some(batching) => batching.apply(self.sender, self.gathered.len() + payload.len()),
            None => self.sender,
        };
        if let Some(session) = self.session {
            return self.encrypt(session, sender, &payload).await;
        }
        while self.gathered.has_remaining() || payload.has_remaining() {
            let slices = [IoSlice::new(&self.gathered), IoSlice::new(&payload)];
            let writing = sender.socket.async_io(Interest::WRITABLE, || sender.send(&slices));
            let written = progress(&mut self.stall_timeout, self.wrote, writing).await?;
            if written == 0 {
                return Err(std::io::ErrorKind::WriteZero.into());
            }
            let of_gathered = written.min(self.gathered.len());
            self.gathered.advance(of_gathered);
            payload.advance(written - of_gathered);
        }
        self.gathered.clear();
        Ok(())
    }

    /// Encrypts and writes `gathered` and then `payload`, one batch at a time.
    async fn encrypt(&mut self, session: &Session, sender: Sender<'_>, mut payload: &[u8]) -> std::io::Result<()> {
        while !(self.gathered.is_empty() && payload.is_empty()) {
            let batch;
            (batch, payload) = payload.split_at(payload.len().min(BATCH_BYTES));
            session.encrypt(&[IoSlice::new(&self.gathered), IoSlice::new(batch)])?;
            self.gathered.clear();
            self.send_records(session, sender).await?;
        }
        Ok(())
    }

    /// Writes `gathered` and then a range of `file`, without `sendfile`.
    async fn copy_file(&mut self, file: &Arc<File>, offset: u64, len: usize) -> std::io::Result<()> {
        let mut done = 0;
        while done < len {
            let piece = read_piece(&self.pool, file, offset + done as u64, len - done).await?;
            done += piece.len();
            self.flush(piece).await?;
        }
        Ok(())
    }

    async fn send_records(&mut self, session: &Session, sender: Sender<'_>) -> std::io::Result<()> {
        while session.has_output() {
            progress(&mut self.stall_timeout, self.wrote, session.send(sender)).await?;
        }
        Ok(())
    }

    /// Writes `gathered` so that the kernel sends it together with what follows: sent alone, it would wake the peer
    /// twice for one frame.
    async fn send_before_more(&mut self) -> std::io::Result<()> {
        let socket = self.sender.socket;
        while self.gathered.has_remaining() {
            let sending = socket.async_io(Interest::WRITABLE, || {
                rustix::net::send(socket, &self.gathered, SendFlags::MORE | SendFlags::NOSIGNAL).map_err(Into::into)
            });
            let sent = progress(&mut self.stall_timeout, self.wrote, sending).await?;
            self.gathered.advance(sent);
        }
        self.gathered.clear();
        Ok(())
    }

    async fn send_file(&mut self, file: &File, offset: u64, len: usize) -> std::io::Result<()> {
        let socket = self.sender.socket;
        let (mut at, end) = (offset, offset + len as u64);
        while at < end {
            let left = usize::try_from(end - at).unwrap_or(usize::MAX);
            let mut position = at;
            let sending = socket.async_io(Interest::WRITABLE, || {
                rustix::fs::sendfile(socket, file, Some(&mut position), left).map_err(Into::into)
            });
            let sent = progress(&mut self.stall_timeout, self.wrote, sending).await?;
            if sent == 0 {
                return Err(std::io::Error::new(
                    std::io::ErrorKind::UnexpectedEof,
                    format!("the file being sent ends at offset {at}, but the index says it ends at {end}"),
                ));
            }
            at += sent as u64;
        }
        Ok(())
    }
}

/// Reads at least one of the `len` bytes at `offset`: a batch from the page cache, or else all of them on another thread.
async fn read_piece(pool: &Pool, file: &Arc<File>, offset: u64, len: usize) -> std::io::Result<Bytes> {
    let mut batch = pool.take(len.min(BATCH_BYTES));
    let cached = preadv2(
        &**file,
        &mut [IoSliceMut::new(batch.as_mut())],
        offset,
        ReadWriteFlags::NOWAIT,
    );
    if let Ok(read @ 1..) = cached {
        return Ok(batch.freeze().slice(..read));
    }
    // The bytes are not in the page cache, or the file system cannot tell. This read also reports any error.
    let (file, mut all) = (Arc::clone(file), pool.take(len));
    tokio::task::spawn_blocking(move || file.read_exact_at(all.as_mut(), offset).map(|()| all.freeze())).await?
}

/// Waits for a write, and fails if the peer takes nothing for [`STALL`].
async fn progress<T>(
    stall_timeout: &mut CoarseTimeout,
    wrote: &Notify,
    io: impl Future<Output = std::io::Result<T>>,
) -> std::io::Result<T> {
    let stalled = || {
        Err(std::io::Error::new(
            std::io::ErrorKind::TimedOut,
            "timed out sending data because the peer is not reading",
        ))
    };
    let done = stall_timeout.run(io).await.unwrap_or_else(stalled)?;
    wrote.notify_one();
    Ok(done)
}
