//! The state of a running request, and its body, which must arrive at a minimum pace.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use hyper::HeaderMap;
use hyper::body::Incoming;
use s3s::{S3Result, s3_error};

use crate::http::proxies::Peer;
use crate::pipeline::places::Place;
use crate::settings::Settings;

/// What a client must send within each timeout. A byte now and then does not keep a request alive.
const PROGRESS_BYTES_MIN: usize = 4096;

/// The bytes of a body. They end with the error that the client gets if they cannot be read.
pub(crate) type RequestBody = BoxStream<'static, S3Result<Bytes>>;

/// What is known of a running request.
#[derive(Debug, Default)]
pub(crate) struct RequestState {
    /// Its sender, which may be behind a trusted proxy.
    pub(crate) client: Peer,
    /// Set when it is admitted.
    pub(crate) place: OnceLock<Place>,
    /// The settings of its bucket, whose CORS rules apply to the response even if that is an error.
    pub(crate) settings: OnceLock<Arc<Settings>>,
    /// The name of its operation, for the log.
    pub(crate) operation: OnceLock<&'static str>,
    /// The fields that follow an `aws-chunked` body. Set when that body has ended.
    pub(crate) trailer: OnceLock<HeaderMap>,
    is_body_read: AtomicBool,
}

impl RequestState {
    pub(crate) fn new(client: Peer) -> Self {
        Self {
            client,
            ..Self::default()
        }
    }

    /// Returns the scheme of the URLs that lead to this gateway.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.client.is_secure { "https" } else { "http" }
    }

    /// Whether there was a body, and it was read to its end.
    pub(crate) fn is_body_read(&self) -> bool {
        self.is_body_read.load(Ordering::Relaxed)
    }
}

/// Returns the bytes of `body`, which end with an error if they arrive too slowly.
pub(crate) fn guard_body(body: Incoming, timeout: Duration, state: Arc<RequestState>) -> RequestBody {
    if hyper::body::Body::is_end_stream(&body) {
        return stream::empty().boxed();
    }
    let reader = BodyReader {
        body,
        timeout,
        waited: Duration::ZERO,
        progress_bytes: 0,
    };
    let pieces = stream::try_unfold((reader, state), |(mut reader, state)| async move {
        let piece = reader.receive().await?;
        state.is_body_read.store(piece.is_none(), Ordering::Relaxed);
        Ok(piece.map(|bytes| (bytes, (reader, state))))
    });
    pieces.fuse().boxed()
}

struct BodyReader {
    body: Incoming,
    timeout: Duration,
    /// The time spent waiting for `progress_bytes`. Time in which the cluster held the request up does not count.
    waited: Duration,
    progress_bytes: usize,
}

impl BodyReader {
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
