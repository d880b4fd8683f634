//! Limits on simultaneous connections: on handshakes in progress, and on the connections of each role.
//!
//! Each role has a limit of its own, so that no number of clients keeps a chunkserver or an operator out. A connection
//! counts for a role once the peer has proved it, so no peer uses up another role's limit. Until then it counts as one
//! of the handshakes, and the oldest of these is cancelled when there are too many: silent sockets delay no other peer.
//! Within a role, [`Seats`] keeps one key from shutting out the others.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::seats::Seats;
use crate::error::{ErrorCode, WireError};
use crate::keys::{Identity, Role};
use crate::limits::{
    CHUNKSERVER_CONNECTIONS_MAX, CLIENT_CONNECTIONS_MAX, HANDSHAKES_MAX, MASTER_CONNECTIONS_MAX,
    OPERATOR_CONNECTIONS_MAX,
};

/// The machine's memory for each client that a server accepts by default. A connection's buffers take up to a quarter of it.
const MEMORY_PER_CLIENT: u64 = 1 << 20;

/// Handshakes in progress. A new one is never refused: the oldest is cancelled instead, because a working peer completes
/// its handshake long before.
#[derive(Debug, Default)]
pub struct Handshakes {
    /// The token that cancels each handshake, by its number.
    running: Arc<Mutex<BTreeMap<u64, CancellationToken>>>,
    begun: u64,
    uses_free_places: bool,
}

/// A handshake's place among those in progress, which is freed when this is dropped.
#[derive(Debug)]
pub(super) struct Handshake {
    /// Cancelled when the handshake must make way for a newer one.
    pub(super) cancelled: CancellationToken,
    number: u64,
    running: Arc<Mutex<BTreeMap<u64, CancellationToken>>>,
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.running.lock().remove(&self.number);
    }
}

impl Handshakes {
    /// Returns handshakes that may also use the places of clients that are not connected. All clients connect to a new
    /// leader at the same moment, and with few places they would cancel each other's handshakes.
    #[must_use]
    pub fn using_free_places() -> Self {
        Self {
            uses_free_places: true,
            ..Self::default()
        }
    }

    /// Begins a handshake, and cancels the oldest one if there is no place for it.
    pub(super) fn begin(&mut self, limiter: &ConnectionLimiter) -> Handshake {
        let free = limiter.seats.clients.lock().free();
        let places = HANDSHAKES_MAX + if self.uses_free_places { free } else { 0 };
        let mut running = self.running.lock();
        if running.len() >= places
            && let Some((_, oldest)) = running.pop_first()
        {
            oldest.cancel();
        }
        self.begun += 1;
        let cancelled = CancellationToken::new();
        running.insert(self.begun, cancelled.clone());
        Handshake {
            cancelled,
            number: self.begun,
            running: Arc::clone(&self.running),
        }
    }
}

/// The largest number of connections of each role.
pub type ConnectionLimits = ByRole<usize>;

/// One value for each role of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByRole<T> {
    /// That of clients.
    pub clients: T,
    /// That of operators.
    pub operators: T,
    /// That of chunkservers.
    pub chunkservers: T,
    /// That of masters.
    pub masters: T,
}

impl<T> ByRole<T> {
    /// Returns what `change` makes of each value.
    fn map<U>(self, change: impl Fn(T) -> U) -> ByRole<U> {
        ByRole {
            clients: change(self.clients),
            operators: change(self.operators),
            chunkservers: change(self.chunkservers),
            masters: change(self.masters),
        }
    }

    fn of(&self, role: Role) -> &T {
        match role {
            Role::Client => &self.clients,
            Role::Operator => &self.operators,
            Role::Chunkserver => &self.chunkservers,
            Role::Master => &self.masters,
        }
    }
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            clients: CLIENT_CONNECTIONS_MAX,
            operators: OPERATOR_CONNECTIONS_MAX,
            chunkservers: CHUNKSERVER_CONNECTIONS_MAX,
            masters: MASTER_CONNECTIONS_MAX,
        }
    }
}

