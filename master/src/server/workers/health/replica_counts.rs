//! Counts chunks by their live replicas, for the status: a scan of all chunk rows, off the request path.
//!
//! An encoded chunk counts as having the number of replicas that its readable shards are worth. The shards themselves do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{ChunkGroup, ChunkSummary, ErasureSavings, Health};
use gabion_protocol::process::{monotonic, wall_ms};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::chunk_scan::{Damaged, for_each_chunk};
use crate::server::scan_pacer::{ScanPacer, ScanState};
use gabion_raft::fleet;
use gabion_raft::store::state_db::View;
use gabion_state::erasure::stripes::{RackOf, Shard, StripeRows};
use gabion_state::key::{Chunk, Condition, Damage, Kind, Phase, Replica, ReplicaState, Server, Value as _};
use gabion_state::rows::{Changes, RowsError, changes_of_kind};
use gabion_state::{conditions, read, unlinked};

/// Most files without a name that are counted.
const UNLINKED_MAX: usize = 1_000_000;
/// Most damage reports that are counted.
const DAMAGE_MAX: usize = 1_000_000;

/// Most misplaced shards and chunks that are passed on to repair. The next count finds the others.
const MISPLACED_MAX: usize = 1 << 20;

/// The result of a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ReplicaCounts {
    /// Number of sealed chunks by how many good live replicas they have on servers that are not lost: the index is the number
    /// of replicas.
    pub(crate) replicas: Vec<u64>,
    /// Number of sealed chunks with fewer of them than wanted.
    pub(crate) under_replicated: u64,
    /// Number of reports of damaged replicas.
    pub(crate) damaged: u64,
    /// Bytes of replicas that are being removed, or will be when no client reads them any more.
    pub(crate) reclaimable: u64,
    /// Number of replicas that each server has confirmed to be damaged.
    pub(crate) confirmed_damage: BTreeMap<ServerId, u64>,
    /// What erasure coding saves.
    pub(crate) savings: ErasureSavings,
    /// Number of stripes that are not well spread.
    pub(crate) crowded_stripes: u64,
    /// Number of chunks that have enough replicas, but all in one rack, although there are others.
    pub(crate) in_one_rack: u64,
    /// Some of these chunks, and of the shards that have to move.
    pub(crate) misplaced: Arc<Vec<ChunkId>>,
    /// Number of sealed chunks by their wanted and their good replicas.
    groups: BTreeMap<(u8, u8), u64>,
    /// See [`ChunkSummary::to_repair`].
    to_repair: u64,
    /// The wall clock when the scan began; `None` if there was none.
    counted_at_ms: Option<i64>,
    /// The log index of the rows that were counted.
    index: u64,
}

impl ReplicaCounts {
    /// Returns the counts as an overview has them.
    pub(crate) fn summary(&self) -> ChunkSummary {
        let groups = self
            .groups
            .iter()
            .map(|(&(wanted, good), &chunks)| ChunkGroup { wanted, good, chunks });
        ChunkSummary {
            counted_at_ms: self.counted_at_ms,
            groups: groups.collect(),
            missing: self.replicas.first().copied().unwrap_or(0),
            under_replicated: self.under_replicated,
            to_repair: self.to_repair,
            damaged: self.damaged,
        }
    }
}

/// The result of the last scan, and whether another one is running.
#[derive(Debug, Default)]
pub(crate) struct ReplicaCounter {
    pacer: Mutex<ScanPacer>,
    count: watch::Sender<Arc<ReplicaCounts>>,
    /// A log index that includes all known losses of replicas.
    last_loss: AtomicU64,
}

