//! Sets the limits of the console's connections, and passes their requests to the routes.

use std::sync::Arc;
use std::time::Duration;

use gabion_http::{Acceptor, Connection, Handler, Server, WhenFull};
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use tokio::net::TcpListener;

use super::request::SILENCE_MAX;
use super::response::{self, Body, Response};
use crate::console::Console;
use crate::routes;

const HEADER_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECTIONS_MAX: usize = 2048;
const BUFFER_BYTES: usize = 256 << 10;
/// How long requests may continue after the console was asked to stop. Browsers resume the transfers that this cuts off.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves until `stop` has completed, and returns its result.
pub(crate) async fn run<T>(
    console: Arc<Console>,
    listener: TcpListener,
    tls: Option<Acceptor>,
    stop: impl Future<Output = T>,
) -> T {
    let mut http = http1::Builder::new();
    http.max_buf_size(BUFFER_BYTES);
    let requires_tls = tls.is_some();
    let server = Server {
        http,
        tls,
        header_timeout: HEADER_TIMEOUT,
        send_timeout: SILENCE_MAX,
        shutdown_timeout: SHUTDOWN_TIMEOUT,
        connections_max: CONNECTIONS_MAX,
        when_full: WhenFull::Wait,
    };
    server
        .run(listener, Arc::new(Port { console, requires_tls }), stop)
        .await
}

struct Port {
    console: Arc<Console>,
    requires_tls: bool,
}

impl Handler for Port {
    type Body = Body;

    async fn respond(self: Arc<Self>, request: hyper::Request<Incoming>, connection: Connection) -> Response {
        if self.requires_tls && !connection.is_secure {
            let advice = "This port serves HTTPS. Use an address that begins with https://.";
            return response::bytes(StatusCode::BAD_REQUEST, "text/plain", advice);
        }
        let is_change = !request.method().is_safe();
        let answer = Box::pin(routes::respond(Arc::clone(&self.console), request));
        if !is_change {
            return answer.await;
        }
        // A change of several steps must not end halfway because the browser has left.
        let failed = |_| {
            response::bytes(
                StatusCode::INTERNAL_SERVER_ERROR,
                "text/plain",
                "The console has failed.",
            )
        };
        connection.spawn(answer).await.unwrap_or_else(failed)
    }
}
