//! HTTP and HTTPS connections: how many there are, how long they may stall, and how they end.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_http::Acceptor;
use gabion_protocol::net::next_socket;

use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONNECTION, CONTENT_SECURITY_POLICY, EXPECT, HeaderValue, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};

use s3s::{Body, HttpResponse, S3Error, S3Result, s3_error};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::documents::xml_output;
use crate::http::proxies::{self, Peer};
use crate::http::request::{self, RequestState};
use crate::http::{normalize, probes, response};
use crate::memory::CONNECTION_BYTES;
use crate::pipeline::dispatch::Dispatcher;
use crate::{errors, store};

/// How long running requests may take after the gateway was told to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long bytes are discarded that arrive after the last response.
const LINGER_TIME: Duration = Duration::from_secs(5);
/// The most headers in a request. The 2 KiB of user metadata that S3 allows can be spread over hundreds.
const HEADERS_MAX: usize = 1000;

/// The HTTP server of a gateway.
pub(crate) struct Server {
    dispatcher: Dispatcher,
    /// `None` if the gateway speaks plain HTTP.
    tls: Option<Acceptor>,
    client_timeout: Duration,
    connections: Arc<Semaphore>,
    stopping: CancellationToken,
    /// The connections, and the changes that are running.
    tasks: TaskTracker,
}

