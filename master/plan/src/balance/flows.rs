//! Transfers: what is on its way to servers and off them, which corrects what heartbeats report of the disks.
//!
//! Rows say which replicas are being made, which a move will drop and which are ordered dropped. A heartbeat may be
//! half a second old when such a transfer ends, so what has just ended counts until the server has sent a heartbeat
//! some time after it ([`RecentTransfers`]). Small chunks live in logs on the servers' disks, where the space of a
//! removed one comes back only together with others: those that were moved away count as gone for an hour, or a full
//! server would be emptied further for space that shows later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::ids::{ReplicaId, ServerId};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;

use super::MovesInFlight;
use crate::repair::weight;
use crate::search::REPLICATIONS_MAX;
use gabion_state::key::ReplicaState;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{balance, read, repair};

/// Most moves that one round reads: far more than budgets allow.
pub const MOVES_MAX: usize = REPLICATIONS_MAX;
/// Most drop orders of a server that one round reads. If a server has more, how full it will be is not known.
const DROPS_MAX: usize = 256;
/// A heartbeat that comes this long after the end of a transfer was made after it.
const SETTLE: Duration = Duration::from_secs(1);
/// How long small chunks that were moved away count as gone, until their space comes back.
const SETTLE_SMALL: Duration = Duration::from_secs(3600);
/// Small chunks that were moved away are summed up for each period of this length.
const SPAN: Duration = Duration::from_secs(60);

/// The bytes of one replica that is being made or removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Flow {
    server: ServerId,
    bytes: u64,
    is_incoming: bool,
    /// Whether it leaves because of a move.
    moved: bool,
}

/// All transfers in progress.
#[derive(Debug, Clone, Default)]
pub struct PendingTransfers {
    replicas: BTreeMap<ReplicaId, Flow>,
    /// Servers with more drop orders than a round reads.
    pub unclear: BTreeSet<ServerId>,
    /// Bytes of moves whose new replica is still being made.
    pub busy: MovesInFlight,
    /// Number of moves in progress.
    pub moving: u64,
    /// Bytes of moves in progress.
    pub moving_bytes: u64,
}

impl PendingTransfers {
    /// Reads the transfers to and from `servers`.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn read(rows: &dyn Rows, servers: &[ServerId]) -> Result<Self, RowsError> {
        let mut flows = Self::default();
        let mut add = |replica: ReplicaId, server, is_incoming| {
            let flow = read::chunk(rows, replica.0)?.map(|chunk| Flow {
                server,
                bytes: chunk.length,
                is_incoming,
                moved: false,
            });
            flows.replicas.extend(flow.map(|flow| (replica, flow)));
            Ok::<_, RowsError>(())
        };
        for key in repair::replications(rows, REPLICATIONS_MAX)? {
            add((key.chunk, key.number), key.server, true)?;
        }
        for server in servers {
            let drops = read::drop_orders(rows, *server, DROPS_MAX + 1)?;
            if drops.len() > DROPS_MAX {
                flows.unclear.insert(*server);
            }
            drops.into_iter().try_for_each(|replica| add(replica, *server, false))?;
        }
        for (id, row, chunk) in balance::moves(rows, MOVES_MAX)? {
            flows.moving += 1;
            flows.moving_bytes += chunk.length;
            let goes = Flow {
                server: row.from,
                bytes: chunk.length,
                is_incoming: false,
                moved: true,
            };
            flows.replicas.insert((id, row.source_replica), goes);
            if chunk.replica_state(row.to, row.target_replica) == Some(ReplicaState::Copying) {
                *flows.busy.from.entry(row.from).or_default() += weight(chunk.length);
                *flows.busy.to.entry(row.to).or_default() += weight(chunk.length);
            }
        }
        Ok(flows)
    }

    /// Returns the bytes that are on their way to each server, and those that are about to leave it.
    #[must_use]
    pub fn sums(&self) -> Sums {
        let mut sums = Sums::default();
        for flow in self.replicas.values() {
            let sum = sums.entry(flow.server);
            match flow.is_incoming {
                true => sum.incoming += flow.bytes,
                false => sum.outgoing += flow.bytes,
            }
        }
        sums
    }
}

/// The bytes that arrive at one server and leave it, and those that did so short enough ago that its heartbeats may not
/// show it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransferBytes {
    /// Bytes on their way to the server.
    pub incoming: u64,
    /// Bytes about to leave it.
    pub outgoing: u64,
    /// Bytes that may have arrived since its last heartbeat.
    pub received: u64,
    /// Bytes that may have left since its last heartbeat.
    pub freed: u64,
}