impl ReplicaCounter {
    /// Returns the counts of the last scan if they are fresh, else those of a new one over `view`. If that takes longer than
    /// `wait`, it returns the older counts. It does not wait at all if the last scan took much longer.
    pub(crate) async fn count(
        self: &Arc<Self>,
        view: View,
        fleet: &fleet::FleetView,
        now: Duration,
        wait: Duration,
    ) -> Arc<ReplicaCounts> {
        let mut count = self.count.subscribe();
        let scan = self.pacer.lock().begin(now);
        if scan == ScanState::Due {
            let (counter, fleet) = (Arc::clone(self), fleet.clone());
            tokio::task::spawn_blocking(move || counter.walk(&view, &fleet));
        }
        if scan != ScanState::Fresh && self.last_duration() <= 2 * wait {
            // The scan takes too long: the older counts are returned, which are empty before the first scan has ended.
            let _ = tokio::time::timeout(wait, count.changed()).await;
        }
        Arc::clone(&count.borrow())
    }

    /// Returns the counts of the last scan, however old they are.
    pub(crate) fn last(&self) -> Arc<ReplicaCounts> {
        Arc::clone(&self.count.borrow())
    }

    /// Takes note of the `changes` of the log entry `index`, and returns whether they record a loss: a damaged or missing
    /// replica, or a chunkserver that was replaced. Every master does this, so it does not matter which one leads later.
    pub(crate) fn observe(&self, changes: &Changes, index: u64) -> bool {
        let written = |kind: Kind| changes_of_kind(changes, kind as u8).filter_map(|(_, value)| value.as_ref());
        // A replica that is only suspected still counts, so a new count would show the same.
        let is_loss = written(Kind::Damage).any(|row| Damage::decode(row).is_ok_and(|row| row.confirmed))
            || written(Kind::Server).any(|row| Server::decode(row).is_ok_and(|row| row.retired));
        if is_loss {
            self.last_loss.fetch_max(index, Ordering::AcqRel);
            self.outdate();
        }
        is_loss
    }

    /// Returns whether replicas were lost that `counts` still include.
    pub(crate) fn has_loss_after(&self, counts: &ReplicaCounts) -> bool {
        counts.index < self.last_loss.load(Ordering::Acquire)
    }

    /// Notes that the chunkservers or their replicas have changed, so that the chunks are counted again soon.
    pub(crate) fn outdate(&self) {
        self.pacer.lock().outdate();
    }

    /// Notes whether the leader knows that all chunks are healthy. A slow count is then repeated less often.
    pub(crate) fn set_untroubled(&self, is_untroubled: bool) {
        self.pacer.lock().set_untroubled(is_untroubled);
    }

    /// Returns whether no scan has begun since the last call of [`Self::outdate`].
    pub(crate) fn is_outdated(&self) -> bool {
        self.pacer.lock().is_outdated()
    }

    /// Returns how long the last scan took, or zero if none has ended.
    pub(crate) fn last_duration(&self) -> Duration {
        self.pacer.lock().last_duration()
    }

    /// Scans `view`, and publishes the result.
    fn walk(&self, view: &View, fleet: &fleet::FleetView) {
        let began = monotonic();
        let counted = count_replicas(view, fleet, began);
        // Locked until the result is published: a request must neither wait for a scan that is over, nor take the former
        // result for this one's.
        let mut pacer = self.pacer.lock();
        pacer.end(began, monotonic());
        match counted {
            Ok(count) => {
                self.count.send_replace(Arc::new(count));
            }
            Err(error) => tracing::error!(%error, "cannot count chunks"),
        }
        // The view was taken before the scan began, and may lack a loss that was recorded in between.
        if self.has_loss_after(&self.last()) {
            pacer.outdate();
        }
    }
}

