//! Accepts HTTP and HTTPS connections: how many there are, how long they may stall, and how they end.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_protocol::net::next_socket;
use hyper::body::{Body, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::Acceptor;

/// How long the server discards the bytes that arrive after its last response.
const LINGER_TIME: Duration = Duration::from_secs(5);
/// The first byte that a TLS client sends. No HTTP request begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Answers the requests of a [`Server`].
pub trait Handler: Send + Sync + 'static {
    /// The body of a response.
    type Body: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static;

    /// Answers `request`. The future is dropped if the client disconnects.
    fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        connection: Connection,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// The connection on which a request has arrived.
#[derive(Debug, Clone)]
pub struct Connection {
    /// The address of the client, or of its proxy.
    pub address: IpAddr,
    /// Whether the connection uses TLS. A server with a certificate also accepts plain HTTP, so that it can answer probes and
    /// explain the mistake. Its handler must refuse all other requests.
    pub is_secure: bool,
    place: Arc<OwnedSemaphorePermit>,
    tasks: TaskTracker,
}

impl Connection {
    /// Runs `work` in a task that continues if the client disconnects. Until it ends, the connection counts against the limit.
    pub fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        let place = Arc::clone(&self.place);
        self.tasks.spawn(async move {
            let _place = place;
            work.await
        })
    }
}

/// What happens to a new connection when the server is at its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenFull {
    /// It waits for its turn. Meanwhile, the other connections are closed after their next response.
    Wait,
    /// It replaces the oldest connection, so silent sockets cannot keep it out. All connections end as soon as the server stops.
    CloseOldest,
}

/// The settings of an HTTP server.
#[derive(Debug)]
pub struct Server {
    /// The limits on a request's headers, and the other options of HTTP itself.
    pub http: http1::Builder,
    /// `None` for plain HTTP.
    pub tls: Option<Acceptor>,
    /// The longest wait for each of a client's steps: its first byte, the TLS handshake, and the headers of a request.
    pub header_timeout: Duration,
    /// How long a client may stop reading a response.
    pub send_timeout: Duration,
    /// How long running requests may continue after the server was told to stop.
    pub shutdown_timeout: Duration,
    /// The most connections at a time, including those in a TLS handshake.
    pub connections_max: usize,
    /// What happens at that limit.
    pub when_full: WhenFull,
}

impl Server {
    /// Serves until `stop` is ready, waits for the running requests, and returns the output of `stop`.
    pub async fn run<T>(
        mut self,
        listener: TcpListener,
        handler: Arc<impl Handler>,
        stop: impl Future<Output = T>,
    ) -> T {
        self.http
            .timer(TokioTimer::new())
            .header_read_timeout(self.header_timeout);
        let running = Arc::new(Running {
            settings: self,
            handler,
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
        });
        let stopped = tokio::select! {
            biased;
            stopped = stop => stopped,
            never = running.accept_all(listener) => match never {},
        };
        running.stopping.cancel();
        running.tasks.close();
        let finished = timeout(running.settings.shutdown_timeout, running.tasks.wait());
        if finished.await.is_err() {
            let tasks = running.tasks.len();
            tracing::warn!(tasks, "shutting down with requests still in progress");
        }
        stopped
    }
}

struct Running<H> {
    settings: Server,
    handler: Arc<H>,
    stopping: CancellationToken,
    /// The connections, and the work that they have spawned.
    tasks: TaskTracker,
}

impl<H: Handler> Running<H> {
    async fn accept_all(self: &Arc<Self>, listener: TcpListener) -> Infallible {
        let places = Arc::new(Semaphore::new(self.settings.connections_max));
        // The connections that may be closed to make room, the newest first.
        let mut replaceable = VecDeque::<AbortOnDropHandle<()>>::new();
        loop {
            let (socket, address) = next_socket(&listener).await;
            replaceable.retain(|task| !task.is_finished());
            replaceable.truncate(self.settings.connections_max.saturating_sub(1));
            let place = Arc::clone(&places).acquire_owned().await;
            let connection = Connection {
                address: address.ip().to_canonical(),
                is_secure: false,
                place: Arc::new(place.expect("the semaphore is never closed")),
                tasks: self.tasks.clone(),
            };
            let running = Arc::clone(self);
            let task = self.tasks.spawn(async move {
                if let Err(error) = running.serve_socket(socket, connection).await {
                    tracing::debug!(%error, "TLS handshake failed");
                }
            });
            if self.settings.when_full == WhenFull::CloseOldest {
                replaceable.push_front(AbortOnDropHandle::new(task));
            }
        }
    }

