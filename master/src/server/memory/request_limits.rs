//! Limits for the requests that are under way at one time. Requests of chunkservers have a limit of their own, so that no number
//! of clients can make a living chunkserver look lost. So do requests about file locks, which spend most of their time waiting.

use std::sync::Arc;

use gabion_protocol::keys::Role;
use gabion_protocol::limits::HOLDERS_MAX;
use tokio::sync::Semaphore;

/// The maximum number of concurrent requests of all clients: this bounds their memory to some hundred MiB at worst.
const CLIENT_REQUESTS_MAX: usize = 4096;
/// The maximum number of concurrent requests of all chunkservers.
const SERVER_REQUESTS_MAX: usize = 4096;
/// The maximum number of concurrent requests about file locks and notices. A mount always has up to two.
const LOCK_REQUESTS_MAX: usize = 5 * HOLDERS_MAX;

/// How many more requests may be in progress, for clients, for chunkservers and for file locks.
#[derive(Debug)]
pub(crate) struct RequestLimits {
    clients: Arc<Semaphore>,
    servers: Arc<Semaphore>,
    pub(crate) locks: Arc<Semaphore>,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            clients: Arc::new(Semaphore::new(CLIENT_REQUESTS_MAX)),
            servers: Arc::new(Semaphore::new(SERVER_REQUESTS_MAX)),
            locks: Arc::new(Semaphore::new(LOCK_REQUESTS_MAX)),
        }
    }
}

impl RequestLimits {
    /// Returns the limit for the requests of peers with `role`.
    pub(crate) fn of(&self, role: Role) -> &Arc<Semaphore> {
        match role {
            Role::Chunkserver => &self.servers,
            Role::Client | Role::Operator | Role::Master => &self.clients,
        }
    }
}