/// Counts the chunks in `rows`. A server is judged by its heartbeats at the monotonic time `now`.
fn count_replicas(rows: &View, fleet: &fleet::FleetView, now: Duration) -> Result<ReplicaCounts, RowsError> {
    // The racks of the servers whose replicas count.
    let mut racks = BTreeMap::new();
    for (id, server) in read::servers(rows)? {
        if !server.retired && fleet.health(id, server.incarnation, now) != Health::Lost {
            racks.insert(id, server.rack);
        }
    }
    // This is asked for every replica, so it avoids the search in `racks`.
    let mut serving = vec![false; racks.last_key_value().map_or(0, |(id, _)| id.0 as usize + 1)];
    racks.keys().for_each(|id| serving[id.0 as usize] = true);
    let serves = |server: ServerId| serving.get(server.0 as usize) == Some(&true);
    let reports = read::damage_reports(rows, DAMAGE_MAX)?;
    let confirmed = reports.iter().filter(|(_, damage)| damage.confirmed);
    let damaged: Damaged = confirmed.map(|(key, _)| (key.chunk, key.server)).collect();
    let mut count = ReplicaCounts {
        damaged: reports.len() as u64,
        reclaimable: unlinked::bytes(rows, UNLINKED_MAX)?,
        counted_at_ms: Some(wall_ms()),
        index: rows.applied_index()?,
        ..ReplicaCounts::default()
    };
    for (_, server) in &damaged {
        *count.confirmed_damage.entry(*server).or_default() += 1;
    }
    let conditions = conditions::all(rows)?;
    let is_away = |server| !serves(server) && matches!(conditions.get(&server), Some(Condition::Maintenance { .. }));
    let stays = |server: &ServerId| matches!(conditions.get(server), None | Some(Condition::Maintenance { .. }));
    let staying_racks = BTreeSet::from_iter(racks.iter().filter(|(server, _)| stays(server)).map(|(_, rack)| rack));
    let mut tally = |id: ChunkId, chunk: &Chunk, stripe: Option<&StripeRows>| {
        let worth = stripe.map(|stripe| {
            add_stripe(&mut count, stripe, &|server| racks.get(&server).map(String::as_str));
            (
                stripe.worth(serves),
                stripe.worth(|server| serves(server) || is_away(server)),
            )
        });
        let good = |server: ServerId| serves(server) && !damaged.contains(&(id, server));
        add(&mut count, chunk, worth, good, is_away);
        let rack_of = |server| racks.get(&server).filter(|_| good(server));
        if staying_racks.len() > 1 && stripe.is_none() && is_in_one_rack(chunk, rack_of, is_away) {
            count.in_one_rack += 1;
            if count.misplaced.len() < MISPLACED_MAX {
                Arc::make_mut(&mut count.misplaced).push(id);
            }
        }
    };
    for_each_chunk(rows, &damaged, &mut tally)?;
    Ok(count)
}

/// Returns whether a chunk has all the replicas that it wants, and all in one rack. `rack_of` returns `None` for a server whose
/// replica does not count. The chunk is not judged while one of its servers `is_away` for maintenance.
fn is_in_one_rack<R: PartialEq>(
    chunk: &Chunk,
    rack_of: impl Fn(ServerId) -> Option<R>,
    is_away: impl Fn(ServerId) -> bool,
) -> bool {
    let servers = || chunk.replicas_in(ReplicaState::Live).map(|replica| replica.server);
    let racks = || servers().filter_map(&rack_of);
    let first = racks().next();
    chunk.phase == Phase::Sealed
        && chunk.wanted > 1
        && racks().all(|rack| Some(rack) == first)
        && racks().count() >= usize::from(chunk.wanted)
        && !servers().any(is_away)
}

/// Adds what a stripe saves, and whether it is crowded.
fn add_stripe(count: &mut ReplicaCounts, rows: &StripeRows, rack_of: RackOf<'_>) {
    let (chunk, layout) = (&rows.chunk, rows.stripe.layout);
    if chunk.phase != Phase::Sealed {
        count.reclaimable = count.reclaimable.saturating_add(layout.stored_bytes());
        return;
    }
    if chunk.is_encoded() {
        count.savings.encoded_bytes += chunk.length;
        count.savings.saved_bytes += layout.saved_bytes(chunk.wanted);
    }
    // A shard that also has a well-placed replica only waits for the other one to be dropped.
    let is_misplaced = |shard: &&Shard| {
        let mut counted = shard
            .intact()
            .filter(|replica| rack_of(replica.server).is_some())
            .peekable();
        counted.peek().is_some() && counted.all(|replica| rows.is_misplaced(shard.id, replica, rack_of))
    };
    let misplaced: Vec<_> = rows.shards.iter().filter(is_misplaced).map(|shard| shard.id).collect();
    count.crowded_stripes += u64::from(!misplaced.is_empty());
    if !misplaced.is_empty() && count.misplaced.len() < MISPLACED_MAX {
        Arc::make_mut(&mut count.misplaced).extend(misplaced);
    }
}

