//! Writing a file through tokio's `AsyncWrite`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use gabion_protocol::messages::master::Entry;
use tokio::io::AsyncWrite;

use super::file_writer::FileWriter;
use crate::Error;

/// A [`FileWriter`] as an [`AsyncWrite`]. Shutting the stream down finishes the file.
#[derive(derive_more::Debug)]
#[debug("WriteStream")]
pub struct WriteStream(State);

enum State {
    Idle(Box<FileWriter>),
    Writing(BoxFuture<'static, (Box<FileWriter>, Result<(), Error>)>),
    Finishing(BoxFuture<'static, Result<Entry, Error>>),
    /// The result is kept, so that a second shutdown cannot report success for a file that was not written.
    Over(Result<Entry, Error>),
    /// Takes the place of a writer that is being moved into a future.
    Moved,
}

impl FileWriter {
    /// Converts the writer into an [`AsyncWrite`].
    #[must_use = "the file is not visible until the upload is finished"]
    pub fn into_stream(self) -> WriteStream {
        WriteStream(State::Idle(Box::new(self)))
    }
}

impl WriteStream {
    /// Returns the entry of the finished file, or `None` before the stream was shut down.
    #[must_use]
    pub fn entry(&self) -> Option<&Entry> {
        match &self.0 {
            State::Over(finished) => finished.as_ref().ok(),
            _ => None,
        }
    }

    /// Waits until the last full packet was sent to its chunk.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<Result<&mut Box<FileWriter>, Error>> {
        if let State::Writing(writing) = &mut self.0 {
            let (writer, written) = ready!(writing.as_mut().poll(context));
            self.0 = State::Idle(writer);
            written?;
        }
        Poll::Ready(match &mut self.0 {
            State::Idle(writer) => writer.check_failed().map(|()| writer),
            State::Over(Err(error)) => Err(error.clone()),
            _ => Err(Error::new(
                gabion_protocol::ErrorCode::Internal,
                "the file has already been finished",
            )),
        })
    }
}

impl AsyncWrite for WriteStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        let writer = ready!(self.poll_idle(context))?;
        let taken = writer.fill(bytes);
        if let Some(packet) = writer.full_packet() {
            let State::Idle(mut writer) = std::mem::replace(&mut self.0, State::Moved) else {
                return Poll::Ready(Err(std::io::ErrorKind::BrokenPipe.into()));
            };
            self.0 = State::Writing(Box::pin(async move {
                let written = writer.take(packet).await;
                (writer, written)
            }));
        }
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        if matches!(self.0, State::Over(Ok(_))) {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_idle(context))?;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        if matches!(self.0, State::Idle(_) | State::Writing(_)) {
            ready!(self.poll_idle(context))?;
            if let State::Idle(writer) = std::mem::replace(&mut self.0, State::Moved) {
                self.0 = State::Finishing(Box::pin(writer.finish()));
            }
        }
        if let State::Finishing(finishing) = &mut self.0 {
            let finished = ready!(finishing.as_mut().poll(context));
            self.0 = State::Over(finished);
        }
        self.poll_flush(context)
    }
}
