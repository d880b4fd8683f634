//! Accepts connections, and limits what an idle or slow one can hold.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_http::Acceptor;
use gabion_protocol::net::next_socket;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::request::SILENCE_MAX;
use crate::console::Console;
use crate::routes;

const HEADERS_TIME_MAX: Duration = Duration::from_secs(20);
const CONNECTIONS_MAX: usize = 2048;
const BUFFER_BYTES: usize = 256 << 10;
/// How long requests may continue after the console was asked to stop. Browsers resume the transfers that this cuts off.
const SHUTDOWN_TIME: Duration = Duration::from_secs(5);

/// Serves until `stop` has completed, and returns its result.
pub(crate) async fn run<T>(
    console: Arc<Console>,
    listener: TcpListener,
    tls: Option<Acceptor>,
    stop: impl Future<Output = T>,
) -> T {
    let (tasks, stopping, tls) = (TaskTracker::new(), CancellationToken::new(), tls.map(Arc::new));
    let (places, mut stop) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), pin!(stop));
    let stopped = loop {
        let next = async {
            (
                Arc::clone(&places).acquire_owned().await,
                next_socket(&listener).await.0,
            )
        };
        let (place, socket) = tokio::select! {
            stopped = &mut stop => break stopped,
            next = next => next,
        };
        // A connection also works without these options.
        let _ = socket.set_nodelay(true);
        let _ = rustix::net::sockopt::set_tcp_user_timeout(&socket, SILENCE_MAX.as_millis() as u32);
        let (console, stopping, tls) = (Arc::clone(&console), stopping.clone(), tls.clone());
        tasks.spawn(async move {
            let place = place.ok().map(Arc::new);
            match tls {
                None => Box::pin(serve((&console, place), socket, &stopping)).await,
                Some(tls) => match Box::pin(tls.accept(socket, HEADERS_TIME_MAX)).await {
                    Ok(stream) => Box::pin(serve((&console, place), stream, &stopping)).await,
                    Err(error) => tracing::debug!(%error, "TLS handshake failed"),
                },
            }
        });
    };
    stopping.cancel();
    tasks.close();
    let _ = tokio::time::timeout(SHUTDOWN_TIME, tasks.wait()).await;
    stopped
}

/// Serves one connection. Its `place` stays taken until its last change has ended.
async fn serve(
    (console, place): (&Arc<Console>, Option<Arc<OwnedSemaphorePermit>>),
    socket: impl AsyncRead + AsyncWrite + Unpin,
    stopping: &CancellationToken,
) {
    let service = service_fn(|request| {
        let (console, changes) = (Arc::clone(console), !hyper::Request::method(&request).is_safe());
        let (response, place) = (Box::pin(routes::respond(console, request)), place.clone());
        // A change of several steps must not end halfway because the browser has left.
        async move {
            if changes {
                tokio::spawn(async move { (response.await, place).0 }).await
            } else {
                Ok(response.await)
            }
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIME_MAX)
        .max_buf_size(BUFFER_BYTES);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(socket), service));
    let ended = match stopping.run_until_cancelled(connection.as_mut()).await {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "connection closed with an error");
    }
}
