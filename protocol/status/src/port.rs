//! Listens for HTTP, and limits what connections may take.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use gabion_http::Acceptor;
use gabion_protocol::{ErrorCode, WireError};
use tokio::net::TcpListener;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::access::is_loopback;
use crate::connection;
use crate::routes::Site;
use crate::settings::HttpSettings;
use crate::source::Source;

/// Most connections at a time, including those in a TLS handshake. One more ends the oldest, so that silent sockets cannot keep
/// a probe out.
const CONNECTIONS_MAX: usize = 64;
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
    /// As [`HttpSettings::check`], except that a certificate's dates do not matter. [`ErrorCode::Busy`] if an address that was
    /// set cannot be bound. For the default address that is only a warning: a port that no operator asked for must not keep a
    /// server from starting.
    pub async fn open(settings: &HttpSettings<'_>) -> Result<Self, WireError> {
        let access = settings.access()?;
        let https = match settings.certificate_files()? {
            Some(files) => Some(Acceptor::open(files).await?),
            None => None,
        };
        let mut port = Self {
            site: Arc::new(Site::new(settings.name.clone(), access, https)),
            tasks: TaskTracker::new(),
            accepting: None,
        };
        let Some(address) = settings.address() else {
            return Ok(port);
        };
        let help = "set `http` to a local address with an unused port, or to \"\" to disable the HTTP port";
        match TcpListener::bind(&address).await {
            Ok(listener) => {
                let scheme = if port.site.https.is_some() { "https" } else { "http" };
                tracing::info!("serving the status page and metrics at {scheme}://{address}/");
                if port.site.https.is_none() && !is_loopback(&address) {
                    tracing::warn!(
                        "the HTTP port is not encrypted, so anyone who can capture network traffic can read the access \
                         token; set http_certificate and http_private_key to use HTTPS"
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
                let site = Arc::clone(&site);
                let serving = tasks.spawn(async move { connection::serve(socket, &site).await });
                connections.push_front(AbortOnDropHandle::new(serving));
                connections.truncate(CONNECTIONS_MAX);
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
