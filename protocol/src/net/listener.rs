//! Accepts the connections of a server, within its limits.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use super::connection::{Connection, Incoming};
use super::connection_limits::{ConnectionLimiter, ConnectionPermit, Handshakes};
use super::handshake::{Accepted, Acceptor, accept_if};
use crate::error::{ErrorCode, WireError};

/// Wait after a failure to accept a connection. Its cause is mostly a lack of file descriptors, and no event tells
/// when there are some again.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Lets as many connections wait for `listener` as the kernel allows (`net.core.somaxconn`). The kernel ignores those that do
/// not fit, and their peers try again only after a second.
pub fn lengthen_queue(listener: &TcpListener) {
    if let Err(error) = rustix::net::listen(listener, i32::MAX) {
        tracing::warn!(%error, "cannot lengthen the queue of incoming connections");
    }
}

/// Returns the next socket of `listener` with the peer's address. After a failure it warns and tries again. Cancel-safe.
pub async fn next_socket(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "cannot accept a connection"),
        }
        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

/// A connection that is being accepted. It must be closed before its permit is dropped.
pub type Accepting<T = (Connection, Incoming, ConnectionPermit)> =
    Pin<Box<dyn Future<Output = Result<T, WireError>> + Send>>;

impl Handshakes {
    /// Returns the handshake with the peer of `socket`, which the task of that connection awaits.
    ///
    /// # Errors
    /// It fails as [`accept`](super::accept) does, and with [`ErrorCode::Busy`] if `limiter` has no connection left for the
    /// peer's role, or if a newer handshake has taken its place.
    pub fn accept(&mut self, socket: TcpStream, acceptor: &Acceptor, limiter: &ConnectionLimiter) -> Accepting {
        let accepting = self.run(socket, acceptor, limiter, false);
        Box::pin(async move {
            let (accepted, permit) = accepting.await?;
            let (connection, incoming) = accepted.into_connection()?;
            Ok((connection, incoming, permit))
        })
    }

    /// Does what [`Self::accept`] does, for a master. The peer may also come through a relay, or ask for one.
    ///
    /// # Errors
    /// As [`Self::accept`].
    pub fn accept_or_relay(
        &mut self,
        socket: TcpStream,
        acceptor: &Acceptor,
        limiter: &ConnectionLimiter,
    ) -> Accepting<(Accepted, ConnectionPermit)> {
        self.run(socket, acceptor, limiter, true)
    }

    fn run(
        &mut self,
        socket: TcpStream,
        acceptor: &Acceptor,
        limiter: &ConnectionLimiter,
        relays: bool,
    ) -> Accepting<(Accepted, ConnectionPermit)> {
        let (handshake, acceptor, limiter) = (self.begin(limiter), acceptor.clone(), limiter.clone());
        Box::pin(async move {
            let accepting = accept_if(socket, &acceptor, relays, |identity| limiter.acquire(identity));
            let ended = handshake.cancelled.run_until_cancelled(accepting).await;
            drop(handshake);
            match ended {
                Some(accepted) => {
                    let (accepted, permit) = accepted.inspect_err(|error| limiter.count_refusal(error.code))?;
                    if let Accepted::Connection(connection, _) = &accepted {
                        permit.use_for(connection);
                    }
                    Ok((accepted, permit))
                }
                None => Err(WireError::new(
                    ErrorCode::Busy,
                    "the handshake was aborted because too many handshakes are in progress",
                )),
            }
        })
    }
}