/// Adds `chunk` to the counts; `good` tells whether the replica on a server is one to count, and `is_away` whether
/// the server is silent in maintenance, so that repair waits for it. If the chunk has a stripe, `worth` is the number of replicas
/// that the stripe is worth, without and with the servers that are away.
fn add(
    count: &mut ReplicaCounts,
    chunk: &Chunk,
    worth: Option<(usize, usize)>,
    good: impl Fn(ServerId) -> bool,
    is_away: impl Fn(ServerId) -> bool,
) {
    let is_garbage = matches!(chunk.phase, Phase::Garbage { .. });
    let goes = |replica: &&Replica| is_garbage || replica.state == ReplicaState::Dropping;
    let replicas = chunk.replicas.iter().filter(goes).count() as u64;
    count.reclaimable = count.reclaimable.saturating_add(chunk.length.saturating_mul(replicas));
    if chunk.phase != Phase::Sealed || chunk.is_shard() {
        return;
    }
    let live = chunk.replicas_in(ReplicaState::Live);
    let (worth, worth_later) = worth.unwrap_or_default();
    let own = live.clone().filter(|replica| good(replica.server)).count();
    let replicas = own.max(worth);
    let wanted = chunk
        .wanted
        .max(chunk.stripe().map_or(0, |stripe| stripe.equivalent_replicas()));
    if count.replicas.len() <= replicas {
        count.replicas.resize(replicas + 1, 0);
    }
    count.replicas[replicas] += 1;
    *count
        .groups
        .entry((wanted, u8::try_from(replicas).unwrap_or(u8::MAX)))
        .or_default() += 1;
    if replicas < usize::from(wanted) {
        count.under_replicated += 1;
        let away = live.filter(|replica| is_away(replica.server)).count();
        count.to_repair += u64::from(replicas > 0 && worth_later.max(own + away) < usize::from(wanted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::ids::{Generation, Ino, ReplicaNumber, StateTime};

    fn chunk(phase: Phase, servers: &[u32]) -> Chunk {
        Chunk {
            phase,
            generation: Generation(1),
            length: 1,
            crc: 0,
            references: 1,
            wanted: 3,
            owner: Ino(2),
            replicas: servers
                .iter()
                .map(|server| Replica {
                    server: ServerId(*server),
                    number: ReplicaNumber(1),
                    state: ReplicaState::Live,
                })
                .collect(),
            role: gabion_state::key::ChunkRole::Plain,
        }
    }

    #[test]
    fn replicas_on_lost_servers_do_not_count() {
        let serving = |server: ServerId| (1..=3).contains(&server.0);
        let mut count = ReplicaCounts::default();
        let is_away = |server: ServerId| server.0 == 8;
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 3]), None, serving, is_away);
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 9]), None, serving, is_away);
        add(&mut count, &chunk(Phase::Sealed, &[9]), None, serving, is_away);
        add(&mut count, &chunk(Phase::Open, &[1]), None, serving, is_away);
        assert_eq!(count.replicas, [1, 0, 1, 1]);
        assert_eq!(count.under_replicated, 2);
        assert_eq!(count.reclaimable, 0);
        let tokens_end = StateTime(5);
        add(
            &mut count,
            &chunk(Phase::Garbage { tokens_end }, &[1, 9]),
            None,
            serving,
            is_away,
        );
        assert_eq!((count.reclaimable, count.under_replicated), (2, 2));
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 8]), None, serving, is_away);
        assert_eq!((count.under_replicated, count.to_repair), (3, 1));
    }
}
