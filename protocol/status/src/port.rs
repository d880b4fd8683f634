//! Opens the HTTP port, and sets the limits of its connections.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use gabion_http::{Acceptor, Connection, Handler, Server, WhenFull};
use gabion_protocol::{ErrorCode, WireError};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::access::{Access, is_loopback};
use crate::routes::{Scope, Site, line};
use crate::settings::HttpSettings;
use crate::source::Source;

const CONNECTIONS_MAX: usize = 64;
/// The most bytes in the headers of a request. Browsers send the cookies of all other programs on localhost too.
const HEADER_BYTES_MAX: usize = 32 << 10;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time to compute a response, and the longest pause in sending it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A server's HTTP port, which closes when this is dropped.
#[derive(Debug)]
pub struct HttpPort {
    site: Arc<Site>,
    stop: CancellationToken,
    serving: Option<AbortOnDropHandle<()>>,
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
            site: Arc::new(Site::new(settings.name.clone(), access, https, settings.allows_http)),
            stop: CancellationToken::new(),
            serving: None,
        };
        let Some(address) = settings.address() else {
            return Ok(port);
        };
        let help = "set `http` to a local address with an unused port, or to \"\" to disable the HTTP port";
        match TcpListener::bind(&address).await {
            Ok(listener) => {
                let scheme = if port.site.https.is_some() { "https" } else { "http" };
                tracing::info!("serving the status page and metrics at {scheme}://{address}/");
                if port.site.https.is_none() && !settings.allows_http && !is_loopback(&address) {
                    tracing::warn!(
                        "the HTTP port is not encrypted, so other machines get only the probes; set http_certificate and \
                         http_private_key, or allow_http if you trust the network"
                    );
                }
                let server = Server {
                    http: http_options(),
                    tls: port.site.https.clone(),
                    header_timeout: HEADER_TIMEOUT,
                    send_timeout: RESPONSE_TIMEOUT,
                    shutdown_timeout: RESPONSE_TIMEOUT,
                    connections_max: CONNECTIONS_MAX,
                    when_full: WhenFull::CloseOldest,
                };
                let serving = server.run(listener, Arc::clone(&port.site), port.stop.clone().cancelled_owned());
                port.serving = Some(AbortOnDropHandle::new(tokio::spawn(serving)));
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
        self.stop.cancel();
        if let Some(serving) = self.serving {
            // The task fails only by a panic, which has been reported.
            let _ = serving.await;
        }
    }
}

/// Returns the options for connections that carry a single request.
fn http_options() -> http1::Builder {
    let mut http = http1::Builder::new();
    http.max_buf_size(HEADER_BYTES_MAX).keep_alive(false).half_close(true);
    http
}

impl Handler for Site {
    type Body = Full<Bytes>;

    async fn respond(self: Arc<Self>, request: Request<Incoming>, connection: Connection) -> Response<Self::Body> {
        let scope = match connection.is_secure {
            true => Scope::Everything,
            false => self.plain_scope(connection.address),
        };
        let (head, _) = request.into_parts();
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, self.answer(&head, scope)).await;
        answer.unwrap_or_else(|_| line(StatusCode::SERVICE_UNAVAILABLE, "the request timed out"))
    }
}

/// Returns what the server `m1`, which requires `token` and is still starting, sends to a client that sends `request`. This is
/// the entry point for fuzzing.
pub async fn respond_in_memory(token: Option<&str>, request: &[u8]) -> Vec<u8> {
    let access = token.map_or(Access::ThisMachine, Access::by_token);
    let (site, mut response) = (&Site::new("m1".to_owned(), access, None, false), Vec::new());
    let service = service_fn(|request: Request<Incoming>| {
        let (head, _) = request.into_parts();
        async move { Ok::<_, Infallible>(site.answer(&head, Scope::Everything).await) }
    });
    let stream = TokioIo::new(tokio::io::join(request, &mut response));
    // After a malformed request, the response is whatever was sent before the failure.
    let _ = http_options().serve_connection(stream, service).await;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_machines_get_more_than_probes_without_https_only_on_request() {
        let status = |allows_http, from: &str, path: &str| {
            let site = Site::new("m1".to_owned(), Access::by_token("0123456789abcdef"), None, allows_http);
            let (head, ()) = Request::get(path).body(()).unwrap().into_parts();
            let answer = site.answer(&head, site.plain_scope(from.parse().unwrap()));
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            match std::pin::pin!(answer).poll(&mut context) {
                std::task::Poll::Ready(response) => response.status(),
                std::task::Poll::Pending => panic!("the answer needs no waiting"),
            }
        };
        for path in ["/", "/metrics", "/health"] {
            // Only the status 401 makes a browser ask for the token.
            assert_eq!(status(false, "192.0.2.1", path), StatusCode::BAD_REQUEST);
            assert_eq!(status(true, "192.0.2.1", path), StatusCode::UNAUTHORIZED);
            for local in ["127.0.0.9", "::1", "::ffff:127.0.0.1"] {
                assert_eq!(status(false, local, path), StatusCode::UNAUTHORIZED);
            }
        }
        assert_eq!(status(false, "192.0.2.1", "/live"), StatusCode::OK);
    }
}
