//! Serves gRPC on a Unix socket. CSI needs neither streams nor compression, so a call is one HTTP/2 request with one message.

use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use gabion_protocol::text::cut;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;

use crate::status::{Code, Status, cannot};

/// CSI limits each map to 4 KiB, so real requests are far smaller.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// An error travels in a header, and clients accept 8 KiB of those. Escaping can triple its length.
const ERROR_BYTES_MAX: usize = 2000;
/// The pause after `accept` has failed, for example for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The encoded response to a call.
pub(crate) type Reply = Result<Vec<u8>, Status>;

pub(crate) trait Service: Send + Sync + 'static {
    /// Answers a call of `method`, such as `/csi.v1.Identity/Probe`. It runs to its end even if the caller gives up.
    fn call(&self, method: &str, request: Bytes) -> impl Future<Output = Reply> + Send;
}

pub(crate) fn decode<M: Message + Default>(request: Bytes) -> Result<M, Status> {
    M::decode(request).map_err(|error| Code::InvalidArgument.because(error))
}

pub(crate) fn encode(response: impl Message) -> Vec<u8> {
    response.encode_to_vec()
}

/// A socket that accepts connections until it is dropped.
pub(crate) struct Server {
    path: PathBuf,
    inode: u64,
    _accepting: AbortOnDropHandle<()>,
}

impl Server {
    /// Listens at `path`. An existing socket is replaced atomically, so its callers always find a server.
    pub(crate) fn start(path: &Path, service: Arc<impl Service>) -> Result<Self, Status> {
        path.parent()
            .map_or(Ok(()), fs::create_dir_all)
            .map_err(cannot("listen at", path))?;
        // The kubelet ignores sockets whose names begin with a dot.
        let temporary = path.with_file_name(format!(".{:08x}", getrandom::u32().unwrap_or_default()));
        let listener = UnixListener::bind(&temporary).map_err(cannot("listen at", path))?;
        let inode = fs::metadata(&temporary).map_err(cannot("listen at", path))?.ino();
        fs::rename(&temporary, path).map_err(cannot("listen at", path))?;
        let accepting = tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => drop(tokio::spawn(serve(stream, Arc::clone(&service)))),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        });
        Ok(Self {
            path: path.to_owned(),
            inode,
            _accepting: AbortOnDropHandle::new(accepting),
        })
    }

    /// Returns whether the path still leads to this server, and not to a successor.
    pub(crate) fn is_current(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|found| found.ino() == self.inode)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.is_current() {
            // The next server replaces a socket that is left behind.
            let _ = fs::remove_file(&self.path);
        }
    }
}

async fn serve(stream: UnixStream, service: Arc<impl Service>) {
    let handler = service_fn(move |request| tokio::spawn(answer(Arc::clone(&service), request)));
    let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), handler);
    if let Err(error) = connection.await {
        tracing::debug!(%error, "a connection has failed");
    }
}

async fn answer(service: Arc<impl Service>, request: Request<Incoming>) -> Response<BoxBody<Bytes, Infallible>> {
    let method = request.uri().path().to_owned();
    let reply = match read_message(request.into_body()).await {
        Ok(message) => service.call(&method, message).await,
        Err(status) => Err(status),
    };
    let (mut frames, mut trailers) = (Vec::new(), HeaderMap::new());
    match reply {
        Ok(message) => {
            let framed = [&[0][..], &(message.len() as u32).to_be_bytes()[..], &message[..]].concat();
            frames.push(Ok(Frame::data(Bytes::from(framed))));
            trailers.insert("grpc-status", HeaderValue::from(0));
        }
        Err(status) => {
            tracing::warn!(method, code = ?status.code, error = status.message, "a call has failed");
            let text = utf8_percent_encode(cut(&status.message, ERROR_BYTES_MAX), NON_ALPHANUMERIC).to_string();
            trailers.insert("grpc-status", HeaderValue::from(status.code as i32));
            trailers.insert(
                "grpc-message",
                HeaderValue::try_from(text).expect("the text is escaped"),
            );
        }
    }
    frames.push(Ok(Frame::trailers(trailers)));
    let mut response = Response::new(BoxBody::new(StreamBody::new(stream::iter(frames))));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// Reads the message, which follows a flag for compression and its length.
async fn read_message(body: Incoming) -> Result<Bytes, Status> {
    let body = Limited::new(body, REQUEST_BYTES_MAX).collect().await;
    let body = body.map_err(|error| Code::ResourceExhausted.because(error))?.to_bytes();
    match body.split_first_chunk::<5>() {
        Some(([0, length @ ..], message)) if u32::from_be_bytes(*length) as usize == message.len() => {
            Ok(body.slice(5..))
        }
        _ => Err(Code::Unimplemented.because("a request must be one uncompressed message")),
    }
}
