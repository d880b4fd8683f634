//! Listens for HTTP, and limits what connections may take.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::{ErrorCode, WireError};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::access::is_loopback;
use crate::routes::Site;
use crate::settings::HttpSettings;
use crate::source::Source;

/// Most connections at a time. One more ends the oldest, so that silent sockets cannot keep a probe out.
const CONNECTIONS_MAX: usize = 64;
/// Largest header of a request. Browsers send along the cookies of all other programs on localhost.
const HEADER_BYTES_MAX: usize = 32 << 10;
/// Longest wait for the header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest life of a connection, which carries one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Wait after a failure to accept: mostly file descriptors are lacking, and no event tells when there are some again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A server's HTTP port, which closes when this is dropped.
#[derive(Debug)]
pub struct HttpPort {
    site: Arc<Site>,
    tasks: TaskTracker,
    accepting: Option<AbortOnDropHandle<()>>,
}

impl HttpPort {
    /// Begins to answer, on the current runtime. Until [`Self::show`] the server is alive and not ready, so that a supervisor
    /// does not end one that reads a long log.
    ///
    /// # Errors
    /// As [`HttpSettings::check`]; [`ErrorCode::Busy`] if an address that was set cannot be bound. For the default address that
    /// is only a warning: a port that no operator asked for must not keep a server from starting.
    pub async fn open(settings: &HttpSettings<'_>) -> Result<Self, WireError> {
        let mut port = Self {
            site: Arc::new(Site::new(settings.name.clone(), settings.access()?)),
            tasks: TaskTracker::new(),
            accepting: None,
        };
        let Some(address) = settings.address() else {
            return Ok(port);
        };
        let help = "set `http` to a local address with an unused port, or to \"\" to disable the HTTP port";
        match TcpListener::bind(&address).await {
            Ok(listener) => {
                tracing::info!("serving the status page and metrics at http://{address}/");
                if !is_loopback(&address) {
                    tracing::warn!(
                        "the HTTP port is not encrypted, so anyone who can capture network traffic can read the access \
                         token"
                    );
                }
                let accepting = accept_all(listener, Arc::clone(&port.site), port.tasks.clone());
                port.accepting = Some(AbortOnDropHandle::new(port.tasks.spawn(accepting)));
            }
            Err(error) if settings.http.is_none() => {
                tracing::warn!(address, %error, "cannot bind the HTTP port, so this server has no status page or \
                                                 metrics; {help}");
            }
            Err(error) => {
                let message = format!("cannot listen on {address} (the `http` setting): {error}");
                return Err(WireError::new(ErrorCode::Busy, message).help(help));
            }
        }
        Ok(port)
    }

    /// Answers from `source` from now on. Later calls do nothing.
    pub fn show(&self, source: impl Source + 'static) {
        self.site.source.get_or_init(|| Box::new(source));
    }

    /// Closes the port, and waits until no request uses the source any more.
    pub async fn close(self) {
        drop(self.accepting);
        self.tasks.close();
        self.tasks.wait().await;
    }
}

async fn accept_all(listener: TcpListener, site: Arc<Site>, tasks: TaskTracker) {
    let mut connections = VecDeque::<AbortOnDropHandle<()>>::new();
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                connections.retain(|connection| !connection.is_finished());
                connections.push_front(AbortOnDropHandle::new(tasks.spawn(serve(socket, Arc::clone(&site)))));
                connections.truncate(CONNECTIONS_MAX);
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve(socket: TcpStream, site: Arc<Site>) {
    let site = &*site;
    let answer = service_fn(|request: hyper::Request<_>| {
        let (head, _) = request.into_parts();
        async move { Ok::<_, Infallible>(site.answer(&head).await) }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        .keep_alive(false)
        .half_close(true)
        .serve_connection(TokioIo::new(socket), answer);
    if let Ok(Err(error)) = tokio::time::timeout(CONNECTION_TIMEOUT, serving).await {
        tracing::debug!(%error, "an HTTP connection failed");
    }
}
