//! The read half of a socket, which yields the same bytes with and without TLS.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;

use super::session::{BATCH_BYTES, Session};
use crate::buffer::{Buffer, Pool};

/// The read half of a connection's socket.
pub(in crate::net) struct ReadHalf {
    pub(in crate::net) socket: OwnedReadHalf,
    tls: Option<Encrypted>,
}

/// What has been read from the socket and is still encrypted.
struct Encrypted {
    session: Session,
    pool: Pool,
    /// The buffer and the range of it that is left. It returns to the pool when it is used up, so an idle connection holds none.
    received: Option<(Buffer, Range<usize>)>,
}

impl ReadHalf {
    pub(in crate::net) fn new(socket: OwnedReadHalf, session: Option<Session>, pool: Pool) -> Self {
        let tls = session.map(|session| Encrypted {
            session,
            pool,
            received: None,
        });
        Self { socket, tls }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, tls } = self.get_mut();
        let Some(tls) = tls else {
            return Pin::new(socket).poll_read(context, out);
        };
        let filled = out.filled().len();
        loop {
            // A read returns either data or an error.
            let is_closed = tls.decrypt(out).inspect_err(|_| out.set_filled(filled))?;
            if is_closed || out.filled().len() > filled || out.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            // An end without `close_notify` needs no error of its own: every frame states its length, and every call that has
            // no answer fails.
            if ready!(tls.poll_receive(socket, context))? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl Encrypted {
    /// Fills `out` as far as the received bytes reach. Returns whether the peer has closed the connection.
    fn decrypt(&mut self, out: &mut ReadBuf<'_>) -> io::Result<bool> {
        let Some((buffer, range)) = &mut self.received else {
            return self.session.decrypt(&mut &[][..], out);
        };
        let mut rest = &buffer.as_mut()[range.clone()];
        let is_closed = self.session.decrypt(&mut rest, out)?;
        range.start = range.end - rest.len();
        if rest.is_empty() {
            self.received = None;
        }
        Ok(is_closed)
    }

    /// Reads the next bytes from `socket` and returns their number. The earlier ones must be used up.
    fn poll_receive(&mut self, socket: &mut OwnedReadHalf, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(socket.as_ref().poll_read_ready(context))?;
        let mut buffer = self.pool.take(BATCH_BYTES);
        let mut room = ReadBuf::new(buffer.as_mut());
        ready!(Pin::new(socket).poll_read(context, &mut room))?;
        let len = room.filled().len();
        self.received = Some((buffer, 0..len));
        Poll::Ready(Ok(len))
    }
}
