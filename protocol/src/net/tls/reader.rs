//! The read half of a socket, which yields the same bytes with and without TLS.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;

use super::records::{BUFFER_BYTES, Opener, record_len};
use crate::buffer::{Buffer, Pool};

/// The read half of a connection's socket.
pub(in crate::net) struct ReadHalf {
    pub(in crate::net) socket: OwnedReadHalf,
    records: Option<Records>,
}

/// The records that have been read from the socket.
struct Records {
    opener: Opener,
    pool: Pool,
    /// It returns to the pool whenever it is empty, so an idle connection holds none.
    buffer: Option<Buffer>,
    /// The data in the buffer that is decrypted and not yet returned.
    opened: Range<usize>,
    /// The bytes in the buffer that are still encrypted.
    sealed: Range<usize>,
    is_closed: bool,
}

impl ReadHalf {
    pub(in crate::net) fn plain(socket: OwnedReadHalf) -> Self {
        Self { socket, records: None }
    }

    pub(in crate::net) fn encrypted(socket: OwnedReadHalf, opener: Opener, pool: Pool) -> Self {
        let records = Some(Records {
            opener,
            pool,
            buffer: None,
            opened: 0..0,
            sealed: 0..0,
            is_closed: false,
        });
        Self { socket, records }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, records } = self.get_mut();
        let Some(records) = records else {
            return Pin::new(socket).poll_read(context, out);
        };
        let filled = out.filled().len();
        loop {
            if let Err(error) = records.copy_to(out) {
                // A read returns either data or an error, and no record after a bad one is opened.
                out.set_filled(filled);
                records.is_closed = true;
                return Poll::Ready(Err(error));
            }
            if out.filled().len() > filled || out.remaining() == 0 || records.is_closed {
                return Poll::Ready(Ok(()));
            }
            ready!(records.poll_fill(socket, context))?;
        }
    }
}

impl Records {
    /// Opens records and copies their data, until `out` is full or no complete record is left.
    fn copy_to(&mut self, out: &mut ReadBuf<'_>) -> io::Result<()> {
        let Some(buffer) = self.buffer.as_mut().map(Buffer::as_mut) else {
            return Ok(());
        };
        while out.remaining() > 0 && !self.is_closed {
            if self.opened.is_empty() {
                let (at, sealed) = (self.sealed.start, &mut buffer[self.sealed.clone()]);
                let len = sealed.first_chunk().map(record_len).transpose()?;
                let Some(record) = len.and_then(|len| sealed.get_mut(..len)) else {
                    break;
                };
                self.sealed.start += record.len();
                match self.opener.open(record)? {
                    Some(data) => self.opened = at + data.start..at + data.end,
                    None => self.is_closed = true,
                }
            }
            let len = self.opened.len().min(out.remaining());
            out.put_slice(&buffer[self.opened.start..][..len]);
            self.opened.start += len;
        }
        if self.opened.is_empty() && self.sealed.is_empty() {
            self.buffer = None;
        }
        Ok(())
    }

    /// Reads more bytes behind the incomplete record, if there is one. All opened data must have been returned.
    fn poll_fill(&mut self, socket: &mut OwnedReadHalf, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(socket.as_ref().poll_read_ready(context))?;
        let buffer = self.buffer.get_or_insert_with(|| self.pool.take(BUFFER_BYTES)).as_mut();
        buffer.copy_within(self.sealed.clone(), 0);
        self.sealed = 0..self.sealed.len();
        let mut room = ReadBuf::new(&mut buffer[self.sealed.end..]);
        let polled = Pin::new(socket).poll_read(context, &mut room)?;
        let read = room.filled().len();
        self.sealed.end += read;
        if self.sealed.is_empty() {
            self.buffer = None;
        }
        // An end without `close_notify` needs no error of its own: every frame states its length, and every call that
        // has no answer fails.
        self.is_closed = polled.is_ready() && read == 0;
        polled.map(Ok)
    }
}