    /// Serves one client. Fails only if the TLS handshake does.
    async fn serve_socket(&self, socket: TcpStream, mut connection: Connection) -> io::Result<()> {
        // These calls fail only if the connection has already ended.
        let _ = socket.set_nodelay(true);
        let send_timeout_ms = self.settings.send_timeout.as_millis().min(i32::MAX as u128) as u32;
        let _ = rustix::net::sockopt::set_tcp_user_timeout(&socket, send_timeout_ms);
        if let Some(tls) = &self.settings.tls {
            let (mut first, step) = ([0], self.settings.header_timeout);
            let peek = timeout(step, socket.peek(&mut first));
            let Some(peeked) = self.stopping.run_until_cancelled(peek).await else {
                return Ok(());
            };
            peeked??;
            if first == [HANDSHAKE_RECORD] {
                connection.is_secure = true;
                if let Some(stream) = self
                    .stopping
                    .run_until_cancelled(Box::pin(tls.accept(socket, step)))
                    .await
                {
                    Box::pin(self.serve_stream(stream?, |stream| stream.get_ref().0, &connection)).await;
                }
                return Ok(());
            }
        }
        Box::pin(self.serve_stream(socket, |socket| socket, &connection)).await;
        Ok(())
    }

    async fn serve_stream<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut stream: S,
        socket: fn(&S) -> &TcpStream,
        connection: &Connection,
    ) {
        let is_http_10 = AtomicBool::new(false);
        if let Err(error) = self.serve_requests(&mut stream, connection, &is_http_10).await {
            tracing::debug!(%error, "connection closed with an error");
            // In HTTP/1.0, which proxies still use, only a reset shows that a body of unknown length is incomplete.
            if error.is_user() && is_http_10.load(Ordering::Relaxed) {
                let _ = rustix::net::sockopt::set_socket_linger(socket(&stream), Some(Duration::ZERO));
                return;
            }
        }
        // Closing with unread bytes resets the connection, and a client that is still sending would never see why its
        // request was refused. Over TLS, the shutdown sends close_notify.
        let linger = timeout(LINGER_TIME, async {
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        });
        self.stopping.run_until_cancelled(linger).await;
    }

    async fn serve_requests(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        connection: &Connection,
        is_http_10: &AtomicBool,
    ) -> hyper::Result<()> {
        let service = service_fn(|request: Request<Incoming>| async move {
            is_http_10.store(request.version() == Version::HTTP_10, Ordering::Relaxed);
            let mut response = Arc::clone(&self.handler).respond(request, connection.clone()).await;
            if connection.place.semaphore().available_permits() == 0 {
                response
                    .headers_mut()
                    .insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        });
        let mut serving = pin!(self.settings.http.serve_connection(TokioIo::new(stream), service));
        if let Some(ended) = self.stopping.run_until_cancelled(serving.as_mut()).await {
            return ended;
        }
        serving.as_mut().graceful_shutdown();
        serving.await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use hyper::body::{Bytes, Frame};
    use tokio::io::AsyncReadExt as _;

    use super::*;

    struct Broken;

    impl Body for Broken {
        type Data = Bytes;
        type Error = io::Error;

        fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
            Poll::Ready(Some(Err(io::Error::other("the file cannot be read"))))
        }
    }

    impl Handler for Broken {
        type Body = Self;

        async fn respond(self: Arc<Self>, _: Request<Incoming>, _: Connection) -> Response<Self> {
            Response::new(Self)
        }
    }

    #[tokio::test]
    async fn a_broken_body_does_not_look_complete_in_http_10() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, minute) = (listener.local_addr().unwrap(), Duration::from_secs(60));
        let server = Server {
            http: http1::Builder::new(),
            tls: None,
            header_timeout: minute,
            send_timeout: minute,
            shutdown_timeout: minute,
            connections_max: 1,
            when_full: WhenFull::Wait,
        };
        let download = async {
            let mut socket = TcpStream::connect(address).await.unwrap();
            socket.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
            socket.read_to_end(&mut Vec::new()).await
        };
        let error = server.run(listener, Arc::new(Broken), download).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}
