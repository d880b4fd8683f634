//! Passes each frame that arrives to its call or stream.

use std::future::poll_fn;
use std::sync::Weak;
use std::task::Poll;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::shared::{Shared, Slot};
use crate::frame::{Frame, FrameError, FrameLimits, Kind};
use crate::messages::{decode, encode};
use crate::net::reader::{FrameReader, LARGE_BYTES};
use crate::net::tls::{ReadHalf, TlsPolicy};
use crate::net::writer::Outgoing;

/// Distributes the frames that the reader receives.
pub(super) struct Routes {
    pub(super) shared: Weak<Shared>,
    /// Parity of the stream ids that this side uses.
    pub(super) ours: u64,
    pub(super) incoming: Option<mpsc::Sender<Frame>>,
    /// Where the peer's TLS settings go; `None` if they are not trusted.
    pub(super) learner: Option<TlsPolicy>,
}

impl Routes {
    pub(super) async fn read_all(&self, mut reader: FrameReader<ReadHalf>) -> Result<(), FrameError> {
        let mut is_first = true;
        while let Some(frame) = reader.next(FrameLimits::FULL).await? {
            if std::mem::take(&mut is_first) && frame.kind != Kind::TlsSetting {
                self.update_policy(TlsPolicy::note_silence);
            }
            let is_large = frame.payload.len() >= LARGE_BYTES;
            if matches!(
                frame.kind,
                Kind::KeepAlive | Kind::Retire | Kind::TlsSetting | Kind::TimesRequest
            ) {
                self.take_notice(&frame);
            } else if frame.stream % 2 == self.ours {
                self.to_stream(frame);
            } else if let Some(incoming) = &self.incoming {
                if incoming.send(frame).await.is_err() {
                    return Ok(());
                }
            } else {
                return Err(FrameError::Kind(frame.kind as u8));
            }
            if is_large {
                // Its receiver verifies it while it is still in the processor's cache. Another thread may continue to read.
                let_ready_tasks_run().await;
            }
        }
        Ok(())
    }

    /// Handles a frame about the connection itself.
    fn take_notice(&self, frame: &Frame) {
        if frame.kind == Kind::Retire
            && let Some(shared) = self.shared.upgrade()
        {
            shared.retired.cancel();
        }
        if frame.kind == Kind::TlsSetting
            && let Ok(setting) = decode(&frame.message)
        {
            self.update_policy(|policy| policy.learn(setting));
        }
        if frame.kind == Kind::TimesRequest
            && let Some(shared) = self.shared.upgrade()
        {
            let answer = Outgoing::Frame {
                kind: Kind::TimesResponse,
                stream: frame.stream,
                message: encode(&shared.stopwatches.read()),
                payload: Bytes::new(),
            };
            // The reader must not wait. If the queue is full, the peer gets no figures.
            let _ = shared.queue.try_send(answer);
        }
    }

    /// Applies what a trusted peer has said about the mode. If that turns TLS off, a dialer retires the connection before it
    /// delivers another answer, so that the next request follows the mode.
    fn update_policy(&self, update: impl FnOnce(&TlsPolicy)) {
        let Some(policy) = &self.learner else {
            return;
        };
        let has_wanted_tls = self.ours == 1 && policy.knowledge().dials_tls();
        update(policy);
        if has_wanted_tls
            && !policy.knowledge().dials_tls()
            && let Some(shared) = self.shared.upgrade()
        {
            shared.retired.cancel();
        }
    }

    fn to_stream(&self, frame: Frame) {
        let Some(shared) = self.shared.upgrade() else {
            return;
        };
        let mut slots = shared.slots.lock();
        let Some(open) = slots.as_mut() else {
            return;
        };
        let id = frame.stream;
        match open.get(&id) {
            Some(Slot::Call(_)) => {
                if let Some(Slot::Call(sender)) = open.remove(&id) {
                    // The caller may have timed out just before.
                    let _ = sender.send(frame);
                }
            }
            Some(Slot::Stream(sender)) if sender.try_send(frame).is_err() => {
                tracing::warn!(
                    peer = %shared.peer,
                    stream = id,
                    "closing a stream because the peer exceeded its flow control window"
                );
                open.remove(&id);
            }
            // Delivered, or the stream was ended by this side while the frame was on its way.
            Some(Slot::Stream(_)) | None => {}
        }
    }
}

/// Puts the current task behind those that are ready. Unlike `yield_now`, this does not wait for the runtime to poll its sockets.
async fn let_ready_tasks_run() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