impl ConnectionLimits {
    /// Returns the default limits for this machine. They are lower if the process may not open as many files.
    #[must_use]
    pub fn of_this_process() -> Self {
        Self::with_clients(None)
    }

    /// As [`Self::of_this_process`], with the number of `clients` from the server's configuration, if it has one.
    #[must_use]
    pub fn with_clients(clients: Option<NonZeroU32>) -> Self {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let by_memory = || size(crate::machine::memory_bytes() / MEMORY_PER_CLIENT).max(CLIENT_CONNECTIONS_MAX);
        let wanted = clients.map_or_else(by_memory, |clients| size(clients.get().into()));
        let limits = Self::within(files.map_or(usize::MAX, size), wanted);
        if clients.is_some() && limits.clients < wanted {
            tracing::warn!(
                accepted = limits.clients,
                help = "raise the limit on open files, for example with LimitNOFILE in the systemd unit",
                "this server cannot open enough files for its `client_connections` setting"
            );
        }
        limits
    }

    /// Returns the limits for a process that may have `files` files open, and that should accept `clients` clients. An
    /// eighth of the files is left for other uses. If there are too few, all roles get less in the same proportion.
    /// Clients beyond the usual number only get what the other roles leave.
    fn within(files: usize, clients: usize) -> Self {
        let total = |limits: Self| limits.clients + limits.operators + limits.chunkservers + limits.masters;
        let (usual, room) = (Self::default(), (files - files / 8).saturating_sub(HANDSHAKES_MAX));
        let all = total(usual);
        let fitting = usual.map(|seats| (seats * room.min(all) / all).max(1));
        Self {
            clients: clients.min(fitting.clients + room.saturating_sub(total(fitting))),
            ..fitting
        }
    }
}

/// Counts the connections of one server by role; clones share the counts.
#[derive(Debug, Clone)]
pub struct ConnectionLimiter {
    counts: ConnectionLimits,
    seats: ByRole<Arc<Mutex<Seats<Connection>>>>,
    refused: Arc<[AtomicU64; REFUSALS.len()]>,
}

/// Why peers are refused: their role has no connection left, or their handshake fails, as with a wrong key.
const REFUSALS: [&str; 2] = ["limit", "handshake"];

/// The right to have one connection, which ends when this is dropped.
#[derive(Debug)]
#[must_use = "dropping the permit releases the connection slot"]
pub struct ConnectionPermit {
    seats: Arc<Mutex<Seats<Connection>>>,
    key: String,
    number: u64,
}

impl ConnectionPermit {
    /// Names the connection that is closed if another key needs this seat.
    pub(super) fn use_for(&self, connection: &Connection) {
        self.seats.lock().occupy(&self.key, self.number, connection.clone());
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.seats.lock().release(&self.key, self.number);
    }
}

impl ConnectionLimiter {
    /// Returns a limiter that permits as many connections as `counts` says.
    #[must_use]
    pub fn new(counts: ConnectionLimits) -> Self {
        Self {
            counts,
            seats: counts.map(|count| Arc::new(Mutex::new(Seats::new(count)))),
            refused: Arc::default(),
        }
    }

    /// Returns the number of permits that connections of `role` hold.
    #[must_use]
    pub fn in_use(&self, role: Role) -> usize {
        self.counts.of(role) - self.seats.of(role).lock().free()
    }

    /// Counts a peer that was refused with `code`.
    pub(super) fn count_refusal(&self, code: ErrorCode) {
        self.refused[usize::from(code != ErrorCode::Busy)].fetch_add(1, Relaxed);
    }

