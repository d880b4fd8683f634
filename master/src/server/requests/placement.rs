//! Finds chunkservers for new chunks, and waits a while if there are too few: a server may be starting, may have missed
//! heartbeats for a moment only, or may soon have more free space.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::Health;
use gabion_protocol::process::monotonic;
use tokio::time::Instant;

use crate::server::shared::Master;
use crate::server::workers::reclaim;
use crate::server_rows::ServerRows;
use gabion_plan::draw::{RANKED_MAX, draw};
use gabion_plan::placement::{Candidate, Placement, PlacementFailure, place};
use gabion_raft::fleet::FleetView;
use gabion_state::key::Server;

/// Longest wait for space for all replicas where there is space for enough of them.
const ROOM_FOR_ALL: Duration = Duration::from_secs(4);
/// The environment variable with which tests make the random choices of placement repeatable. It is not a setting.
const SEED_VARIABLE: &str = "GABION_PLACEMENT_SEED";

impl Master {
    /// Returns a chain of chunkservers for each chunk of `wanted`, or why there is none at present and whether it is hopeless to
    /// wait.
    async fn place(&self, wanted: &Placement) -> Result<Result<PlacedChains, (PlacementFailure, bool)>, WireError> {
        let (rows, now) = (self.server_rows().await?, monotonic());
        let drawn = self.fleet.read(|fleet| {
            let at = |index: usize| candidate(fleet, &rows.list[index], &rows, now);
            draw(wanted, rows.list.len(), fleet.racks(rows.racks), at)
        });
        if let Some(chains) = drawn.or_else(|| self.place_beside_avoided(wanted, &rows, now)) {
            return Ok(Ok(PlacedChains {
                chains,
                first_heartbeats_due: None,
                lacks_room: false,
            }));
        }
        let fleet = self.fleet.read(Clone::clone);
        let candidates = Vec::from_iter(rows.list.iter().map(|server| candidate(&fleet, server, &rows, now)));
        Ok(match place(wanted, &candidates) {
            Ok(chains) => {
                let short = chains.iter().any(|chain| chain.len() < usize::from(wanted.wanted));
                // A new leader waits a while for the chunkservers that it has never heard from.
                let awaited = rows.list.iter().filter(|(_, row)| short && !row.retired);
                let waits = awaited.filter_map(|(id, row)| fleet.time_to_first_heartbeat(*id, row.incarnation, now));
                let is_full = |of: &Candidate| of.is_serving() && of.bytes_free < wanted.chunk_bytes;
                Ok(PlacedChains {
                    lacks_room: short && candidates.iter().any(is_full),
                    chains,
                    first_heartbeats_due: waits.max(),
                })
            }
            Err(failure) => {
                // Waiting does not help if every server is alive, and too many are full.
                let all_alive = candidates.iter().all(|c| c.retired || c.health == Health::Alive);
                let is_hopeless = all_alive && failure.lacks_space;
                Err((failure, is_hopeless))
            }
        })
    }

    /// Returns complete chains on the servers that `wanted` does not avoid, if it avoids most servers and those suffice. A client
    /// that is cut off from most of a large cluster would otherwise have all servers ranked for each replica.
    fn place_beside_avoided(&self, wanted: &Placement, rows: &ServerRows, now: Duration) -> Option<Vec<Vec<ServerId>>> {
        if wanted.avoid.len() <= RANKED_MAX.max(rows.list.len() / 2) {
            return None;
        }
        let (avoided, fleet) = (BTreeSet::from_iter(&wanted.avoid), self.fleet.read(Clone::clone));
        let others = rows.list.iter().filter(|(id, _)| !avoided.contains(id));
        let others = others.map(|server| candidate(&fleet, server, rows, now));
        let others: Vec<_> = others.filter(|other| !other.is_unreachable).collect();
        let request = Placement {
            avoid: Vec::new(),
            route: wanted.route.clone(),
            unsuited: Arc::clone(&wanted.unsuited),
            ..*wanted
        };
        let chains = place(&request, &others).ok()?;
        chains
            .iter()
            .all(|chain| chain.len() == usize::from(wanted.wanted))
            .then_some(chains)
    }

    /// Returns a chain of chunkservers for each chunk, or `None` if there is a reason to wait: too few servers, servers whose
    /// first heartbeat is still due, or full ones.
    pub(super) async fn place_now(&self, wanted: &Placement) -> Result<Option<Vec<Vec<ServerId>>>, WireError> {
        let placed = self
            .place(wanted)
            .await?
            .ok()
            .filter(|placed| placed.first_heartbeats_due.is_none() && !placed.lacks_room);
        Ok(placed.map(|placed| self.record_placed_load(placed.chains)))
    }

    /// Returns whether `wanted` cannot be placed at present because too many chunkservers are full.
    pub(super) async fn lacks_space_for(&self, wanted: &Placement) -> Result<bool, WireError> {
        Ok(self.place(wanted).await?.is_err_and(|(failure, _)| failure.lacks_space))
    }

