//! One peer's connection, which is dialed once for all callers.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use gabion_protocol::net::{Connection, Dialer, dial};
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::Mutex;

/// Longest time to dial. Callers wait less; dialing continues without them, so that a distant peer is reached in the
/// end.
const DIAL: Duration = Duration::from_secs(3);

type Dialed = Shared<BoxFuture<'static, Result<Connection, WireError>>>;

/// A connection that is made when it is first needed, and again when it has ended or is retired.
#[derive(Debug, Default)]
pub(crate) struct CachedConnection(Mutex<Option<Dialed>>);

impl CachedConnection {
    /// Returns the connection, and dials `address` if there is none.
    pub(crate) async fn connection(
        &self,
        address: &str,
        dialer: impl FnOnce() -> Dialer,
    ) -> Result<Connection, WireError> {
        let dialed = {
            let mut link = self.0.lock();
            match link.as_ref().filter(|dialed| is_useful(dialed)) {
                Some(dialed) => dialed.clone(),
                None => link.insert(start(address.to_owned(), dialer())).clone(),
            }
        };
        dialed.await
    }

    /// Closes the connection, if there is one.
    pub(crate) fn close(&self) {
        if let Some(Ok(connection)) = self.0.lock().take().and_then(|dialed| dialed.peek().cloned()) {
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

fn start(address: String, dialer: Dialer) -> Dialed {
    let task = tokio::spawn(async move { dial(&address, &dialer, DIAL).await });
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
