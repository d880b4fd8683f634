//! Reads frames from the read half of a socket: heads and messages through a small buffer, large payloads straight
//! into aligned pooled memory.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::timeout::CoarseTimeout;
use crate::buffer::Pool;
use crate::frame::{Frame, FrameError, FrameLimits, HEADER_BYTES, Head};
use crate::limits::IDLE_MS_MAX;

/// The most bytes that the buffer requests from the kernel at once: many small frames come in one read.
const READ_BYTES: usize = 64 << 10;
/// The size with which the buffer begins. It grows whenever a read fills it, so that a server's many quiet connections
/// take little memory.
const READ_BYTES_FIRST: usize = 1 << 10;
/// The most bytes to request after a frame with a large payload: the next is likely to have one too, and the part of it
/// that is read into the buffer must be copied once more.
const READ_BYTES_HEAD: usize = 512;
/// Length from which on a payload is large, bytes.
pub(super) const LARGE_BYTES: usize = 32 << 10;

pub(super) struct FrameReader<R> {
    half: R,
    buffer: BytesMut,
    /// The size that the buffer gets when it is renewed.
    size: usize,
    /// Most bytes to request before the next header is parsed.
    ahead: usize,
    pool: Pool,
    patience: CoarseTimeout,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(half: R, pool: Pool) -> Self {
        Self {
            half,
            buffer: BytesMut::new(),
            size: READ_BYTES_FIRST,
            ahead: READ_BYTES,
            pool,
            patience: CoarseTimeout::new(Duration::from_millis(IDLE_MS_MAX)),
        }
    }

    /// Returns the read half, and discards what was read ahead.
    pub(super) fn into_half(self) -> R {
        self.half
    }

    /// Returns the next frame; `None` if the peer has closed the connection between two frames. Fails if the peer sends
    /// nothing for longer than [`IDLE_MS_MAX`].
    pub(super) async fn next(&mut self, limits: FrameLimits) -> Result<Option<Frame>, FrameError> {
        let head = loop {
            if let Some(head) = Head::parse(&self.buffer, limits)? {
                break head;
            }
            if !self.fill(self.ahead).await? {
                return if self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(FrameError::Truncated)
                };
            }
        };
        while self.buffer.len() < HEADER_BYTES + head.message_len {
            let missing = HEADER_BYTES + head.message_len - self.buffer.len();
            if !self.fill(missing.max(self.ahead)).await? {
                return Err(FrameError::Truncated);
            }
        }
        let header = self.buffer.split_to(HEADER_BYTES);
        let message = self.buffer.split_to(head.message_len).freeze();
        head.check(&header, &message)?;
        let payload = self.payload(head.payload_len).await?;
        self.ahead = if payload.len() < LARGE_BYTES {
            READ_BYTES
        } else {
            READ_BYTES_HEAD
        };
        Ok(Some(Frame {
            kind: head.kind,
            flags: head.flags,
            stream: head.stream,
            message,
            payload,
        }))
    }

    async fn payload(&mut self, len: usize) -> Result<Bytes, FrameError> {
        if len == 0 {
            return Ok(Bytes::new());
        }
        // If the buffer has room for it, the head of the next frame is read together with the payload, which saves a system call.
        let mut payload = self.pool.take(Pool::capacity_for(len).min(len + READ_BYTES_HEAD));
        let memory = payload.as_mut();
        let mut filled = len.min(self.buffer.len());
        memory[..filled].copy_from_slice(&self.buffer.split_to(filled));
        while filled < len {
            let read = timed(&mut self.patience, self.half.read(&mut memory[filled..])).await?;
            if read == 0 {
                return Err(FrameError::Truncated);
            }
            filled += read;
        }
        self.buffer.extend_from_slice(&memory[len..filled]);
        let mut payload = payload.freeze();
        payload.truncate(len);
        Ok(payload)
    }

    async fn fill(&mut self, most: usize) -> Result<bool, FrameError> {
        let spare = |buffer: &BytesMut| buffer.capacity() - buffer.len();
        if spare(&self.buffer) < self.size / 4 {
            self.buffer.reserve(self.size - self.buffer.len().min(self.size / 2));
        }
        let offered = spare(&self.buffer);
        let mut room = (&mut self.buffer).limit(most);
        let read = timed(&mut self.patience, self.half.read_buf(&mut room)).await?;
        if read == offered {
            self.size = READ_BYTES.min(self.size * 4);
        }
        Ok(read > 0)
    }
}

/// Reads `source` to its end as a connection does, and passes each frame to `receive`. This is the entry point for fuzzing.
///
/// # Errors
/// The error that would end the connection.
pub async fn read_frames(
    source: impl AsyncRead + Unpin,
    limits: FrameLimits,
    mut receive: impl FnMut(Frame),
) -> Result<(), FrameError> {
    let mut reader = FrameReader::new(source, Pool::new(0));
    while let Some(frame) = reader.next(limits).await? {
        receive(frame);
    }
    Ok(())
}

async fn timed<T>(patience: &mut CoarseTimeout, read: impl Future<Output = std::io::Result<T>>) -> std::io::Result<T> {
    let silent = || {
        Err(std::io::Error::new(
            std::io::ErrorKind::TimedOut,
            "timed out waiting for data from the peer",
        ))
    };
    patience.run(read).await.unwrap_or_else(silent)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::frame::Kind;

    #[tokio::test]
    async fn the_buffer_grows_only_for_a_peer_that_fills_it() {
        let (mut peer, half) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(half, Pool::new(0));
        for (bursts, frames, size) in [(500, 1, READ_BYTES_FIRST), (2, 2000, READ_BYTES)] {
            for _ in 0..bursts {
                let mut burst = BytesMut::new();
                (0..frames).for_each(|stream| Head::write(Kind::MasterRequest, 0, stream, &[7; 100], 0, &mut burst));
                peer.write_all(&burst).await.unwrap();
                for stream in 0..frames {
                    let frame = reader.next(FrameLimits::FULL).await.unwrap().unwrap();
                    assert_eq!((frame.stream, &frame.message[..]), (stream, &[7; 100][..]));
                    assert!(reader.buffer.capacity() <= 2 * size);
                }
            }
            assert_eq!(reader.size, size);
        }
    }

    #[tokio::test]
    async fn what_is_read_behind_a_payload_begins_the_next_frame() {
        let lengths = [
            64 << 10,
            0,
            1,
            64 << 10,
            100,
            128 << 10,
            (128 << 10) - 1,
            LARGE_BYTES,
            5,
        ];
        let payload = |stream: usize| Vec::from_iter((0..lengths[stream]).map(|at| (at % 251 + stream) as u8));
        let mut sent = BytesMut::new();
        for (stream, length) in lengths.into_iter().enumerate() {
            Head::write(Kind::DataResponse, 0, stream as u64, &[7; 30], length, &mut sent);
            sent.extend_from_slice(&payload(stream));
        }
        // The capacity of the pipe decides where the reads end.
        for capacity in [7, 500, 4096, (64 << 10) + 100, sent.len()] {
            let (mut peer, half) = tokio::io::duplex(capacity);
            let (sent, mut received) = (&sent, Vec::new());
            let writing = async move { peer.write_all(sent).await };
            let reading = read_frames(half, FrameLimits::FULL, |frame| received.push(frame.payload));
            let (written, read) = tokio::join!(writing, reading);
            assert!(written.is_ok() && read.is_ok(), "{read:?}");
            assert!(
                received == Vec::from_iter((0..lengths.len()).map(payload)),
                "{capacity}"
            );
        }
    }
}
