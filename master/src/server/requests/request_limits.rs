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
/// The maximum number of concurrent requests about file locks, leases and notices. A mount always has up to three.
const LOCK_REQUESTS_MAX: usize = 5 * HOLDERS_MAX;
/// The maximum number of listings that are read at once, for each core. Each has a thread, and some of them wait for the disk.
/// Hundreds of such threads would leave so little CPU time to the others that heartbeats would be seconds late.
const LISTINGS_PER_CORE: usize = 4;

/// How many more requests may be in progress, for clients, for chunkservers, for file locks and for listings.
#[derive(Debug)]
pub(crate) struct RequestLimits {
    clients: Arc<Semaphore>,
    servers: Arc<Semaphore>,
    pub(crate) locks: Arc<Semaphore>,
    pub(crate) listings: Arc<Semaphore>,
}

impl Default for RequestLimits {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            clients: Arc::new(Semaphore::new(CLIENT_REQUESTS_MAX)),
            servers: Arc::new(Semaphore::new(SERVER_REQUESTS_MAX)),
            locks: Arc::new(Semaphore::new(LOCK_REQUESTS_MAX)),
            listings: Arc::new(Semaphore::new(LISTINGS_PER_CORE * cores)),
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
