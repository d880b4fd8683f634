//! A request on its way through `s3s`: its body, which must arrive at some pace, and the state that the server shares
//! with what `s3s` calls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::http::request::Parts;
use parking_lot::Mutex;
use s3s::{Body, S3Error, S3Result, StdError, s3_error};
use tokio::sync::OwnedSemaphorePermit;

use crate::http::chunked::ChunkSplitter;
use crate::http::headers::is_aws_chunked;
use crate::settings::Settings;

/// What a client must send within each timeout. A byte now and then does not keep a request alive.
const PROGRESS_BYTES_MIN: usize = 4096;

/// A request's share of the gateway's memory.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) _running: OwnedSemaphorePermit,
    /// A request whose sender is unknown also needs a share of the part that such requests may use.
    pub(crate) anonymous: Option<OwnedSemaphorePermit>,
}

/// What is known of a running request.
#[derive(Debug, Default)]
pub(crate) struct RequestState {
    /// Whether it has arrived over HTTPS.
    pub(crate) is_secure: bool,
    /// Set when it is admitted.
    pub(crate) place: OnceLock<Place>,
    /// The settings of its bucket, whose CORS rules apply to the response even if that is an error.
    pub(crate) settings: OnceLock<Arc<Settings>>,
    /// Kept here because `s3s` wraps it in private types.
    body_error: Mutex<Option<S3Error>>,
    is_body_read: AtomicBool,
}

impl RequestState {
    pub(crate) fn new(is_secure: bool) -> Self {
        Self {
            is_secure,
            ..Self::default()
        }
    }

    /// Returns the scheme of the URLs that lead to this gateway.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Records why the body cannot be read, unless a reason is known already, and returns the error that ends the body.
    pub(crate) fn reject_body(&self, error: S3Error) -> StdError {
        self.body_error.lock().get_or_insert(error);
        "the request body was rejected".into()
    }

    /// Returns why the body could not be read, if so.
    pub(crate) fn take_body_error(&self) -> Option<S3Error> {
        self.body_error.lock().take()
    }

    /// Whether there was a body, and it was read to its end.
    pub(crate) fn is_body_read(&self) -> bool {
        self.is_body_read.load(Ordering::Relaxed)
    }
}

/// Returns `body` with a minimum pace, and with chunks that are short enough for `s3s` to hold.
pub(crate) fn guard_body(head: &Parts, body: Incoming, timeout: Duration, state: Arc<RequestState>) -> Body {
    if body.is_end_stream() {
        return Body::empty();
    }
    let reader = BodyReader {
        body,
        timeout,
        waited: Duration::ZERO,
        progress_bytes: 0,
        received: Bytes::new(),
        splitter: is_aws_chunked(&head.headers).then(ChunkSplitter::default),
    };
    let frames = stream::try_unfold((Box::new(reader), state), |(mut reader, state)| async move {
        match reader.next().await {
            Ok(Some(bytes)) => Ok(Some((Frame::data(bytes), (reader, state)))),
            Ok(None) => {
                state.is_body_read.store(true, Ordering::Relaxed);
                Ok(None)
            }
            Err(error) => Err(state.reject_body(error)),
        }
    });
    Body::http_body_unsync(StreamBody::new(frames.fuse()))
}

struct BodyReader {
    body: Incoming,
    timeout: Duration,
    /// The time spent waiting for `progress_bytes`. Time in which the cluster held the request up does not count.
    waited: Duration,
    progress_bytes: usize,
    /// Bytes that the splitter has not taken yet.
    received: Bytes,
    splitter: Option<ChunkSplitter>,
}

impl BodyReader {
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        loop {
            let ready = match &mut self.splitter {
                Some(splitter) => splitter.next(&mut self.received)?,
                None => Some(std::mem::take(&mut self.received)).filter(|bytes| !bytes.is_empty()),
            };
            if ready.is_some() {
                return Ok(ready);
            }
            let Some(bytes) = self.receive().await? else {
                self.splitter.as_ref().map(ChunkSplitter::finish).transpose()?;
                return Ok(None);
            };
            self.received = bytes;
        }
    }

    async fn receive(&mut self) -> S3Result<Option<Bytes>> {
        let began = Instant::now();
        let bytes = match tokio::time::timeout(self.timeout.saturating_sub(self.waited), self.body.frame()).await {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(Some(Err(error))) => return Err(s3_error!(IncompleteBody, "The request body was cut off: {error}.")),
            Err(_) => {
                return Err(s3_error!(
                    RequestTimeout,
                    "The request timed out, because fewer than {PROGRESS_BYTES_MIN} bytes arrived in {:?}.",
                    self.timeout
                ));
            }
        };
        self.waited += began.elapsed();
        self.progress_bytes += bytes.len();
        if self.progress_bytes >= PROGRESS_BYTES_MIN {
            (self.waited, self.progress_bytes) = (Duration::ZERO, 0);
        }
        Ok(Some(bytes))
    }
}