/// The transfers of all servers, summed up for each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sums(BTreeMap<ServerId, TransferBytes>);

impl Sums {
    /// Returns the transfers of `server`.
    #[must_use]
    pub fn of(&self, server: ServerId) -> TransferBytes {
        self.0.get(&server).copied().unwrap_or_default()
    }

    fn entry(&mut self, server: ServerId) -> &mut TransferBytes {
        self.0.entry(server).or_default()
    }
}

/// Transfers that ended a moment ago, as one leader remembers them.
#[derive(Debug, Default)]
pub struct RecentTransfers {
    before: BTreeMap<ReplicaId, Flow>,
    ended: Vec<(Flow, Duration)>,
    /// Bytes of small chunks that were moved away, by server and period.
    small: BTreeMap<(ServerId, Duration), u64>,
}

impl RecentTransfers {
    /// Records the transfers in progress, and returns their sums together with those that have ended since and that the
    /// servers' heartbeats may not show yet. `last_heartbeat` returns when the last heartbeat of a server came.
    pub fn update(
        &mut self,
        flows: &PendingTransfers,
        last_heartbeat: impl Fn(ServerId) -> Option<Duration>,
        now: Duration,
    ) -> Sums {
        let mut before = std::mem::take(&mut self.before);
        for (replica, flow) in &flows.replicas {
            // A replica that is dropped after a move looks like any other surplus replica, so the move is remembered.
            let moved = flow.moved || before.remove(replica).is_some_and(|was| was.moved);
            self.before.insert(*replica, Flow { moved, ..*flow });
        }
        for flow in before.into_values() {
            self.ended.push((flow, now));
            if flow.moved && flow.bytes <= SMALL_CHUNK_BYTES {
                let span = SPAN * u32::try_from(now.as_secs() / SPAN.as_secs()).unwrap_or(u32::MAX);
                *self.small.entry((flow.server, span)).or_default() += flow.bytes;
            }
        }
        self.ended
            .retain(|(flow, ended)| last_heartbeat(flow.server).is_none_or(|at| at < *ended + SETTLE));
        self.small
            .retain(|(_, since), _| now.saturating_sub(*since) < SETTLE_SMALL);
        let mut sums = flows.sums();
        let is_small_move = |flow: &Flow| flow.moved && flow.bytes <= SMALL_CHUNK_BYTES;
        for (flow, _) in self.ended.iter().filter(|(flow, _)| !is_small_move(flow)) {
            let sum = sums.entry(flow.server);
            match flow.is_incoming {
                true => sum.received += flow.bytes,
                false => sum.freed += flow.bytes,
            }
        }
        for ((server, _), bytes) in &self.small {
            sums.entry(*server).outgoing += bytes;
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ChunkId;
    use gabion_protocol::ids::ReplicaNumber;

    use super::*;

    #[test]
    fn what_was_moved_counts_until_beats_show_it_and_small_chunks_for_an_hour() {
        const MIB: u64 = 1 << 20;
        let server = ServerId(1);
        let flow = |number, bytes, is_incoming, moved| {
            let replica = (ChunkId::from_bytes([1; 14]), ReplicaNumber(number));
            let flow = Flow {
                server,
                bytes,
                is_incoming,
                moved,
            };
            (replica, flow)
        };
        let replicas = [
            flow(1, 10 * MIB, true, false),
            flow(2, 5 * MIB, false, true),
            flow(3, 1000, false, true),
        ];
        let under_way = PendingTransfers {
            replicas: replicas.into(),
            ..PendingTransfers::default()
        };
        let mut lately = RecentTransfers::default();
        let at = Duration::from_secs;
        let mut note = |flows: &PendingTransfers, heard, now| {
            let sums = lately.update(flows, |_| Some(at(heard)), at(now));
            let TransferBytes {
                incoming,
                outgoing,
                received,
                freed,
            } = sums.of(server);
            (incoming, outgoing, received, freed)
        };
        assert_eq!(note(&under_way, 100, 100), (10 * MIB, 5 * MIB + 1000, 0, 0));
        let over = PendingTransfers::default();
        let may_show = (0, 1000, 10 * MIB, 5 * MIB);
        assert_eq!(note(&over, 100, 101), may_show, "no beat since");
        assert_eq!(note(&over, 101, 102), may_show, "that beat may be older than the end");
        assert_eq!(
            note(&over, 102, 103),
            (0, 1000, 0, 0),
            "the small one's room shows later"
        );
        assert_eq!(note(&over, 3800, 3800), (0, 0, 0, 0));
    }
}
