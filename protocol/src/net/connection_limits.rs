//! Limits on simultaneous connections: on handshakes in progress, and on the connections of each role.
//!
//! Each role has a limit of its own, so that no number of clients keeps a chunkserver or an operator out. A connection
//! counts for a role once the peer has proved it, so no peer uses up another role's limit. Until then it counts as one
//! of few handshakes, and the oldest of these is cancelled when there are too many: silent sockets delay no other peer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::error::{ErrorCode, WireError};
use crate::keys::{Identity, Role};
use crate::limits::{
    CHUNKSERVER_CONNECTIONS_MAX, CLIENT_CONNECTIONS_MAX, HANDSHAKES_MAX, MASTER_CONNECTIONS_MAX,
    OPERATOR_CONNECTIONS_MAX,
};

/// Handshakes in progress, the oldest first. A new one is never refused: the oldest is cancelled instead, because a
/// working peer completes its handshake long before.
#[derive(Debug, Default)]
pub struct Handshakes(VecDeque<CancellationToken>);

impl Handshakes {
    /// Returns the token of a new handshake, which is cancelled when the handshake must end. The caller cancels it when
    /// the handshake has ended by itself.
    pub(super) fn begin(&mut self) -> CancellationToken {
        if self.0.len() >= HANDSHAKES_MAX {
            self.0.retain(|running| !running.is_cancelled());
        }
        if self.0.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.0.pop_front()
        {
            oldest.cancel();
        }
        let handshake = CancellationToken::new();
        self.0.push_back(handshake.clone());
        handshake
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
    /// Returns the default limits, or lower ones where the process may not open as many files: an eighth of these is
    /// left for other use.
    #[must_use]
    pub fn of_this_process() -> Self {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        Self::default().within(limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX)))
    }

    /// Returns limits in the same proportions for a process that may have `files` files open.
    fn within(self, files: usize) -> Self {
        let all = self.clients + self.operators + self.chunkservers + self.masters;
        let room = (files - files / 8).saturating_sub(HANDSHAKES_MAX);
        if all <= room {
            return self;
        }
        self.map(|seats| (seats * room / all).max(1))
    }
}

/// Counts the connections of one server by role; clones share the counts.
#[derive(Debug, Clone)]
pub struct ConnectionLimiter {
    counts: ConnectionLimits,
    permits: ByRole<Arc<Semaphore>>,
    refused: Arc<[AtomicU64; REFUSALS.len()]>,
}

/// Why peers are refused: their role has no connection left, or their handshake fails, as with a wrong key.
const REFUSALS: [&str; 2] = ["limit", "handshake"];

/// The right to have one connection, which ends when this is dropped.
#[derive(Debug)]
#[must_use = "dropping the permit releases the connection slot"]
pub struct ConnectionPermit {
    _permit: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    /// Returns a limiter that permits as many connections as `counts` says.
    #[must_use]
    pub fn new(counts: ConnectionLimits) -> Self {
        let permits = counts.map(|count| Arc::new(Semaphore::new(count)));
        Self {
            counts,
            permits,
            refused: Arc::default(),
        }
    }

    /// Returns the number of permits that connections of `role` hold.
    #[must_use]
    pub fn in_use(&self, role: Role) -> usize {
        self.counts.of(role) - self.permits.of(role).available_permits()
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
        let role = identity.role;
        match Arc::clone(self.permits.of(role)).try_acquire_owned() {
            Ok(permit) => Ok(ConnectionPermit { _permit: permit }),
            Err(_) => Err(WireError::new(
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

    #[test]
    fn the_oldest_handshake_gives_way() {
        let mut handshakes = Handshakes::default();
        let first: Vec<_> = (0..HANDSHAKES_MAX).map(|_| handshakes.begin()).collect();
        assert!(first.iter().all(|running| !running.is_cancelled()));
        // One that has ended makes room.
        first[5].cancel();
        let _next = handshakes.begin();
        assert!(!first[0].is_cancelled());
        let _last = handshakes.begin();
        assert!(first[0].is_cancelled() && !first[1].is_cancelled());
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
        assert_eq!(counts.within(1 << 20), counts);
        let few = counts.within(1024);
        let all = few.clients + few.operators + few.chunkservers + few.masters;
        assert!(
            all + HANDSHAKES_MAX <= 1024 && few.clients > 100 && few.chunkservers > 100,
            "{few:?}"
        );
        assert!(counts.within(0).chunkservers > 0);
    }
}