    /// Returns a chain of chunkservers for each chunk. While servers or space are missing it waits, at most for `deadline`;
    /// then fewer replicas than wanted will do, if they are enough.
    ///
    /// # Errors
    /// The [`PlacementFailure`], whose message begins with `cannot`; or a redirect once this master does not lead any more.
    pub(super) async fn place_or_wait(
        &self,
        wanted: Placement,
        cannot: &str,
        deadline: Duration,
    ) -> Result<Vec<Vec<ServerId>>, WireError> {
        let began = Instant::now();
        let deadline = began + deadline;
        let mut better = self.fleet.capacity_changes();
        let mut waiting = None;
        loop {
            better.mark_unchanged();
            let placed = self.place(&wanted).await?;
            let (lacks_room, room_deadline) = match &placed {
                Ok(placed) => (placed.lacks_room, deadline.min(began + ROOM_FOR_ALL)),
                Err((failure, _)) => (failure.lacks_space, deadline),
            };
            if lacks_room && Instant::now() < room_deadline {
                // Data that clients still read is not reclaimed for the sake of one more replica.
                let is_urgent = placed.is_err();
                if is_urgent {
                    waiting.get_or_insert_with(|| self.memory.reclaims.wait(wanted.chunk_bytes));
                }
                if reclaim::is_room_coming(self, is_urgent).await? {
                    tokio::select! {
                        _ = better.changed() => {}
                        () = tokio::time::sleep(reclaim::INTERVAL) => {}
                        () = self.wait_until_not_leader() => return Err(self.not_leader()),
                    }
                    continue;
                }
            }
            let (until, failure) = match placed {
                Ok(PlacedChains {
                    chains,
                    first_heartbeats_due: Some(left),
                    ..
                }) if Instant::now() < deadline => {
                    tracing::debug!(
                        ?left,
                        replicas = chains.len(),
                        "waiting for the first heartbeats from chunkservers"
                    );
                    (deadline.min(Instant::now() + left), None)
                }
                Ok(PlacedChains { chains, .. }) => return Ok(self.record_placed_load(chains)),
                Err((failure, true)) => return Err(failure.to_wire(cannot)),
                Err((failure, false)) => (deadline, Some(failure)),
            };
            tokio::select! {
                // The sender lives as long as this master.
                _ = better.changed() => {}
                () = tokio::time::sleep_until(until) => if let Some(failure) = failure {
                    return Err(failure.to_wire(cannot));
                },
                () = self.wait_until_not_leader() => return Err(self.not_leader()),
            }
        }
    }

    /// Counts `chains` as load of their chunkservers until the next heartbeats, and returns them.
    fn record_placed_load(&self, chains: Vec<Vec<ServerId>>) -> Vec<Vec<ServerId>> {
        chains.iter().for_each(|chain| self.fleet.lock().placed(chain));
        chains
    }
}

/// Returns a chunkserver as the planner sees it. It counts as alive only if a recent heartbeat proves it.
pub(in crate::server) fn candidate(
    fleet: &FleetView,
    (id, server): &(ServerId, Server),
    rows: &ServerRows,
    now: Duration,
) -> Candidate {
    let seen = fleet.seen(*id, server.incarnation);
    let load = seen.map(|seen| seen.load).unwrap_or_default();
    let health = match fleet.health(*id, server.incarnation, now) {
        _ if seen.is_some_and(|seen| fleet.is_usable(seen, now)) => Health::Alive,
        Health::Lost => Health::Lost,
        Health::Alive | Health::Suspect => Health::Suspect,
    };
    Candidate {
        server: *id,
        name: server.name.clone(),
        rack: fleet.rack(*id, &server.rack).to_owned(),
        bytes_free: load.bytes_free,
        streams: load.streams.saturating_add(seen.map_or(0, |seen| seen.placed)),
        health,
        disks_ok: load.disks_ok,
        retired: server.retired,
        is_unconfirmed: rows.unconfirmed.contains(id),
        is_unreachable: fleet.is_address_unreachable(*id),
        condition: rows.conditions.get(id).copied().map(Into::into).unwrap_or_default(),
    }
}

/// A chain of chunkservers for each new chunk, and what might make them longer.
struct PlacedChains {
    chains: Vec<Vec<ServerId>>,
    /// Set if some chain is shorter than wanted and the first heartbeats of some servers are still due: how long they may
    /// take.
    first_heartbeats_due: Option<Duration>,
    /// Whether some chain is shorter than wanted, and a server was passed over because it is full.
    lacks_room: bool,
}

/// Returns a seed for placing the chunks of a client's write.
pub(super) fn write_seed() -> u64 {
    static DRAWN: AtomicU64 = AtomicU64::new(0);
    next_seed(&DRAWN)
}

/// Returns a seed for a round of repair or compaction. These rounds run on timers, so they have a sequence of their own and do
/// not shift the seeds of writes.
pub(in crate::server) fn seed() -> u64 {
    static DRAWN: AtomicU64 = AtomicU64::new(0);
    next_seed(&DRAWN)
}

/// Returns a random seed or, if a test has injected one, the next seed of a fixed sequence. `drawn` is the position in it.
fn next_seed(drawn: &AtomicU64) -> u64 {
    static INJECTED: LazyLock<Option<u64>> = LazyLock::new(|| std::env::var(SEED_VARIABLE).ok()?.parse().ok());
    match *INJECTED {
        // The rotation keeps the sequences of neighbouring seeds apart.
        Some(seed) => seed.rotate_left(32).wrapping_add(drawn.fetch_add(1, Ordering::Relaxed)),
        None => getrandom::u64().expect("the operating system provides randomness"),
    }
}
