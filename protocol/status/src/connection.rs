//! Serves one connection: the TLS handshake, if there is one, and a single request.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::access::Access;
use crate::routes::{Scope, Site};

/// Largest header of a request. Browsers send along the cookies of all other programs on localhost.
const HEADER_BYTES_MAX: usize = 32 << 10;
/// Longest wait for each of the client's steps: its first byte, the TLS handshake, and the header.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest life of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves `socket` until its request is answered, or its time is up.
pub(crate) async fn serve(socket: TcpStream, site: &Site) {
    if let Ok(Err(error)) = tokio::time::timeout(CONNECTION_TIMEOUT, negotiate(socket, site)).await {
        tracing::debug!(%error, "an HTTP connection failed");
    }
}

async fn negotiate(socket: TcpStream, site: &Site) -> io::Result<()> {
    let Some(acceptor) = &site.https else {
        return exchange(socket, site, Scope::Everything).await;
    };
    if gabion_http::client_speaks_tls(&socket, STEP_TIMEOUT).await? {
        exchange(acceptor.accept(socket, STEP_TIMEOUT).await?, site, Scope::Everything).await
    } else {
        exchange(socket, site, Scope::Probes).await
    }
}

async fn exchange(stream: impl AsyncRead + AsyncWrite + Unpin, site: &Site, scope: Scope) -> io::Result<()> {
    let answer = service_fn(|request: hyper::Request<_>| {
        let (head, _) = request.into_parts();
        async move { Ok::<_, Infallible>(site.answer(&head, scope).await) }
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(STEP_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        .keep_alive(false)
        .half_close(true)
        .serve_connection(TokioIo::new(stream), answer)
        .await
        .map_err(io::Error::other)
}

/// Returns what the server `m1`, which requires `token` and is still starting, sends to a client that sends `request`. This is
/// the entry point for fuzzing.
pub async fn respond_in_memory(token: Option<&str>, request: &[u8]) -> Vec<u8> {
    let site = Site::new(
        "m1".to_owned(),
        token.map_or(Access::ThisMachine, Access::by_token),
        None,
    );
    let mut response = Vec::new();
    // After a malformed request, the response is whatever was sent before the failure.
    let _ = exchange(tokio::io::join(request, &mut response), &site, Scope::Everything).await;
    response
}
