//! One peer's connection, which is dialed once for all callers.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use gabion_protocol::net::{Connection, Dialing};
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::Mutex;

/// The usual time limit for dialing. Callers wait less; dialing continues without them, so that a distant peer is reached
/// in the end.
pub(crate) const DIAL: Duration = Duration::from_secs(3);

type Dialed = Shared<BoxFuture<'static, Result<Connection, WireError>>>;

/// What has become of the last attempt to connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// There was no attempt, it is still in progress, or its connection is retired or has lost its path.
    Unknown,
    Open,
    Closed,
    Failed,
}

/// A connection that is made when it is first needed, and again when it has ended or is retired.
#[derive(Debug, Default)]
pub(crate) struct CachedConnection {
    dialed: Mutex<Option<Dialed>>,
    /// Number of calls of [`Self::close_if_idle`] since the connection was last used.
    idle_checks: AtomicU32,
}

impl CachedConnection {
    /// Returns the last attempt to connect if it is still useful, and otherwise starts `dial`.
    pub(crate) fn connection_by(&self, dial: impl FnOnce() -> Dialing<'static>) -> Dialed {
        let mut link = self.dialed.lock();
        self.idle_checks.store(0, Ordering::Relaxed);
        match link.as_ref().filter(|dialed| is_useful(dialed)) {
            Some(dialed) => dialed.clone(),
            None => {
                let dialed = link.insert(start(dial()));
                // This records the result even if all callers give up, so that a later one does not get a stale error.
                tokio::spawn(dialed.clone());
                dialed.clone()
            }
        }
    }

    /// Returns the connection if it is open. It never dials.
    pub(crate) fn current(&self) -> Option<Connection> {
        let link = self.dialed.lock();
        link.as_ref()?
            .peek()?
            .as_ref()
            .ok()
            .filter(|connection| !connection.is_retired())
            .cloned()
    }

    pub(crate) fn state(&self) -> LinkState {
        match self.dialed.lock().as_ref().and_then(Shared::peek) {
            Some(Ok(connection)) if !connection.is_retired() => LinkState::Open,
            Some(Ok(connection)) if connection.is_welcome() == Some(false) => LinkState::Failed,
            Some(Ok(connection)) if connection.is_closed() && !connection.is_broken() => LinkState::Closed,
            Some(Err(_)) => LinkState::Failed,
            Some(Ok(_)) | None => LinkState::Unknown,
        }
    }

    /// Gives the connection up if it has not been used during the last `checks` intervals between calls of this function.
    pub(crate) fn close_if_idle(&self, checks: u32) {
        let mut link = self.dialed.lock();
        let Some(dialed) = link.as_ref().and_then(Shared::peek) else {
            return;
        };
        if dialed.as_ref().is_ok_and(Connection::is_shared) {
            self.idle_checks.store(0, Ordering::Relaxed);
        } else if self.idle_checks.fetch_add(1, Ordering::Relaxed) >= checks {
            // The connection ends with its last clone.
            *link = None;
        }
    }

    /// Closes the connection, if there is one.
    pub(crate) fn close(&self) {
        if let Some(Ok(connection)) = self.dialed.lock().take().and_then(|dialed| dialed.peek().cloned()) {
            connection.close();
        }
    }
}

fn is_useful(dialed: &Dialed) -> bool {
    match dialed.peek() {
        None => true,
        Some(Ok(connection)) => !connection.is_retired(),
        Some(Err(_)) => false,
    }
}

fn start(dialing: Dialing<'static>) -> Dialed {
    let task = tokio::spawn(dialing);
    async move {
        task.await.unwrap_or_else(|error| {
            Err(WireError::new(
                ErrorCode::Internal,
                format!("the connection attempt was aborted: {error}"),
            ))
        })
    }
    .boxed()
    .shared()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gabion_protocol::hello::Target;
    use gabion_protocol::keys::{Identity, Key, Role};
    use gabion_protocol::net::{Acceptor, Dialer, TlsPolicy, accept, dial};
    use gabion_protocol::{ClusterId, Incarnation};

    use super::*;

    #[gabion_simulated_kernel::test]
    async fn only_an_idle_connection_is_closed_and_the_next_use_opens_another() {
        let (cluster, key, role) = (ClusterId([1; 16]), Key::random(), Role::Chunkserver);
        let identity = |role| Identity { role, id: "x".into() };
        let dialer = Dialer {
            cluster,
            identity: identity(Role::Client),
            boot: 0,
            incarnation: Incarnation::random(),
            key: key.clone(),
            ticket: None,
            target: Target { role, id: None },
            tls: TlsPolicy::default(),
        };
        let acceptor = Acceptor {
            cluster,
            identity: identity(role),
            boot: 1,
            incarnation: Incarnation::random(),
            admit: Arc::new(move |_| Ok(key.clone())),
            check: None,
            tls: TlsPolicy::default(),
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, link) = (listener.local_addr().unwrap().to_string(), CachedConnection::default());
        let connect = async || {
            let (address, dialer) = (address.clone(), dialer.clone());
            let dialed = link.connection_by(|| Box::pin(async move { dial(&address, &dialer, DIAL).await }));
            dialed.await.unwrap()
        };
        let serve = async || accept(listener.accept().await.unwrap().0, &acceptor).await.unwrap();
        let is_kept_after = |checks| {
            (0..checks).for_each(|_| link.close_if_idle(2));
            link.dialed.lock().is_some()
        };
        let (in_use, (served, _incoming)) = tokio::join!(connect(), serve());
        assert!(is_kept_after(10), "a long transfer uses it");
        drop(in_use);
        assert!(is_kept_after(2));
        drop(connect().await);
        assert!(is_kept_after(2), "it was used in between");
        assert!(!is_kept_after(1));
        served.closed().await;
        let (again, _served) = tokio::join!(connect(), serve());
        assert!(!again.is_closed());
    }
}