impl Server {
    pub(crate) fn new(
        dispatcher: Dispatcher,
        tls: Option<Acceptor>,
        client_timeout: Duration,
        connections: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            dispatcher,
            tls,
            client_timeout,
            connections: Arc::new(Semaphore::new(connections)),
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
        })
    }

    /// Serves until `stop` is ready, lets running requests finish, and returns the output of `stop`.
    pub(crate) async fn run<T>(self: Arc<Self>, listener: TcpListener, stop: impl Future<Output = T>) -> T {
        let stopped = tokio::select! {
            stopped = stop => stopped,
            never = self.accept_all(listener) => match never {},
        };
        self.stopping.cancel();
        self.tasks.close();
        if timeout(SHUTDOWN_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!(
                tasks = self.tasks.len(),
                "shutting down with requests still in progress"
            );
        }
        stopped
    }

    async fn accept_all(self: &Arc<Self>, listener: TcpListener) -> Infallible {
        loop {
            let (socket, address) = next_socket(&listener).await;
            let permit = Arc::clone(&self.connections).acquire_owned().await;
            let server = Arc::clone(self);
            self.tasks.spawn(async move {
                server.serve_connection(socket, address.ip().to_canonical()).await;
                drop(permit);
            });
        }
    }

    async fn serve_connection(self: &Arc<Self>, socket: TcpStream, address: IpAddr) {
        let peer = |is_secure| Peer { address, is_secure };
        // Both fail only for a connection that has ended. With the second, the kernel ends one whose client does not
        // take its response.
        let _ = socket.set_nodelay(true);
        let timeout_ms = self.client_timeout.as_millis().min(i32::MAX as u128) as u32;
        let _ = rustix::net::sockopt::set_tcp_user_timeout(&socket, timeout_ms);
        let Some(tls) = &self.tls else {
            return self.serve_stream(socket, peer(false)).await;
        };
        let handshake = timeout(self.client_timeout, async {
            match gabion_http::client_speaks_tls(&socket, self.client_timeout).await? {
                true => tls.accept(socket, self.client_timeout).await.map(Ok),
                false => Ok(Err(socket)),
            }
        });
        match self.stopping.run_until_cancelled(Box::pin(handshake)).await {
            Some(Ok(Ok(Ok(stream)))) => Box::pin(self.serve_stream(stream, peer(true))).await,
            // Its requests are refused, with an error that its user can understand.
            Some(Ok(Ok(Err(plain)))) => self.serve_stream(plain, peer(false)).await,
            Some(Ok(Err(error))) => tracing::debug!(%error, "TLS handshake failed"),
            Some(Err(_)) => tracing::debug!("TLS handshake timed out"),
            None => {}
        }
    }

    async fn serve_stream(self: &Arc<Self>, mut socket: impl AsyncRead + AsyncWrite + Unpin, peer: Peer) {
        if let Err(error) = self.serve_requests(&mut socket, peer).await {
            tracing::debug!(%error, "connection closed with an error");
        }
        // Closing with unread bytes resets the connection, and a client that is still sending would never see why its
        // request was refused. Over TLS, the shutdown sends close_notify.
        let linger = timeout(LINGER_TIME, async {
            socket.shutdown().await?;
            tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
        });
        self.stopping.run_until_cancelled(linger).await;
    }

    async fn serve_requests(
        self: &Arc<Self>,
        socket: impl AsyncRead + AsyncWrite + Unpin,
        peer: Peer,
    ) -> hyper::Result<()> {
        let service = service_fn(|request| async move { Ok::<_, Infallible>(self.respond(request, peer).await) });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.client_timeout)
            .max_headers(HEADERS_MAX)
            .max_buf_size(CONNECTION_BYTES)
            .serve_connection(TokioIo::new(socket), service);
        let mut connection = pin!(connection);
        if let Some(ended) = self.stopping.run_until_cancelled(connection.as_mut()).await {
            return ended;
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    }

    async fn respond(self: &Arc<Self>, request: Request<Incoming>, peer: Peer) -> HttpResponse {
        let id = store::random_hex::<8>().unwrap_or_default();
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let announces_body = !request.body().is_end_stream() || request.headers().contains_key(EXPECT);
        let origin = request.headers().get(ORIGIN).cloned();
        let client = proxies::client(&self.dispatcher.trusted_proxies, peer, request.headers());
        let state = Arc::new(RequestState::new(*client.as_ref().unwrap_or(&peer)));
        let answered = match client {
            Err(error) => Err(error),
            Ok(_) if method.is_safe() => Box::pin(self.call(request, peer, &state)).await,
            Ok(_) => self.call_detached(request, peer, Arc::clone(&state)).await,
        };
        let (path, region) = (uri.path(), &self.dispatcher.gateway.region);
        let mut response = answered.unwrap_or_else(|error| errors::response(&error, path, &id, region));
        xml_output::escape_controls(&mut response);
        forbid_active_content(&mut response);
        if let Some(settings) = state.settings.get().filter(|_| method != Method::OPTIONS) {
            let origin = origin.as_ref().and_then(|origin| origin.to_str().ok());
            settings
                .cors
                .add_headers(origin, method.as_str(), response.headers_mut());
        }
        // The query is left out: it may hold a signature.
        let (status, operation) = (response.status(), state.operation.get().copied());
        let client = state.client.address;
        if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED {
            let error = response.body().bytes().unwrap_or_default();
            tracing::warn!(id, %client, %method, path, operation, %status, error = ?String::from_utf8_lossy(&error), "request failed");
        } else {
            tracing::debug!(id, %client, %method, path, operation, %status, "request");
        }
        let headers = response.headers_mut();
        headers.insert("x-amz-request-id", id.parse().expect("hexadecimal digits"));
        // What follows an unread body is no request. At the limit of connections, clients have to take turns.
        if (announces_body && !state.is_body_read()) || self.connections.available_permits() == 0 {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // The body owns the state, so that the request counts as running until its response is sent.
        response.map(|body| {
            Body::http_body(body.map_err(move |error| {
                let _running = &state;
                tracing::warn!(id, %error, "response aborted");
                error
            }))
        })
    }

    /// Runs a change in a task of its own, because hyper drops the future of a request whose client disconnects. A change
    /// may take several steps, so it continues once it has been admitted. One that is still waiting is abandoned.
    async fn call_detached(
        self: &Arc<Self>,
        request: Request<Incoming>,
        peer: Peer,
        state: Arc<RequestState>,
    ) -> S3Result<HttpResponse> {
        let (server, disconnected) = (Arc::clone(self), CancellationToken::new());
        let _connected = disconnected.clone().drop_guard();
        let task = self.tasks.spawn(async move {
            let mut call = Box::pin(server.call(request, peer, &state));
            match disconnected.run_until_cancelled(&mut call).await {
                Some(answered) => answered,
                None if state.place.get().is_some() => call.await,
                None => Err(s3_error!(RequestTimeout, "The client has disconnected.")),
            }
        });
        task.await.map_err(S3Error::internal_error)?
    }

    async fn call(&self, request: Request<Incoming>, peer: Peer, state: &Arc<RequestState>) -> S3Result<HttpResponse> {
        let (mut head, body) = request.into_parts();
        if let Some(answer) = probes::answer(&head, &self.dispatcher.gateway.store).await {
            return answer;
        }
        if self.tls.is_some() && !peer.is_secure {
            return Err(s3_error!(
                InvalidRequest,
                "This port serves HTTPS. Use an endpoint that begins with https://."
            ));
        }
        head.headers = normalize::headers(&head.headers);
        self.dispatcher.prepare_cors(&head, state).await?;
        // A browser never signs a preflight request.
        if head.method == Method::OPTIONS {
            let settings = state.settings.get().cloned().unwrap_or_default();
            return settings.cors.preflight(&head.headers).map(response::with_headers);
        }
        let body = request::guard_body(body, self.client_timeout, Arc::clone(state));
        self.dispatcher.call(head, body, Arc::clone(state)).await
    }
}

/// Tells browsers that a document of the gateway's own, which may repeat names from the request, is never a page. The
/// bytes of an object are a stream, and keep the headers with which they were stored.
fn forbid_active_content(response: &mut HttpResponse) {
    if response.body().bytes().is_some_and(|document| !document.is_empty()) {
        let headers = response.headers_mut();
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(
            CONTENT_SECURITY_POLICY,
            HeaderValue::from_static("script-src 'none'; object-src 'none'"),
        );
    }
}