    /// Returns how many peers were refused, for each reason.
    pub fn refusals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        REFUSALS
            .into_iter()
            .zip(self.refused.iter().map(|count| count.load(Relaxed)))
    }

    /// Returns a permit for a connection to `identity`, which the peer must have proved.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if the role of `identity` has no connection left.
    pub fn acquire(&self, identity: &Identity) -> Result<ConnectionPermit, WireError> {
        let (role, key) = (identity.role, identity.holder().id);
        let seats = Arc::clone(self.seats.of(role));
        let taken = seats.lock().take(&key);
        match taken {
            Some((number, displaced)) => {
                if let Some(connection) = displaced {
                    tracing::warn!(
                        peer = %connection.peer(),
                        "closing a connection of the key that has the most, because the server has no room for another key"
                    );
                    connection.close();
                }
                Ok(ConnectionPermit { seats, key, number })
            }
            None => Err(WireError::new(
                ErrorCode::Busy,
                format!(
                    "too many connections: the server has reached its limit of {} {role} connections and refused \
                     {identity}",
                    self.counts.of(role)
                ),
            )
            .help("close unused connections, or try again later")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(role: Role) -> Identity {
        Identity { role, id: "x".into() }
    }

    fn cancelled(handshakes: &[Handshake]) -> usize {
        handshakes.iter().filter(|one| one.cancelled.is_cancelled()).count()
    }

    #[test]
    fn the_oldest_handshake_gives_way() {
        let (mut handshakes, limiter) = (Handshakes::default(), ConnectionLimiter::new(ByRole::default()));
        let mut first: Vec<_> = (0..HANDSHAKES_MAX).map(|_| handshakes.begin(&limiter)).collect();
        // One that has ended makes room.
        first.remove(5);
        let _next = handshakes.begin(&limiter);
        assert_eq!(cancelled(&first), 0);
        let _last = handshakes.begin(&limiter);
        assert_eq!((cancelled(&first[..1]), cancelled(&first)), (1, 1));
    }

    #[test]
    fn all_clients_may_connect_at_once_but_use_no_more_sockets_than_before() {
        let limiter = ConnectionLimiter::new(ByRole::default());
        let connected: Vec<_> = (0..100).map(|_| limiter.acquire(&who(Role::Client)).unwrap()).collect();
        let places = CLIENT_CONNECTIONS_MAX - connected.len() + HANDSHAKES_MAX;
        let mut handshakes = Handshakes::using_free_places();
        let begun: Vec<_> = (0..places + 7).map(|_| handshakes.begin(&limiter)).collect();
        assert_eq!((cancelled(&begun[..7]), cancelled(&begun)), (7, 7));
    }

    #[test]
    fn each_role_has_its_own_seats_and_a_seat_comes_back() {
        let seats = ConnectionLimiter::new(ConnectionLimits {
            clients: 2,
            operators: 1,
            chunkservers: 1,
            masters: 1,
        });
        let taken = [who(Role::Client), who(Role::Client)].map(|client| seats.acquire(&client).unwrap());
        let refused = seats.acquire(&who(Role::Client)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::Busy);
        for role in [Role::Operator, Role::Chunkserver, Role::Master] {
            let one = seats.acquire(&who(role)).unwrap();
            assert!(seats.acquire(&who(role)).is_err());
            drop(one);
            assert!(seats.acquire(&who(role)).is_ok());
        }
        drop(taken);
        assert!(seats.acquire(&who(Role::Client)).is_ok());
    }

    #[test]
    fn few_files_mean_few_seats_of_every_role() {
        let counts = ConnectionLimits::default();
        assert_eq!(ConnectionLimits::within(1 << 20, counts.clients), counts);
        let few = ConnectionLimits::within(1024, 100_000);
        let all = few.clients + few.operators + few.chunkservers + few.masters;
        assert!(
            all + HANDSHAKES_MAX <= 1024 && few.clients > 100 && few.chunkservers > 100,
            "{few:?}"
        );
        assert!(ConnectionLimits::within(0, 1).chunkservers > 0);
    }

    #[test]
    fn more_clients_take_no_places_from_other_roles() {
        let with = |clients| ConnectionLimits {
            clients,
            ..ByRole::default()
        };
        assert_eq!(ConnectionLimits::within(usize::MAX, 100_000), with(100_000));
        assert_eq!(ConnectionLimits::within(20_000, 100_000), with(12_636));
        assert_eq!(ConnectionLimits::within(20_000, 3), with(3));
    }
}
